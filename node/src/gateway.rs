//! The parts that a GSCL adds to an SCL: the uplink to its NSCL, and its registration there
//! (docs/standard/procedures.md 2, 13, 14).
//!
//! In reading order: [`registration`] decides the next step and `nscl` executes it; `poller` fetches requests from the
//! communicationChannel if the NSCL cannot connect to this SCL; [`uplink`] carries all requests to the NSCL, through
//! the first of its [`edges`] that accepts a connection; [`connection`] secures the uplink with the keys of TS 102 690
//! clause 8, starting from a root key that [`bootstrap`] obtains and [`root_key`] stores. [`managed`] lets the NSCL
//! manage the gateway.
//!
//! Invariants: no registration state is stored on disk, because every step is idempotent; no stop or outage deletes
//! data, because only the m2mPoc has a lease.

pub mod bootstrap;
pub mod bootstrapped;
pub mod connection;
pub mod edges;
pub mod managed;
pub mod registration;
pub mod root_key;
pub mod uplink;

mod nscl;
mod poller;

pub use banyan_program::backoff;
pub(crate) use poller::EmbeddedEdge;

use backoff::Backoff;
use banyan_http::Uplink;
use banyan_member::request::RequestRouter;
use banyan_model::Timestamp;
use nscl::{Nscl, clock::NsclClock};
use registration::{NextAction, Outcome, Registration};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};

/// How the NSCL reaches this SCL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reach {
    /// The NSCL connects to this address (an m2mPoc).
    Poc(String),
    /// This SCL polls a communicationChannel at the NSCL, because the NSCL cannot connect to it.
    Polling,
}

/// Validated gateway settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// SCL-ID.
    pub scl_id: String,
    /// Scheme and authority at which others address this SCL.
    pub public_uri: String,
    /// Path of sclBase.
    pub scl_base: String,
    /// Absolute URL of the NSCL's sclBase.
    pub nscl_base: String,
    /// SCL-ID of the NSCL: the name of the local scl that represents it.
    pub nscl_id: String,
    /// Lease of the m2mPoc.
    pub lifetime: Duration,
    /// How the NSCL reaches this SCL.
    pub reach: Reach,
    /// searchStrings of the scl at the NSCL.
    pub search_strings: Vec<String>,
    /// True if the gateway deregisters when it stops.
    pub deregister_on_stop: bool,
}

/// Minimum and maximum backoff after a failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Polling interval while waiting for the local tree to become ready at startup.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Status of a gateway's registration; cheap to clone.
#[derive(Clone, Debug)]
pub struct Status {
    /// The uptime at which the lease ends.
    until: watch::Receiver<Option<Timestamp>>,
    clock: Arc<NsclClock>,
}

impl Status {
    /// Returns true if the NSCL has registered this SCL and can reach it.
    pub fn is_registered(&self) -> bool {
        self.until.borrow().is_some_and(|until| self.clock.uptime() < until)
    }

    /// Returns how many seconds this machine's clock is ahead of the NSCL's.
    pub(crate) fn clock_skew_seconds(&self) -> i64 {
        self.clock.skew_seconds()
    }
}

/// The registration of this SCL at its NSCL.
pub struct Gateway {
    nscl: Arc<Nscl>,
    config: Arc<Config>,
    registered: watch::Sender<Option<Timestamp>>,
    edge: Option<Arc<dyn EmbeddedEdge>>,
}

impl Gateway {
    /// Creates a gateway over a local tree. Nothing happens until [`Gateway::run`] is called.
    pub fn new(config: Config, uplink: Arc<dyn Uplink>, router: RequestRouter) -> Gateway {
        let config = Arc::new(config);
        let nscl = Arc::new(Nscl::new(Arc::clone(&config), uplink, router));
        Gateway { nscl, config, registered: watch::Sender::new(None), edge: None }
    }

    /// Passes polled requests through the embedded edge.
    pub(crate) fn with_edge(self, edge: Arc<dyn EmbeddedEdge>) -> Gateway {
        Gateway { edge: Some(edge), ..self }
    }

    /// Returns the status of the registration.
    pub fn status(&self) -> Status {
        Status { until: self.registered.subscribe(), clock: Arc::clone(&self.nscl.clock) }
    }

    /// Registers and stays registered until `stop` resolves, then goes offline, or deregisters if
    /// `deregister_on_stop` is set.
    pub async fn run(self, stop: impl Future<Output = ()>) {
        let polling = poller::run(Arc::clone(&self.nscl), Arc::clone(&self.nscl.doubts), self.edge.clone());
        tokio::select! {
            () = stop => {}
            () = self.stay_registered() => {}
            () = polling => {}
            () = self.confirm_clock_jumps() => {}
        }
        // Without a lease, the m2mPoc may be that of another SCL with the same sclId.
        let has_lease = self.registered.send_replace(None).is_some();
        if has_lease || self.config.deregister_on_stop {
            self.nscl.leave().await;
        }
    }

    /// Causes a request after each jump of the system clock, so that the `Date` of the response can confirm the new time.
    async fn confirm_clock_jumps(&self) {
        let mut system = banyan_program::internal::ClockReading::system();
        loop {
            system.system_jump().await;
            system = banyan_program::internal::ClockReading::system();
            self.nscl.doubts.notify_one();
            // An HTTP server may reuse its `Date` for a second.
            sleep(Duration::from_secs(1)).await;
            self.nscl.doubts.notify_one();
        }
    }

    async fn stay_registered(&self) {
        while !self.nscl.prepare().await {
            sleep(READY_POLL_INTERVAL).await;
        }
        let now = || self.nscl.clock.uptime();
        let mut registration =
            Registration::new(self.config.lifetime, Backoff::new(BACKOFF_MIN, BACKOFF_MAX));
        loop {
            match registration.next(now()) {
                NextAction::Wait(until) => {
                    let pause = u64::try_from(until.0 - now().0).unwrap_or_default();
                    tokio::select! {
                        () = sleep(Duration::from_millis(pause)) => {}
                        () = self.nscl.doubts.notified() => registration.doubted(),
                    }
                }
                NextAction::Do(step) => {
                    let outcome = self.nscl.perform(step, registration.expires(now())).await;
                    match &outcome {
                        Outcome::Failed => tracing::warn!(?step, "registration step failed"),
                        outcome => tracing::debug!(?step, ?outcome, "registration step completed"),
                    }
                    let was_whole = registration.is_whole(now());
                    registration.did(&outcome, now(), rand::random());
                    let is_whole = registration.is_whole(now());
                    if is_whole != was_whole {
                        let nscl = &self.config.nscl_base;
                        tracing::info!(nscl, registered = is_whole, "NSCL registration status changed");
                    }
                    self.registered.send_replace(registration.until());
                }
            }
        }
    }
}
