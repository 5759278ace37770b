//! Store and forward (docs/standard/procedures.md 16): the policies for another SCL, the choice of network, and the
//! forwarding of stored requests.
//!
//! Policies are read from where they are stored, only for targets in use and at most once per [`LEASE`]; the tree is
//! not scanned. Network failures are counted only on this node, so a new leader starts from zero.
//!
//! Invariants: the target cache is bounded; no decision is made while the policies cannot be read.

use super::{RequestRouter, uplink::not_registered};
use crate::clock;
use banyan_model::{
    Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, Timestamp,
    primitive::Correlation,
    saf::{
        self, DELAY_MS_DEFAULT, ForwardingTerms, Policies, Policy, StorageTerms, Trpdt,
        policy::{self, NetworkChoice, UNLIMITED},
    },
    time::XsdDuration,
};
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    num::NonZeroUsize,
    sync::Arc,
    time::{Duration, Instant},
};

/// Maximum time until a policy change takes effect.
const LEASE: Duration = Duration::from_secs(1);
/// Maximum number of cached SCLs.
const TARGETS_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("the capacity is not zero");
/// Minimum and maximum interval for polling the next SCL for a pending response.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Policies and failures of other SCLs, by [`saf::next_scl`].
pub(super) struct Targets(Mutex<LruCache<String, Target>>);

impl Default for Targets {
    fn default() -> Targets {
        Targets(Mutex::new(LruCache::sparse(TARGETS_MAX)))
    }
}

#[derive(Clone)]
struct Target {
    asked_at: Instant,
    /// `None` if no registered SCL has this address.
    policies: Option<Arc<Policies>>,
    /// Consecutive failures of each network, and the end of its backoff.
    failed: HashMap<String, (u64, Timestamp)>,
}

/// Outcome of forwarding a stored request.
#[derive(Clone, PartialEq, Debug)]
pub enum ForwardOutcome {
    /// The response of the SCL.
    Answer(ResponsePrimitive),
    /// The SCL was unreachable or did not respond: retry later.
    Failed(ResponsePrimitive),
    /// No network may be used for this duration.
    Wait(Duration),
}

impl RequestRouter {
    /// Returns the policy data to store with a request for another SCL, including the limits for its category.
    pub(super) async fn storing(
        &self,
        uri: &str,
        request: &RequestPrimitive,
        now: Timestamp,
        deadline: Instant,
    ) -> Result<StorageTerms, ResponsePrimitive> {
        let policies = self.policies(uri, deadline).await?.unwrap_or_default();
        let policy = self.scl().and_then(|scl| policies.of(&request.requesting_entity, &scl).cloned());
        let default_rcat = policy.as_ref().map(Policy::default_rcat).unwrap_or_default();
        let rcat = request.rcat.unwrap_or(default_rcat);
        let delay = XsdDuration { negative: false, months: 0, millis: DELAY_MS_DEFAULT.unsigned_abs() };
        let of_policy = || policy.as_ref().and_then(|policy| policy.trpdt(rcat));
        let trpdt = request.trpdt.or_else(of_policy).unwrap_or(Trpdt::After(delay));
        let limits = policy.as_ref().map_or(UNLIMITED, |policy| policy.limits(rcat));
        let target = saf::next_scl(uri).to_owned();
        Ok(StorageTerms {
            forwarding: ForwardingTerms { target, rcat, deadline: trpdt.deadline(now) },
            limits,
        })
    }

    /// Forwards a stored request with the correlationID `id`, which the next SCL uses to deduplicate retries. If
    /// `forced` is true, the request's deadline has passed, so it is sent regardless of the policies.
    pub async fn forward(
        &self,
        id: String,
        mut request: RequestPrimitive,
        forwarding: &ForwardingTerms,
        forced: bool,
        deadline: Instant,
    ) -> ForwardOutcome {
        let Some(uri) = saf::outward_uri(&request.target).map(str::to_owned) else {
            let info = "the stored request has no target address";
            return ForwardOutcome::Answer(Refusal::new(StatusCode::InternalServerError, info).into());
        };
        let policies = match self.policies(&uri, deadline).await {
            Ok(Some(policies)) => policies,
            Ok(None) if self.nscl_id().is_some() => return ForwardOutcome::Failed(not_registered()),
            Ok(None) => {
                let info = "no registered SCL has this address";
                return ForwardOutcome::Answer(Refusal::new(StatusCode::NotFound, info).into());
            }
            Err(why) => return ForwardOutcome::Failed(why),
        };
        let Some(scl) = self.scl() else {
            return ForwardOutcome::Failed(ResponsePrimitive::status(StatusCode::ServiceUnavailable));
        };
        let policy = policies.of(&request.requesting_entity, &scl);
        let now = clock::now();
        let network = match self.choose(policy, forwarding, now) {
            NetworkChoice::Now(network) => network,
            NetworkChoice::Later(_) if forced => None,
            NetworkChoice::Later(at) => {
                let wait = at.map_or(u64::MAX, |at| u64::try_from(at.0 - now.0).unwrap_or_default());
                return ForwardOutcome::Wait(Duration::from_millis(wait));
            }
        };
        let ms_left = u64::try_from(forwarding.deadline.0 - now.0).unwrap_or_default();
        request.rcat = Some(forwarding.rcat);
        request.trpdt = Some(Trpdt::After(XsdDuration { negative: false, months: 0, millis: ms_left }));
        request.correlation = Some(Correlation { id, contact: None });
        let response = self.ask_until(&uri, request, deadline).await;
        let failed = is_transient(&response);
        if let Some(network) = network {
            self.inner.targets.record_try(&forwarding.target, &network, policy, failed, clock::now());
        }
        if failed { ForwardOutcome::Failed(response) } else { ForwardOutcome::Answer(response) }
    }

    /// Sends a request, and repeats it while the other SCL only reports it as accepted.
    async fn ask_until(&self, uri: &str, request: RequestPrimitive, deadline: Instant) -> ResponsePrimitive {
        let mut pause = POLL_INTERVAL_MIN;
        loop {
            let response = self.call_once_registered(uri, request.clone(), deadline).await;
            let next_try = Instant::now() + pause;
            if !response.is_pending() || next_try >= deadline {
                return response;
            }
            tokio::time::sleep_until(next_try.into()).await;
            pause = (pause * 2).min(POLL_INTERVAL_MAX);
        }
    }

    fn choose(&self, policy: Option<&Policy>, forwarding: &ForwardingTerms, now: Timestamp) -> NetworkChoice {
        let Some(policy) = policy else { return NetworkChoice::Now(None) };
        let targets = self.inner.targets.0.lock();
        let failed = targets.peek(&forwarding.target).map(|target| &target.failed);
        policy.choose(forwarding.rcat, now, |network| failed?.get(network).map(|(_, until)| *until))
    }

    /// Returns the policies for requests to an address; `None` if no registered SCL has it.
    async fn policies(
        &self,
        uri: &str,
        deadline: Instant,
    ) -> Result<Option<Arc<Policies>>, ResponsePrimitive> {
        let target = saf::next_scl(uri);
        if let Some(entry) = self.inner.targets.0.lock().get(target)
            && entry.asked_at.elapsed() < LEASE
        {
            return Ok(entry.policies.clone());
        }
        let asked_at = Instant::now();
        let client = &self.inner.client;
        let routed = client.route(uri, deadline.into()).await.map_err(|error| error.response())?;
        let policies = match routed {
            None => None,
            Some(routed) => {
                let mut parts = Vec::new();
                for place in policy::places(&routed.scl) {
                    let response = client.policies(&place, deadline.into()).await;
                    parts = response.map_err(|error| error.response())?;
                    if !parts.is_empty() {
                        break;
                    }
                }
                Some(Arc::new(Policies::read(&parts)))
            }
        };
        self.inner.targets.learn(target, asked_at, policies.clone());
        Ok(policies)
    }
}

impl Targets {
    fn learn(&self, target: &str, asked_at: Instant, policies: Option<Arc<Policies>>) {
        let mut targets = self.0.lock();
        let new = || Target { asked_at, policies: None, failed: HashMap::new() };
        let entry = targets.get_or_insert_mut(target.to_owned(), new);
        (entry.asked_at, entry.policies) = (asked_at, policies);
    }

    /// Records the outcome of using a network.
    fn record_try(&self, target: &str, network: &str, policy: Option<&Policy>, failed: bool, now: Timestamp) {
        let mut targets = self.0.lock();
        let Some(target) = targets.get_mut(target) else { return };
        if !failed {
            target.failed.remove(network);
            return;
        }
        let entry = target.failed.entry(network.to_owned()).or_insert((0, now));
        entry.0 += 1;
        if let Some(rest) = policy.and_then(|policy| policy.rests(network, entry.0)) {
            entry.1 = Timestamp(now.0.saturating_add(rest));
        }
    }
}

/// Returns true if a retry may give a different result: the SCL was unreachable or has no response yet. If the outcome
/// is unknown (REQUEST_TIMEOUT, which may also come from this cluster), a retry with the same id returns the outcome.
fn is_transient(response: &ResponsePrimitive) -> bool {
    let is_unanswered = matches!(
        response.status,
        StatusCode::RequestTimeout
            | StatusCode::BadGateway
            | StatusCode::GatewayTimeout
            | StatusCode::ServiceUnavailable
    );
    is_unanswered || response.is_pending()
}
