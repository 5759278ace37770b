//! A container with several writers and a subscriber, which keeps either all instances or only a few. The history of a
//! small container is reconstructed from the notifications, which must be complete.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;

use super::Run;
use super::report::Tally;
use super::restores::Recorded;
use super::round_context::{RoundContext, SERVES_WITHIN, create, is_running};
use crate::body;
use crate::invariant::{eviction, instances, notifications};
use crate::oracle::{Answer, Writer, Writers, stored, stored_within};
use crate::subscriber::{Notification, Subscriber};

const WRITERS: u64 = 2;
/// Delay between a writer's writes, which keeps all instances of a round small enough for one response.
const WRITE_DELAY: Duration = Duration::from_millis(40);
/// Interval at which a small container is read.
const READ_INTERVAL: Duration = Duration::from_millis(150);
/// Timeout, after the last fault of a round, for the subscriber to receive everything. Notifications to a contact back
/// off after a failure.
const NOTIFIED_WITHIN: Duration = Duration::from_secs(60);

/// The container with its writers.
pub(super) struct Instances {
    name: &'static str,
    instances_max: Option<u64>,
    application: String,
    collection: String,
    writers: Writers,
    reader: JoinHandle<(Vec<Vec<String>>, Tally)>,
}

impl Instances {
    /// Creates the container with this maxNrOfInstances, or without a limit, and starts the writers.
    pub(super) async fn start(
        context: &RoundContext<'_>,
        subscriber: &Subscriber,
        name: &'static str,
        instances_max: Option<u64>,
    ) -> Instances {
        let application = context.register(name, None, None).await;
        let mut device = context.cluster.device(&application);
        let containers = format!("{application}/containers");
        create(&mut device, &containers, &body::container("data", None, instances_max)).await;
        let collection = format!("{containers}/data/contentInstances");
        let subscription = body::subscription("all", &subscriber.contact(&format!("/{name}")));
        create(&mut device, &format!("{collection}/subscriptions"), &subscription).await;

        let salt = if instances_max.is_some() { 200 } else { 100 };
        let writing = (0..WRITERS).map(|number| {
            let device = context.device(&application);
            Writer::new(number, device, &collection, context.rng(salt + number))
        });
        let writers = Writers::start(writing, 2 * WRITE_DELAY, WRITE_DELAY);

        let mut device = context.device(&application);
        let stop = Arc::clone(&context.stop);
        let path = collection.clone();
        let reader = tokio::spawn(async move {
            let mut listings = Vec::new();
            let mut tally = Tally::default();
            while instances_max.is_some() && is_running(&stop) {
                match stored(&mut device, &path).await {
                    Ok(listing) => {
                        listings.push(listing);
                        tally.add(&Answer::Acknowledged);
                    }
                    Err(why) => {
                        // Keep only the start of the reason, because the rest contains a timestamp.
                        let why = why.chars().take(40).collect();
                        tally.add(&Answer::Unknown(why));
                        device.switch_edge();
                    }
                }
                tokio::time::sleep(READ_INTERVAL).await;
            }
            (listings, tally)
        });
        Instances { name, instances_max, application, collection, writers, reader }
    }

    /// Stops the writers of a cluster that no longer exists.
    pub(super) async fn abandon(self) -> Recorded {
        let histories = self.writers.end().await;
        Recorded { owner: self.application, collection: self.collection, histories, stores_once: true }
    }

    /// Stops the writers and compares their histories, the stored instances and the notifications.
    pub(super) async fn end(self, run: &mut Run<'_>, subscriber: &Subscriber) {
        let histories = self.writers.end().await;
        run.report.count(
            if self.instances_max.is_some() { "create with eviction" } else { "create without eviction" },
            Tally::of(&histories),
        );
        let (mut listings, tally) = self.reader.await.expect("the reader does not panic");
        if self.instances_max.is_some() {
            run.report.count("listing with eviction", tally);
        }
        let mut device = run.cluster.device(&self.application);
        let first_listing = stored_within(&mut device, &self.collection, SERVES_WITHIN).await;
        let mut listing = first_listing.clone();
        // A write without a response may still be applied, and be notified after the listing.
        let notifies = loop {
            let notifies = notified(subscriber, self.name, listing.last()).await;
            let next_listing = stored_within(&mut device, &self.collection, SERVES_WITHIN).await;
            if next_listing == listing {
                break notifies;
            }
            listings.push(std::mem::replace(&mut listing, next_listing));
        };
        let order = notifications::order(&notifies);

        let Some(instances_max) = self.instances_max else {
            // Even the first listing must contain every acknowledged write.
            let verdict = instances::check(&histories, &first_listing)
                .and_then(|_| instances::check(&histories, &listing));
            if let Some(summary) = run.judge("instances", verdict) {
                run.report.count_checked(
                    "instances stored exactly once and in order",
                    summary.acknowledged + summary.unknown_there,
                );
            }
            let verdict = notifications::check(&notifies, &listing);
            if let Some(repeated) = run.judge("notifications", verdict) {
                run.report.count_checked("instances notified in order", listing.len());
                run.report.count_checked("instances notified more than once", repeated);
            }
            return;
        };
        let verdict = instances::check(&histories, &order);
        if let Some(summary) = run.judge("notifications", verdict) {
            run.report
                .count_checked("instances notified in order", summary.acknowledged + summary.unknown_there);
        }
        listings.push(listing);
        let instances_max = usize::try_from(instances_max).expect("the limit fits in usize");
        if run.judge("eviction", eviction::check(&order, &listings, instances_max)).is_some() {
            run.report.count_checked("container listings without a gap", listings.len());
        }
    }
}

/// Returns the notifications of a container, once its last instance is among them.
async fn notified(subscriber: &Subscriber, name: &str, last: Option<&String>) -> Vec<Notification> {
    let path = format!("/{name}");
    let notifies = subscriber.wait(&path, NOTIFIED_WITHIN, |all| {
        let mut deliveries = all.iter().rev().filter(|notify| (200..300).contains(&notify.response_status));
        last.is_none_or(|last| deliveries.any(|notify| notify.contents().contains(last)))
    });
    // The checkers report missing notifications.
    notifies.await.unwrap_or_else(|notifies| notifies)
}
