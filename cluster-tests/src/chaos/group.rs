//! A group of containers in several subtrees, written through membersContent. Each member must store each instance
//! exactly once and in order.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use rand::Rng;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;

use super::Run;
use super::report::Tally;
use super::round_context::{RoundContext, SERVES_WITHIN, create, is_running};
use crate::body;
use crate::device::Device;
use crate::invariant::instances;
use crate::oracle::{Answer, Write, judge, stored_within};

const MEMBERS: usize = 3;
const WRITE_DELAY: Duration = Duration::from_millis(150);

/// The group and its writer.
pub(super) struct Group {
    owner: String,
    members: Vec<String>,
    writer: JoinHandle<(Vec<Vec<Write>>, Tally)>,
}

impl Group {
    pub(super) async fn start(context: &RoundContext<'_>) -> Group {
        let owner = context.register("owner", None, None).await;
        let mut device = context.cluster.device(&owner);
        let own = [body::permission("own", &["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"], &[&owner])];
        create(&mut device, &format!("{owner}/accessRights"), &body::access_right(Some("own"), &own, &own))
            .await;
        let right = format!("{owner}/accessRights/own");
        let mut members = Vec::new();
        for number in 0..MEMBERS {
            let member = context.register(&format!("member{number}"), Some(&owner), Some(&right)).await;
            let containers = format!("{member}/containers");
            create(&mut device, &containers, &body::container("data", Some(&right), None)).await;
            members.push(format!("{containers}/data"));
        }
        create(&mut device, &format!("{owner}/groups"), &body::group("all", "CONTAINER", &members)).await;
        let writer = tokio::spawn(write(
            context.device(&owner),
            format!("{owner}/groups/all/membersContent/contentInstances"),
            context.rng(300),
            Arc::clone(&context.stop),
        ));
        Group { owner, members, writer }
    }

    pub(super) async fn end(self, run: &mut Run<'_>) {
        let (histories, tally) = self.writer.await.expect("a writer does not panic");
        run.report.count("group instance create", tally);
        for (member, history) in self.members.iter().zip(histories) {
            let collection = format!("{member}/contentInstances");
            let stored =
                stored_within(&mut run.cluster.device(&self.owner), &collection, SERVES_WITHIN).await;
            let verdict = instances::check(&[history], &stored).map_err(|what| format!("{member}: {what}"));
            if let Some(summary) = run.judge("group", verdict) {
                run.report.count_checked(
                    "group member instances stored exactly once",
                    summary.acknowledged + summary.unknown_there,
                );
            }
        }
    }
}

/// Writes until `stop` is set. Returns the outcome of each write for each member.
async fn write(
    mut device: Device,
    content: String,
    mut rng: StdRng,
    stop: Arc<AtomicBool>,
) -> (Vec<Vec<Write>>, Tally) {
    let mut histories = vec![Vec::new(); MEMBERS];
    let mut tally = Tally::default();
    for sequence in 0.. {
        if !is_running(&stop) {
            break;
        }
        let text = format!("g-{sequence}-{:016x}", rng.next_u64());
        let sent_at = Instant::now();
        let reply = device.create(&content, &body::content_instance(None, &text)).await;
        let answer = judge(&reply);
        let answered_at = Instant::now();
        tally.add(&answer);
        // One response for all members, with a status for each.
        let whole = reply.as_ref().ok().filter(|_| answer == Answer::Acknowledged);
        let codes: Vec<&str> =
            whole.map_or(Vec::new(), |reply| body::elements(reply.text(), "statusCode").collect());
        for (member, history) in histories.iter_mut().enumerate() {
            let answer = match codes.get(member) {
                Some(&"STATUS_CREATED") => Answer::Acknowledged,
                Some(code) => Answer::Unknown((*code).to_owned()),
                None => Answer::Unknown("no status for this member".to_owned()),
            };
            history.push(Write { sequence, content: text.clone(), sent_at, answered_at, answer });
        }
        if answer != Answer::Acknowledged {
            device.switch_edge();
        }
        tokio::time::sleep(WRITE_DELAY).await;
    }
    (histories, tally)
}
