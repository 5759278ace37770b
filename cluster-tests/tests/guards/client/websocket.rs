//! The client side of a WebSocket (RFC 6455). It sends binary messages only.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::transport::Stream;
use super::{Endpoint, Failure, Reason};

const PING: u8 = 9;
const TOO_LARGE: u16 = 1_009;
/// A pong without a payload.
pub(super) const PONG: [u8; 6] = [0x8a, 0x80, 0, 0, 0, 0];

/// `headers` are further lines of the request.
pub(super) async fn handshake(
    stream: &mut Box<dyn Stream>,
    endpoint: &Endpoint,
    protocol: &str,
    headers: &str,
) -> Result<(), Failure> {
    let request = format!(
        "GET / HTTP/1.1\r\n{}{headers}Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
         Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: {protocol}\r\n\r\n",
        endpoint.page_headers()
    );
    stream.write_all(request.as_bytes()).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    match String::from_utf8_lossy(&head).split(' ').nth(1).and_then(|status| status.parse().ok()) {
        Some(101) => Ok(()),
        Some(status) => Err(Failure::of_status(status, b"")),
        None => Err(Failure::malformed("invalid status line", &head)),
    }
}

/// Returns a binary frame. Its mask is zero, which leaves the payload unchanged.
pub(super) fn frame(payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u64).to_be_bytes();
    let length = match payload.len() {
        ..126 => vec![0x80 | length[7]],
        126..65_536 => vec![0x80 | 126, length[6], length[7]],
        _ => [&[0x80 | 127], &length[..]].concat(),
    };
    [&[0x82], &length[..], &[0; 4], payload].concat()
}

/// Removes the first frame from the input and returns its payload, or `None` if the frame is incomplete. A ping has
/// an empty payload.
pub(super) fn take_payload(input: &mut Vec<u8>) -> Result<Option<Vec<u8>>, Failure> {
    let [first, second, ..] = input[..] else { return Ok(None) };
    let start = match second {
        ..126 => 2,
        126 => 4,
        127 => 10,
        _ => return Err(Failure::malformed("a masked frame", input)),
    };
    let Some(extended) = input.get(2..start) else { return Ok(None) };
    let extended = extended.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
    let end = start + if start == 2 { second.into() } else { extended };
    if input.len() < end {
        return Ok(None);
    }
    match first & 0x7f {
        0..=2 => Ok(Some(input.drain(..end).skip(start).collect())),
        PING => {
            input.drain(..end);
            Ok(Some(Vec::new()))
        }
        8 if input[start..end].starts_with(&TOO_LARGE.to_be_bytes()) => {
            Err(Failure::new(Reason::TooLarge, "close code 1009"))
        }
        8 => Err(Failure::new(Reason::Closed, "the WebSocket was closed")),
        _ => Err(Failure::malformed("an unexpected frame", input)),
    }
}
