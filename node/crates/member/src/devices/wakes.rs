//! Wakes managed devices that have pending commands.
//!
//! The `remTriggerAddr` of an scl is the address at which its device accepts connection requests. An edge sends the
//! request, and the device then opens a session and fetches the command. Otherwise, the request is retried with
//! exponential backoff.
//!
//! This module stores nothing: commands are queued in the tree, and a device that cannot be woken fetches them in the
//! next session that it opens on its own.

use crate::{
    delivery::Edges,
    request::RequestRouter,
    subtree::{PendingCommands, ShardError, ShardHandle},
};
use banyan_model::{
    Path, ResourceType,
    contact::LWM2M_SCHEME,
    query::{DeviceState, OpenCommand},
};
use banyan_proto::{
    convert,
    v1::{DeliveryJob, DeliveryOutcome, EdgeAbility, delivery_job::What},
};
use std::{collections::BTreeMap, future::pending, time::Duration};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// Maximum number of devices that one shard wakes concurrently.
const CONCURRENCY_MAX: usize = 32;
/// Number of commands read per page after a leader change.
const PAGE: usize = 256;
/// Initial backoff after a request that the device accepted, and after one that it did not accept, for example because
/// it is in a session. The backoff doubles with each attempt.
const ACCEPTED_BACKOFF: Duration = Duration::from_secs(10);
const REJECTED_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum number of connection requests per command.
const TRIES: u32 = 8;
/// Timeout for the device's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before retrying when a device's state cannot be read.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Address prefix of a device behind NAT. The NAT admits only the edge to which the device sends datagrams, and no
/// other process knows which edge that is.
const DATAGRAMS: &str = "udp:";

/// Outcome of an attempt to wake a device.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Look {
    /// Nothing is pending for the device.
    Done,
    /// The device accepted a connection request; a later check shows whether it connected.
    Accepted,
    /// The connection request failed, or the device has no address.
    Refused,
    /// The device's state cannot be read now.
    NotYet,
}

/// Devices to wake, each with the time of the next request and the number of earlier requests.
#[derive(Default)]
struct Schedule(BTreeMap<Path, (Instant, u32)>);

impl Schedule {
    /// Schedules an immediate connection request for a device with a new command, and resets its backoff.
    fn add(&mut self, scl: Path, now: Instant) {
        self.0.entry(scl).and_modify(|(at, tries)| (*at, *tries) = (now.min(*at), 0)).or_insert((now, 0));
    }

    fn next(&self) -> Option<Instant> {
        self.0.values().map(|(at, _)| *at).min()
    }

    fn take_due(&mut self, now: Instant, max: usize) -> Vec<(Path, u32)> {
        let due = self.0.iter().filter(|(_, (at, _))| *at <= now).take(max);
        let due: Vec<(Path, u32)> = due.map(|(scl, (_, tries))| (scl.clone(), *tries)).collect();
        self.0.retain(|scl, _| !due.iter().any(|(known, _)| known == scl));
        due
    }

    fn reschedule(&mut self, scl: Path, tries: u32, look: Look, now: Instant) {
        let (tries, pause) = match look {
            Look::Done => return,
            Look::Accepted => (tries + 1, ACCEPTED_BACKOFF * 2_u32.pow(tries.min(TRIES))),
            Look::Refused => (tries + 1, REJECTED_BACKOFF * 2_u32.pow(tries.min(TRIES))),
            Look::NotYet => (tries, RETRY_DELAY),
        };
        if tries < TRIES {
            self.0.entry(scl).or_insert((now + pause, tries));
        }
    }
}

/// Wakes the shard's devices until the future is dropped.
pub(super) async fn run(shard: ShardHandle, router: RequestRouter, edges: Edges) {
    let mut changes = shard.command_changes();
    changes.mark_changed();
    let mut schedule = Schedule::default();
    let mut running = JoinSet::new();
    loop {
        let free = CONCURRENCY_MAX - running.len();
        for (scl, tries) in schedule.take_due(Instant::now(), free) {
            let shard = shard.clone();
            let router = router.clone();
            let edges = edges.clone();
            crate::task::spawn_in(&mut running, async move {
                let look = look(&shard, &router, &edges, &scl).await;
                (scl, tries, look)
            });
        }
        let next = schedule.next().filter(|_| running.len() < CONCURRENCY_MAX);
        tokio::select! {
            changed = changes.changed() => match changed {
                Ok(()) => take(&shard, &mut schedule, &mut changes).await,
                Err(_) => return,
            },
            Some(looked) = running.join_next(), if !running.is_empty() => match looked {
                Ok((scl, tries, look)) => schedule.reschedule(scl, tries, look, Instant::now()),
                Err(error) => tracing::warn!(%error, "task that wakes a device failed"),
            },
            () = wait_until(next) => {}
        }
    }
}

/// Schedules the devices of new commands or, after a leader change, of all commands.
async fn take(shard: &ShardHandle, schedule: &mut Schedule, changes: &mut watch::Receiver<u64>) {
    let mut add = |commands: Vec<Path>| {
        commands.iter().filter_map(scl_of).for_each(|scl| schedule.add(scl, Instant::now()));
    };
    match shard.take_commands() {
        PendingCommands::Some(commands) => add(commands),
        PendingCommands::All => {
            for resource_type in [ResourceType::ExecInstance, ResourceType::Parameters] {
                let mut after = None;
                loop {
                    match shard.resources_of(resource_type, after.as_deref(), PAGE) {
                        Ok((found, next)) => {
                            add(found);
                            after = next;
                        }
                        // Another replica leads by now, or this replica is not ready to lead yet.
                        Err(error) => {
                            let error = &error as &dyn std::error::Error;
                            let shard = shard.id().0;
                            return tracing::debug!(
                                shard,
                                error,
                                "cannot read the shard's device commands now"
                            );
                        }
                    }
                    if after.is_none() || changes.has_changed().is_err() {
                        break;
                    }
                    tokio::task::yield_now().await;
                }
            }
        }
    }
}

/// Returns the scl that an execInstance belongs to. An attached device has no address of its own.
fn scl_of(command: &Path) -> Option<Path> {
    match command.segments() {
        [scls, scl, mgmt_objs, ..] if scls == "scls" && mgmt_objs == "mgmtObjs" => {
            Some(Path::scl_base().child("scls").child(scl.as_str()))
        }
        _ => None,
    }
}

/// Sends a connection request if the device has a pending command or parameter change.
async fn look(shard: &ShardHandle, router: &RequestRouter, edges: &Edges, scl: &Path) -> Look {
    shard.group().wake().await;
    let mgmt_objs = scl.child("mgmtObjs");
    let state = match shard.device(&mgmt_objs) {
        Ok(state) => state,
        Err(ShardError::NotLeader { .. }) => return Look::Done,
        Err(_) => return Look::NotYet,
    };
    if !waits(&state) && !router.has_parameter_changes(&mgmt_objs) {
        return Look::Done;
    }
    // A new device has not reported its address yet.
    let Some(contact) = state.trigger_address else { return Look::Refused };
    if request_session(edges, scl, contact).await { Look::Accepted } else { Look::Refused }
}

/// Sends a connection request to the device of an scl at its trigger address. Returns true if the device has accepted it.
pub(super) async fn request_session(edges: &Edges, scl: &Path, contact: String) -> bool {
    let job = DeliveryJob {
        contact,
        timeout_ms: u32::try_from(RESPONSE_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
        what: Some(What::Wake(scl.to_string())),
        needs: EdgeAbility::ManagedDevices.into(),
        ..DeliveryJob::default()
    };
    let delivery = async {
        if job.contact.starts_with(DATAGRAMS) {
            edges.deliver_by_all(&job, RESPONSE_TIMEOUT).await
        } else {
            edges.deliver(&job, RESPONSE_TIMEOUT).await
        }
    };
    let delivery = tokio::time::timeout(2 * RESPONSE_TIMEOUT, delivery).await;
    match delivery {
        Ok(Some(result)) => {
            let outcome = convert::outcome(&result);
            let status = result.http_status;
            tracing::debug!(%scl, ?outcome, status, error = result.transport_error, "connection request completed");
            outcome == DeliveryOutcome::Accepted
        }
        _ => {
            tracing::debug!(%scl, "no edge sent the connection request");
            false
        }
    }
}

/// Returns true if the device has something to fetch: an unsent command, a cancellation, or an object to add. An LwM2M
/// device is also read as soon as an application requests an object.
fn waits(state: &DeviceState) -> bool {
    let status = |command: &OpenCommand| {
        command.representation.text("execStatus").is_some_and(|status| status != "STARTED")
    };
    let is_lwm2m = state.trigger_address.as_ref().is_some_and(|address| address.starts_with(LWM2M_SCHEME));
    is_lwm2m && state.objects.iter().any(|object| !object.is_filled)
        || !state.additions.is_empty()
        || state.commands.iter().any(status)
}

async fn wait_until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_requests_back_off_while_the_device_does_not_connect() {
        let mut schedule = Schedule::default();
        let mut now = Instant::now();
        let scl = Path::scl_base().child("scls").child("a");
        schedule.add(scl.clone(), now);
        let mut pauses = Vec::new();
        while let Some(next) = schedule.next() {
            pauses.push((next - now).as_secs());
            now = next;
            let due = schedule.take_due(now, 10);
            assert_eq!(due.len(), 1);
            schedule.reschedule(scl.clone(), due[0].1, Look::Accepted, now);
        }
        assert_eq!(pauses, [0, 10, 20, 40, 80, 160, 320, 640]);
        schedule.add(scl.clone(), now);
        assert_eq!(schedule.take_due(now, 10), [(scl.clone(), 0)], "a new command resets the backoff");
        schedule.reschedule(scl, 0, Look::Done, now);
        assert_eq!(schedule.next(), None);
    }

    #[test]
    fn only_commands_of_an_scl_itself_can_wake_a_device() {
        let scl = |text: &str| scl_of(&Path::parse(text).expect("a path")).map(|scl| scl.to_string());
        let own = "scls/a/mgmtObjs/reboot/execInstances/1";
        assert_eq!(scl(own).as_deref(), Some("/scls/a"));
        assert_eq!(scl("scls/a/attachedDevices/d/mgmtObjs/reboot/execInstances/1"), None);
        assert_eq!(scl("scls/mgmtObjs/reboot/execInstances/1"), None);
    }
}
