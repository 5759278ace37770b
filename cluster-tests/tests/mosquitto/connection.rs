//! A TCP connection that carries MQTT packets.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;

use crate::packet::{Packet, Version};

pub(crate) struct Connection {
    stream: TcpStream,
    version: Version,
    /// The Maximum Packet Size that the client has announced.
    size_max: Option<u32>,
    input: Vec<u8>,
    output: Vec<u8>,
}

impl Connection {
    pub(crate) async fn open(
        address: SocketAddr,
        version: Version,
        size_max: Option<u32>,
    ) -> Result<Connection, String> {
        let stream =
            TcpStream::connect(address).await.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
        let stream = stream.map_err(|error| format!("failed to connect to {address}: {error}"))?;
        Ok(Connection { stream, version, size_max, input: Vec::new(), output: Vec::new() })
    }

    /// Appends a packet to the next write.
    pub(crate) fn queue(&mut self, packet: &[u8]) {
        self.output.extend_from_slice(packet);
    }

    pub(crate) async fn flush(&mut self) -> Result<(), String> {
        let output = std::mem::take(&mut self.output);
        self.stream.write_all(&output).await.map_err(|error| format!("failed to write: {error}"))
    }

    /// Closes the sending direction. The server sees a closed socket, and the client still sees the server's reaction.
    pub(crate) async fn shut_down(&mut self) -> Result<(), String> {
        self.stream.shutdown().await.map_err(|error| format!("failed to close the socket: {error}"))
    }

    pub(crate) fn reset(self) -> Result<(), String> {
        self.stream.set_zero_linger().map_err(|error| format!("failed to reset the connection: {error}"))
    }

    /// Returns the next packet, or `None` once the server has closed the connection.
    pub(crate) fn poll_packet(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Packet>, String>> {
        loop {
            if let Some((packet, size)) = self.version.decode(&self.input)? {
                self.input.drain(..size);
                if self.size_max.is_some_and(|max| size > max as usize) {
                    return Poll::Ready(Err(format!("{packet} exceeds the Maximum Packet Size")));
                }
                return Poll::Ready(Ok(Some(packet)));
            }
            let mut bytes = [0; 4096];
            let mut buffer = ReadBuf::new(&mut bytes);
            match ready!(Pin::new(&mut self.stream).poll_read(context, &mut buffer)) {
                Err(error) if error.kind() != ErrorKind::ConnectionReset => {
                    return Poll::Ready(Err(format!("failed to read: {error}")));
                }
                _ if !buffer.filled().is_empty() => self.input.extend_from_slice(buffer.filled()),
                _ if self.input.is_empty() => return Poll::Ready(Ok(None)),
                _ => return Poll::Ready(Err("the connection was closed within a packet".to_owned())),
            }
        }
    }
}
