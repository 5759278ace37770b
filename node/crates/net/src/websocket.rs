//! WebSockets (RFC 6455) as byte streams, for protocols that have their own framing, or as [messages](MessageSocket).
//!
//! Frames are decoded incrementally, so a peer can use no more memory here than over TCP.

mod decoder;
mod handshake;
mod messages;

pub use handshake::{HandshakeError, accept, accept_checked, accept_key, is_request};
pub use messages::{CloseReason, MessageSocket};
pub use tungstenite::protocol::frame::coding::CloseCode;

use crate::Stream;
use bytes::{Buf, BufMut, BytesMut};
use decoder::Decoder;
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{Control, Data, OpCode},
};

/// Maximum payload of an outgoing frame.
const PAYLOAD_MAX: usize = 16 << 10;

/// An open WebSocket. One task reads and writes it.
#[derive(Debug)]
pub struct WebSocket<S = Box<dyn Stream>> {
    stream: S,
    decoder: Decoder,
    /// Frames that are being sent.
    output: BytesMut,
    /// True once the close frame has been queued.
    is_closed: bool,
}

impl<S: Stream> WebSocket<S> {
    fn new(stream: S) -> WebSocket<S> {
        WebSocket { stream, decoder: Decoder::default(), output: BytesMut::new(), is_closed: false }
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            let length = ready!(Pin::new(&mut self.stream).poll_write(context, &self.output))?;
            if length == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.output.advance(length);
        }
        // An idle connection has no buffer.
        self.output = BytesMut::new();
        Poll::Ready(Ok(()))
    }

    fn close(&mut self, code: CloseCode) {
        if !std::mem::replace(&mut self.is_closed, true) {
            frame(OpCode::Control(Control::Close), &u16::from(code).to_be_bytes(), &mut self.output);
        }
    }
}

/// Appends a frame.
fn frame(opcode: OpCode, payload: &[u8], output: &mut BytesMut) {
    frame_header(opcode, payload.len(), output);
    output.extend_from_slice(payload);
}

fn frame_header(opcode: OpCode, length: usize, output: &mut BytesMut) {
    let header = FrameHeader { opcode, ..FrameHeader::default() };
    header.format(length as u64, &mut output.writer()).expect("writing to a memory buffer cannot fail");
}

impl<S: Stream> AsyncRead for WebSocket<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let begin = buffer.filled().len();
        while !this.decoder.is_closed() {
            // Pongs must be sent even if the application writes nothing.
            if let Poll::Ready(Err(failure)) = this.poll_send(context) {
                return Poll::Ready(Err(failure));
            }
            ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
            let received = &mut buffer.filled_mut()[begin..];
            if received.is_empty() {
                break;
            }
            let length = match this.decoder.decode(received, &mut this.output) {
                Ok(length) => length,
                Err(fault) => {
                    this.close(fault.code);
                    return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, fault.why)));
                }
            };
            buffer.set_filled(begin + length);
            if length > 0 {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: Stream> AsyncWrite for WebSocket<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_send(context))?;
        if this.is_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let payload = &bytes[..bytes.len().min(PAYLOAD_MAX)];
        frame(OpCode::Data(Data::Binary), payload, &mut this.output);
        // Unsent bytes go out with the next write or flush.
        if let Poll::Ready(Err(failure)) = this.poll_send(context) {
            return Poll::Ready(Err(failure));
        }
        Poll::Ready(Ok(payload.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_send(context))?;
        Pin::new(&mut this.stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.close(CloseCode::Normal);
        ready!(this.poll_send(context))?;
        Pin::new(&mut this.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    #[tokio::test]
    async fn bytes_flow_in_both_directions_through_a_small_buffer() {
        let (mut peer, stream) = duplex(100);
        let mut socket = WebSocket::new(stream);
        let sent: Vec<u8> = (0..PAYLOAD_MAX + 10).map(|byte| byte as u8).collect();
        let reading = async {
            let mut received = Vec::new();
            while received.len() < sent.len() {
                let mut first = [0; 4];
                peer.read_exact(&mut first).await.unwrap();
                // In a long frame, the next two bytes are the length; in a short frame, they are payload.
                let length = match first[1] {
                    126 => usize::from(u16::from_be_bytes([first[2], first[3]])),
                    length => usize::from(length) - 2,
                };
                if first[1] != 126 {
                    received.extend_from_slice(&first[2..]);
                }
                let begin = received.len();
                received.resize(begin + length, 0);
                peer.read_exact(&mut received[begin..]).await.unwrap();
            }
            received
        };
        let writing = async {
            socket.write_all(&sent).await.unwrap();
            socket.flush().await.unwrap();
        };
        let (received, ()) = tokio::join!(reading, writing);
        assert!(received == sent);

        // A ping, a message in two frames, and a close frame.
        peer.write_all(&[0x89, 0x81, 0, 0, 0, 0, 7]).await.unwrap();
        peer.write_all(&[0x02, 0x81, 1, 0, 0, 0, 1 ^ b'a']).await.unwrap();
        peer.write_all(&[0x80, 0x82, 0, 1, 0, 0, b'b', 1 ^ b'c', 0x88, 0x80, 0, 0, 0, 0]).await.unwrap();
        let mut value = String::new();
        socket.read_to_string(&mut value).await.unwrap();
        assert_eq!(value, "abc");
        socket.shutdown().await.unwrap();
        let mut responses = Vec::new();
        peer.read_to_end(&mut responses).await.unwrap();
        assert_eq!(responses, [0x8a, 1, 7, 0x88, 2, 0x03, 0xe8]);
    }
}
