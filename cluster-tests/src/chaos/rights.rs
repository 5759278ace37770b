//! A permission that is granted and revoked repeatedly, and a visitor that reads resources in other subtrees that the
//! accessRight governs. Each change must take effect everywhere within the accessRight's lease.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;

use super::Run;
use super::report::{RIGHT, Tally};
use super::round_context::{RoundContext, create, is_running};
use crate::body;
use crate::device::Device;
use crate::invariant::rights::{self, Change, ReadAttempt};
use crate::oracle::{Answer, judge};

const ROOMS: usize = 3;
/// Lease of an accessRight that is cached from another shard (`rights_lease_ms`).
const LEASE: Duration = Duration::from_millis(1_000);
const REQUEST_DELAY: Duration = Duration::from_millis(30);

/// The task that updates the accessRight, and the tasks that test it.
pub(super) struct Rights {
    keeper: JoinHandle<(Vec<Change>, Tally)>,
    visitors: Vec<JoinHandle<(Vec<ReadAttempt>, Tally)>>,
}

impl Rights {
    pub(super) async fn start(context: &RoundContext<'_>) -> Rights {
        let keeper = context.register("keeper", None, None).await;
        let visitor = context.application("visitor");
        let mut device = context.cluster.device(&keeper);
        let mut guard = GuardingRight { keeper: keeper.clone(), visitor: visitor.clone() };
        create(&mut device, &format!("{keeper}/accessRights"), &guard.right(Some("door"), false)).await;
        let right = format!("{keeper}/accessRights/door");
        let mut visitors = Vec::new();
        for number in 0..ROOMS {
            let room = context.register(&format!("room{number}"), Some(&keeper), Some(&right)).await;
            let mut device = context.device(&visitor);
            if number % 2 == 1 {
                device.switch_edge();
            }
            visitors.push(tokio::spawn(visit(device, room, context.start, Arc::clone(&context.stop))));
        }
        let device = context.device(&keeper);
        let rng = context.rng(400);
        let start = context.start;
        let stop = Arc::clone(&context.stop);
        let keeper = tokio::spawn(async move { guard.alternate(device, right, rng, start, stop).await });
        Rights { keeper, visitors }
    }

    pub(super) async fn end(self, run: &mut Run<'_>) {
        let (changes, tally) = self.keeper.await.expect("the updating task does not panic");
        run.report.count(RIGHT, tally);
        let mut all_attempts = Vec::new();
        for visitor in self.visitors {
            let (attempts, tally) = visitor.await.expect("a visitor does not panic");
            all_attempts.extend(attempts);
            run.report.count("read under accessRight", tally);
        }
        if let Some(summary) = run.judge("rights", rights::check(&changes, &all_attempts, LEASE)) {
            run.report.count_checked("reads correctly denied", summary.shut_out);
            run.report.count_checked("reads correctly allowed", summary.let_in);
        }
    }
}

/// The accessRight that governs the applications that the visitor reads.
struct GuardingRight {
    keeper: String,
    visitor: String,
}

impl GuardingRight {
    fn right(&self, id: Option<&str>, allows: bool) -> String {
        let all = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];
        let own = body::permission("own", &all, &[&self.keeper]);
        let mut permissions = vec![own.clone()];
        if allows {
            permissions.push(body::permission("visitor", &["READ"], &[&self.visitor]));
        }
        body::access_right(id, &permissions, &[own])
    }

    /// Alternately grants and revokes the permission until `stop` is set, each time for longer than the lease.
    async fn alternate(
        &mut self,
        mut device: Device,
        path: String,
        mut rng: StdRng,
        start: Instant,
        stop: Arc<AtomicBool>,
    ) -> (Vec<Change>, Tally) {
        let mut changes = Vec::<Change>::new();
        let mut tally = Tally::default();
        let mut allows = true;
        while is_running(&stop) {
            // Each update is conditional on the previous version, so an update without a response cannot be applied
            // after the next one.
            let version = device.retrieve(&path).await;
            let version = version.ok().filter(|reply| reply.status == 200);
            let Some(etag) = version.as_ref().and_then(|reply| reply.header("etag")) else {
                device.switch_edge();
                tokio::time::sleep(REQUEST_DELAY).await;
                continue;
            };
            let headers = [("content-type", "application/xml"), ("if-match", etag)];
            let sent_at = start.elapsed();
            let reply = device.request("PUT", &path, &headers, self.right(None, allows).as_bytes()).await;
            let response = judge(&reply);
            tally.add(&response);
            let acknowledged_at = (response == Answer::Acknowledged).then(|| start.elapsed());
            if !matches!(response, Answer::Refused(_)) {
                changes.push(Change { allows, sent_at, acknowledged_at });
            }
            if acknowledged_at.is_some() {
                allows = !allows;
                tokio::time::sleep(LEASE + Duration::from_millis(rng.random_range(200..900))).await;
            } else {
                device.switch_edge();
                tokio::time::sleep(REQUEST_DELAY).await;
            }
        }
        (changes, tally)
    }
}

/// Reads the application at `room` until `stop` is set.
async fn visit(
    mut device: Device,
    room: String,
    start: Instant,
    stop: Arc<AtomicBool>,
) -> (Vec<ReadAttempt>, Tally) {
    let mut attempts = Vec::new();
    let mut tally = Tally::default();
    while is_running(&stop) {
        let sent_at = start.elapsed();
        let reply = device.retrieve(&room).await;
        let answered_at = start.elapsed();
        match judge(&reply) {
            // An entity without permission does not even learn that the resource exists.
            Answer::Acknowledged | Answer::Refused(403 | 404) => {
                tally.add(&Answer::Acknowledged);
                let allowed = reply.is_ok_and(|reply| reply.status == 200);
                attempts.push(ReadAttempt { allowed, sent_at, answered_at });
            }
            answer => {
                tally.add(&answer);
                device.switch_edge();
            }
        }
        tokio::time::sleep(REQUEST_DELAY).await;
    }
    (attempts, tally)
}
