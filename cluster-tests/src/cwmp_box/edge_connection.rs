//! A session's HTTP connection to the edge, which handles authentication and cookies.

use std::time::Duration;

use tokio::time::timeout;

use super::SessionError;
use super::login::{Account, Challenge};
use super::quirks::Quirks;
use crate::http::{Connection, Error};

const CONNECT_WITHIN: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Chunk size in bytes, for devices that use chunked encoding.
const CHUNK: usize = 500;

/// Splits an `http` URL into `host:port` and the path.
pub(super) fn split_url(url: &str) -> Option<(String, String)> {
    let rest = url.strip_prefix("http://")?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let has_port = authority.rsplit(':').next().is_some_and(|port| port.parse::<u16>().is_ok());
    let authority = if has_port { authority.to_owned() } else { format!("{authority}:80") };
    Some((authority, if path.is_empty() { "/".to_owned() } else { path.to_owned() }))
}

/// The HTTP state of a session.
pub(super) struct EdgeConnection {
    authority: String,
    path: String,
    account: Account,
    habits: Quirks,
    connection: Option<Connection>,
    cookie: Option<String>,
    /// The last challenge; its nonce is valid for many requests.
    pub(super) challenge: Option<Challenge>,
    /// Number of requests with this nonce.
    count: u32,
    is_logged_in: bool,
    /// True once the edge has rejected a compressed message.
    is_plain: bool,
}

impl EdgeConnection {
    /// Prepares a session without sending anything. `challenge` is from an earlier session.
    pub(super) fn new(
        url: &str,
        account: Account,
        habits: Quirks,
        challenge: Option<Challenge>,
    ) -> Result<EdgeConnection, SessionError> {
        let (authority, path) = split_url(url).ok_or(SessionError::Address)?;
        let connection = None;
        let cookie = None;
        Ok(EdgeConnection {
            authority,
            path,
            account,
            habits,
            connection,
            cookie,
            challenge,
            count: 0,
            is_logged_in: false,
            is_plain: !habits.compresses,
        })
    }

    /// Posts a message, authenticates if the edge requires it, and returns the edge's message; empty if there is none.
    ///
    /// # Errors
    /// The connection fails, the response times out, or the edge rejects the request.
    pub(super) async fn post(&mut self, message: &str) -> Result<String, SessionError> {
        let mut challenges = 0;
        loop {
            let request = self.request(message);
            let mut connection = match self.connection.take() {
                Some(connection) if connection.is_open() => connection,
                _ => Connection::open(&self.authority, CONNECT_WITHIN).await?,
            };
            let response = timeout(RESPONSE_TIMEOUT, connection.send(&request, false)).await;
            let response = response.map_err(|_| Error::TimedOut(RESPONSE_TIMEOUT))??;
            if let Some(cookie) = response.header("set-cookie") {
                self.cookie = Some(cookie.to_owned());
            }
            match response.status {
                200 if self.habits.hangs_up_at_chunks && response.header("content-length").is_none() => {
                    return Err(SessionError::HungUp);
                }
                200 | 204 => {
                    self.is_logged_in |= !message.is_empty();
                    let text = String::from_utf8(response.body.to_vec());
                    self.connection = Some(connection);
                    return text.map_err(|_| SessionError::Malformed("a message is not UTF-8".to_owned()));
                }
                415 if !self.is_plain => {
                    self.is_plain = true;
                    self.connection = Some(connection);
                }
                401 if self.habits.stops_at_challenge => return Err(SessionError::Refused(401)),
                401 => {
                    let challenge = response.header("www-authenticate").and_then(Challenge::read);
                    let challenge = challenge.ok_or(SessionError::Refused(401))?;
                    challenges += 1;
                    if challenges > 1 && !(challenge.is_stale() && challenges == 2) {
                        return Err(SessionError::Refused(401));
                    }
                    (self.challenge, self.count) = (Some(challenge), 0);
                    self.connection = (!self.habits.new_connection_after_challenge).then_some(connection);
                }
                status => return Err(SessionError::Refused(status)),
            }
        }
    }

    fn request(&mut self, message: &str) -> Vec<u8> {
        let mut head = format!("POST {} HTTP/1.1\r\nhost: {}\r\n", self.path, self.authority);
        if let Some(login) = self.login() {
            head.push_str(&format!("authorization: {login}\r\n"));
        }
        let cookie = self.cookie.as_deref().filter(|_| !self.habits.no_cookie);
        if let Some(cookie) = cookie {
            let pair = cookie.split(';').next().unwrap_or_default();
            let cookie = match self.habits {
                Quirks { cookie_with_attributes: true, .. } => cookie.to_owned(),
                Quirks { cookie_among_others: true, .. } => format!("SERVERID=e1; {pair}"),
                Quirks { old_cookie: true, .. } => {
                    let (name, value) = pair.split_once('=').unwrap_or_default();
                    format!("$Version=\"1\"; {name}=\"{value}\"; $Path=\"/\"")
                }
                _ => pair.to_owned(),
            };
            head.push_str(&format!("cookie: {cookie}\r\n"));
        }
        let mut message = if self.habits.latin {
            // ISO-8859-1 covers all characters that the tests use.
            message.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect()
        } else {
            message.as_bytes().to_vec()
        };
        if !message.is_empty() {
            let charset = if self.habits.latin { "ISO-8859-1" } else { "utf-8" };
            head.push_str(&format!("content-type: text/xml; charset=\"{charset}\"\r\nsoapaction:\r\n"));
            if !self.is_plain {
                head.push_str("content-encoding: gzip\r\n");
                // A gzip header is enough, because the edge rejects the body without decompressing it.
                message.splice(..0, [0x1f, 0x8b, 8]);
            }
        }
        if !self.habits.chunks || message.is_empty() {
            let head = format!("{head}content-length: {}\r\n\r\n", message.len());
            return [head.into_bytes(), message].concat();
        }
        let mut request =
            format!("{head}transfer-encoding: chunked\r\nexpect: 100-continue\r\n\r\n").into_bytes();
        for chunk in message.chunks(CHUNK) {
            request.extend_from_slice(format!("{:x}\r\n", chunk.len()).as_bytes());
            request.extend_from_slice(chunk);
            request.extend_from_slice(b"\r\n");
        }
        request.extend_from_slice(b"0\r\n\r\n");
        request
    }

    /// Returns the value of the Authorization header for the next request.
    fn login(&mut self) -> Option<String> {
        if self.habits.login_once && self.is_logged_in {
            return None;
        }
        if self.habits.basic {
            return Some(self.account.basic());
        }
        self.count += 1;
        let challenge = self.challenge.as_ref()?;
        Some(challenge.answer(&self.account, "POST", &self.path, self.count, self.habits))
    }
}
