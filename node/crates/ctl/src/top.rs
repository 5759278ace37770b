//! `banyan ctl top`: a live view of the cluster in a terminal.
//!
//! Each member is polled independently, so an unresponsive member delays no other. The responses are stored
//! (`answers`), turned into tables ([`snapshot`]) and drawn ([`frame`]); key presses change what is drawn ([`state`]).
//! None of these modules does any I/O. Nodes are polled only while the view runs, and collect nothing for it otherwise.
//!
//! The terminal is restored on every exit path: a key press, a signal, an error, or a panic.

mod answers;
mod frame;
mod screen;
mod snapshot;
mod state;
mod table;

#[cfg(test)]
mod tests;

use crate::{CtlError, NodeArguments, TlsArguments, output::Output, status::ROWS_MAX};
use answers::ClusterResponses;
use banyan_client::{admin, cluster::status_after};
use banyan_model::Timestamp;
use banyan_program::{clock, error_chain::with_causes};
use banyan_proto::v1::{NodeStatus, StatusRequest};
use clap::Args;
use screen::{Screen, keys};
use snapshot::Snapshot;
use state::{EVERY_MAX, EVERY_MIN, KeyEffect, State};
use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    future::poll_fn,
    io::{self, IsTerminal},
    panic,
    task::Poll,
    time::{Duration, Instant},
};
pub(crate) use table::span;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    task::JoinSet,
    time::{sleep, sleep_until, timeout},
};
use tonic::transport::Channel;

/// Response timeout, after which a member is shown as `silent`.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between the two polls of `--once`, from which rates are computed.
const ONCE: Duration = Duration::from_secs(1);
/// The delay before the next snapshot, as a multiple of the time that the last one took. In a large cluster, one
/// snapshot per response would take longer than the polling interval.
const SNAPSHOT_PAUSE: u32 = 4;

/// Options of `banyan ctl top`.
#[derive(Args, Debug)]
pub(crate) struct Top {
    /// gRPC addresses (host:port) of the nodes from which to discover the members. List several in case one is down
    #[arg(
        id = "node",
        long = "node",
        env = "BANYAN_NODE",
        value_name = "ADDRESS",
        num_args = 1..,
        value_delimiter = ',',
        default_value = "127.0.0.1:7000"
    )]
    nodes: Vec<String>,
    #[command(flatten)]
    tls: TlsArguments,
    /// Polling interval in seconds
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = every)]
    every: Duration,
    /// Print the current state as text and exit; the default without a terminal
    #[arg(long)]
    once: bool,
    /// Print every row as text, not only the first 100 of each table
    #[arg(long)]
    all: bool,
}

fn every(text: &str) -> Result<Duration, String> {
    let every = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    every.filter(|every| (EVERY_MIN..=EVERY_MAX).contains(every)).ok_or_else(|| {
        format!("must be between {} and {} seconds", EVERY_MIN.as_secs_f64(), EVERY_MAX.as_secs())
    })
}

pub(crate) async fn run(top: Top, output: Output) -> Result<(), CtlError> {
    let Top { nodes, tls, every, once, all } = top;
    let mut responses = ClusterResponses::new(nodes);
    let mut asker = StatusPoller { tls, ..StatusPoller::default() };
    let is_dumb = env::var("TERM").map_or(true, |terminal| terminal.is_empty() || terminal == "dumb");
    if once || all || output == Output::Json || is_dumb || !io::stdout().is_terminal() {
        poll_twice(&mut responses, &mut asker).await?;
        let view = snapshot(&responses);
        return output.print(view.json(), || frame::text(&view, if all { usize::MAX } else { ROWS_MAX }));
    }
    watch(&mut responses, &mut asker, State::new(every)).await
}

/// # Errors
/// No member responded.
async fn poll_twice(responses: &mut ClusterResponses, asker: &mut StatusPoller) -> Result<(), CtlError> {
    let mut failure = None;
    for pause in [Duration::ZERO, ONCE] {
        sleep(pause).await;
        asker.ask(responses, responses.addresses_to_poll());
        while let Some(answer) = asker.answer().await {
            failure = record(responses, answer).or(failure);
            asker.ask(responses, responses.unpolled_addresses());
        }
    }
    match failure {
        Some(failure) if responses.voices().next().is_none() => Err(failure),
        _ => Ok(()),
    }
}

/// Draws the view until a key press or a signal closes it.
async fn watch(
    responses: &mut ClusterResponses,
    asker: &mut StatusPoller,
    mut state: State,
) -> Result<(), CtlError> {
    // Install the signal handlers before entering raw mode, because the default handlers would not restore the
    // terminal.
    let mut resized = signal(SignalKind::window_change()).map_err(CtlError::Terminal)?;
    let ends = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup(), SignalKind::quit()];
    let mut ends = ends.into_iter().map(signal).collect::<Result<Vec<_>, _>>().map_err(CtlError::Terminal)?;
    let mut screen = Screen::take().map_err(CtlError::Terminal)?;
    let mut keys = keys().map_err(CtlError::Terminal)?;
    asker.ask(responses, responses.addresses_to_poll());
    let mut last_question = Instant::now();
    let mut view = snapshot(responses);
    let mut next_snapshot = Instant::now();
    let mut is_outdated = false;
    let mut needs_drawing = true;
    loop {
        if needs_drawing {
            screen.draw(|frame| frame::frame(frame, &view, &state)).map_err(CtlError::Terminal)?;
        }
        needs_drawing = true;
        tokio::select! {
            () = sleep_until((last_question + state.every).into()), if !state.is_paused => {
                last_question = Instant::now();
                asker.ask(responses, responses.addresses_to_poll());
                is_outdated = true;
            }
            Some(answer) = asker.answer() => {
                // A failure is shown in the list of problems, and the next poll retries.
                record(responses, answer);
                asker.ask(responses, responses.unpolled_addresses());
                is_outdated = true;
                needs_drawing = false;
            }
            () = sleep_until(next_snapshot.into()), if is_outdated && !state.is_paused => {
                let start = Instant::now();
                view = snapshot(responses);
                next_snapshot = Instant::now() + start.elapsed() * SNAPSHOT_PAUSE;
                is_outdated = false;
            }
            key = keys.recv() => match key.map(|key| state.press(key, &view)) {
                Some(KeyEffect::Go) => {}
                Some(KeyEffect::Redraw) => screen.clear().map_err(CtlError::Terminal)?,
                // `None` means that the terminal was closed.
                Some(KeyEffect::Quit) | None => return Ok(()),
            },
            _ = resized.recv() => {}
            () = first(&mut ends) => return Ok(()),
        }
    }
}

fn snapshot(responses: &ClusterResponses) -> Snapshot {
    let now = Timestamp(clock::now_ms() / 1_000 * 1_000);
    Snapshot::of(responses, Instant::now(), now)
}

/// Records a response or a failure, and returns the failure.
fn record(
    responses: &mut ClusterResponses,
    (address, answer): (String, Result<NodeStatus, CtlError>),
) -> Option<CtlError> {
    match answer {
        Ok(status) => {
            responses.answered(address, Instant::now(), status);
            None
        }
        Err(error) => {
            responses.failed(address, with_causes(&error));
            Some(error)
        }
    }
}

/// Returns when one of the signals arrives.
async fn first(signals: &mut [Signal]) {
    poll_fn(|context| {
        if signals.iter_mut().any(|signal| signal.poll_recv(context).is_ready()) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

/// Polls members over persistent connections.
#[derive(Default)]
struct StatusPoller {
    tls: TlsArguments,
    /// Connections to the members that responded to their last request.
    channels: BTreeMap<String, Channel>,
    under_way: BTreeSet<String>,
    questions: JoinSet<(String, StatusResult)>,
}

/// A member's response, and the connection for the next request.
type StatusResult = Result<(NodeStatus, Channel), CtlError>;

impl StatusPoller {
    /// Queries the members, except those with a request in flight.
    fn ask(&mut self, responses: &ClusterResponses, addresses: BTreeSet<String>) {
        let request = status_after(responses.directory());
        for address in addresses {
            if !self.under_way.insert(address.clone()) {
                continue;
            }
            let tls = self.tls.clone();
            let start = tokio::time::Instant::now();
            let member = NodeArguments { node: address.clone(), connect_seconds: 0, start, tls };
            let channel = self.channels.remove(&address);
            self.questions.spawn(async move { (address, member.status_by(channel, request).await) });
        }
    }

    /// Returns the next response; `None` if no request is in flight. Cancel safe.
    async fn answer(&mut self) -> Option<(String, Result<NodeStatus, CtlError>)> {
        let (address, answer) = match self.questions.join_next().await? {
            Ok(answered) => answered,
            Err(error) => panic::resume_unwind(error.into_panic()),
        };
        self.under_way.remove(&address);
        let answer = answer.map(|(status, channel)| {
            self.channels.insert(address.clone(), channel);
            status
        });
        Some((address, answer))
    }
}

impl NodeArguments {
    /// Requests the status over an existing or new connection, and returns the connection for reuse.
    async fn status_by(&self, channel: Option<Channel>, request: StatusRequest) -> StatusResult {
        let exchange = async {
            let channel = match channel {
                Some(channel) => channel,
                None => self.connect().await?,
            };
            let status = admin(channel.clone()).status(request).await;
            Ok((status.map_err(|status| self.refused(status))?.into_inner(), channel))
        };
        timeout(RESPONSE_TIMEOUT, exchange).await.map_err(|_| CtlError::Timeout(self.node.clone()))?
    }
}
