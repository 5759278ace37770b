//! Answers of the server itself, to what is no HTTP request that a service could answer.

use http::StatusCode;
use std::time::SystemTime;

/// Returns the last answer on an HTTP/1 connection, with a sentence as its body.
pub fn last(status: StatusCode, why: &str) -> Vec<u8> {
    let date = httpdate::fmt_http_date(SystemTime::now());
    let length = why.len() + 1;
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {length}\r\n\
         Connection: close\r\nDate: {date}\r\n\r\n{why}\n"
    )
    .into_bytes()
}
