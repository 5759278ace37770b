//! Executes the registration steps, by sending requests to the NSCL over the uplink and to the local tree.
//!
//! This module maintains the gateway's scl at the NSCL, which holds the site's data and does not expire. `presence`
//! maintains the lease, and `local_scl` the scl that represents the NSCL (docs/decisions/0110).

pub(super) mod clock;
mod local_scl;
mod presence;

use super::{
    Config,
    connection::date,
    registration::{Outcome, Step},
};
use banyan_codec::{Format, Limits};
use banyan_http::{Caller, Client, ClientConfig, SendError, UPLINK_TIMEOUT, Uplink, response};
use banyan_member::request::{RequestRouter, uplink};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Timestamp, Uri, Value,
    entity::normal,
    primitive::{Conditions, Correlation},
    tables::Mode,
};
use clock::NsclClock;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, watch};

/// Timeout for one request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the last request, which delays the exit of the process.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// The NSCL and the local tree.
pub(super) struct Nscl {
    config: Arc<Config>,
    client: Client,
    caller: Caller,
    router: RequestRouter,
    /// URI at which the channel is polled, once there is one.
    poll_at: watch::Sender<Option<String>>,
    pub(super) clock: Arc<NsclClock>,
    /// Notified when the NSCL may have lost the registration or its lease.
    pub(super) doubts: Arc<Notify>,
    /// True if the last request received no response.
    is_interrupted: AtomicBool,
}

/// The NSCL did not respond. The failure has already been logged.
struct MissingResponse;

impl Nscl {
    pub(super) fn new(config: Arc<Config>, uplink: Arc<dyn Uplink>, router: RequestRouter) -> Nscl {
        let connect_timeout = UPLINK_TIMEOUT;
        let client =
            Client::new(ClientConfig { uplink: Some(uplink), connect_timeout, ..ClientConfig::default() });
        let caller = Caller { scl_id: config.scl_id.clone(), public_uri: config.public_uri.clone() };
        Nscl {
            config,
            client,
            caller,
            router,
            poll_at: watch::Sender::new(None),
            clock: Arc::new(NsclClock::new()),
            doubts: Arc::default(),
            is_interrupted: AtomicBool::new(false),
        }
    }

    pub(super) fn router(&self) -> &RequestRouter {
        &self.router
    }

    pub(super) fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the URI at which the channel is polled; `None` if there is no channel.
    pub(super) fn poll_at(&self) -> watch::Receiver<Option<String>> {
        self.poll_at.subscribe()
    }

    pub(super) fn channel_is_gone(&self) {
        self.poll_at.send_replace(None);
    }

    /// Executes a step. `expires` is the end of the lease to request. All times are [uptimes](NsclClock::uptime).
    pub(super) async fn perform(&self, step: Step, expires: Timestamp) -> Outcome {
        let outcome = match step {
            Step::Register => self.register(expires).await,
            Step::Adopt | Step::Refresh => self.refresh(expires).await,
            Step::Mirror(_) => Ok(self.mirror().await),
            Step::Copy => self.copy().await,
            Step::Reach => self.reach(expires).await,
            Step::Forget => {
                tracing::warn!("the NSCL has lost or removed this gateway's scl; registering again");
                self.channel_is_gone();
                Ok(Outcome::Done(None))
            }
        };
        outcome.unwrap_or(Outcome::Failed)
    }

    /// Tells the NSCL that the gateway is offline, or deregisters (docs/standard/procedures.md 2.4).
    pub(super) async fn leave(&self) {
        let leave = async {
            if !self.config.deregister_on_stop {
                return self.go_offline().await;
            }
            let response = self.ask(Method::Delete, &self.own_scl(), Body::None).await;
            self.delete_local_scl().await;
            Ok(outcome(&response?))
        };
        let outcome = tokio::time::timeout(STOP_TIMEOUT, leave).await;
        if !matches!(outcome, Ok(Ok(Outcome::Done(_)))) {
            tracing::warn!(
                "the NSCL has not confirmed the stop; the gateway counts as online until its lease ends"
            );
        }
    }

    async fn register(&self, expires: Timestamp) -> Result<Outcome, MissingResponse> {
        match self.refresh(expires).await? {
            Outcome::Gone => {}
            outcome => return Ok(outcome),
        }
        // The announcements wait for the registration. Scheduling them first means that a crash loses none.
        if let Err(error) = uplink::announce_again(&self.router, &self.config.nscl_id).await {
            tracing::warn!(%error, "failed to schedule the announcements for a new registration");
            return Ok(Outcome::Failed);
        }
        let mut scl = new_scl(&self.config.scl_id, &self.own_link(), "GSCL");
        self.set_own_attributes(&mut scl);
        let scls = format!("{}/scls", self.config.nscl_base);
        let response = self.ask(Method::Create, &scls, Body::Representation(scl)).await?;
        Ok(self.granted(response, expires).await)
    }

    /// Checks that the scl exists and belongs to this gateway, and corrects the gateway's own attributes.
    async fn refresh(&self, expires: Timestamp) -> Result<Outcome, MissingResponse> {
        let uri = self.own_scl();
        let current = self.ask(Method::Retrieve, &uri, Body::None).await?;
        if is_denied(&current) {
            // The operator's accessRight may hide the scl from its gateway, but not its m2mPocs.
            let pocs = self.ask(Method::Retrieve, &self.pocs(), Body::None).await?;
            return Ok(if is_denied(&pocs) { Outcome::Gone } else { outcome(&pocs) });
        }
        let Body::Representation(scl) = &current.body else { return Ok(outcome(&current)) };
        let link = scl.text("link");
        if link.map(normal) != Some(normal(&self.own_link())) {
            tracing::warn!(
                scl_id = self.config.scl_id,
                ?link,
                "another SCL is registered with this sclId at the NSCL"
            );
            return Ok(Outcome::Failed);
        }
        let Some((body, conditions)) = revise(&current, |scl| self.set_own_attributes(scl)) else {
            return Ok(self.granted(current, expires).await);
        };
        let update = RequestPrimitive { conditions, ..self.request(Method::Update, body) };
        let response = self.ask_with(&uri, &update).await?;
        if is_denied(&response) {
            tracing::warn!(
                "the accessRight of this gateway's scl does not let the gateway update it; grant it WRITE"
            );
            return Ok(self.granted(current, expires).await);
        }
        Ok(self.granted(response, expires).await)
    }

    /// Sets the attributes that the gateway owns. All others belong to the operator.
    fn set_own_attributes(&self, scl: &mut Representation) {
        never_expire(scl);
        if !self.config.search_strings.is_empty() {
            scl.set("searchStrings", Value::List(self.config.search_strings.clone()));
        }
    }

    /// Returns the end of the lease, and adopts the aPocHandling that the NSCL reports.
    async fn granted(&self, response: ResponsePrimitive, expires: Timestamp) -> Outcome {
        let (true, Body::Representation(scl)) = (is_done(&response), &response.body) else {
            return outcome(&response);
        };
        self.adopt_apoc_handling(scl).await;
        let limit = scl.datetime("expirationTime").filter(|limit| *limit < Timestamp::LAST);
        if let Some(limit) = limit {
            tracing::warn!(%limit, "the NSCL limits the lifetime of this gateway's scl; a longer outage deletes its data");
        }
        Outcome::Done(limit.map(|limit| self.clock.uptime_at(limit).min(expires)))
    }

    fn own_link(&self) -> String {
        format!("{}{}", self.config.public_uri, self.config.scl_base)
    }

    /// Returns the URI of this SCL's scl at the NSCL, which is the requestingEntity of its requests there.
    fn own_scl(&self) -> String {
        format!("{}/scls/{}", self.config.nscl_base, self.config.scl_id)
    }

    /// Rewrites an address that the NSCL reported to use the authority that is routed over the uplink, because an edge
    /// may report a different authority for itself.
    pub(super) fn at_nscl(&self, address: &str) -> String {
        let path = Uri::parse(address).map_or(address, |uri| uri.path);
        let origin = Uri::parse(&self.config.nscl_base).map_or("", |uri| uri.origin);
        format!("{origin}{path}")
    }

    /// Sends a request from this SCL to the NSCL, and logs a warning if there is no response.
    async fn ask(&self, method: Method, uri: &str, body: Body) -> Result<ResponsePrimitive, MissingResponse> {
        self.ask_with(uri, &self.request(method, body)).await
    }

    async fn ask_with(
        &self,
        uri: &str,
        request: &RequestPrimitive,
    ) -> Result<ResponsePrimitive, MissingResponse> {
        self.exchange(uri, request, TIMEOUT).await.map_err(|failure| {
            tracing::warn!(uri, %failure, "the NSCL did not respond");
            MissingResponse
        })
    }

    /// Sends a request to the NSCL with the timeout `limit`. `responses` is the request's correlationID, if it has one.
    pub(super) async fn send(
        &self,
        method: Method,
        uri: &str,
        body: Body,
        responses: Option<String>,
        limit: Duration,
    ) -> Result<ResponsePrimitive, SendError> {
        let correlation = responses.map(|id| Correlation { id, contact: None });
        self.exchange(uri, &RequestPrimitive { correlation, ..self.request(method, body) }, limit).await
    }

    fn request(&self, method: Method, body: Body) -> RequestPrimitive {
        RequestPrimitive { body, ..RequestPrimitive::new(method, Path::scl_base(), Entity(self.own_scl())) }
    }

    async fn exchange(
        &self,
        uri: &str,
        request: &RequestPrimitive,
        limit: Duration,
    ) -> Result<ResponsePrimitive, SendError> {
        let request = match self.caller.request(request, uri, Format::Xml) {
            Ok(request) => request,
            Err(refusal) => return Ok(refusal.into()),
        };
        let result = self.client.send(request, limit).await;
        let was_interrupted = self.is_interrupted.swap(result.is_err(), Ordering::Relaxed);
        let received = result?;
        let has_jumped = date(received.headers()).is_some_and(|date| self.clock.observe(date));
        if was_interrupted || has_jumped {
            self.doubts.notify_one();
        }
        Ok(response(received, &Limits::default()))
    }
}

fn new_scl(id: &str, link: &str, scl_type: &str) -> Representation {
    let mut scl = Representation::new(ResourceType::Scl);
    // mgmtProtocolType is mandatory even for an SCL that is not managed.
    for (name, value) in
        [("sclId", id), ("link", link), ("sclType", scl_type), ("mgmtProtocolType", "OMA_DM")]
    {
        scl.set(name, text(value));
    }
    scl
}

/// Requests the latest expirationTime, because a resource without one gets the default lifetime of the policy.
fn never_expire(resource: &mut Representation) {
    resource.set("expirationTime", Value::Datetime(Timestamp::LAST));
}

/// Returns the UPDATE that applies `change` to a retrieved resource; `None` if nothing changes. An UPDATE replaces all
/// attributes, so it repeats the others, and fails if another writer has changed them since.
fn revise(
    current: &ResponsePrimitive,
    change: impl FnOnce(&mut Representation),
) -> Option<(Body, Conditions)> {
    let Body::Representation(resource) = &current.body else { return None };
    let mut writable = resource.clone();
    writable.attributes.retain(|(name, _)| {
        let attribute = resource.resource_type.attribute(name);
        attribute
            .is_some_and(|attribute| !matches!(attribute.update, Mode::NotPermitted | Mode::NotApplicable))
    });
    let mut revised = writable.clone();
    change(&mut revised);
    let conditions = Conditions { if_match: current.etag.iter().cloned().collect(), ..Conditions::default() };
    (revised != writable).then_some((Body::Representation(revised), conditions))
}

fn is_denied(response: &ResponsePrimitive) -> bool {
    matches!(response.status, StatusCode::NotFound | StatusCode::PermissionDenied | StatusCode::Forbidden)
}

fn is_done(response: &ResponsePrimitive) -> bool {
    matches!(response.status, StatusCode::Ok | StatusCode::Created)
}

fn outcome(response: &ResponsePrimitive) -> Outcome {
    match response.status {
        StatusCode::Ok | StatusCode::Created => Outcome::Done(None),
        StatusCode::Conflict => Outcome::Conflict,
        StatusCode::NotFound => Outcome::Gone,
        status => {
            tracing::warn!(?status, info = response.info, "registration request rejected");
            Outcome::Failed
        }
    }
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}
