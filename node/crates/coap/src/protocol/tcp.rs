//! CoAP over TCP (RFC 8323).

use super::{Code, Link, Message, Server, link::Route, tcp_connection::Connection};
use banyan_net::{HalfOpen, Stream};
use bytes::{Bytes, BytesMut};
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::mpsc,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

const CAPABILITIES: Code = Code::new(7, 1);
const PING: Code = Code::new(7, 2);
const PONG: Code = Code::new(7, 3);
const RELEASE: Code = Code::new(7, 4);
const ABORT: Code = Code::new(7, 5);
/// An option of [`CAPABILITIES`].
const MAX_MESSAGE_SIZE: u16 = 2;

/// Maximum size of a message. Longer payloads use block-wise transfer.
const MESSAGE_BYTES_MAX: u32 = 16 << 10;
/// Maximum number of messages queued for a peer that does not read. Above it, the connection is closed.
const WAITING_MAX: usize = 256;
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Idle timeout. A device that only observes sends a ping within this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1_800);
/// Time allowed for sending the last messages of a closing connection.
const LINGER: Duration = Duration::from_secs(1);

impl Server {
    /// Serves a connection until it closes or `stop` is cancelled.
    pub async fn serve_connection(
        self: &Arc<Self>,
        stream: Box<dyn Stream>,
        address: SocketAddr,
        half_open: HalfOpen,
        stop: &CancellationToken,
    ) {
        let (frames, waiting) = mpsc::channel(WAITING_MAX);
        let end = stop.child_token();
        let connection = Arc::new(Connection { number: rand::random(), address, end: end.clone(), frames });
        let link = Link { endpoint: Arc::clone(&self.endpoint), route: Route::Tcp(connection) };
        let (reader, writer) = tokio::io::split(stream);
        let reading = async {
            let result = end.run_until_cancelled(self.read(reader, &link, half_open)).await;
            end.cancel();
            result.unwrap_or(Ok(()))
        };
        let writing = async {
            let _ends_reading = end.clone().drop_guard();
            tokio::select! {
                result = write(writer, waiting, &end) => result,
                () = async { end.cancelled().await; tokio::time::sleep(LINGER).await } => Ok(()),
            }
        };
        let (read, written) = tokio::join!(reading, writing);
        if let Err(error) = read.and(written) {
            tracing::debug!(%address, %error, "CoAP connection closed");
        }
    }

    async fn read(
        self: &Arc<Self>,
        mut reader: impl AsyncRead + Unpin,
        link: &Link,
        half_open: HalfOpen,
    ) -> io::Result<()> {
        let send = |message: &Message| link.send(message).map_err(io::Error::other);
        let mut capabilities = Message::new(CAPABILITIES);
        capabilities.set_number(MAX_MESSAGE_SIZE, MESSAGE_BYTES_MAX);
        send(&capabilities)?;
        let mut half_open = Some(half_open);
        let mut buffer = BytesMut::new();
        loop {
            let limit = if half_open.is_some() { FIRST_MESSAGE_TIMEOUT } else { IDLE_TIMEOUT };
            let message = match timeout(limit, next_message(&mut reader, &mut buffer)).await? {
                Ok(Some(message)) => message,
                Ok(None) => return Ok(()),
                Err(error) => {
                    if error.kind() == io::ErrorKind::InvalidData {
                        self.counters.malformed.inc();
                        send(&Message::diagnostic(ABORT, error.to_string()))?;
                    }
                    return Err(error);
                }
            };
            half_open = None;
            match message.code {
                PING => {
                    let mut pong = Message::new(PONG);
                    pong.token = message.token;
                    send(&pong)?;
                }
                RELEASE | ABORT => return Ok(()),
                code if code == Code::EMPTY || code.class() == 7 => {}
                _ => self.receive(link.clone(), message).await,
            }
        }
    }
}

async fn next_message(
    reader: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
) -> io::Result<Option<Message>> {
    loop {
        let message = Message::from_stream(buffer, MESSAGE_BYTES_MAX as usize).map_err(|_| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("message is malformed or longer than {MESSAGE_BYTES_MAX} bytes"),
            )
        })?;
        if message.is_some() {
            return Ok(message);
        }
        buffer.reserve(2_048);
        if reader.read_buf(buffer).await? == 0 {
            return Ok(None);
        }
    }
}

async fn write(
    mut writer: impl AsyncWrite + Unpin,
    mut waiting: mpsc::Receiver<Bytes>,
    end: &CancellationToken,
) -> io::Result<()> {
    loop {
        tokio::select! {
            biased;
            Some(frame) = waiting.recv() => writer.write_all(&frame).await?,
            () = end.cancelled() => return writer.shutdown().await,
        }
    }
}
