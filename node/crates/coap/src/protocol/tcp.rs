//! CoAP over TCP (RFC 8323).

use super::{Code, Link, Message, Server, link::Route, tcp_connection::Connection};
use banyan_net::{ConnectionSlot, HalfOpen, SlotDismissal, Source, Stream};
use bytes::{Bytes, BytesMut};
use std::{
    io,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::mpsc,
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;

const CAPABILITIES: Code = Code::new(7, 1);
const PING: Code = Code::new(7, 2);
const PONG: Code = Code::new(7, 3);
const RELEASE: Code = Code::new(7, 4);
const ABORT: Code = Code::new(7, 5);
/// An option of [`CAPABILITIES`].
const MAX_MESSAGE_SIZE: u16 = 2;
/// An option of [`ABORT`].
const BAD_CSM_OPTION: u16 = 2;
/// The Max-Message-Size of a peer that specifies none.
const DEFAULT_MESSAGE_BYTES_MAX: u32 = 1_152;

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
        let connection = Arc::new(Connection {
            number: rand::random(),
            address,
            end: end.clone(),
            frames,
            message_bytes_max: DEFAULT_MESSAGE_BYTES_MAX.into(),
        });
        let (reader, writer) = tokio::io::split(stream);
        let reading = async {
            let slot = ConnectionSlot::current();
            let result = tokio::select! {
                result = end.run_until_cancelled(self.read(reader, &connection, half_open)) => result,
                dismissal = dismissed(&slot, address) => {
                    let link = Link::new(Arc::clone(&self.endpoint), Route::Tcp(Arc::clone(&connection)));
                    let last = match dismissal {
                        SlotDismissal::Displaced => Message::diagnostic(ABORT, ConnectionSlot::DISPLACED),
                        SlotDismissal::Drained => Message::diagnostic(RELEASE, "the edge is stopping"),
                    };
                    Some(link.send(&last).map_err(io::Error::other))
                }
            };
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
        connection: &Arc<Connection>,
        half_open: HalfOpen,
    ) -> io::Result<()> {
        let link = Link::new(Arc::clone(&self.endpoint), Route::Tcp(Arc::clone(connection)));
        let send = |message: &Message| link.send(message).map_err(io::Error::other);
        let mut capabilities = Message::new(CAPABILITIES);
        capabilities.set_number(MAX_MESSAGE_SIZE, MESSAGE_BYTES_MAX);
        send(&capabilities)?;
        let mut half_open = Some(half_open);
        let first_deadline = Instant::now() + FIRST_MESSAGE_TIMEOUT;
        let mut buffer = BytesMut::new();
        loop {
            let deadline = if half_open.is_some() { first_deadline } else { Instant::now() + IDLE_TIMEOUT };
            let message = match timeout_at(deadline, next_message(&mut reader, &mut buffer)).await? {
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
            if message.code == Code::EMPTY {
                continue;
            }
            if let Err(abort) = check_signaling(&message, half_open.take().is_some()) {
                self.counters.malformed.inc();
                send(&abort)?;
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    String::from_utf8_lossy(&abort.payload),
                ));
            }
            match message.code {
                CAPABILITIES => {
                    if let Some(bytes) = message.number(MAX_MESSAGE_SIZE) {
                        connection.message_bytes_max.store(bytes, Ordering::Relaxed);
                    }
                }
                PING => {
                    let mut pong = Message::new(PONG);
                    pong.token = message.token;
                    send(&pong)?;
                }
                RELEASE | ABORT => return Ok(()),
                code if code.class() == 7 => {}
                _ => self.receive(link.clone(), message).await,
            }
        }
    }
}

/// Resolves when the connection must close. A peer that sends no authenticated request soon counts toward the share of its source.
async fn dismissed(slot: &ConnectionSlot, address: SocketAddr) -> SlotDismissal {
    if tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, slot.dismissed()).await.is_err() {
        slot.claim_for_source(Source::of(address));
    }
    let dismissal = slot.dismissed().await;
    // The requests in flight can still get their responses.
    tokio::time::sleep(LINGER).await;
    dismissal
}

/// Returns the Abort for a missing CSM or a critical signaling option, of which none is defined (RFC 8323 3.3, 5.2).
fn check_signaling(message: &Message, is_first: bool) -> Result<(), Message> {
    if is_first && message.code != CAPABILITIES {
        return Err(Message::diagnostic(ABORT, "the first message must be a CSM (7.01)"));
    }
    if message.code.class() == 7
        && let Some((number, _)) = message.options().find(|(number, _)| number % 2 == 1)
    {
        let mut abort = Message::diagnostic(ABORT, format!("signaling option {number} is not supported"));
        if message.code == CAPABILITIES {
            abort.set_number(BAD_CSM_OPTION, number.into());
        }
        return Err(abort);
    }
    Ok(())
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
