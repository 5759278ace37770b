//! Records requests and their responses, to be compared with the stored state afterwards.
//!
//! Every write has a unique content: `w<writer>-<sequence>-<random>`. The SCL names the instances, so a write that was
//! executed twice appears as two instances with the same content.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rand::Rng;
use tokio::task::JoinHandle;

use crate::body;
use crate::device::Device;
use crate::http::Error;

mod stored;

pub use stored::{stored, stored_within};

/// Outcome of a write, as known to its writer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A 2xx response: the instance must exist from now on.
    Acknowledged,
    /// A 4xx response: the instance must not exist.
    Refused(u16),
    /// A 5xx response, 408 or none: the instance may or may not exist.
    Unknown(String),
}

/// One write.
#[derive(Clone, Debug)]
pub struct Write {
    /// Position among the writer's writes, from 0.
    pub sequence: u64,
    /// The written content.
    pub content: String,
    /// Time of the request.
    pub sent_at: Instant,
    /// Time of the response or of the failure.
    pub answered_at: Instant,
    /// The outcome.
    pub answer: Answer,
}

/// A writer that creates contentInstances sequentially, waiting for each response.
#[derive(Debug)]
pub struct Writer<R> {
    number: u64,
    device: Device,
    collection: String,
    rng: R,
    history: Vec<Write>,
}

impl<R: Rng> Writer<R> {
    /// Creates a writer for the `contentInstances` collection at this path.
    pub fn new(number: u64, device: Device, collection: &str, rng: R) -> Writer<R> {
        Writer { number, device, collection: collection.to_owned(), rng, history: Vec::new() }
    }

    /// Sends one write and records it. If the outcome is unknown, the writer switches to the next edge and waits for
    /// `pause`, so that it does not flood a cluster without a leader.
    pub async fn write(&mut self, pause: Duration) -> &Write {
        let sequence = self.history.len() as u64;
        let content = format!("w{}-{sequence}-{:016x}", self.number, self.rng.next_u64());
        let sent_at = Instant::now();
        let reply = self.device.create(&self.collection, &body::content_instance(None, &content)).await;
        let answer = judge(&reply);
        let answered_at = Instant::now();
        self.history.push(Write { sequence, content, sent_at, answered_at, answer });
        if matches!(self.history[self.history.len() - 1].answer, Answer::Unknown(_)) {
            self.device.switch_edge();
            tokio::time::sleep(pause).await;
        }
        &self.history[self.history.len() - 1]
    }

    /// Writes until `stop` is set, sleeping for `rest` after each response, and returns the writes in order. `pause` is
    /// as in [`Writer::write`].
    pub async fn write_until(mut self, stop: Arc<AtomicBool>, pause: Duration, rest: Duration) -> Vec<Write> {
        while !stop.load(Ordering::Relaxed) {
            self.write(pause).await;
            if !rest.is_zero() {
                tokio::time::sleep(rest).await;
            }
        }
        self.history
    }

    /// Returns the writes in order.
    pub fn into_history(self) -> Vec<Write> {
        self.history
    }
}

/// Running writers, each in its own task.
#[derive(Debug)]
pub struct Writers {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<Vec<Write>>>,
}

impl Writers {
    /// Starts the writers; `pause` and `rest` as in [`Writer::write_until`].
    pub fn start<R: Rng + Send + 'static>(
        writers: impl IntoIterator<Item = Writer<R>>,
        pause: Duration,
        rest: Duration,
    ) -> Writers {
        let stop = Arc::new(AtomicBool::new(false));
        let start = |writer: Writer<R>| tokio::spawn(writer.write_until(Arc::clone(&stop), pause, rest));
        let tasks = writers.into_iter().map(start).collect();
        Writers { stop, tasks }
    }

    /// Stops the writers and returns the history of each.
    ///
    /// # Panics
    /// A writer panicked.
    pub async fn end(self) -> Vec<Vec<Write>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut histories = Vec::new();
        for writer in self.tasks {
            histories.push(writer.await.expect("a writer does not panic"));
        }
        histories
    }
}

/// Returns the outcome of a request, derived from its response.
pub fn judge(reply: &Result<crate::device::Reply, Error>) -> Answer {
    match reply {
        Ok(reply) => judge_status(reply.status),
        Err(error) => Answer::Unknown(error.to_string()),
    }
}

/// Returns the outcome for an HTTP status, or for a CoAP code written as one.
pub fn judge_status(status: u16) -> Answer {
    match status {
        200..300 => Answer::Acknowledged,
        // The request may still be executed.
        408 => Answer::Unknown("status 408".to_owned()),
        400..500 => Answer::Refused(status),
        _ => Answer::Unknown(format!("status {status}")),
    }
}

/// Returns the longest gap between successful writes that includes `moment` or starts within three seconds after it.
pub fn gap_at(histories: &[Vec<Write>], moment: Instant) -> Duration {
    gap_near(&acknowledgements(histories), moment)
}

/// Like [`gap_at`], for the ordered times of successes.
pub fn gap_near(successes: &[Instant], moment: Instant) -> Duration {
    let near = |pair: &&[Instant]| pair[1] > moment && pair[0] < moment + Duration::from_secs(3);
    successes.windows(2).filter(near).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
}

/// Returns the longest time without a success: between two consecutive acknowledgements to any writer.
pub fn longest_gap(histories: &[Vec<Write>]) -> Duration {
    acknowledgements(histories).windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
}

/// Returns the times of all acknowledgements, in order.
fn acknowledgements(histories: &[Vec<Write>]) -> Vec<Instant> {
    let mut times: Vec<Instant> = histories
        .iter()
        .flatten()
        .filter(|write| write.answer == Answer::Acknowledged)
        .map(|write| write.answered_at)
        .collect();
    times.sort_unstable();
    times
}
