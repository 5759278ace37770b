//! The parts that a GSCL adds to an SCL: the uplink to its NSCL, and its registration there
//! (docs/standard/procedures.md 2, 13, 14).
//!
//! In reading order: [`registration`] decides the next step and `nscl` executes it; `poller` fetches requests from the
//! communicationChannel if the NSCL cannot connect to this SCL; [`uplink`] carries all requests to the NSCL, through
//! the first of its [`edges`] that accepts a connection; [`connection`] secures the uplink with the keys of TS 102 690
//! clause 8, starting from a root key that [`bootstrap`] obtains and [`root_key`] stores. [`managed`] lets the NSCL
//! manage the gateway.
//!
//! Invariants: no registration state is stored on disk, because every step is idempotent; the local scl that represents
//! the NSCL expires together with the registration.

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

use backoff::Backoff;
use banyan_http::Uplink;
use banyan_member::{clock, request::RequestRouter};
use banyan_model::Timestamp;
use nscl::Nscl;
use registration::{NextAction, Outcome, Registration};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, watch},
    time::sleep,
};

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
    /// Registration lifetime to request.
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
pub struct Status(watch::Receiver<Option<Timestamp>>);

impl Status {
    /// Returns true if the NSCL has registered this SCL and can reach it.
    pub fn is_registered(&self) -> bool {
        self.0.borrow().is_some_and(|until| clock::now() < until)
    }
}

/// The registration of this SCL at its NSCL.
pub struct Gateway {
    nscl: Arc<Nscl>,
    config: Arc<Config>,
    registered: watch::Sender<Option<Timestamp>>,
    doubts: Arc<Notify>,
}

impl Gateway {
    /// Creates a gateway over a local tree. Nothing happens until [`Gateway::run`] is called.
    pub fn new(config: Config, uplink: Arc<dyn Uplink>, router: RequestRouter) -> Gateway {
        let config = Arc::new(config);
        let nscl = Arc::new(Nscl::new(Arc::clone(&config), uplink, router));
        Gateway { nscl, config, registered: watch::Sender::new(None), doubts: Arc::new(Notify::new()) }
    }

    /// Returns the status of the registration.
    pub fn status(&self) -> Status {
        Status(self.registered.subscribe())
    }

    /// Registers and stays registered until `stop` resolves, then deregisters if `deregister_on_stop` is set.
    pub async fn run(self, stop: impl Future<Output = ()>) {
        let polling = poller::run(Arc::clone(&self.nscl), Arc::clone(&self.doubts));
        tokio::select! {
            () = stop => {}
            () = self.stay_registered() => {}
            () = polling => {}
        }
        self.registered.send_replace(None);
        if self.config.deregister_on_stop {
            self.nscl.leave().await;
        }
    }

    async fn stay_registered(&self) {
        while !self.nscl.is_ready() {
            sleep(READY_POLL_INTERVAL).await;
        }
        let mut registration =
            Registration::new(self.config.lifetime, Backoff::new(BACKOFF_MIN, BACKOFF_MAX));
        loop {
            match registration.next(clock::now()) {
                NextAction::Wait(until) => {
                    let pause = u64::try_from(until.0 - clock::now().0).unwrap_or_default();
                    tokio::select! {
                        () = sleep(Duration::from_millis(pause)) => {}
                        () = self.doubts.notified() => registration.doubted(),
                    }
                }
                NextAction::Do(step) => {
                    let outcome = self.nscl.perform(step, registration.expires(clock::now())).await;
                    match &outcome {
                        Outcome::Failed => tracing::warn!(?step, "registration step failed"),
                        outcome => tracing::debug!(?step, ?outcome, "registration step completed"),
                    }
                    let was_whole = registration.is_whole(clock::now());
                    registration.did(&outcome, clock::now(), rand::random());
                    let is_whole = registration.is_whole(clock::now());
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
