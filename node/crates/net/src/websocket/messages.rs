//! A WebSocket that carries whole messages.
//!
//! Each message has a buffer of its own, which is charged to the client's tenant. An idle connection keeps only a small
//! read buffer, however large its messages were.

use super::{CloseCode, decoder::Decoder, frame, frame_header};
use crate::{Share, Stream, TenantMemory};
use bytes::{Buf, Bytes, BytesMut};
use std::{io, mem, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::yield_now,
    time::Instant,
};
use tungstenite::protocol::frame::coding::{Control, Data, OpCode};

/// Read sizes between messages, and within a long frame.
const READ_MIN: usize = 2 << 10;
const READ_MAX: usize = 16 << 10;
/// Other tasks run after this many bytes of a message. Tokio alone would allow 128 reads, which take milliseconds.
const YIELD_BYTES: usize = 128 << 10;

/// Why the server closes a connection, in at most 123 bytes. `None` if the client has closed it, or it is broken.
pub type CloseReason = Option<(CloseCode, &'static str)>;

/// The server's end of a WebSocket whose handshake is complete.
pub struct MessageSocket {
    stream: Box<dyn Stream>,
    decoder: Decoder,
    memory: TenantMemory,
    message_bytes_max: usize,
    /// Bytes that are not decoded yet.
    input: BytesMut,
    /// The incomplete message.
    message: Vec<u8>,
    share: Share,
    /// When the incomplete message started, or else when the client last sent anything.
    heard_at: Instant,
    output: BytesMut,
}

impl MessageSocket {
    /// Creates a socket that accepts messages of up to `message_bytes_max` bytes.
    pub fn new(stream: Box<dyn Stream>, memory: TenantMemory, message_bytes_max: usize) -> MessageSocket {
        MessageSocket {
            stream,
            decoder: Decoder::default(),
            memory,
            message_bytes_max,
            input: BytesMut::new(),
            message: Vec::new(),
            share: Share::default(),
            heard_at: Instant::now(),
            output: BytesMut::new(),
        }
    }

    /// Returns the next message with the memory that it uses, and replies to pings meanwhile. This method is cancel safe.
    pub async fn receive(&mut self) -> Result<(Bytes, Share), CloseReason> {
        let mut yielded_at = self.message.len();
        while !self.decode()? {
            if self.message.len() - yielded_at >= YIELD_BYTES {
                yielded_at = self.message.len();
                yield_now().await;
            }
            self.flush().await.map_err(|_| None)?;
            self.input = BytesMut::with_capacity(self.decoder.missing().clamp(READ_MIN, READ_MAX));
            if !self.stream.read_buf(&mut self.input).await.is_ok_and(|length| length > 0) {
                return Err(None);
            }
            if self.message.is_empty() {
                self.heard_at = Instant::now();
            }
        }
        self.heard_at = Instant::now();
        let message = mem::take(&mut self.message);
        if self.decoder.is_text() && str::from_utf8(&message).is_err() {
            return Err(Some((CloseCode::Protocol, "a text message is not valid UTF-8")));
        }
        Ok((message.into(), mem::take(&mut self.share)))
    }

    /// Returns true if the message is complete. Otherwise, all input was consumed.
    fn decode(&mut self) -> Result<bool, CloseReason> {
        let part = self.decoder.decode_message(&mut self.input, &mut self.output);
        let part = part.map_err(|error| Some((error.code, error.why)))?;
        if self.decoder.is_closed() {
            return Err(None);
        }
        let length = self.message.len() + part.written;
        if length.saturating_add(self.decoder.missing()) > self.message_bytes_max {
            return Err(Some((CloseCode::Size, "the message exceeds limits.body_bytes_max")));
        }
        self.memory
            .grow(&mut self.share, length)
            .map_err(|_| Some((CloseCode::Again, TenantMemory::EXHAUSTED)))?;
        self.message.extend_from_slice(&self.input[..part.written]);
        self.input.advance(part.read);
        Ok(part.is_last)
    }

    /// Returns true if the client has been silent, or a message has been incomplete, for longer than `limit`.
    pub fn is_stalled_for(&self, limit: Duration) -> bool {
        self.heard_at.elapsed() > limit
    }

    /// Sends a message. If the future is cancelled, the connection is broken.
    pub async fn send(&mut self, message: &[u8], is_text: bool) -> io::Result<()> {
        let (start, rest) = message.split_at(message.len().min(TenantMemory::UNCHARGED_BYTES_MAX));
        let _share = (!rest.is_empty()).then(|| self.memory.charge_output(message.len()));
        frame_header(
            OpCode::Data(if is_text { Data::Text } else { Data::Binary }),
            message.len(),
            &mut self.output,
        );
        self.output.extend_from_slice(start);
        self.stream.write_all_buf(&mut self.output).await?;
        self.stream.write_all(rest).await?;
        self.flush().await
    }

    /// Sends a ping.
    pub async fn ping(&mut self) -> io::Result<()> {
        frame(OpCode::Control(Control::Ping), &[], &mut self.output);
        self.flush().await
    }

    /// Sends a close frame, or the reply to the client's, and waits for the client to disconnect. Closing with unread
    /// bytes would reset the connection, and the client might lose the frame.
    pub async fn close(mut self, reason: CloseReason) -> io::Result<()> {
        let Some((code, why)) = reason.or(self.decoder.close_code().map(|code| (code, ""))) else {
            return Ok(());
        };
        self.message = Vec::new();
        self.share = Share::default();
        let payload = [&u16::from(code).to_be_bytes(), why.as_bytes()].concat();
        frame(OpCode::Control(Control::Close), &payload, &mut self.output);
        self.flush().await?;
        self.stream.shutdown().await?;
        tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await.map(drop)
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all_buf(&mut self.output).await?;
        self.output = BytesMut::new();
        self.stream.flush().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Budget, ConnectionSlot, TenantId};

    /// Returns the messages that some frames contain, and the bytes that the client receives.
    async fn exchange(budget: usize, frames: &[(u8, &[u8])]) -> (Vec<Bytes>, Vec<u8>) {
        let (mut client, stream) = tokio::io::duplex(1_024);
        for (first, payload) in frames {
            client
                .write_all(&[&[*first, 0x80 | payload.len() as u8, 0, 0, 0, 0], *payload].concat())
                .await
                .unwrap();
        }
        client.shutdown().await.unwrap();
        let memory = TenantMemory::new(&Budget::new(budget), TenantId::ANONYMOUS);
        let mut socket = MessageSocket::new(Box::new(stream), memory, 4);
        let mut messages = Vec::new();
        let reason = loop {
            match socket.receive().await {
                Ok((message, _)) => messages.push(message),
                Err(reason) => break reason,
            }
        };
        socket.close(reason).await.unwrap();
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        (messages, received)
    }

    #[tokio::test]
    async fn messages_keep_their_boundaries_and_pings_and_the_close_frame_get_replies() {
        let frames =
            [(0x01, &b"ab"[..]), (0x89, b"?"), (0x80, b"cd"), (0x82, b""), (0x82, b"e"), (0x88, &[3, 0xe9])];
        let (messages, received) = exchange(1_024, &frames).await;
        assert_eq!(messages, ["abcd", "", "e"]);
        assert_eq!(received, [0x8a, 1, b'?', 0x88, 2, 3, 0xe9]);
    }

    #[tokio::test]
    async fn a_rejected_message_closes_the_connection_with_the_cause() {
        for (budget, frames, code) in [
            (1_024, &[(0x02, &b"abc"[..]), (0x80, b"de")][..], 1009_u16),
            (1_024, &[(0x81, &b"\xff"[..])][..], 1002),
            (0, &[(0x82, &b"a"[..])][..], 1013),
        ] {
            let (messages, received) = exchange(budget, frames).await;
            assert_eq!((messages.len(), received[0], &received[2..4]), (0, 0x88, &code.to_be_bytes()[..]));
        }
    }

    #[tokio::test]
    async fn other_tasks_run_while_a_large_message_is_read() {
        const LENGTH: usize = 4 * YIELD_BYTES;
        let (mut client, stream) = tokio::io::duplex(2 * LENGTH);
        let frame = [&[0x82, 0xff], &(LENGTH as u64).to_be_bytes()[..], &[0; 4], &vec![7; LENGTH]].concat();
        client.write_all(&frame).await.unwrap();
        let memory = TenantMemory::new(&Budget::new(4 * LENGTH), TenantId::ANONYMOUS);
        let mut socket = MessageSocket::new(Box::new(stream), memory, LENGTH);
        let other = tokio::spawn(async {});
        let (message, _) = socket.receive().await.unwrap();
        assert!(other.is_finished());
        assert!(message == vec![7; LENGTH]);
    }

    #[test]
    fn the_shared_reasons_fit_into_a_close_frame() {
        assert!([TenantMemory::EXHAUSTED, ConnectionSlot::DISPLACED].iter().all(|why| why.len() <= 123));
    }
}
