//! Connection requests: ask a device to open a session, by HTTP, by a datagram or by an SMS.

mod failures;

use super::{
    DATAGRAM_SCHEME,
    hooks::{HookError, Hooks},
    login::Logins,
};
use crate::{metrics::DeviceMetrics, tr069::datagrams::DatagramPort};
use banyan_edge_core::outbound::{Delivery, Outbound};
use banyan_http::{Client, SendError};
use banyan_management::challenge::Challenges;
use banyan_model::Path;
use banyan_program::error_chain::with_causes;
use banyan_proto::v1::{DeliveryJob, EdgeAbility, delivery_job::What};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use std::{
    io,
    net::{AddrParseError, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use tracing::{info, warn};

/// Beginnings of addresses that an SMS reaches.
const SMS_SCHEMES: [&str; 2] = ["tel:", "sms:"];

/// Sends connection requests. The device names the address, so the client bounds what can be reached (`egress.reach`).
pub(crate) struct ConnectionRequests {
    pub(crate) client: Client,
    pub(crate) logins: Arc<Logins>,
    /// For devices behind NAT.
    pub(crate) datagrams: Arc<DatagramPort>,
    /// For devices with a telephone number.
    pub(crate) hooks: Arc<Hooks>,
    pub(crate) metrics: Arc<DeviceMetrics>,
}

/// Reason why a device was not asked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WakeError {
    #[error("remTriggerAddr is no address")]
    Address(#[from] http::uri::InvalidUri),
    #[error("the device does not answer")]
    Send(#[from] SendError),
    #[error("remTriggerAddr is no address and port")]
    Datagram(#[from] AddrParseError),
    #[error("the device is behind NAT, and devices.listen_udp is not set")]
    NoPort,
    #[error("remTriggerAddr {0}")]
    Never(&'static str),
    #[error("no datagram was sent")]
    Socket(#[from] io::Error),
    #[error("the device wants a login that is not known here")]
    Login,
    #[error("no SMS was sent")]
    Sms(#[from] HookError),
}

impl Outbound for ConnectionRequests {
    fn ability(&self) -> EdgeAbility {
        EdgeAbility::ManagedDevices
    }

    fn deliver<'a>(&'a self, job: &'a DeliveryJob, limit: Duration) -> BoxFuture<'a, Delivery> {
        Box::pin(async move {
            let Some(What::Wake(scl)) = &job.what else {
                return Delivery::failed(job.job, "not a connection request".to_owned(), "undeliverable");
            };
            let wakes = &self.metrics.wakes;
            match self.send(&job.contact, scl, limit).await {
                Ok(status) => {
                    let counter = if status.is_success() { &wakes.confirmed } else { &wakes.refused };
                    counter.inc();
                    Delivery::answered(job.job, status)
                }
                Err(failure) => {
                    wakes.unanswered.inc();
                    let failure = with_causes(&failure);
                    info!(scl, address = job.contact, failure, "a device was not asked to open a session");
                    Delivery::failed(job.job, failure, "unanswered")
                }
            }
        })
    }
}

impl ConnectionRequests {
    /// Asks the device of an scl to open a session, and returns its answer.
    async fn send(&self, address: &str, scl: &str, limit: Duration) -> Result<StatusCode, WakeError> {
        let device = Path::parse(scl).unwrap_or_default();
        let answer = self.ask(address.trim(), &device, limit).await;
        let is_new_failure = failures::record(&self.metrics.strangers, &device, &answer);
        if is_new_failure && matches!(answer, Ok(StatusCode::UNAUTHORIZED)) {
            warn!(%device, address, "a device refuses the credentials of connection requests");
        }
        answer
    }

    async fn ask(&self, address: &str, device: &Path, limit: Duration) -> Result<StatusCode, WakeError> {
        if let Some(address) = address.strip_prefix(DATAGRAM_SCHEME) {
            return self.send_datagrams(address, device).await;
        }
        if SMS_SCHEMES.iter().any(|scheme| address.starts_with(scheme)) {
            let password = self.logins.password_of(device).await.map(|(_, password)| password);
            let scl = device.name().unwrap_or_default();
            return Ok(self.hooks.send_sms(address, scl, password, limit).await?);
        }
        self.send_request(&address.parse()?, device, limit).await
    }

    /// Asks by HTTP. A box may accept the credentials that the edge gave it and go on with its own, so those follow.
    async fn send_request(&self, uri: &Uri, device: &Path, limit: Duration) -> Result<StatusCode, WakeError> {
        let until = Instant::now() + limit;
        let send = async |authorization: Option<HeaderValue>| {
            let mut request = Request::new(Bytes::new());
            *request.uri_mut() = uri.clone();
            if let Some(authorization) = authorization {
                request.headers_mut().insert(header::AUTHORIZATION, authorization);
            }
            self.client.send_for_head(request, until.saturating_duration_since(Instant::now())).await
        };
        let mut answer = send(None).await?;
        if answer.status() != StatusCode::UNAUTHORIZED {
            return Ok(answer.status());
        }
        let target = uri.path_and_query().map_or("/", |target| target.as_str());
        let own_login = self.logins.for_connection_requests(device).await.map(|login| (login, false));
        let shared_login = self.datagrams.box_login.clone();
        let mut is_refused = false;
        for ((user, password), is_shared) in
            own_login.into_iter().chain(shared_login.map(|login| (login, true)))
        {
            let challenges = challenges(&answer);
            let random = format!("{:016x}", rand::random::<u64>());
            let login = if is_shared {
                // Other boxes have the same password, so this one must not learn it.
                challenges.digest(&user, &password, target, &random)
            } else {
                challenges.answer(&user, &password, target, &random)
            };
            let Some(login) = login.and_then(|login| HeaderValue::try_from(login).ok()) else { continue };
            answer = send(Some(login)).await?;
            if answer.status() != StatusCode::UNAUTHORIZED {
                return Ok(answer.status());
            }
            is_refused = true;
        }
        if is_refused { Ok(answer.status()) } else { Err(WakeError::Login) }
    }

    async fn send_datagrams(&self, address: &str, device: &Path) -> Result<StatusCode, WakeError> {
        // A device leaves port 80 out.
        let target: SocketAddr = address.parse().or_else(|_| format!("{address}:80").parse())?;
        if let Some(why) = self.client.never_calls(&format!("http://{address}")) {
            return Err(WakeError::Never(why));
        }
        // A device that needs no password has no other one, either.
        let login = self.logins.for_connection_requests(device).await.unwrap_or_default();
        if self.datagrams.request_connection(target, login).await? {
            Ok(StatusCode::ACCEPTED)
        } else {
            Err(WakeError::NoPort)
        }
    }
}

/// Reads the logins that a device offers.
fn challenges(answer: &Response<()>) -> Challenges {
    let headers = answer.headers().get_all(header::WWW_AUTHENTICATE);
    Challenges::read(headers.iter().filter_map(|header| header.to_str().ok()))
}
