//! The measured customer. It has its own thread, so that the neighbor's tasks in this process do not delay it.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use cluster_tests::body;
use cluster_tests::http::Connection;
use cluster_tests::subscriber::Subscriber;
use futures_util::{StreamExt, stream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::Fallible;
use super::customer::{Customer, exchange};

pub(super) const STEPS: [&str; 3] = ["create", "notification", "read"];
const INSTANCES: &str = "/containers/c/contentInstances";
const ROUND_TIMEOUT: Duration = Duration::from_secs(30);
/// Rounds overlap, because otherwise a latency above their interval would build a queue in the probe itself.
const ROUNDS_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Latencies {
    /// The times of the successful rounds, for each of the [`STEPS`].
    pub(super) steps: [Vec<Duration>; 3],
    pub(super) errors: Vec<String>,
}

/// Runs rounds on a fixed schedule until it is dropped.
pub(super) struct Probe(mpsc::Sender<oneshot::Sender<Latencies>>);

impl Probe {
    pub(super) async fn start(customer: Customer, rate: u32) -> Fallible<Probe> {
        let (sender, requests) = mpsc::channel(1);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::spawn(move || runtime.block_on(run(&customer, rate, requests)));
        let probe = Probe(sender);
        probe.take().await?;
        Ok(probe)
    }

    /// Waits for the end of the oldest running round, and returns the results since the last call.
    pub(super) async fn take(&self) -> Fallible<Latencies> {
        let (sender, latencies) = oneshot::channel();
        self.0.send(sender).await?;
        Ok(latencies.await?)
    }
}

async fn run(customer: &Customer, rate: u32, mut requests: mpsc::Receiver<oneshot::Sender<Latencies>>) {
    let subscriber = Subscriber::start().await;
    let subscription = body::subscription("s", &subscriber.contact("/"));
    customer
        .client
        .post(&format!("{}{INSTANCES}/subscriptions", customer.path), subscription)
        .await
        .expect(201);
    let (idle, running) = Default::default();
    let rounds = Rounds { customer, subscriber, rate, start: Instant::now(), idle, running };
    let mut results = stream::iter(0..u32::MAX).map(|number| rounds.run(number)).buffered(ROUNDS_MAX);
    let mut latencies = Latencies::default();
    while let Some(result) = results.next().await {
        match result {
            Ok(times) => latencies.steps.iter_mut().zip(times).for_each(|(step, time)| step.push(time)),
            Err(error) => latencies.errors.push(error.to_string()),
        }
        let is_wanted = match requests.try_recv() {
            Ok(reply) => reply.send(std::mem::take(&mut latencies)).is_ok(),
            Err(_) => !requests.is_closed(),
        };
        if !is_wanted {
            return;
        }
    }
}

struct Rounds<'a> {
    customer: &'a Customer,
    subscriber: Subscriber,
    rate: u32,
    start: Instant,
    idle: RefCell<VecDeque<Connection>>,
    running: Cell<usize>,
}

impl Rounds<'_> {
    /// Waits until a round is due, and runs it.
    async fn run(&self, number: u32) -> Fallible<[Duration; 3]> {
        let due = self.start + Duration::from_secs(number.into()) / self.rate;
        // A late round counts from its due time, so that a stall is not hidden. The timer's imprecision does not count.
        let since = if Instant::now() < due {
            sleep_until(due).await;
            Instant::now()
        } else {
            due
        };
        self.running.set(self.running.get() + 1);
        let result = timeout(ROUND_TIMEOUT, self.measure(number, since)).await;
        self.running.set(self.running.get() - 1);
        if self.running.get() == 0 {
            self.subscriber.take();
        }
        result?
    }

    async fn measure(&self, number: u32, since: Instant) -> Fallible<[Duration; 3]> {
        let Rounds { customer, subscriber, .. } = self;
        // One round per second shows whether the customer can still connect.
        let reused = self.idle.borrow_mut().pop_front().filter(|_| !number.is_multiple_of(self.rate));
        let mut connection = match reused {
            Some(connection) => connection,
            None => Connection::over(customer.connect().await?),
        };
        let value = number.to_string();
        exchange(&mut connection, &customer.post(INSTANCES, "text/plain", &value), &[201]).await?;
        let create = since.elapsed();
        let notified =
            subscriber.wait("/", ROUND_TIMEOUT, |all| all.iter().any(|one| one.contents().contains(&value)));
        notified.await.map_err(|_| "the notification did not arrive")?;
        let notification = since.elapsed();
        let read = Instant::now();
        exchange(&mut connection, &customer.get(&format!("{INSTANCES}/latest"), ""), &[200]).await?;
        self.idle.borrow_mut().push_back(connection);
        Ok([create, notification, read.elapsed()])
    }
}
