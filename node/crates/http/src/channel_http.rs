//! Whole HTTP exchanges through a communicationChannel, between two Banyan SCLs.
//!
//! The schemas of requestNotify and responseNotify lack several headers and statuses, such as the `Link` to the next
//! page. The sender therefore adds a query to the contact URI, which other SCLs treat as opaque. That query has the missing
//! request headers, and promises that targetID has all parameters. A receiver that understands the query returns its
//! HTTP response as the representation. The media type names the correlationID, so stored content cannot imitate it.

use crate::{channel_response, names, request::criteria::pairs, status_code};
use banyan_codec::ResponseNotify;
use banyan_model::{Value, value::Struct};
use banyan_net::percent;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};

/// The first parameter of the contact's query.
const OFFER: &str = "?binding=http";
/// Request headers for which a requestNotify has no element.
const HEADERS: [HeaderName; 2] = [header::ACCEPT_LANGUAGE, names::ACCEPTED];

/// Returns the contact URI for a request with these headers.
pub fn contact(uri: &str, headers: &HeaderMap) -> String {
    let parameter = |name| Some(format!("&{name}={}", percent::encode(headers.get(name)?.to_str().ok()?)));
    [uri, OFFER, &HEADERS.iter().filter_map(parameter).collect::<String>()].concat()
}

/// Returns the headers in a [`contact`]; `None` if its sender knows only the standard's messages.
pub(crate) fn offered_headers(contact: &str) -> Option<HeaderMap> {
    let (_, query) = contact.split_once(OFFER)?;
    let header = |(name, value): (String, String)| {
        let name = HEADERS.into_iter().find(|known| known.as_str() == name)?;
        Some((name, HeaderValue::try_from(value).ok()?))
    };
    Some(pairs(query).flatten().filter_map(header).collect())
}

/// Returns the responseNotify that contains an HTTP response.
pub(crate) fn wrap(response: &Response<Bytes>, correlation_id: &str) -> ResponseNotify {
    let mut message = format!("HTTP/1.1 {}\r\n", response.status()).into_bytes();
    for (name, value) in response.headers() {
        message.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    message.extend_from_slice(b"\r\n");
    message.extend_from_slice(response.body());
    ResponseNotify {
        status: status_code(response.status()),
        body: Some((media_type(correlation_id), message.into())),
        location: None,
        etag: None,
        last_modified: None,
    }
}

/// Returns the HTTP response for a responseNotify from any SCL.
pub fn response(reply: &Struct, correlation_id: &str) -> Response<Bytes> {
    match reply.get("representation") {
        Some(Value::Binary { content_type: Some(sent), bytes }) if *sent == media_type(correlation_id) => {
            parse(bytes).unwrap_or_else(|| {
                let mut failure = Response::default();
                *failure.status_mut() = http::StatusCode::BAD_GATEWAY;
                failure
            })
        }
        _ => channel_response(reply),
    }
}

fn media_type(correlation_id: &str) -> String {
    format!("message/http;id={}", percent::encode(correlation_id))
}

fn parse(message: &Bytes) -> Option<Response<Bytes>> {
    let end = message.windows(4).position(|bytes| bytes == b"\r\n\r\n")?;
    let mut lines = str::from_utf8(&message[..end]).ok()?.split("\r\n");
    let mut response = Response::builder().status(lines.next()?.split(' ').nth(1)?);
    for line in lines {
        let (name, value) = line.split_once(": ")?;
        response = response.header(name, value);
    }
    response.body(message.slice(end + 4..)).ok().filter(|response| !response.status().is_informational())
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_codec::response_notify_body;

    #[test]
    fn only_a_contact_with_the_offer_has_headers() {
        let headers =
            HeaderMap::from_iter([(header::ACCEPT_LANGUAGE, HeaderValue::from_static("de, en;q=0.5"))]);
        assert_eq!(offered_headers(&contact("http://nscl/answer", &headers)), Some(headers));
        assert_eq!(offered_headers("http://nscl/answer?binding=http&from=x"), Some(HeaderMap::new()));
        assert_eq!(offered_headers("http://nscl/answer"), None);
    }

    #[test]
    fn a_response_is_unwrapped_only_for_its_own_request() {
        let sent = Response::builder().status(412).header(header::LINK, "</a?b>; rel=\"next\"");
        let sent = sent.body(Bytes::from_static(b"a\r\n\r\n\xff")).unwrap();
        let reply = response_notify_body(wrap(&sent, "7"));
        assert_eq!(format!("{:?}", response(&reply, "7")), format!("{sent:?}"));
        assert_eq!(response(&reply, "8").headers()[header::CONTENT_TYPE], "message/http;id=7");
        for malformed in ["", "HTTP/1.1 101 x\r\n\r\n", "HTTP/1.1 200 OK\r\nlink\r\n\r\n"] {
            assert!(parse(&Bytes::from(malformed)).is_none(), "{malformed}");
        }
    }
}
