//! HTTP server: accepts, limits and closes connections. The [`Service`] interprets the requests.
//!
//! The [`Acceptor`] limits the connections per source. One timer per connection covers every way of keeping it idle;
//! the [`Guard`] limits slow headers and unread responses. Bodies have their own deadline and minimum rate
//! ([`crate::Config::body_timeout`]).

use crate::{
    Response,
    activity::{Activity, OpenRequest},
    guard::{Guard, SlowPeerLimits},
    misdirected,
    upgrade::Upgrade,
};
use banyan_net::{
    Acceptor, ConnectionSlot, HalfOpen, ListenerControl, NewConnection, Peer, RefusalCounters, SlotDismissal,
    Source,
    channel::{Channel, Plain, Stream},
    session::Session,
};
use banyan_program::rarely::rarely;
use futures_util::{
    StreamExt,
    future::{BoxFuture, Either, select},
    stream::FuturesUnordered,
};
use http::{HeaderValue, Request, Version, header};
use hyper::body::Incoming;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};
use tokio::{
    net::TcpListener,
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::debug;

/// Handles HTTP requests.
pub trait Service: Send + Sync + 'static {
    /// Handles one request. The future must complete, because the server waits for it on shutdown.
    fn call(&self, request: Request<Incoming>, peer: &Peer) -> impl Future<Output = Response> + Send;
}

impl<S: Service> Service for Arc<S> {
    fn call(&self, request: Request<Incoming>, peer: &Peer) -> impl Future<Output = Response> + Send {
        S::call(self, request, peer)
    }
}

/// A [`Service`] as a trait object.
trait DynService: Send + Sync {
    fn call_boxed<'a>(&'a self, request: Request<Incoming>, peer: &'a Peer) -> BoxFuture<'a, Response>;
}

impl<S: Service> DynService for S {
    fn call_boxed<'a>(&'a self, request: Request<Incoming>, peer: &'a Peer) -> BoxFuture<'a, Response> {
        // Allocating first lets the future be built in place. Most of its kilobytes are uninitialized, and need no copy.
        Box::into_pin(Box::write(Box::new_uninit(), self.call(request, peer)) as Box<_>)
    }
}

/// Limits of a listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerConfig {
    /// Maximum number of concurrent connections, as in [`Acceptor::connections_max`]. Default 10,000.
    pub connections_max: usize,
    /// Maximum size of a request's line and headers in bytes, at least 8,192; larger requests are rejected with 431.
    /// Default 16 KiB.
    pub header_bytes_max: usize,
    /// Maximum number of concurrent requests on one HTTP/2 connection. Default 128.
    pub streams_max: u32,
    /// Timeout for the TLS handshake. Default 10 s.
    pub handshake_timeout: Duration,
    /// Timeout for a header, from the first byte of its request (for the first request: from the handshake). Default 10
    /// s.
    pub header_timeout: Duration,
    /// Maximum number of concurrent connections per source (IPv4 address, IPv6 /64); further connections are reset.
    /// Default 5,000; 0 disables the limit.
    pub source_connections_max: usize,
    /// Maximum number of connections per source whose handshake or first header is incomplete. Default 1,024; 0
    /// disables the limit.
    pub source_half_open_max: usize,
    /// Maximum handshakes per second per network (IPv4 /24, IPv6 /64), with a burst of twice as many. Default 1,000; 0
    /// disables the limit.
    pub handshakes_per_second: u32,
    /// Minimum rate in bytes per second at which a peer must read a response that has been blocked for 60 s. Default
    /// 100; 0 disables the check.
    pub answer_rate_min: u64,
    /// Timeout from the last response (or the start) to the next request; closes idle keep-alive connections. Default
    /// 60 s.
    pub idle_timeout: Duration,
    /// Time for which a stopping server still serves existing connections. Each response announces that the connection
    /// closes, so that a busy client does not send its next request on a closed connection. Default 0.
    pub last_answers: Duration,
    /// Timeout for in-flight requests when the server stops. Default 10 s.
    pub drain_timeout: Duration,
}

impl Default for ServerConfig {
    fn default() -> ServerConfig {
        ServerConfig {
            connections_max: 10_000,
            header_bytes_max: 16 << 10,
            streams_max: 128,
            handshake_timeout: Duration::from_secs(10),
            header_timeout: Duration::from_secs(10),
            source_connections_max: 5_000,
            source_half_open_max: 1_024,
            handshakes_per_second: 1_000,
            answer_rate_min: 100,
            idle_timeout: Duration::from_secs(60),
            last_answers: Duration::ZERO,
            drain_timeout: Duration::from_secs(10),
        }
    }
}

impl ServerConfig {
    /// Returns the limits for an admin listener, which has few clients and must not let others exhaust the process's
    /// file descriptors.
    pub fn for_operators() -> ServerConfig {
        ServerConfig { connections_max: 256, source_connections_max: 64, ..ServerConfig::default() }
    }
}

/// An HTTP/1.1 and HTTP/2 server.
#[derive(Clone, Debug)]
pub struct Server {
    /// The server's limits.
    pub config: ServerConfig,
    /// Channel that secures the connections. Default: plain TCP.
    pub channel: Arc<dyn Channel>,
    /// Counts rejections by the limits.
    pub refused: Arc<RefusalCounters>,
}

impl Default for Server {
    fn default() -> Server {
        Server { config: ServerConfig::default(), channel: Arc::new(Plain), refused: Arc::default() }
    }
}

/// Time for which a response may be blocked before the minimum rate applies.
const RESPONSE_GRACE: Duration = Duration::from_secs(60);

/// Timeout for the acknowledgment of sent data, in milliseconds. It also closes a connection whose receive window stays
/// closed, so it is longer than [`RESPONSE_GRACE`].
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED_MS_MAX: u32 = 120_000;

/// Limits for streams that an HTTP/2 client opens and resets before they are handled, and for errors that make the
/// server reset a stream. Exceeding either closes the connection (CVE-2023-44487, CVE-2025-8671).
const PENDING_RESETS_MAX: usize = 20;
const ERROR_RESETS_MAX: usize = 256;

/// Time after which a closing connection with nothing in flight is dropped.
const LINGER: Duration = Duration::from_secs(5);

impl Server {
    /// Serves until `stop` resolves, then finishes the requests in flight and returns.
    pub async fn serve<S: Service>(self, listener: TcpListener, service: S, stop: impl Future<Output = ()>) {
        // `stop` need not be `Send`, so it cannot become a part of the boxed future.
        let token = CancellationToken::new();
        let stop = async {
            stop.await;
            token.cancel();
        };
        let control = ListenerControl::default();
        tokio::join!(stop, self.serve_boxed(control, listener, Arc::new(service), token.clone()));
    }

    /// Nothing below this function is generic, so hyper's server is compiled once for all services (decision 48).
    fn serve_boxed(
        self,
        control: ListenerControl,
        listener: TcpListener,
        service: Arc<dyn DynService>,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(self.accept(control, listener, service, stop))
    }

    async fn accept(
        self,
        control: ListenerControl,
        listener: TcpListener,
        service: Arc<dyn DynService>,
        stop: CancellationToken,
    ) {
        let acceptor = self.acceptor();
        let (stopping, stopped) = watch::channel(false);
        let shared = Arc::new(ServerState { builder: self.builder(), server: self, service, stopped });
        let tell_connections = || {
            stopping.send_replace(true);
        };
        let run = |new: NewConnection| {
            let shared = Arc::clone(&shared);
            async move { connection(&shared, new).await }
        };
        control.serve(acceptor, listener, stop.cancelled(), tell_connections, run).await;
    }

    fn acceptor(&self) -> Acceptor {
        let config = &self.config;
        let shakes_hands = self.channel.shakes_hands();
        Acceptor {
            connections_max: config.connections_max,
            source_connections_max: config.source_connections_max,
            source_half_open_max: config.source_half_open_max,
            handshakes_per_second: if shakes_hands { config.handshakes_per_second } else { 0 },
            drain_timeout: config.drain_timeout,
            refused: Arc::clone(&self.refused),
        }
    }

    fn builder(&self) -> auto::Builder<TokioExecutor> {
        let config = &self.config;
        let header_list_max = u32::try_from(config.header_bytes_max).unwrap_or(u32::MAX);
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder
            .http1()
            // Small clients look for `Content-Length` in this spelling only.
            .title_case_headers(true)
            // The guard and the connection's idle timer cover this without a new timer for each request.
            .header_read_timeout(None)
            // hyper rejects values below its own minimum.
            .max_buf_size(config.header_bytes_max.max(8_192));
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(config.streams_max)
            .max_header_list_size(header_list_max)
            .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
            .max_local_error_reset_streams(ERROR_RESETS_MAX)
            .keep_alive_interval(config.idle_timeout)
            .keep_alive_timeout(config.handshake_timeout);
        builder
    }
}

/// Like [`Server::serve`], for a listener that an edge observes and drains.
pub fn serve_controlled<S: Service>(
    server: Server,
    control: ListenerControl,
    listener: TcpListener,
    service: S,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    server.serve_boxed(control, listener, Arc::new(service), stop)
}

struct ServerState {
    server: Server,
    builder: auto::Builder<TokioExecutor>,
    service: Arc<dyn DynService>,
    stopped: watch::Receiver<bool>,
}

async fn connection(shared: &Arc<ServerState>, new: NewConnection) {
    let NewConnection { mut socket, address, half_open } = new;
    if shared.server.config.answer_rate_min > 0 {
        limit_retransmission(&socket);
    }
    let activity = Arc::new(Activity::new(socket.local_addr().ok()));
    let channel = &shared.server.channel;
    let handshake = async {
        if channel.shakes_hands() {
            misdirected::refuse(&mut socket).await?;
        }
        channel.accept(socket, address).await
    };
    match timeout(shared.server.config.handshake_timeout, handshake).await {
        Ok(Ok((stream, peer))) => {
            let config = &shared.server.config;
            let limits = SlowPeerLimits {
                header_timeout: config.header_timeout,
                answer_grace: RESPONSE_GRACE,
                answer_rate_min: config.answer_rate_min,
            };
            let guard = Guard::new(stream, limits, half_open, Arc::clone(&activity));
            exchange(shared, guard, Arc::clone(&activity), peer).await;
            if let Some(upgrade) = activity.take_upgrade() {
                Box::pin(serve_upgraded(*upgrade)).await;
            }
        }
        Ok(Err(failure)) => debug!(%address, %failure, "handshake failed"),
        Err(_) => debug!(%address, "handshake timed out"),
    }
}

/// Serves one connection until the peer closes it, it times out, or the server stops.
async fn exchange(
    shared: &Arc<ServerState>,
    stream: Guard<Box<dyn Stream>, HalfOpen>,
    activity: Arc<Activity>,
    peer: Peer,
) {
    let peer = Arc::new(peer);
    let slot = ConnectionSlot::current();
    let service = hyper::service::service_fn({
        let slot = slot.clone();
        let shared = Arc::clone(shared);
        let activity = Arc::clone(&activity);
        let peer = Arc::clone(&peer);
        move |request| {
            let shared = Arc::clone(&shared);
            let peer = Arc::clone(&peer);
            let mut open_request = OpenRequest::begin(&activity);
            let activity = Arc::clone(&activity);
            let slot = slot.clone();
            async move {
                // HTTP/2 announces the close with a GOAWAY frame instead.
                let can_announce_end = request.version() < Version::HTTP_2;
                // With HTTP/2, each request has a task of its own.
                let mut response =
                    slot.clone().scope(activity.scope(shared.service.call_boxed(request, &peer))).await;
                open_request.end_handling();
                slot.claim_for_source(Source::of(peer.address));
                if can_announce_end
                    && (open_request.is_last() || slot.is_dismissed() || *shared.stopped.borrow())
                {
                    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
                }
                response.body_mut().belongs_to(open_request);
                Ok::<_, Infallible>(response)
            }
        }
    });
    let mut connection = pin!(shared.builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let config = &shared.server.config;
    let must_close = pin!(async {
        tokio::select! {
            () = closed(peer.session.as_deref()) => {}
            () = dismissed(shared, &slot) => {}
            () = idle(&activity, config.idle_timeout) => {}
        }
    });
    // The set polls this future only when it was woken itself, and not for each read or write of the connection.
    let mut must_close = FuturesUnordered::from_iter([must_close]);
    let ended = if let Either::Right((ended, _)) = select(must_close.next(), connection.as_mut()).await {
        ended
    } else {
        connection.as_mut().graceful_shutdown();
        // Boxed, so that an open connection needs no memory for it.
        match select(rarely(|| overdue(config, &activity, &peer, &slot)), connection).await {
            Either::Left((reason, _)) => {
                return debug!(address = %peer.address, reason, "dropped a connection");
            }
            Either::Right((ended, _)) => ended,
        }
    };
    if let Err(failure) = ended {
        debug!(address = %peer.address, %failure, "connection closed with an error");
    }
}

/// Resolves with the reason when a closing connection must be dropped.
async fn overdue(
    config: &ServerConfig,
    activity: &Activity,
    peer: &Peer,
    slot: &ConnectionSlot,
) -> &'static str {
    // A live stream never ends by itself.
    let dismissed = async {
        slot.dismissed().await;
        sleep(config.drain_timeout).await;
    };
    tokio::select! {
        () = closed(peer.session.as_deref()) => "its session was closed",
        () = dismissed => "it has not closed in time",
        () = idle(activity, LINGER) => "it is idle",
    }
}

/// Resolves when a connection has been idle for this long since the call.
async fn idle(activity: &Activity, limit: Duration) {
    let mut remaining = limit;
    loop {
        sleep(remaining).await;
        match activity.idle_time() {
            Some(time) if time >= limit => return,
            time => remaining = limit.saturating_sub(time.unwrap_or_default()),
        }
    }
}

/// Passes a connection to the protocol that follows its last response, if that response was sent.
async fn serve_upgraded(Upgrade { pending, serve }: Upgrade) {
    let Ok(upgraded) = pending.await else { return };
    match auto::upgrade::downcast::<TokioIo<Guard<Box<dyn Stream>, HalfOpen>>>(upgraded) {
        Ok(parts) if parts.read_buf.is_empty() => serve(parts.io.into_inner().into_inner()).await,
        _ => debug!("closing a connection that sent data before its upgrade was accepted"),
    }
}

/// Resolves when a connection is displaced, or when it must close for a stop and a busy client has had time for a last response.
async fn dismissed(shared: &ServerState, slot: &ConnectionSlot) {
    let mut stopped = shared.stopped.clone();
    let is_stopping = tokio::select! {
        // A dropped sender also means that the server has stopped.
        _ = stopped.wait_for(|stopped| *stopped) => true,
        dismissal = slot.dismissed() => dismissal == SlotDismissal::Drained,
    };
    if is_stopping {
        sleep(shared.server.config.last_answers).await;
    }
}

/// Resolves when the session that a connection belongs to is closed.
async fn closed(session: Option<&Session>) {
    if let Some(session) = session
        && session.closed.clone().wait_for(|closed| *closed).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Makes the kernel give up on a client that has vanished. By default it retransmits for about 15 minutes, during which a
/// live stream keeps its watch and its share of the pool.
#[cfg(target_os = "linux")]
fn limit_retransmission(socket: &tokio::net::TcpStream) {
    use nix::sys::socket::{setsockopt, sockopt::TcpUserTimeout};
    if let Err(failure) = setsockopt(socket, TcpUserTimeout, &UNACKNOWLEDGED_MS_MAX) {
        debug!(%failure, "failed to set TCP_USER_TIMEOUT");
    }
}

#[cfg(not(target_os = "linux"))]
fn limit_retransmission(_: &tokio::net::TcpStream) {}
