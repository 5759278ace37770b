//! Plain-text responses that the server itself sends for requests that cannot be passed to a service.

use http::StatusCode;
use std::time::SystemTime;

/// Returns a response that closes an HTTP/1 connection, with `why` as its body.
pub fn last(status: StatusCode, why: &str) -> Vec<u8> {
    let date = httpdate::fmt_http_date(SystemTime::now());
    let length = why.len() + 1;
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {length}\r\n\
         Connection: close\r\nDate: {date}\r\n\r\n{why}\n"
    )
    .into_bytes()
}
