//! Executes the registration steps, by sending requests to the NSCL over the uplink and to the local tree.

use super::{
    Config, Reach,
    registration::{Outcome, Step},
};
use banyan_codec::{Format, Limits};
use banyan_http::{Caller, Client, ClientConfig, SendError, UPLINK_TIMEOUT, Uplink, response};
use banyan_member::request::RequestRouter;
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Timestamp, Uri, Value, entity::normal, primitive::Correlation, value::Struct,
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Timeout for one request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for deregistration, which delays the exit of the process.
const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(3);
/// Names of the resources that this SCL creates below its scl at the NSCL.
const POC: &str = "mid";
const CHANNEL: &str = "mid";

/// The NSCL and the local tree.
pub(super) struct Nscl {
    config: Arc<Config>,
    client: Client,
    caller: Caller,
    router: RequestRouter,
    /// URI at which the channel is polled, once there is one.
    poll_at: watch::Sender<Option<String>>,
}

/// The NSCL did not respond. The failure has already been logged.
struct MissingResponse;

impl Nscl {
    pub(super) fn new(config: Arc<Config>, uplink: Arc<dyn Uplink>, router: RequestRouter) -> Nscl {
        let connect_timeout = UPLINK_TIMEOUT;
        let client =
            Client::new(ClientConfig { uplink: Some(uplink), connect_timeout, ..ClientConfig::default() });
        let caller = Caller { scl_id: config.scl_id.clone(), public_uri: config.public_uri.clone() };
        Nscl { config, client, caller, router, poll_at: watch::Sender::new(None) }
    }

    /// Returns true once the local tree is ready.
    pub(super) fn is_ready(&self) -> bool {
        self.router.scl().is_some()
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

    /// Executes a step. `expires` is the expirationTime to request.
    pub(super) async fn perform(&self, step: Step, expires: Timestamp) -> Outcome {
        let outcome = match step {
            Step::Register => self.register(expires).await,
            Step::Adopt => self.adopt(expires).await,
            Step::Refresh => self.refresh(expires).await,
            Step::Mirror(granted) => self.mirror(granted).await,
            Step::Copy => self.copy().await,
            Step::Reach => self.reach(expires).await,
            Step::Forget => self.forget().await,
        };
        outcome.unwrap_or(Outcome::Failed)
    }

    /// Deregisters from the NSCL (docs/standard/procedures.md 2.4).
    pub(super) async fn leave(&self) {
        let leave = async {
            let result = self.ask(Method::Delete, &self.own_scl(), Body::None).await;
            if let Ok(answer) = result
                && !is_done(&answer)
            {
                tracing::warn!(status = ?answer.status, info = answer.info, "the NSCL rejected the deregistration");
            }
            self.forget().await
        };
        if tokio::time::timeout(DEREGISTER_TIMEOUT, leave).await.is_err() {
            tracing::warn!("deregistration timed out; the registration will expire at its expirationTime");
        }
    }

    async fn register(&self, expires: Timestamp) -> Result<Outcome, MissingResponse> {
        let config = &self.config;
        let mut scl = self.refreshed(expires);
        scl.set("sclId", text(&config.scl_id));
        scl.set("link", text(&format!("{}{}", config.public_uri, config.scl_base)));
        scl.set("sclType", text("GSCL"));
        let scls = format!("{}/scls", config.nscl_base);
        let response = self.ask(Method::Create, &scls, Body::Representation(scl)).await?;
        Ok(self.granted(response).await)
    }

    async fn adopt(&self, expires: Timestamp) -> Result<Outcome, MissingResponse> {
        let response = self.ask(Method::Retrieve, &self.own_scl(), Body::None).await?;
        let ours = format!("{}{}", self.config.public_uri, self.config.scl_base);
        let link = match &response.body {
            Body::Representation(scl) => scl.text("link"),
            _ => None,
        };
        if is_done(&response) && link.is_none_or(|link| normal(link) != normal(&ours)) {
            tracing::warn!(
                scl_id = self.config.scl_id,
                ?link,
                "another SCL is registered with this sclId at the NSCL"
            );
            return Ok(Outcome::Failed);
        }
        if is_done(&response) { self.refresh(expires).await } else { Ok(outcome(&response)) }
    }

    async fn refresh(&self, expires: Timestamp) -> Result<Outcome, MissingResponse> {
        let scl = self.refreshed(expires);
        let response = self.ask(Method::Update, &self.own_scl(), Body::Representation(scl)).await?;
        Ok(self.granted(response).await)
    }

    /// Returns the body of an UPDATE of this SCL's scl at the NSCL.
    fn refreshed(&self, expires: Timestamp) -> Representation {
        let mut scl = Representation::new(ResourceType::Scl);
        scl.set("mgmtProtocolType", text(MGMT_PROTOCOL));
        scl.set("expirationTime", Value::Datetime(expires));
        if !self.config.search_strings.is_empty() {
            scl.set("searchStrings", Value::List(self.config.search_strings.clone()));
        }
        scl
    }

    /// Adopts the aPocHandling that the NSCL reports, or SHALLOW if it reports none (docs/standard/procedures.md 2.2,
    /// 4).
    async fn granted(&self, answer: ResponsePrimitive) -> Outcome {
        if !is_done(&answer) {
            return outcome(&answer);
        }
        let Body::Representation(scl) = &answer.body else { return Outcome::Done(None) };
        let handling = text(scl.text("aPocHandling").unwrap_or("SHALLOW"));
        let body = Body::Attribute { name: "aPocHandling".to_owned(), value: handling };
        let at = Path::scl_base().child("aPocHandling");
        let answer = self.here(Method::Update, at, body).await;
        if !is_done(&answer) {
            tracing::warn!(status = ?answer.status, info = answer.info, "failed to apply the NSCL's aPocHandling");
        }
        Outcome::Done(scl.datetime("expirationTime"))
    }

    /// Creates or updates the reverse resource (docs/standard/procedures.md 2.2, 1).
    async fn mirror(&self, granted: Option<Timestamp>) -> Result<Outcome, MissingResponse> {
        let local_scl = self.here(Method::Retrieve, self.local_scl(), Body::None).await;
        let link = match &local_scl.body {
            Body::Representation(scl) => scl.text("link").map(normal),
            _ => None,
        };
        if let Body::Representation(scl) = &local_scl.body
            && link == Some(normal(&self.config.nscl_base))
        {
            let mut revised = kept_attributes(scl);
            revised.remove("expirationTime");
            if let Some(granted) = granted {
                revised.set("expirationTime", Value::Datetime(granted));
            }
            let response = self.here(Method::Update, self.local_scl(), Body::Representation(revised)).await;
            return Ok(outcome(&response));
        }
        if is_done(&local_scl) {
            // The address of the NSCL has changed.
            let response = self.here(Method::Delete, self.local_scl(), Body::None).await;
            if !is_done(&response) {
                return Ok(outcome(&response));
            }
        }
        let mut scl = Representation::new(ResourceType::Scl);
        scl.set("sclId", text(&self.config.nscl_id));
        scl.set("link", text(&self.config.nscl_base));
        scl.set("mgmtProtocolType", text(MGMT_PROTOCOL));
        scl.set("sclType", text("NSCL"));
        if let Some(granted) = granted {
            scl.set("expirationTime", Value::Datetime(granted));
        }
        let scls = Path::scl_base().child("scls");
        let response = self.here(Method::Create, scls, Body::Representation(scl)).await;
        Ok(outcome(&response))
    }

    /// Copies searchStrings and accessRightID of the NSCL (docs/standard/procedures.md 2.2, 2 and 3).
    async fn copy(&self) -> Result<Outcome, MissingResponse> {
        let response = self.ask(Method::Retrieve, &self.config.nscl_base, Body::None).await?;
        let Body::Representation(theirs) = &response.body else { return Ok(outcome(&response)) };
        let local_scl = self.here(Method::Retrieve, self.local_scl(), Body::None).await;
        let Body::Representation(scl) = &local_scl.body else { return Ok(outcome(&local_scl)) };
        let before = kept_attributes(scl);
        let mut revised = before.clone();
        if let Some(strings) = theirs.get("searchStrings") {
            revised.set("searchStrings", strings.clone());
        }
        revised.remove("accessRightID");
        if let Some(right) = theirs.text("accessRightID") {
            revised.set("accessRightID", text(&self.at_nscl(right)));
        }
        if revised == before {
            return Ok(Outcome::Done(None));
        }
        let response = self.here(Method::Update, self.local_scl(), Body::Representation(revised)).await;
        Ok(outcome(&response))
    }

    /// Tells the NSCL how to reach this SCL (docs/standard/procedures.md 2.2, 5).
    async fn reach(&self, expires: Timestamp) -> Result<Outcome, MissingResponse> {
        let contact = match &self.config.reach {
            Reach::Poc(address) => address.clone(),
            Reach::Polling => match self.channel().await? {
                Ok(contact) => contact,
                Err(outcome) => return Ok(outcome),
            },
        };
        let mut poc = Representation::new(ResourceType::M2mPoc);
        let contact = Struct { name: "ContactInfo", fields: vec![("contactURI", text(&contact))] };
        poc.set("contactInfo", Value::Struct(contact));
        poc.set("onlineStatus", text("ONLINE"));
        poc.set("expirationTime", Value::Datetime(expires));
        let pocs = format!("{}/m2mPocs", self.own_scl());
        let poc_path = format!("{pocs}/{POC}");
        let response = self.ask(Method::Update, &poc_path, Body::Representation(poc.clone())).await?;
        if response.status != StatusCode::NotFound {
            return Ok(outcome(&response));
        }
        poc.set("id", text(POC));
        let response = self.ask(Method::Create, &pocs, Body::Representation(poc)).await?;
        Ok(outcome(&response))
    }

    /// Returns the contactURI of the channel; creates the channel if it does not exist.
    async fn channel(&self) -> Result<Result<String, Outcome>, MissingResponse> {
        let channels = format!("{}/communicationChannels", self.own_scl());
        let mut response = self.ask(Method::Retrieve, &format!("{channels}/{CHANNEL}"), Body::None).await?;
        if response.status == StatusCode::NotFound {
            let mut channel = Representation::new(ResourceType::CommunicationChannel);
            channel.set("id", text(CHANNEL));
            channel.set("channelType", text("LONG_POLLING"));
            response = self.ask(Method::Create, &channels, Body::Representation(channel)).await?;
        }
        let Body::Representation(channel) = &response.body else { return Ok(Err(outcome(&response))) };
        let poll = match channel.get("channelData") {
            Some(Value::Struct(data)) => data.text("longPollingURI"),
            _ => None,
        };
        let (Some(contact), Some(poll)) = (channel.text("contactURI"), poll) else {
            tracing::warn!("the NSCL created a channel that cannot be polled");
            return Ok(Err(Outcome::Failed));
        };
        let poll = self.at_nscl(poll);
        self.poll_at.send_if_modified(|known| {
            let is_new = known.as_deref() != Some(&poll);
            *known = Some(poll);
            is_new
        });
        Ok(Ok(contact.to_owned()))
    }

    async fn forget(&self) -> Result<Outcome, MissingResponse> {
        self.channel_is_gone();
        Ok(outcome(&self.here(Method::Delete, self.local_scl(), Body::None).await))
    }

    /// Returns the URI of this SCL's scl at the NSCL, which is the requestingEntity of its requests there.
    fn own_scl(&self) -> String {
        format!("{}/scls/{}", self.config.nscl_base, self.config.scl_id)
    }

    /// Returns the path of the local scl that represents the NSCL.
    fn local_scl(&self) -> Path {
        Path::scl_base().child("scls").child(self.config.nscl_id.as_str())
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
        self.send(method, uri, body, None, TIMEOUT).await.map_err(|failure| {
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
        let entity = Entity(self.own_scl());
        let correlation = responses.map(|id| Correlation { id, contact: None });
        let request =
            RequestPrimitive { body, correlation, ..RequestPrimitive::new(method, Path::scl_base(), entity) };
        let request = match self.caller.request(&request, uri, Format::Xml) {
            Ok(request) => request,
            Err(refusal) => return Ok(refusal.into()),
        };
        Ok(response(self.client.send(request, limit).await?, &Limits::default()))
    }

    /// Sends a request from this SCL to its own tree.
    async fn here(&self, method: Method, target: Path, body: Body) -> ResponsePrimitive {
        let base = &self.config.scl_base;
        let uri = format!("{base}{target}");
        let request =
            RequestPrimitive { body, ..RequestPrimitive::new(method, target, Entity(base.clone())) };
        self.router.call(&uri, request, Instant::now() + TIMEOUT).await
    }
}

/// mgmtProtocolType is mandatory even for a gateway that is not managed.
const MGMT_PROTOCOL: &str = "OMA_DM";

/// Returns the attributes that an UPDATE of a local scl must repeat to leave them unchanged.
fn kept_attributes(scl: &Representation) -> Representation {
    let mut copy = Representation::new(ResourceType::Scl);
    for name in ["mgmtProtocolType", "expirationTime", "searchStrings", "accessRightID"] {
        if let Some(value) = scl.get(name) {
            copy.set(name, value.clone());
        }
    }
    copy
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
