//! The WebSocket opening handshake.

use super::WebSocket;
use crate::{Stream, plain_answer::last as last_answer};
use aws_lc_rs::digest;
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::BytesMut;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Maximum request size in bytes. Browsers include all cookies for the host.
const REQUEST_MAX: usize = 16 << 10;
/// Maximum number of request headers.
const HEADERS_MAX: usize = 100;
/// Text that a server appends to the key of the client (RFC 6455, section 1.3).
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The reason why a WebSocket handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The connection broke.
    #[error("connection lost during the WebSocket handshake")]
    Connection(#[from] io::Error),
    /// The request is not a WebSocket upgrade. Health checks send such requests.
    #[error("not a WebSocket upgrade request")]
    Other,
    /// The request's origin is not allowed.
    #[error("origin {0} is not allowed to connect")]
    Origin(String),
}

/// Returns true if a connection starts with an HTTP request, whose first byte is an uppercase letter.
pub fn is_request(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(u8::is_ascii_uppercase)
}

/// Performs the handshake for a request whose first bytes are `received`. The returned stream carries `protocol`. A web
/// page may connect if its origin has the same host or `is_allowed` accepts it.
///
/// # Errors
/// The client was rejected and has been sent a response, or it has disconnected.
pub async fn accept(
    stream: Box<dyn Stream>,
    received: BytesMut,
    protocol: &str,
    is_allowed: impl Fn(&HeaderMap) -> bool,
) -> Result<WebSocket, HandshakeError> {
    let check = move |headers: &HeaderMap| {
        let may_connect = is_of_same_host(headers) || is_allowed(headers);
        if may_connect { Ok(()) } else { Err(forbidden(headers).to_string()) }
    };
    accept_checked(stream, received, protocol, check).await
}

/// Like [`accept`], but `check` alone decides on the headers of every valid handshake. Its error is sent with status 403.
///
/// # Errors
/// The client was rejected and has been sent a response, or it has disconnected. [`HandshakeError::Origin`] means that
/// `check` failed.
pub async fn accept_checked(
    mut stream: Box<dyn Stream>,
    received: BytesMut,
    protocol: &str,
    check: impl FnOnce(&HeaderMap) -> Result<(), String>,
) -> Result<WebSocket, HandshakeError> {
    let headers = read(&mut stream, received).await?;
    let handshake = headers.and_then(|headers| Some((answer(&headers, protocol)?, headers)));
    let (refusal, last) = match handshake {
        Some((response, headers)) => match check(&headers) {
            Ok(()) => {
                stream.write_all(response.as_bytes()).await?;
                stream.flush().await?;
                return Ok(WebSocket::new(stream));
            }
            Err(why) => (forbidden(&headers), last_answer(StatusCode::FORBIDDEN, &why)),
        },
        None => {
            let why = format!("this port speaks {protocol}, over TCP or WebSocket (version 13)");
            (HandshakeError::Other, last_answer(StatusCode::BAD_REQUEST, &why))
        }
    };
    stream.write_all(&last).await?;
    stream.shutdown().await?;
    // Closing with unread input would reset the connection, and the client might lose the response.
    let mut rest = [0; 1_024];
    while stream.read(&mut rest).await? > 0 {}
    Err(refusal)
}

fn forbidden(headers: &HeaderMap) -> HandshakeError {
    let origin = headers.get(header::ORIGIN).map(HeaderValue::as_bytes).unwrap_or_default();
    HandshakeError::Origin(String::from_utf8_lossy(origin).into_owned())
}

/// Reads the request headers. Returns `None` if the request is invalid or too long.
async fn read(stream: &mut Box<dyn Stream>, mut received: BytesMut) -> io::Result<Option<HeaderMap>> {
    loop {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        match request.parse(&received) {
            // A client must wait for the response before it sends frames.
            Ok(httparse::Status::Complete(length)) if length == received.len() => {
                let is_get = request.method == Some("GET");
                let headers = request.headers.iter().map(|field| {
                    let name = HeaderName::from_bytes(field.name.as_bytes()).ok()?;
                    Some((name, HeaderValue::from_bytes(field.value).ok()?))
                });
                return Ok(headers.collect::<Option<HeaderMap>>().filter(|_| is_get));
            }
            Ok(httparse::Status::Partial) if received.len() < REQUEST_MAX => {}
            _ => return Ok(None),
        }
        if stream.read_buf(&mut received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// Returns `Sec-WebSocket-Accept` for the headers of a request, or `None` if the request is not a WebSocket upgrade.
pub fn accept_key(headers: &HeaderMap) -> Option<String> {
    let is_upgrade = names(headers, header::UPGRADE).any(|name| name.eq_ignore_ascii_case("websocket"));
    let is_known = headers.get(header::SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13");
    let key = headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| is_upgrade && is_known)?;
    let secret = [key.as_bytes(), KEY_SUFFIX.as_bytes()].concat();
    Some(BASE64_STANDARD.encode(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, &secret)))
}

/// Returns the response that opens a WebSocket, or `None` if the request is not a WebSocket upgrade.
fn answer(headers: &HeaderMap, protocol: &str) -> Option<String> {
    let proof = accept_key(headers)?;
    // Browsers close the connection unless the response echoes a subprotocol that they offered. Old scripts offer
    // `mqttv3.1`.
    let named = names(headers, header::SEC_WEBSOCKET_PROTOCOL)
        .filter(|name| name.get(..protocol.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(protocol)))
        .min_by_key(|name| name.len())
        .map(|name| format!("Sec-WebSocket-Protocol: {name}\r\n"));
    Some(format!(
        "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Accept: {proof}\r\n{}\r\n",
        named.unwrap_or_default()
    ))
}

/// Returns the items of a comma-separated header.
fn names(headers: &HeaderMap, header: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(header).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

/// Returns true unless the request is cross-origin.
fn is_of_same_host(headers: &HeaderMap) -> bool {
    let Some(origin) = headers.get(header::ORIGIN) else { return true };
    let host = origin.to_str().ok().and_then(|origin| origin.split_once("://")).map(|(_, host)| host);
    let own = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    host.zip(own).is_some_and(|(host, own)| host.eq_ignore_ascii_case(own))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::duplex;

    /// Returns the response to a request and, if the request was rejected, the error.
    async fn answer_to(request: &str) -> (String, Option<String>) {
        let (mut client, stream) = duplex(REQUEST_MAX * 2);
        let (first, rest) = request.split_at(request.len().min(3));
        client.write_all(rest.as_bytes()).await.expect("room");
        client.shutdown().await.expect("open");
        let pages = |headers: &HeaderMap| headers[header::ORIGIN] == "https://app.example.com";
        let opened = accept(Box::new(stream), BytesMut::from(first), "mqtt", pages).await;
        let refusal = opened.err().map(|refusal| refusal.to_string());
        let mut response = String::new();
        client.read_to_string(&mut response).await.expect("text");
        (response, refusal)
    }

    /// Returns the request of the standard's example, with further headers.
    fn request(further: &str) -> String {
        format!(
            "GET /mqtt HTTP/1.1\r\nHost: nscl:1883\r\nConnection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{further}\r\n"
        )
    }

    #[tokio::test]
    async fn the_response_echoes_the_offered_subprotocol() {
        for (offered, chosen) in [
            ("Sec-WebSocket-Protocol: mqtt\r\n", "Sec-WebSocket-Protocol: mqtt\r\n"),
            ("Sec-WebSocket-Protocol: mqttv3.1\r\n", "Sec-WebSocket-Protocol: mqttv3.1\r\n"),
            ("Sec-WebSocket-Protocol: chat, mqtt\r\n", "Sec-WebSocket-Protocol: mqtt\r\n"),
            ("", ""),
        ] {
            let (answer, refusal) = answer_to(&request(offered)).await;
            assert_eq!(refusal, None);
            let expected = format!("Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n{chosen}\r\n");
            assert!(answer.starts_with("HTTP/1.1 101 ") && answer.ends_with(&expected), "{answer}");
        }
    }

    #[tokio::test]
    async fn same_host_and_configured_origins_may_connect() {
        for (origin, is_refused) in [
            ("http://nscl:1883", false),
            ("https://app.example.com", false),
            ("https://other.example.com", true),
            ("null", true),
        ] {
            let (answer, refusal) = answer_to(&request(&format!("Origin: {origin}\r\n"))).await;
            assert_eq!(refusal.is_some(), is_refused, "{origin}: {answer}");
            assert_eq!(answer.starts_with("HTTP/1.1 403 "), is_refused, "{origin}: {answer}");
        }
    }

    #[tokio::test]
    async fn other_requests_get_status_400() {
        for sent in [
            "GET / HTTP/1.1\r\nHost: nscl\r\n\r\n".to_owned(),
            "POST / HTTP/1.1\r\nContent-Length: 1\r\n\r\n7".to_owned(),
            "HELO\r\n\r\n".to_owned(),
            request("").replace("Version: 13", "Version: 8"),
            format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(REQUEST_MAX)),
        ] {
            let (answer, refusal) = answer_to(&sent).await;
            assert_eq!(refusal.as_deref(), Some("not a WebSocket upgrade request"), "{sent}");
            assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("speaks mqtt"), "{answer}");
        }
        assert!(answer_to("GET / HTT").await.1.is_some_and(|refusal| refusal.contains("connection lost")));
    }
}
