//! Connection requests, which make a device open a session. They are sent over HTTP, UDP or SMS.

mod failures;

use super::{
    DATAGRAM_SCHEME,
    hooks::{HookError, Hooks},
    login::Logins,
};
use crate::{metrics::DeviceMetrics, tr069::datagrams::DatagramPort};
use banyan_edge_core::{
    outbound::{Delivery, Outbound},
    presence::{Cause, Presence},
};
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

/// URI schemes of addresses that are reached by SMS.
const SMS_SCHEMES: [&str; 2] = ["tel:", "sms:"];

/// Sends connection requests. The device supplies the address, so the client restricts the targets (`egress.reach`).
pub(crate) struct ConnectionRequests {
    pub(crate) client: Client,
    pub(crate) logins: Arc<Logins>,
    /// For devices behind NAT.
    pub(crate) datagrams: Arc<DatagramPort>,
    /// For devices with a telephone number.
    pub(crate) hooks: Arc<Hooks>,
    pub(crate) presence: Arc<Presence>,
    pub(crate) metrics: Arc<DeviceMetrics>,
}

/// Error from sending a connection request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WakeError {
    #[error("remTriggerAddr is not a valid URI")]
    Address(#[from] http::uri::InvalidUri),
    #[error("the device does not respond")]
    Send(#[from] SendError),
    #[error("remTriggerAddr is not a valid IP address and port")]
    Datagram(#[from] AddrParseError),
    #[error("the device is behind NAT, and devices.listen_udp is not set")]
    NoPort,
    #[error("remTriggerAddr {0}")]
    Never(&'static str),
    #[error("failed to send the datagram")]
    Socket(#[from] io::Error),
    #[error("the edge has no credentials for the authentication scheme that the device requires")]
    Login,
    #[error("failed to send the SMS")]
    Sms(#[from] HookError),
}

impl Outbound for ConnectionRequests {
    fn ability(&self) -> EdgeAbility {
        EdgeAbility::ManagedDevices
    }

    fn deliver<'a>(&'a self, job: &'a DeliveryJob, limit: Duration) -> BoxFuture<'a, Delivery> {
        Box::pin(async move {
            let Some(What::Wake(scl)) = &job.what else {
                return Delivery::failed(
                    job.job,
                    "the delivery job is not a connection request".to_owned(),
                    "undeliverable",
                );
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
                    info!(scl, address = job.contact, failure, "connection request to a device failed");
                    Delivery::failed(job.job, failure, "unanswered")
                }
            }
        })
    }
}

impl ConnectionRequests {
    /// Sends a connection request to the device of an scl, and returns the response status.
    async fn send(&self, address: &str, scl: &str, limit: Duration) -> Result<StatusCode, WakeError> {
        let device = Path::parse(scl).unwrap_or_default();
        let response = self.send_by_scheme(address.trim(), &device, limit).await;
        let is_new_failure = failures::record(&self.metrics.strangers, &device, &response);
        if let Some(why) = failures::reason(&response) {
            self.presence.record(&device, Cause::WakeFailed, &why, None);
        }
        if is_new_failure && matches!(response, Ok(StatusCode::UNAUTHORIZED)) {
            warn!(%device, address, "device rejected the connection request credentials");
        }
        response
    }

    async fn send_by_scheme(
        &self,
        address: &str,
        device: &Path,
        limit: Duration,
    ) -> Result<StatusCode, WakeError> {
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

    /// Sends the request over HTTP. A device may accept the credentials that the edge set but keep using its own, so
    /// those are tried next.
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
        let mut response = send(None).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response.status());
        }
        let target = uri.path_and_query().map_or("/", |target| target.as_str());
        let own_login = self.logins.for_connection_requests(device).await.map(|login| (login, false));
        let shared_login = self.datagrams.box_login.clone();
        let mut is_refused = false;
        for ((user, password), is_shared) in
            own_login.into_iter().chain(shared_login.map(|login| (login, true)))
        {
            let challenges = challenges(&response);
            let random = format!("{:016x}", rand::random::<u64>());
            let login = if is_shared {
                // Other devices share this password, so it must not be revealed to this one.
                challenges.digest(&user, &password, target, &random)
            } else {
                challenges.answer(&user, &password, target, &random)
            };
            let Some(login) = login.and_then(|login| HeaderValue::try_from(login).ok()) else { continue };
            response = send(Some(login)).await?;
            if response.status() != StatusCode::UNAUTHORIZED {
                return Ok(response.status());
            }
            is_refused = true;
        }
        if is_refused { Ok(response.status()) } else { Err(WakeError::Login) }
    }

    async fn send_datagrams(&self, address: &str, device: &Path) -> Result<StatusCode, WakeError> {
        // Devices omit port 80.
        let target: SocketAddr = address.parse().or_else(|_| format!("{address}:80").parse())?;
        if let Some(why) = self.client.never_calls(&format!("http://{address}")) {
            return Err(WakeError::Never(why));
        }
        // A device without a password also has no connection request password.
        let login = self.logins.for_connection_requests(device).await.unwrap_or_default();
        if self.datagrams.request_connection(target, login).await? {
            Ok(StatusCode::ACCEPTED)
        } else {
            Err(WakeError::NoPort)
        }
    }
}

/// Parses the authentication challenges of a device.
fn challenges(response: &Response<()>) -> Challenges {
    let headers = response.headers().get_all(header::WWW_AUTHENTICATE);
    Challenges::read(headers.iter().filter_map(|header| header.to_str().ok()))
}
