//! Sends an HTTP request to a `coap://` address as CoAP, for notifications and retargeted requests (RFC 8075).

use super::{
    Code, DatagramPath, DatagramSocket, Kind, Link, LinkError, Message, OCTETS, TransferLimits, formats,
    link::{Endpoint, Route, UdpRoute},
    mapping::{self, ETSI_HEADERS, HOPS_MAX, REQUESTING_ENTITY, text},
    option, udp,
};
use banyan_http::Transport;
use banyan_net::percent;
use banyan_program::error_chain::with_causes;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use futures_util::future::BoxFuture;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::net::UdpSocket;

/// The default port.
const PORT: u16 = 5_683;
const BLOCK_BYTES: usize = 512;

/// The reason why a request got no response.
#[derive(Debug, thiserror::Error)]
enum OutgoingError {
    #[error("{0} is not a valid unicast address")]
    Address(SocketAddr),
    #[error("failed to reach the CoAP peer's UDP port")]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Link(#[from] LinkError),
}

/// The HTTP client's transport for `coap://` addresses.
#[derive(Clone, Copy, Debug)]
pub struct CoapTransport;

impl Transport for CoapTransport {
    fn scheme(&self) -> &'static str {
        "coap"
    }

    fn default_port(&self) -> u16 {
        PORT
    }

    fn send<'a>(
        &'a self,
        request: &'a Request<Bytes>,
        addresses: Vec<SocketAddr>,
        response_bytes_max: usize,
    ) -> BoxFuture<'a, Result<Response<Bytes>, String>> {
        Box::pin(async move {
            let mut failure = String::new();
            for address in addresses {
                match send(request, address, response_bytes_max).await {
                    // Nothing listens at this address, but the host name may have another one.
                    Err(error @ OutgoingError::Socket(_)) => failure = with_causes(&error),
                    result => return result.map_err(|error| with_causes(&error)),
                }
            }
            Err(failure)
        })
    }
}

/// Sends a request from an ephemeral port, and returns the complete response. The caller applies the timeout.
async fn send(
    request: &Request<Bytes>,
    address: SocketAddr,
    answer_bytes_max: usize,
) -> Result<Response<Bytes>, OutgoingError> {
    if !udp::is_unicast(address) {
        return Err(OutgoingError::Address(address));
    }
    let message = match to_coap(request) {
        Ok(message) => message,
        Err(refusal) => return Ok(to_response(refusal)),
    };
    let any: IpAddr =
        if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = Arc::new(UdpSocket::bind((any, 0)).await?);
    socket.connect(address).await?;
    let route = UdpRoute {
        socket: DatagramSocket(Arc::clone(&socket)),
        path: DatagramPath::to(address),
        allowance: None,
    };
    let link = Link::new(Endpoint::new(1), Route::Udp(Box::new(route)));
    let limits =
        TransferLimits { block_bytes: BLOCK_BYTES, answer_bytes_max, timeout: Duration::from_secs(3_600) };
    tokio::select! {
        response = link.exchange(message, limits) => Ok(to_response(response?)),
        error = receive_responses(&socket, &link) => Err(error.into()),
    }
}

async fn receive_responses(socket: &UdpSocket, link: &Link) -> io::Error {
    let mut buffer = vec![0; udp::DATAGRAM_BYTES_MAX];
    loop {
        let length = match socket.recv(&mut buffer).await {
            Ok(length) => length,
            Err(error) => return error,
        };
        let Ok(message) = Message::from_datagram(Bytes::copy_from_slice(&buffer[..length])) else { continue };
        if message.kind == Kind::Confirmable {
            let kind = if message.code.is_response() { Kind::Acknowledgement } else { Kind::Reset };
            if let Err(error) = link.send(&Message::empty(kind, message.id)) {
                return io::Error::other(error);
            }
        }
        link.match_response(&message);
    }
}

/// Returns the CoAP request, or an error response if CoAP cannot express the request.
fn to_coap(request: &Request<Bytes>) -> Result<Message, Message> {
    let headers = request.headers();
    let mut message = Message::new(match *request.method() {
        Method::POST => Code::POST,
        Method::PUT => Code::PUT,
        Method::DELETE => Code::DELETE,
        _ => Code::GET,
    });
    let hops: usize = headers
        .get_all(header::VIA)
        .iter()
        .map(|via| via.as_bytes().split(|byte| *byte == b',').count())
        .sum();
    if hops >= HOPS_MAX {
        return Err(Message::diagnostic(Code::HOP_LIMIT_REACHED, "Hop-Limit: forwarding loop detected"));
    }
    if hops > 0 {
        message.set_number(option::HOP_LIMIT, u32::try_from(HOPS_MAX - hops).unwrap_or(1));
    }
    let decode = |text: &str| percent::decode(text, false).unwrap_or_else(|| text.to_owned());
    let mut texts = Vec::new();
    let segments = request.uri().path().split('/').filter(|segment| !segment.is_empty());
    texts.extend(segments.map(|segment| (option::URI_PATH, decode(segment))));
    let parameters =
        request.uri().query().unwrap_or_default().split('&').filter(|parameter| !parameter.is_empty());
    texts.extend(parameters.map(|parameter| (option::URI_QUERY, decode(parameter))));
    texts
        .extend(text(headers, "from").map(|from| (option::URI_QUERY, format!("{REQUESTING_ENTITY}={from}"))));
    for name in headers.keys().map(HeaderName::as_str).filter(|name| name.starts_with(ETSI_HEADERS)) {
        texts.extend(text(headers, name).map(|value| (option::URI_QUERY, format!("{name}={value}"))));
    }
    for (number, text) in texts {
        if text.len() > 255 {
            return Err(Message::diagnostic(
                Code::BAD_REQUEST,
                "a path segment or query parameter exceeds CoAP's limit of 255 bytes",
            ));
        }
        message.add(number, text);
    }
    add_conditions(request, &mut message)?;
    if !request.body().is_empty() {
        message.set_number(
            option::CONTENT_FORMAT,
            text(headers, "content-type").and_then(formats::format_of).unwrap_or(OCTETS),
        );
        message.payload = request.body().clone();
    }
    if let Some(format) = text(headers, "accept").and_then(formats::format_of) {
        message.set_number(option::ACCEPT, format);
    }
    mapping::add_onem2m_options(headers, &mut message);
    Ok(message)
}

/// Adds the preconditions of a write. A precondition that CoAP cannot express fails, because omitting it would change
/// the write's meaning.
fn add_conditions(request: &Request<Bytes>, message: &mut Message) -> Result<(), Message> {
    let headers = request.headers();
    let failed = || Message::diagnostic(Code::PRECONDITION_FAILED, "CoAP cannot express this precondition");
    if message.code == Code::GET {
        return Ok(());
    }
    for tag in text(headers, "if-match").into_iter().flat_map(|tags| tags.split(',')).map(str::trim) {
        let hex = if tag == "*" { "" } else { tag.trim_matches('"') };
        let bytes = HEXLOWER.decode(hex.as_bytes()).ok().filter(|bytes| bytes.len() <= 8);
        message.add(option::IF_MATCH, bytes.ok_or_else(failed)?);
    }
    match text(headers, "if-none-match") {
        Some("*") => message.add(option::IF_NONE_MATCH, Bytes::new()),
        Some(_) => return Err(failed()),
        None => {}
    }
    if headers.contains_key(header::IF_UNMODIFIED_SINCE) { Err(failed()) } else { Ok(()) }
}

fn to_response(message: Message) -> Response<Bytes> {
    let status = match message.code {
        Code::CREATED => StatusCode::CREATED,
        code if code.is_success() && message.payload.is_empty() => StatusCode::NO_CONTENT,
        code if code.is_success() => StatusCode::OK,
        Code::BAD_OPTION | Code::INCOMPLETE | Code::PROXYING_NOT_SUPPORTED => StatusCode::BAD_GATEWAY,
        code => StatusCode::from_u16(100 * u16::from(code.class()) + u16::from(code.detail()))
            .unwrap_or(StatusCode::BAD_GATEWAY),
    };
    let mut fields = mapping::fields_of(&message);
    let mut add =
        |name: &str, value: Option<String>| fields.extend(value.map(|value| (name.to_owned(), value)));
    add("etag", message.value(option::ETAG).map(|tag| format!("\"{}\"", HEXLOWER.encode(tag))));
    add(
        "location",
        message.value(option::LOCATION_PATH).map(|_| mapping::path(&message, option::LOCATION_PATH)),
    );
    let pause = message.number(option::MAX_AGE).filter(|_| message.code == Code::SERVICE_UNAVAILABLE);
    add("retry-after", pause.map(|seconds| seconds.to_string()));
    let mut response = Response::new(message.payload);
    *response.status_mut() = status;
    for (name, value) in fields {
        match (HeaderName::try_from(&name), HeaderValue::try_from(value)) {
            (Ok(name), Ok(value)) => drop(response.headers_mut().append(name, value)),
            _ => tracing::debug!(name, "ignored a CoAP response option with control characters"),
        }
    }
    response
}
