//! The client side of a WebSocket (RFC 6455). It sends binary messages only.

use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;

use super::transport::Stream;
use super::{Endpoint, Failure, Reason};

const PING: u8 = 9;
const TOO_LARGE: u16 = 1_009;
/// A pong without a payload.
const PONG: [u8; 6] = [0x8a, 0x80, 0, 0, 0, 0];

type Writer = Mutex<WriteHalf<Box<dyn Stream>>>;

/// An open WebSocket that responds to pings even while the test does not read from it.
pub(super) struct WebSocket {
    writer: Arc<Writer>,
    messages: mpsc::UnboundedReceiver<Result<Vec<u8>, Failure>>,
    reading: JoinHandle<()>,
}

impl WebSocket {
    /// Takes over a stream after its [`handshake`].
    pub(super) fn new(stream: Box<dyn Stream>) -> WebSocket {
        let (mut reader, writer) = tokio::io::split(stream);
        let writer = Arc::new(Mutex::new(writer));
        let pong_writer = Arc::clone(&writer);
        let (sender, messages) = mpsc::unbounded_channel();
        let reading = tokio::spawn(async move {
            let mut input = Vec::new();
            loop {
                let message = read_message(&mut reader, &mut input, &pong_writer).await;
                let is_last = message.is_err();
                if sender.send(message).is_err() || is_last {
                    break;
                }
            }
        });
        WebSocket { writer, messages, reading }
    }

    pub(super) async fn send(&self, payload: &[u8]) -> Result<(), Failure> {
        write_frame(&self.writer, &frame(payload)).await
    }

    pub(super) async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        self.messages.recv().await.ok_or_else(|| Failure::new(Reason::Closed, "the connection ended"))?
    }
}

impl Drop for WebSocket {
    fn drop(&mut self) {
        self.reading.abort();
    }
}

/// Returns the next message, and responds to the pings before it. `input` has the bytes of incomplete frames.
async fn read_message(
    reader: &mut ReadHalf<Box<dyn Stream>>,
    input: &mut Vec<u8>,
    writer: &Writer,
) -> Result<Vec<u8>, Failure> {
    loop {
        match take_payload(input)? {
            Some(ping) if ping.is_empty() => write_frame(writer, &PONG).await?,
            Some(payload) => return Ok(payload),
            None if reader.read_buf(input).await? == 0 => {
                return Err(Failure::new(Reason::Closed, "the connection ended"));
            }
            None => {}
        }
    }
}

async fn write_frame(writer: &Writer, frame: &[u8]) -> Result<(), Failure> {
    let mut writer = writer.lock().await;
    writer.write_all(frame).await?;
    Ok(writer.flush().await?)
}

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
