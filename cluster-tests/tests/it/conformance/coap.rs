//! Sends the requests of cases with CoAP over UDP, and converts the responses to their HTTP equivalents.

use banyan_coap::protocol::{Block, Code, Kind, Message, option};
use bytes::Bytes;
use cluster_tests::device::Reply;
use tokio::net::UdpSocket;

use super::case::{Action, Body, Case, Expectation, Request};

const METHODS: [&str; 4] = ["GET", "POST", "PUT", "DELETE"];
const FORMATS: [(u32, &str); 5] = [
    (0, "text/plain"),
    (23, "image/png"),
    (41, "application/xml"),
    (42, "application/octet-stream"),
    (50, "application/json"),
];
const BLOCK_BYTES: usize = 1_024;

/// The cases whose CoAP responses differ from the HTTP responses, with the reason.
pub(crate) const DIFFERENCES: [(&str, &str); 8] = [
    (
        "access_rights/without a requestingEntity the answer is 402 (D-5)",
        "4.02 means a bad option, so it is 4.01",
    ),
    ("discovery/discovery needs a requestingEntity but no right of its own", "the same"),
    ("applications/characters of a name travel percent-encoded", "options are not escaped"),
    ("errors/an address that is none is refused", "so there are no invalid escapes"),
    (
        "discovery/a searchPrefix of another SCL is that SCL's to search (procedures 11.6)",
        "the edge re-escapes the query",
    ),
    ("limits/a very long address is refused", "a long option gets 4.02"),
    ("retargeting/an unknown SCL is not found", "it gets 5.05"),
    ("retargeting/method, body and media type travel unchanged", "Location-Path has no host"),
];

/// Returns true if CoAP can express everything that a case sends and expects.
pub(crate) fn can_play(case: &Case) -> bool {
    case.steps.iter().all(|step| match &step.action {
        Action::Request { request, statuses, .. } => {
            can_send(request) && !statuses.contains(&202) && step.expectations.iter().all(can_see)
        }
        Action::Start { .. } => false,
        _ => true,
    })
}

fn can_send(request: &Request) -> bool {
    let is_format =
        |media_type: &str| ["$type", "$othertype"].contains(&media_type) || format_of(media_type).is_some();
    let is_option = |(name, value): &(String, String)| match name.to_ascii_lowercase().as_str() {
        "accept" => value == "*/*" || is_format(value),
        name => name.starts_with("x-etsi-"),
    };
    let has_format = match &request.body {
        Body::Raw { media_type, .. } => media_type.as_deref().is_some_and(is_format),
        _ => true,
    };
    METHODS.contains(&request.method.as_str()) && has_format && request.headers.iter().all(is_option)
}

fn can_see(expectation: &Expectation) -> bool {
    let header = match expectation {
        Expectation::Header(name, _) => Some(name.as_str()),
        Expectation::Keep(first, second) => first.strip_suffix(':').or(second.strip_suffix(':')),
        _ => None,
    };
    header.is_none_or(|name| ["content-type", "location"].contains(&name))
}

fn format_of(media_type: &str) -> Option<u32> {
    FORMATS.iter().find(|(_, known)| *known == media_type).map(|(format, _)| *format)
}

/// Translates a raw HTTP request to CoAP and sends it.
pub(crate) async fn send(edge: &str, http: &[u8]) -> Reply {
    let end = http.windows(4).position(|bytes| bytes == b"\r\n\r\n").expect("a head");
    let head = String::from_utf8_lossy(&http[..end]);
    let body = &http[end + 4..];
    let mut request = translate(&head);
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
    socket.connect(edge).await.expect("an address");

    let mut offset = 0;
    let mut response = loop {
        let end = body.len().min(offset + BLOCK_BYTES);
        request.payload = Bytes::copy_from_slice(&body[offset..end]);
        if body.len() > BLOCK_BYTES {
            Block { offset, size: BLOCK_BYTES, has_more: end < body.len() }
                .write(option::BLOCK1, &mut request);
        }
        match exchange(&socket, &mut request).await {
            response if response.code == Code::CONTINUE => offset = end,
            response => break response,
        }
    };
    let mut reply =
        reply_of(&response, head.lines().find_map(|line| line.strip_prefix("Host: ")).unwrap_or_default());
    request.remove(option::BLOCK1);
    request.payload = Bytes::new();
    while let Some(block) = Block::of(&response, option::BLOCK2).filter(|block| block.has_more) {
        Block { offset: reply.body.len(), has_more: false, ..block }.write(option::BLOCK2, &mut request);
        response = exchange(&socket, &mut request).await;
        assert!(response.code.is_success(), "{response:?}");
        reply.body.extend_from_slice(&response.payload);
    }
    reply
}

fn translate(head: &str) -> Message {
    let mut lines = head.lines();
    let words: Vec<&str> = lines.next().expect("a request line").split(' ').collect();
    let code = (1..).zip(METHODS).find(|(_, method)| *method == words[0]).expect("a method of CoAP").0;
    let mut request = Message::new(Code(code));
    let (path, query) = words[1].split_once('?').unwrap_or((words[1], ""));
    match path.strip_prefix('/') {
        Some(path) => path.split('/').for_each(|segment| request.add(option::URI_PATH, unescape(segment))),
        None => request.add(option::PROXY_URI, path.to_owned()),
    }
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        request.add(option::URI_QUERY, unescape(parameter));
    }
    for (name, value) in lines.filter_map(|line| line.split_once(": ")) {
        match (name.to_ascii_lowercase().as_str(), format_of(value)) {
            ("accept", Some(format)) => request.set_number(option::ACCEPT, format),
            ("content-type", Some(format)) => request.set_number(option::CONTENT_FORMAT, format),
            ("from", _) => request.add(option::URI_QUERY, format!("RequestingEntity={value}")),
            (name, _) if name.starts_with("x-etsi-") => {
                request.add(option::URI_QUERY, format!("{name}={value}"))
            }
            _ => {}
        }
    }
    request
}

fn unescape(text: &str) -> Vec<u8> {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => bytes.extend([&[byte], &part.as_bytes()[2..]].concat()),
            None => bytes.extend([b"%", part.as_bytes()].concat()),
        }
    }
    bytes
}

/// Sends a message and returns its response. Responds to pings.
async fn exchange(socket: &UdpSocket, request: &mut Message) -> Message {
    request.id = request.id.wrapping_add(1);
    request.token = rand::random::<[u8; 8]>().to_vec().into();
    socket.send(&request.to_datagram()).await.expect("the edge listens");
    loop {
        let mut datagram = Vec::with_capacity(2_048);
        socket.recv_buf(&mut datagram).await.expect("the edge listens");
        let message = Message::from_datagram(datagram.into()).expect("a message");
        if message.kind == Kind::Confirmable {
            let mut response = Message::new(Code::EMPTY);
            response.id = message.id;
            response.kind = if message.code == Code::EMPTY { Kind::Reset } else { Kind::Acknowledgement };
            socket.send(&response.to_datagram()).await.expect("the edge listens");
        }
        if message.token == request.token {
            return message;
        }
    }
}

fn reply_of(response: &Message, host: &str) -> Reply {
    let status = match response.code {
        Code::CREATED => 201,
        Code::CHANGED | Code::DELETED if response.payload.is_empty() => 204,
        Code::CONTENT if response.payload.is_empty() && response.value(option::CONTENT_FORMAT).is_none() => {
            204
        }
        code if code.is_success() => 200,
        code => 100 * u16::from(code.class()) + u16::from(code.detail()),
    };
    let mut headers = Vec::new();
    if let Some((_, media_type)) =
        FORMATS.iter().find(|(format, _)| Some(*format) == response.number(option::CONTENT_FORMAT))
    {
        headers.push(("content-type".to_owned(), (*media_type).to_owned()));
    }
    if response.value(option::LOCATION_PATH).is_some() {
        headers.push((
            "location".to_owned(),
            format!("http://{host}/{}", response.texts(option::LOCATION_PATH).join("/")),
        ));
    }
    Reply { status, headers, body: response.payload.to_vec() }
}
