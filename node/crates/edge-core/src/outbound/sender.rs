//! Runs the jobs that every edge can run: sends notifications and requests over HTTP.

use super::{
    Delivery,
    polled_contact::{DirectAuthorities, may_be_polled},
    post,
};
use crate::config::{SharedConfig, millis};
use banyan_codec::Edition;
use banyan_http::{Caller, Client, ClientConfig, Relay, Transport, UPLINK_TIMEOUT, Uplink};
use banyan_model::Scl;
use banyan_net::{Budget, RefusalCounters, tls};
use banyan_program::internal::process_in_turn;
use banyan_program::rarely::rarely;
use banyan_proto::{
    convert,
    v1::{DeliveryJob, DeliveryResult, delivery_job::What},
};
use prost::Message;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::sync::Semaphore;
use tracing::debug;

/// Maximum number of idle connections to one host. One backend often receives the notifications of many subscriptions, and
/// each further concurrent notification needs a new connection.
const IDLE_PER_HOST_MAX: usize = 64;

/// Maximum size of a response: it must fit into one message to the node, which accepts 4 MiB.
const RESPONSE_BYTES_MAX: usize = 3 << 20;

/// Maximum number of concurrently relayed requests; each holds its body and a connection. One tenant's share is 1,024.
const RELAYED_MAX: usize = 1_366;

/// Sends notifications and requests to external receivers.
pub struct Sender {
    pub(super) client: Client,
    /// Client for requests, with a higher response size limit.
    pub(super) requests: Client,
    pub(super) caller: Caller,
    /// The cluster client, which looks up the routes to registered SCLs.
    pub(super) cluster: Option<banyan_client::Client>,
    /// The edge's memory budget, which is charged for the responses to requests.
    pub(super) budget: Budget,
    pub(super) refused: Arc<RefusalCounters>,
    pub(super) scl: Scl,
    /// A gateway's connection to its NSCL.
    pub(super) uplink: Option<Arc<dyn Uplink>>,
    pub(super) direct: DirectAuthorities,
    timeout_max: Duration,
    pub(super) text_content: bool,
    /// Scheme and authority that precede local addresses.
    pub(super) public_uri: String,
    pub(super) edition: Edition,
    /// This SCL's address: the `From` of a notification to a contact that is not a resource.
    pub(super) from: String,
}

impl Sender {
    /// Creates a sender. `admin` is this edge's own admin port, which contacts must not reach. `transport` reaches the
    /// contacts whose scheme is not HTTP.
    pub fn new(
        config: &SharedConfig,
        admin: Option<SocketAddr>,
        contact_tls: Option<Arc<tls::ClientConfig>>,
        uplink: Option<Arc<dyn Uplink>>,
        transport: Option<Arc<dyn Transport>>,
        public_uri: &str,
        scl: &Scl,
    ) -> Sender {
        let usual = ClientConfig::default();
        let connect_timeout = uplink.as_ref().map_or(usual.connect_timeout, |_| UPLINK_TIMEOUT);
        let client = |answer_bytes_max| {
            let client = Client::new(ClientConfig {
                connect_timeout,
                tls: contact_tls.clone(),
                uplink: uplink.clone(),
                reach: config.egress.reach.into(),
                never: admin.into_iter().collect(),
                answer_bytes_max,
                idle_per_host_max: IDLE_PER_HOST_MAX,
                ..ClientConfig::default()
            });
            match &transport {
                Some(transport) => client.with_transport(Arc::clone(transport)),
                None => client,
            }
        };
        Sender {
            // Only the status of a receiver's response matters; the body is discarded.
            client: client(64 << 10),
            requests: client(RESPONSE_BYTES_MAX),
            caller: Caller { scl_id: scl.id.clone(), public_uri: public_uri.to_owned() },
            cluster: None,
            budget: Budget::new(config.limits.bodies_bytes_max),
            refused: Arc::default(),
            scl: scl.clone(),
            uplink,
            direct: DirectAuthorities::default(),
            timeout_max: millis(config.egress.timeout_max_ms),
            text_content: config.text_content,
            edition: config.edition.into(),
            public_uri: public_uri.to_owned(),
            from: format!("{public_uri}{}", scl.base),
        }
    }

    /// Routes requests for registered SCLs to their points of contact.
    pub fn with_cluster(self, cluster: banyan_client::Client) -> Sender {
        Sender { cluster: Some(cluster), ..self }
    }

    /// Replaces the sender's own memory budget and its rejection counters with those that the listeners share.
    pub fn with_budget(self, budget: Budget, refused: Arc<RefusalCounters>) -> Sender {
        Sender { budget, refused, ..self }
    }

    /// Returns the client for addresses that subscribers and devices choose.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns the relay for external requests.
    pub(crate) fn relay(&self, timeout: Duration) -> Relay {
        let room = Arc::new(Semaphore::new(RELAYED_MAX));
        Relay { client: self.requests.clone(), caller: self.caller.clone(), timeout, room }
    }

    /// Returns the timeout for a job.
    pub(super) fn limit(&self, job: &DeliveryJob) -> Duration {
        millis(job.timeout_ms.into()).min(self.timeout_max)
    }

    /// Sends a job's notification or request.
    pub(super) async fn deliver(&self, job: DeliveryJob) -> Delivery {
        let number = job.job;
        let limit = self.limit(&job);
        if let Some(What::Request(bytes)) = job.what {
            return match self.exchange(&job.contact, job.media, bytes, limit).await {
                Ok((response, label)) => {
                    let response = Some(convert::response_to_bytes(&response));
                    let result = DeliveryResult { job: number, response, ..DeliveryResult::default() };
                    Delivery { result, label }
                }
                Err(failure) => {
                    debug!(job = number, %failure, "failed to send a request");
                    Delivery::failed(number, failure.to_string(), "undeliverable")
                }
            };
        }
        let trace = job.traceparent.parse().ok();
        // The response to an asynchronous request has its own correlationID, which a channel cannot carry.
        let may_be_polled =
            self.uplink.is_none() && job.correlation.is_empty() && may_be_polled(&job.contact);
        // The nodes already share the bandwidth for notifications among the tenants.
        let request = match process_in_turn("notifications", job.encoded_len(), || self.request(job)).await {
            Ok(request) => request,
            Err(failure) => {
                debug!(job = number, %failure, "failed to send a notification");
                return Delivery::failed(number, failure.to_string(), "undeliverable");
            }
        };
        if may_be_polled {
            match rarely(|| self.notify_through_channel(&request, limit)).await {
                Ok(Some(status)) => return Delivery::answered(number, status),
                Ok(None) => {}
                Err(refusal) => return Delivery::failed(number, refusal.info, "unanswered"),
            }
        }
        post(&self.client, number, request, &[], trace, limit).await
    }
}

#[cfg(test)]
mod tests;
