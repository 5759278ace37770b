//! A CoAP client over UDP, DTLS and TCP, with block-wise transfers and Observe.
//!
//! A background task owns the socket. It acknowledges confirmable messages, drops their duplicates, responds to pings,
//! and responds to requests of an LwM2M server with 4.04. No method has a timeout: the caller sets one.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use banyan_coap::protocol::{Block, Code, Kind, Message, option};
use bytes::BytesMut;
use openssl::pkey::PKey;
use openssl::ssl::{Ssl, SslContext, SslContextBuilder, SslMethod, SslOptions};
use openssl::x509::X509;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_openssl::SslStream;

/// Retransmission interval. There is no backoff, so that a test resumes soon after a fault.
const RETRANSMIT_AFTER: Duration = Duration::from_secs(1);
const BLOCK_BYTES: usize = 1_024;
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Maximum number of unread messages, and of message ids kept for deduplication.
const QUEUE_MAX: usize = 4_096;
/// The first message on a TCP connection (RFC 8323 5.3).
const CAPABILITIES: Code = Code::new(7, 1);

/// Returns a confirmable request for a target such as `/m2m/applications?RequestingEntity=meter`.
pub fn request(code: Code, target: &str) -> Message {
    let mut message = Message::new(code);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    for (number, text, separator) in [(option::URI_PATH, path, '/'), (option::URI_QUERY, query, '&')] {
        for part in text.split(separator).filter(|part| !part.is_empty()) {
            message.add(number, part.to_owned());
        }
    }
    message
}

/// A client with one socket. Dropping it closes the socket without a message to the server.
#[derive(Debug)]
pub struct Client {
    outgoing: mpsc::Sender<Message>,
    incoming: mpsc::Receiver<io::Result<Message>>,
    /// Notifications that arrived while a request was waiting for its response.
    notifications: VecDeque<Message>,
    is_tcp: bool,
    id: u16,
    _task: JoinSet<()>,
}

impl Client {
    /// Opens a UDP socket at the address `source`.
    ///
    /// # Errors
    /// The socket cannot be opened.
    pub async fn udp(source: IpAddr, server: SocketAddr) -> io::Result<Client> {
        Ok(Client::over(Datagrams::open(source, server).await?, false))
    }

    /// Establishes a DTLS session from the address `source`.
    ///
    /// # Errors
    /// `PermissionDenied` if the server rejects the handshake.
    pub async fn dtls(source: IpAddr, server: SocketAddr, identity: &str, key: &[u8]) -> io::Result<Client> {
        let mut context = SslContext::builder(SslMethod::dtls_client())?;
        context.set_cipher_list("PSK-AES128-GCM-SHA256")?;
        let identity = [identity.as_bytes(), &[0]].concat();
        let key = key.to_vec();
        context.set_psk_client_callback(move |_, _, identity_buffer, key_buffer| {
            identity_buffer[..identity.len()].copy_from_slice(&identity);
            key_buffer[..key.len()].copy_from_slice(&key);
            Ok(key.len())
        });
        Client::handshake(context, source, server).await
    }

    /// Establishes a DTLS session with a certificate and its key, which are both in `pem`. The server is not verified.
    ///
    /// # Errors
    /// `PermissionDenied` if the server rejects the handshake.
    pub async fn dtls_with_certificate(source: IpAddr, server: SocketAddr, pem: &[u8]) -> io::Result<Client> {
        let mut context = SslContext::builder(SslMethod::dtls_client())?;
        context.set_certificate(&*X509::from_pem(pem)?)?;
        context.set_private_key(&*PKey::private_key_from_pem(pem)?)?;
        Client::handshake(context, source, server).await
    }

    async fn handshake(
        mut context: SslContextBuilder,
        source: IpAddr,
        server: SocketAddr,
    ) -> io::Result<Client> {
        context.set_options(SslOptions::NO_QUERY_MTU);
        let mut ssl = Ssl::new(&context.build())?;
        ssl.set_mtu(1_400)?;
        let mut stream = SslStream::new(ssl, Datagrams::open(source, server).await?)?;
        loop {
            // OpenSSL retransmits its last flight when it is called again after its timer has expired.
            if let Ok(result) = timeout(RETRANSMIT_AFTER, Pin::new(&mut stream).connect()).await {
                let rejected = |error| io::Error::new(io::ErrorKind::PermissionDenied, error);
                result.map_err(|error| error.into_io_error().unwrap_or_else(rejected))?;
                return Ok(Client::over(stream, false));
            }
        }
    }

    /// Opens a TCP connection from the IPv4 address `source`.
    ///
    /// # Errors
    /// The connection cannot be established.
    pub async fn tcp(source: IpAddr, server: SocketAddr) -> io::Result<Client> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((source, 0).into())?;
        let mut stream = socket.connect(server).await?;
        stream.set_nodelay(true)?;
        stream.write_all(&Message::new(CAPABILITIES).to_frame()).await?;
        Ok(Client::over(stream, true))
    }

    fn over(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, is_tcp: bool) -> Client {
        let (outgoing, to_send) = mpsc::channel(1);
        let (received, incoming) = mpsc::channel(QUEUE_MAX);
        let mut task = JoinSet::new();
        task.spawn(async move {
            if let Err(error) = serve(stream, is_tcp, to_send, &received).await {
                // This fails only if the client has been dropped.
                let _ = received.send(Err(error)).await;
            }
        });
        Client { outgoing, incoming, notifications: VecDeque::new(), is_tcp, id: rand::random(), _task: task }
    }

    /// Sends a request and returns its whole response; both may take several blocks. An observation is a GET with
    /// `option::OBSERVE` set to 0. A request without a token gets a random one.
    ///
    /// # Errors
    /// The connection or session has closed, the port is closed, or the server has sent a malformed message.
    pub async fn send(&mut self, request: Message) -> io::Result<Message> {
        let length = request.payload.len();
        let mut offset = 0;
        loop {
            let end = length.min(offset + BLOCK_BYTES);
            let mut part = request.clone();
            if length > BLOCK_BYTES {
                part.payload = request.payload.slice(offset..end);
                part.set_number(option::SIZE1, u32::try_from(length).map_err(io::Error::other)?);
                Block { offset, size: BLOCK_BYTES, has_more: end < length }.write(option::BLOCK1, &mut part);
            }
            let response = self.exchange(part).await?;
            if end == length || response.code != Code::CONTINUE {
                return self.complete(&request, response).await;
            }
            offset = end;
        }
    }

    /// Waits for the next notification of any observation. If the future is dropped, nothing is lost. A notification
    /// without `option::OBSERVE` is the last one.
    ///
    /// # Errors
    /// As for [`Client::send`].
    pub async fn notification(&mut self) -> io::Result<Message> {
        if let Some(notification) = self.notifications.pop_front() {
            return Ok(notification);
        }
        loop {
            let message = self.receive().await?;
            // An acknowledgement here is the second response to a retransmitted request.
            if !matches!(message.kind, Kind::Acknowledgement | Kind::Reset) {
                return Ok(message);
            }
        }
    }

    /// Fetches the remaining blocks of a response or a notification. If their ETag differs from that of the first block,
    /// the transfer starts again (RFC 7959 2.4).
    ///
    /// # Errors
    /// As for [`Client::send`].
    pub async fn complete(&mut self, request: &Message, mut first: Message) -> io::Result<Message> {
        let mut payload = first.payload.to_vec();
        let mut last = Block::of(&first, option::BLOCK2);
        while let Some(Block { size, has_more: true, .. }) = last {
            let mut next = Message::new(request.code);
            for (number, value) in request.options().filter(|(number, _)| *number != option::OBSERVE) {
                next.add(number, value.clone());
            }
            Block { offset: payload.len(), size, has_more: false }.write(option::BLOCK2, &mut next);
            let response = self.exchange(next).await?;
            if !response.code.is_success() {
                return Ok(response);
            }
            if payload.is_empty() {
                first = response.clone();
            } else if response.value(option::ETAG) != first.value(option::ETAG) {
                payload.clear();
                continue;
            }
            payload.extend_from_slice(&response.payload);
            last = Block::of(&response, option::BLOCK2);
        }
        first.payload = payload.into();
        Ok(first)
    }

    /// Sends one message until it is acknowledged, and returns its response.
    async fn exchange(&mut self, mut request: Message) -> io::Result<Message> {
        self.id = self.id.wrapping_add(1);
        request.id = self.id;
        if request.token.is_empty() {
            request.token = rand::random::<[u8; 8]>().to_vec().into();
        }
        let mut is_acknowledged = false;
        loop {
            if !is_acknowledged {
                // If the task has exited, `receive` returns the reason.
                let _ = self.outgoing.send(request.clone()).await;
                is_acknowledged = self.is_tcp;
            }
            while let Ok(message) = timeout(RETRANSMIT_AFTER, self.receive()).await {
                let message = message?;
                match message.kind {
                    Kind::Acknowledgement | Kind::Reset if message.id != request.id => {}
                    Kind::Reset => return Err(io::ErrorKind::ConnectionReset.into()),
                    Kind::Acknowledgement if message.code == Code::EMPTY => is_acknowledged = true,
                    _ if message.token == request.token => return Ok(message),
                    _ => self.notifications.push_back(message),
                }
            }
        }
    }

    async fn receive(&mut self) -> io::Result<Message> {
        self.incoming.recv().await.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))
    }
}

/// Sends and receives messages until the stream ends or the client is dropped.
async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    is_tcp: bool,
    mut to_send: mpsc::Receiver<Message>,
    received: &mpsc::Sender<io::Result<Message>>,
) -> io::Result<()> {
    let encode = |message: &Message| if is_tcp { message.to_frame() } else { message.to_datagram() };
    let malformed = |error| io::Error::new(io::ErrorKind::InvalidData, error);
    let mut buffer = vec![0; MESSAGE_BYTES_MAX];
    let mut input = BytesMut::new();
    let mut seen = VecDeque::new();
    loop {
        let length = tokio::select! {
            length = stream.read(&mut buffer) => length?,
            Some(message) = to_send.recv() => {
                stream.write_all(&encode(&message)).await?;
                continue;
            }
        };
        if length == 0 {
            return Ok(());
        }
        input.extend_from_slice(&buffer[..length]);
        while !input.is_empty() {
            let message = if is_tcp {
                Message::from_stream(&mut input, MESSAGE_BYTES_MAX)
            } else {
                Message::from_datagram(input.split().freeze()).map(Some)
            };
            let Some(message) = message.map_err(malformed)? else { break };
            let is_confirmable = !is_tcp && message.kind == Kind::Confirmable;
            let is_request = message.code.class() == 0 && message.code != Code::EMPTY;
            if is_confirmable || is_request {
                stream.write_all(&encode(&reply(&message))).await?;
            }
            let is_ping = is_confirmable && message.code == Code::EMPTY;
            let key = (message.id, message.token.clone(), message.number(option::OBSERVE));
            if is_request || is_ping || message.code.class() == 7 || is_confirmable && seen.contains(&key) {
                continue;
            }
            if is_confirmable {
                seen.truncate(QUEUE_MAX);
                seen.push_front(key);
            }
            received.send(Ok(message)).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
    }
}

/// Returns the reply to a ping, a request or a confirmable response of the server.
fn reply(message: &Message) -> Message {
    let mut reply = Message::new(Code::EMPTY);
    reply.id = message.id;
    reply.kind = if message.code == Code::EMPTY { Kind::Reset } else { Kind::Acknowledgement };
    if message.code.class() == 0 && message.code != Code::EMPTY {
        reply.code = Code::NOT_FOUND;
        reply.token = message.token.clone();
    }
    reply
}

/// A connected UDP socket as a stream on which each read and each write is one datagram.
struct Datagrams(UdpSocket);

impl Datagrams {
    async fn open(source: IpAddr, server: SocketAddr) -> io::Result<Datagrams> {
        let socket = UdpSocket::bind((source, 0)).await?;
        socket.connect(server).await?;
        Ok(Datagrams(socket))
    }
}

impl AsyncRead for Datagrams {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.0.poll_recv(context, buffer)
    }
}

impl AsyncWrite for Datagrams {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.0.poll_send(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
