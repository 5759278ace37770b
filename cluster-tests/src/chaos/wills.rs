//! Checks MQTT wills with devices that report their status: each has the retained will `Offline`, and publishes a
//! retained `Online` whenever it connects. Both payloads end with the number of the connection.

mod check;
mod devices;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::sleep_until;

use super::mqtt_clients::{delete_session, in_time, mqtt_edges};
use super::round_context::{RoundContext, poll_until};
use super::{Run, shorten};
use crate::mqtt::{QoS, Session};
use crate::oracle::stored;
use check::{History, Statuses};
use devices::Fleet;

/// The name of the application within a round.
pub(super) const APPLICATION: &str = "devices";

/// Time after which the cluster has published the wills of a dead edge's clients: its timeout of 15 s, and a margin.
const EDGE_TIMEOUT: Duration = Duration::from_secs(16);
/// Timeout for a will that is due. It leaves room for the edge timeout to restart at a new leader.
const PUBLISHED_WITHIN: Duration = Duration::from_secs(45);

/// The devices of a round. Dropping this value stops them.
pub(super) struct Wills {
    owner: String,
    fleet: Fleet,
    tasks: JoinSet<()>,
}

impl Wills {
    /// Registers the application and starts the devices.
    pub(super) async fn start(context: &RoundContext<'_>) -> Wills {
        let owner = context.register(APPLICATION, None, None).await;
        let application = owner.rsplit('/').next().unwrap_or_default();
        let fleet = Fleet::new(application, mqtt_edges(context.cluster), &context.mqtt_errors, &context.stop);
        let tasks = fleet.start(|task| context.rng(1_100 + task as u64));
        Wills { owner, fleet, tasks }
    }

    /// Checks the status of every device, closes the remaining connections, and checks their wills too.
    pub(super) async fn end(mut self, run: &mut Run<'_>) {
        if let Some(killed_at) = run.faults.edge_killed_at() {
            sleep_until((killed_at + EDGE_TIMEOUT).into()).await;
        }
        let verdict = wait_for_statuses(&self.fleet).await;
        let Some(statuses) = run.judge("device status", verdict) else { return };
        run.report.count_checked("device status: connected and Online", statuses.online);
        run.report.count_checked("device status: vanished and Offline", statuses.offline);
        run.report.count_checked("device status: Offline after losing the edge", statuses.disconnected);

        self.tasks.shutdown().await;
        self.fleet.mark_vanished();
        let verdict = wait_for_statuses(&self.fleet).await;
        if run.judge("device status", verdict).is_none() {
            return;
        }
        let until = Instant::now() + PUBLISHED_WITHIN;
        let mut device = run.cluster.device(&self.owner);
        for (name, history) in self.fleet.histories().iter().filter(|(_, history)| history.is_roaming) {
            let instances = format!("{}/containers/{name}/contentInstances", self.owner);
            let verdict = poll_until(until, async || {
                check::check_sequence(name, history, &stored(&mut device, &instances).await?)
            });
            if let Some(wills) = run.judge("will order", verdict.await.map_err(shorten)) {
                run.report.count_checked("will order: wills before the next Online", wills);
                run.report.count_checked("will order: sockets left open", history.abandoned);
            }
        }
        delete_session(self.fleet.edges[0], &self.fleet.persistent_client_id()).await;
    }
}

/// Waits until the retained message of every device matches its state.
async fn wait_for_statuses(fleet: &Fleet) -> Result<Statuses, String> {
    let mut edges = fleet.edges.iter().cycle();
    poll_until(Instant::now() + PUBLISHED_WITHIN, async || {
        let histories = fleet.histories();
        let edge = *edges.next().expect("the cluster has edges");
        let retained = read_retained(edge, &fleet.application, &histories).await;
        check::check_statuses(
            &histories,
            &retained.map_err(|error| format!("reading the statuses: {error}"))?,
        )
    })
    .await
    .map_err(shorten)
}

/// Returns the retained messages by device. It stops when every device that was online has one, or at a timeout.
async fn read_retained(
    edge: SocketAddr,
    application: &str,
    histories: &BTreeMap<String, History>,
) -> io::Result<BTreeMap<String, String>> {
    let mut session = Session::clean(&format!("{application}-reader"));
    in_time(session.connect(edge)).await?;
    in_time(session.subscribe(&format!("{application}/+"), QoS::AtLeastOnce)).await?;
    let mut retained = BTreeMap::new();
    while histories.iter().any(|(name, history)| history.times_online() > 0 && !retained.contains_key(name)) {
        let delivery = match in_time(session.receive()).await {
            // The checker reports the missing messages.
            Err(error) if error.kind() == io::ErrorKind::TimedOut => break,
            result => result?,
        };
        session.accept(&delivery)?;
        if delivery.is_retained {
            let name = delivery.topic.rsplit('/').next().unwrap_or_default();
            retained.insert(name.to_owned(), delivery.payload);
        }
    }
    Ok(retained)
}
