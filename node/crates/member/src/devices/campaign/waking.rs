//! Gives the pending devices of a campaign their turns, and wakes them.
//!
//! A connection request only makes a device open a session, in which its own leader decides. Nothing here is stored, and nothing is left
//! of a device that cannot be woken.

use super::{Driver, REQUEST_TIMEOUT, census};
use crate::{delivery::Edges, devices::wakes, request::RequestRouter};
use banyan_client::registry::{PRESETS_LEASE, RegistryError};
use banyan_model::{Body, Entity, Method, RequestPrimitive};
use banyan_registry::{
    Protocol,
    campaign::{Progress, Rollout, Span},
};
use std::time::{Duration, Instant};
use tokio::{task::JoinSet, time::sleep};

/// Time for which a device that has accepted a connection request counts against `atOnce` without getting the command.
const SESSION_WITHIN: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The delays after which the devices that have had their turn but are still pending are woken again, for example because they were in
/// a session.
const REPEAT_DELAYS: [Duration; 3] =
    [Duration::from_secs(15), Duration::from_secs(120), Duration::from_secs(1_200)];

/// The devices that are being woken.
pub(super) struct Waking {
    first: JoinSet<()>,
    repeated: JoinSet<()>,
    /// The number of completed repetitions.
    repetitions: usize,
    /// The start of the delay before the next repetition.
    since: Instant,
    /// The position up to which the current repetition has come.
    position: Option<u64>,
}

/// The devices to wake once the progress is stored.
#[derive(Default)]
pub(super) struct Turns {
    first: Vec<String>,
    repeated: Vec<String>,
}

impl Default for Waking {
    fn default() -> Waking {
        Waking {
            first: JoinSet::new(),
            repeated: JoinSet::new(),
            repetitions: 0,
            since: Instant::now(),
            position: None,
        }
    }
}

impl Waking {
    /// Frees the places of the devices that have got the command or have not come.
    pub(super) fn remove_finished(&mut self) {
        while let Some(ended) = self.first.try_join_next().or_else(|| self.repeated.try_join_next()) {
            if let Err(error) = ended {
                tracing::warn!(%error, "task that wakes a device failed");
            }
        }
    }

    /// Returns true once every device of the open stages has had its turn.
    pub(super) fn is_done(&self, progress: &Progress) -> bool {
        self.first.is_empty() && progress.turn_end >= progress.stage_end
    }

    /// Makes sure that the devices which are being woken in vain, because no command may be sent now, are woken again.
    pub(super) fn interrupt(&mut self) {
        if self.first.len() + self.repeated.len() > 0 {
            *self = Waking::default();
        }
    }

    /// Gives as many devices their turn as `atOnce` allows.
    pub(super) async fn next(
        &mut self,
        driver: &Driver,
        rollout: &Rollout,
        progress: &mut Progress,
    ) -> Result<Turns, RegistryError> {
        let busy = progress.counts.running + self.first.len() + self.repeated.len();
        let free = rollout.settings.order.at_once.max(1).saturating_sub(busy);
        let registry = &driver.router.registry();
        let mut turns = Turns::default();
        if free > 0 && progress.turn_end < progress.stage_end {
            let span = Span { after: progress.turn_end, last: progress.stage_end };
            (turns.first, progress.turn_end) = census::pending(registry, rollout, span, free).await?;
            (self.repetitions, self.since, self.position) = (0, Instant::now(), None);
        } else if free > 0
            && REPEAT_DELAYS.get(self.repetitions).is_some_and(|delay| self.since.elapsed() >= *delay)
        {
            let span = Span { after: self.position, last: progress.turn_end };
            (turns.repeated, self.position) = census::pending(registry, rollout, span, free).await?;
            if self.position >= progress.turn_end {
                (self.repetitions, self.since, self.position) = (self.repetitions + 1, Instant::now(), None);
            }
        }
        Ok(turns)
    }

    pub(super) fn start(&mut self, driver: &Driver, rollout: &Rollout, turns: Turns) {
        for (tasks, names) in [(&mut self.first, turns.first), (&mut self.repeated, turns.repeated)] {
            for name in names {
                crate::task::spawn_in(
                    tasks,
                    take_turn(driver.router.clone(), driver.edges.clone(), rollout.clone(), name),
                );
            }
        }
    }
}

/// Wakes a device, and returns when it has got the command or has not come.
async fn take_turn(router: RequestRouter, edges: Edges, rollout: Rollout, name: String) {
    // Until then, the device's leader may not know that its turn has come.
    sleep(PRESETS_LEASE).await;
    let position = rollout.position(&name);
    let span = Span { after: position.checked_sub(1), last: Some(position) };
    let registry = router.registry();
    let is_pending = async || {
        !census::pending(&registry, &rollout, span, 1).await.is_ok_and(|(found, _)| found.is_empty())
    };
    if !is_pending().await || !wake(&router, &edges, &name).await {
        return;
    }
    let until = Instant::now() + SESSION_WITHIN;
    while Instant::now() < until && is_pending().await {
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns true if a device has accepted a connection request.
pub(super) async fn wake(router: &RequestRouter, edges: &Edges, name: &str) -> bool {
    let Some(scl) = router.scl() else { return false };
    let path = Protocol::Tr069.path(name);
    let request = RequestPrimitive::new(Method::Retrieve, path.clone(), Entity(scl.base.clone()));
    let response = router.call(&scl.address(&path), request, Instant::now() + REQUEST_TIMEOUT).await;
    let Body::Representation(device) = response.body else { return false };
    let Some(address) = device.text("remTriggerAddr") else { return false };
    wakes::request_session(edges, &path, address.to_owned()).await
}
