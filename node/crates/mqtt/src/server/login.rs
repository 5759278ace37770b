//! The start of a connection: reading the CONNECT and authenticating the client.

use super::{
    Cluster, Service,
    link::Link,
    live::{ClientNames, Masking},
};
use crate::protocol::{self as mqtt, Authentication, Connect, LoginRefusal, Packet, describe};
use banyan_edge_core::{guard::CredentialWatch, presence::Cause};
use banyan_model::Entity;
use banyan_net::{ConnectionSlot, HalfOpen, Peer, Share, TenantId, TenantMemory};
use banyan_proto::v1::{LoginKind, TraceDirection};
use banyan_registry::device;
use http::HeaderMap;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};
use tracing::debug;

/// Timeout for the cluster to authenticate a client. PubSubClient waits 15 s for the CONNACK.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between authentication attempts.
const IDENTIFY_RETRY_DELAY: Duration = Duration::from_millis(500);

/// An authenticated client that has not received its CONNACK yet.
pub(super) struct AuthenticatedClient {
    pub(super) link: Link,
    pub(super) connect: Connect,
    pub(super) entity: Entity,
    /// For a member of a space, its incarnation in the registry.
    pub(super) incarnation: i64,
    /// The user name, if its password was verified.
    pub(super) user: Option<String>,
    pub(super) credential: CredentialWatch,
    pub(super) cluster: Arc<Cluster>,
}

/// Authenticates a client. Returns `None` if it sends no CONNECT or is rejected, or if the cluster does not respond.
pub(super) async fn log_in(
    service: &Arc<Service>,
    link: Link,
    peer: &Peer,
    half_open: HalfOpen,
) -> Option<AuthenticatedClient> {
    let address = peer.address;
    let mut share = Share::default();
    let (mut link, connect) =
        match timeout(service.login_timeout, read_connect(service, link, peer, &mut share)).await {
            Ok(Some((link, Some(connect)))) => (link, connect),
            Ok(Some((link, None))) => {
                link.end().await;
                return None;
            }
            Ok(None) => return None,
            Err(_) => {
                debug!(%address, "timed out waiting for an MQTT CONNECT");
                return None;
            }
        };
    let identifying = service.stop.run_until_cancelled(identify(service, peer, &connect, half_open));
    // On timeout no CONNACK is sent, because some clients never reconnect after "server unavailable".
    let Ok(identified) = timeout(IDENTIFY_TIMEOUT, identifying).await else {
        trace_failure(
            service,
            &mut link,
            peer,
            &connect,
            "timed out waiting for a rate limit or for the cluster",
        );
        return None;
    };
    let (cluster, client) = identified?;
    match client {
        Ok((Authentication { client, .. }, ..)) if ConnectionSlot::current().is_displaced() => {
            service.metrics.refusals.add(
                &client.entity.0,
                &connect.client_id,
                address,
                "",
                ConnectionSlot::DISPLACED,
            );
            trace_failure(service, &mut link, peer, &connect, ConnectionSlot::DISPLACED);
            link.wire.reject_over_quota(ConnectionSlot::DISPLACED);
            link.end().await;
            None
        }
        Ok((Authentication { client, user, .. }, credential, incarnation)) => Some(AuthenticatedClient {
            link,
            connect,
            entity: client.entity,
            incarnation,
            user,
            credential,
            cluster,
        }),
        Err(refusal) => {
            let why = report_rejection(service, peer, &connect, &refusal);
            trace_failure(service, &mut link, peer, &connect, &why);
            link.wire.reject(&refusal);
            link.end().await;
            None
        }
    }
}

/// Adds a failed login, and the packets that follow, to the traces that select the client by the names that it has claimed.
fn trace_failure(service: &Service, link: &mut Link, peer: &Peer, connect: &Connect, why: &str) {
    if !service.live.traces.has_any() {
        return;
    }
    let user = connect.user.as_deref().unwrap_or_default();
    let password = String::from_utf8_lossy(connect.password.as_deref().unwrap_or_default());
    let claimed = service.guard.claimed_device(peer, user, &password);
    let names = ClientNames {
        client_id: connect.client_id.as_str().into(),
        user: user.into(),
        device: claimed.as_ref().and_then(device::name_at).unwrap_or_default().into(),
        session: 0,
        address: peer.address,
    };
    link.wire.set_tap(service.live.traces.tap(&names, Masking::default));
    link.wire.trace(TraceDirection::In, || describe::connect(connect));
    link.wire.trace(TraceDirection::None, || format!("login failed: {why}").into());
}

/// Tells the operator why a login has failed, and returns that reason. The client itself learns less, so that it cannot probe
/// for devices.
fn report_rejection(service: &Service, peer: &Peer, connect: &Connect, refusal: &LoginRefusal) -> String {
    service.metrics.logins_rejected.inc();
    let user = connect.user.as_deref().unwrap_or_default();
    let password = String::from_utf8_lossy(connect.password.as_deref().unwrap_or_default());
    let cause = match refusal {
        LoginRefusal::Credentials(_) => service.guard.record_wrong_credentials(peer, user, &password),
        _ => service.guard.record_failed_login(
            (LoginKind::User, user),
            Cause::LoginRejected,
            refusal.why(),
            peer.address,
        ),
    };
    let known = match cause {
        Some(Cause::Blocked) => "; the device is blocked",
        Some(Cause::WrongSecret) => "; the device has another password",
        _ => "",
    };
    // Without a password, the user name may be a token.
    let user = if connect.password.is_some() { user } else { "" };
    let why = format!("{}{known}", refusal.why());
    service.metrics.refusals.add(user, &connect.client_id, peer.address, "", &why);
    why
}

/// Reads the first packet, possibly over a WebSocket. Returns `None` if the connection is already closed.
async fn read_connect(
    service: &Service,
    link: Link,
    peer: &Peer,
    share: &mut Share,
) -> Option<(Link, Option<Connect>)> {
    let check = |headers: &HeaderMap| {
        service.guard.check_page(service.plain_address, peer, headers).map_err(|refusal| {
            service.metrics.refusals.add("", "", peer.address, "", &refusal.info);
            refusal.info
        })
    };
    let mut link = match link.open(check).await {
        Ok(link) => link,
        Err(refusal) => {
            debug!(address = %peer.address, %refusal, "WebSocket handshake failed");
            return None;
        }
    };
    loop {
        match link.wire.read(Instant::now()) {
            Ok(Some(Packet::Connect(connect))) => return Some((link, Some(*connect))),
            Ok(_) => {}
            // Scanners and health checks, mostly.
            Err(fault) => {
                debug!(%fault, "MQTT connection did not start with a valid CONNECT");
                return Some((link, None));
            }
        }
        let unread = link.wire.unread();
        if unread > TenantMemory::UNCHARGED_BYTES_MAX
            && service.guard.memory(TenantId::ANONYMOUS).grow(share, unread).is_err()
        {
            service.metrics.refusals.add("", "", peer.address, "", &service.guard.reject_for_memory().info);
            return None;
        }
        if !link.receive().await {
            return Some((link, None));
        }
    }
}

/// Identifies a client as soon as the rate limits and the cluster allow.
async fn identify(
    service: &Service,
    peer: &Peer,
    connect: &Connect,
    half_open: HalfOpen,
) -> (Arc<Cluster>, Result<(Authentication, CredentialWatch, i64), LoginRefusal>) {
    // Counted before the credential is checked, so that failed logins count too. Until then the connection is half open,
    // which limits the number of logins that one source can have waiting.
    service.guard.wait_source(peer.address).await;
    drop(half_open);
    let cluster = Arc::clone(service.cluster.wait().await);
    loop {
        match authenticate(service, &cluster, peer, connect).await {
            Ok(client) => {
                let credential = service.guard.watch(&client.credential);
                let entity = &client.client.entity;
                if let Some(incarnation) = incarnation(&cluster, entity).await {
                    // Looking for the client's session is a request to the cluster.
                    service.guard.wait_entity(&cluster.scl, entity).await;
                    return (cluster, Ok((client, credential, incarnation)));
                }
            }
            Err(Some(refusal)) => return (cluster, Err(refusal)),
            Err(None) => {}
        }
        sleep(IDENTIFY_RETRY_DELAY).await;
    }
}

async fn authenticate(
    service: &Service,
    cluster: &Cluster,
    peer: &Peer,
    connect: &Connect,
) -> Result<Authentication, Option<LoginRefusal>> {
    let operator = cluster.is_open.then_some(&cluster.scl);
    if service.certificate_decides && !peer.certificates.is_empty() {
        match mqtt::authenticate(&cluster.identity, peer, None, None, operator).await {
            // The certificate identifies no one.
            Err(Some(LoginRefusal::Credentials(_))) if connect.password.is_some() => {}
            outcome => return outcome,
        }
    }
    mqtt::authenticate(
        &cluster.identity,
        peer,
        connect.user.as_deref(),
        connect.password.as_deref(),
        operator,
    )
    .await
}

/// Returns 0 for a client whose sessions are in its own application, and therefore deleted with it. Returns `None` if the
/// cluster does not respond.
async fn incarnation(cluster: &Cluster, entity: &Entity) -> Option<i64> {
    let Some(member) = cluster.scl.local_path(&entity.0).filter(|path| cluster.topics.is_confined(path))
    else {
        return Some(0);
    };
    let account = cluster.guard.accounts().at(&member).await;
    let account =
        account.inspect_err(|failure| debug!(%failure, "failed to look up a member of a space")).ok()?;
    Some(account.map_or(0, |account| account.incarnation()))
}
