//! The measured customer. It has its own thread, so that the neighbor's tasks in this process do not delay it.

use std::time::Duration;

use cluster_tests::body;
use cluster_tests::http::Connection;
use cluster_tests::subscriber::Subscriber;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::Fallible;
use super::customer::{Customer, exchange};

pub(super) const STEPS: [&str; 3] = ["create", "notification", "read"];
const INSTANCES: &str = "/containers/c/contentInstances";
const ROUND_TIMEOUT: Duration = Duration::from_secs(30);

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

    /// Waits for the end of the current round, and returns the results since the last call.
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
    let mut latencies = Latencies::default();
    let mut connection = None;
    let start = Instant::now();
    for number in 0..u32::MAX {
        let due = start + Duration::from_secs(number.into()) / rate;
        // A late round counts from its due time, so that a stall is not hidden. The timer's imprecision does not count.
        let since = if Instant::now() < due {
            sleep_until(due).await;
            Instant::now()
        } else {
            due
        };
        // One round per second shows whether the customer can still connect.
        let reused = connection.take().filter(|_| number % rate != 0);
        let result =
            timeout(ROUND_TIMEOUT, round(customer, &subscriber, reused, number.to_string(), since)).await;
        match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok((open, times)) => {
                connection = Some(open);
                latencies.steps.iter_mut().zip(times).for_each(|(step, time)| step.push(time));
            }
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

async fn round(
    customer: &Customer,
    subscriber: &Subscriber,
    connection: Option<Connection>,
    value: String,
    since: Instant,
) -> Fallible<(Connection, [Duration; 3])> {
    let mut connection = match connection {
        Some(connection) => connection,
        None => Connection::over(customer.connect().await?),
    };
    exchange(&mut connection, &customer.post(INSTANCES, "text/plain", &value), &[201]).await?;
    let create = since.elapsed();
    let notified =
        subscriber.wait("/", ROUND_TIMEOUT, |all| all.iter().any(|one| one.contents().contains(&value)));
    notified.await.map_err(|_| "the notification did not arrive")?;
    let notification = since.elapsed();
    subscriber.take();
    let read = Instant::now();
    exchange(&mut connection, &customer.get(&format!("{INSTANCES}/latest"), ""), &[200]).await?;
    Ok((connection, [create, notification, read.elapsed()]))
}
