//! The client for the edge, and the user's credentials.

use crate::{DataError, address::Address, print::Output};
use banyan_http::{AnswerBody, Client, ClientConfig, SendError};
use banyan_net::tls::{self, KeyFiles};
use bytes::Bytes;
use clap::Args;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use serde_json::Value;
use std::{fs, path::PathBuf, time::Duration};
use zeroize::Zeroizing;

/// Timeout for the response headers; the edge's own timeout is shorter.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Default path of sclBase, if the edge's URL has none.
const SCL_BASE: &str = "/m2m";
/// Maximum size of a buffered response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

pub(crate) const JSON: &str = "application/json";
pub(crate) const JSON_LINES: &str = "application/x-ndjson";
pub(crate) const CSV: &str = "text/csv";

/// Options common to all data commands.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// Output format
    #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
    pub(crate) output: Output,
    /// URL of the edge, including the sclBase path if it is not /m2m
    #[arg(long, env = "BANYAN_EDGE", default_value = "http://127.0.0.1:8080", value_name = "URL", value_parser = address)]
    edge: (String, String),
    /// CA certificates of the edge, PEM. Default: the system's trusted certificates
    #[arg(long, value_name = "FILE")]
    edge_ca: Option<PathBuf>,
    /// Requesting entity, for an edge in open mode. Default: the SCL itself, which has all permissions
    #[arg(long, value_name = "ENTITY")]
    from: Option<String>,
    /// File with a bearer token
    #[arg(long, env = "BANYAN_TOKEN_FILE", value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Client certificate, PEM
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,
    /// Private key of the certificate, PEM
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// Profile with saved options; see `banyan profile ls`
    #[arg(long = "profile", env = "BANYAN_PROFILE", value_name = "NAME")]
    _profile: Option<String>,
}

/// Parses the address of an edge; returns its origin and the path of sclBase.
fn address(text: &str) -> Result<(String, String), &'static str> {
    const WRONG: &str = "must be http(s)://host[:port]";
    let uri: Uri = text.parse().map_err(|_| WRONG)?;
    let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https")).ok_or(WRONG)?;
    let authority = uri.authority().filter(|authority| !authority.as_str().contains('@')).ok_or(WRONG)?;
    let base = match uri.path().trim_end_matches('/') {
        _ if uri.query().is_some() => return Err(WRONG),
        "" => SCL_BASE,
        path => path,
    };
    Ok((format!("{scheme}://{authority}"), base.to_owned()))
}

/// A body to send, and its media type if that is known.
pub(crate) type Content = (Option<&'static str>, Bytes);
pub(crate) const NOTHING: Content = (None, Bytes::new());

/// A client for an edge, with the user's credentials.
pub(crate) struct Edge {
    client: Client,
    pub(crate) origin: String,
    /// Path of sclBase.
    pub(crate) base: String,
    from: Option<String>,
    authorization: Option<Zeroizing<String>>,
    has_certificate: bool,
}

impl Options {
    /// Reads the credential files. The client connects on the first request.
    pub(crate) fn open(&self) -> Result<Edge, DataError> {
        let (origin, base) = self.edge.clone();
        let identity = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                Some(KeyFiles { certificate: certificate.clone(), key: key.clone() })
            }
            _ => None,
        };
        let tls = match &self.edge_ca {
            _ if origin.starts_with("http:") => None,
            Some(file) => Some(tls::client(file, identity.as_ref())?),
            None => Some(tls::public_client(identity.as_ref())?),
        };
        let authorization = match &self.token_file {
            Some(file) => {
                let token = fs::read_to_string(file).map(Zeroizing::new);
                let token = token.map_err(|source| DataError::File { file: file.clone(), source })?;
                Some(Zeroizing::new(format!("Bearer {}", token.trim_start_matches('\u{feff}').trim())))
            }
            None => None,
        };
        let has_certificate = identity.is_some();
        let is_proved = has_certificate || authorization.is_some();
        Ok(Edge {
            client: Client::new(ClientConfig {
                tls,
                answer_bytes_max: RESPONSE_BYTES_MAX,
                ..ClientConfig::default()
            }),
            from: self.from.clone().or_else(|| (!is_proved).then(|| base.clone())),
            origin,
            base,
            authorization,
            has_certificate,
        })
    }
}

impl Edge {
    /// Sends a request and returns a successful response as soon as its headers arrive.
    pub(crate) async fn open(
        &self,
        method: Method,
        path: &str,
        accept: &str,
        content: Content,
    ) -> Result<Response<AnswerBody>, DataError> {
        let (content_type, bytes) = content;
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.origin))
            .header(header::ACCEPT, accept)
            .header(header::USER_AGENT, "banyan");
        if let Some(content_type) = content_type {
            request = request.header(header::CONTENT_TYPE, content_type);
        }
        if let Some(from) = &self.from {
            request = request.header(header::FROM, from);
        }
        if let Some(authorization) = &self.authorization {
            let mut value = HeaderValue::try_from(authorization.as_str())
                .map_err(|_| DataError::Usage("the token file does not contain a valid token".to_owned()))?;
            value.set_sensitive(true);
            request = request.header(header::AUTHORIZATION, value);
        }
        let request = request.body(bytes);
        let request = request
            .map_err(|error| DataError::Usage(format!("cannot build a valid request for {path}: {error}")))?;
        let response =
            self.client.open(request, RESPONSE_TIMEOUT).await.map_err(|source| self.silent(source))?;
        if response.status().is_success() { Ok(response) } else { Err(self.refusal(path, response).await) }
    }

    /// Sends a request and returns the whole response body.
    pub(crate) async fn ask(&self, method: Method, path: &str, content: Content) -> Result<Bytes, DataError> {
        let response = self.open(method, path, JSON, content).await?;
        response.into_body().collect().await.map_err(|source| self.silent(source))
    }

    /// Retrieves a JSON document.
    pub(crate) async fn document(&self, path: &str) -> Result<Value, DataError> {
        let body = self.ask(Method::GET, path, NOTHING).await?;
        serde_json::from_slice(&body).map_err(|error| self.unexpected(error))
    }

    /// Returns the path of a container's readings, with the given criteria as the query.
    pub(crate) fn readings<'c>(
        &self,
        container: &Address,
        criteria: impl IntoIterator<Item = (&'c str, Option<String>)>,
    ) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        for (name, value) in criteria {
            query.extend_pairs(value.map(|value| (name, value)));
        }
        let query = query.finish();
        let separator = if query.is_empty() { "" } else { "?" };
        format!("{}/readings{separator}{query}", container.path(&self.base))
    }

    /// Turns a "not found" error for the readings into `NoReadings` if the container itself exists.
    pub(crate) async fn explained(&self, container: &Address, error: DataError) -> DataError {
        let is_there = matches!(error, DataError::Missing(_))
            && self.ask(Method::GET, &container.path(&self.base), NOTHING).await.is_ok();
        if is_there { DataError::NoReadings } else { error }
    }

    pub(crate) fn silent(&self, source: SendError) -> DataError {
        DataError::Silent { edge: self.origin.clone(), source }
    }

    pub(crate) fn unexpected(&self, why: impl ToString) -> DataError {
        DataError::Unexpected { edge: self.origin.clone(), why: why.to_string() }
    }

    /// Converts an unsuccessful response into an error.
    async fn refusal(&self, path: &str, response: Response<AnswerBody>) -> DataError {
        let edge = self.origin.clone();
        let status = response.status();
        let body = match response.into_body().collect().await {
            Ok(body) => body,
            Err(source) => return self.silent(source),
        };
        let why = reason(&body, status);
        let is_known = self.has_certificate || self.authorization.is_some();
        match status {
            StatusCode::NOT_FOUND => DataError::Missing(path.to_owned()),
            StatusCode::UNAUTHORIZED if !is_known => DataError::Stranger { edge },
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => DataError::Busy { edge, why },
            status if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED => {
                DataError::Busy { edge, why }
            }
            status => DataError::Refused { address: path.to_owned(), status: status.as_u16(), why },
        }
    }
}

/// Returns the message from an errorInfo body, or else the status code's reason phrase.
fn reason(body: &[u8], status: StatusCode) -> String {
    let document: Option<Value> = serde_json::from_slice(body).ok();
    let info = document.as_ref().and_then(|document| document.get("errorInfo"));
    let said =
        info.and_then(|info| info.get("additionalInfo")?.as_str().or(info.get("statusCode")?.as_str()));
    match said {
        Some(said) => said.to_owned(),
        None => status.canonical_reason().unwrap_or("no reason given").to_owned(),
    }
}
