//! The devices that report their status. No device ever sends DISCONNECT, so every connection has a will to publish.

use std::collections::{BTreeMap, VecDeque};
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::check::{History, OFFLINE, ONLINE, Progress, State, VISITS_MIN, payload};
use crate::chaos::mqtt_clients::{ProtocolErrors, in_time, rotated};
use crate::chaos::round_context::is_running;
use crate::mqtt::{QoS, Session, Will};

/// Number of roaming devices. The first has a persistent session.
const ROAMING: usize = 3;
/// The keep-alive, after 1.5 times which the edge ends an abandoned connection.
const KEEP_ALIVE_S: u16 = 3;
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// Delay between two devices that connect only once.
const SUCCESSOR_DELAY: Duration = Duration::from_secs(2);
/// Number of abandoned sockets that a task keeps open.
const ABANDONED_MAX: usize = 2;

/// The devices of one application and their histories.
#[derive(Clone)]
pub(super) struct Fleet {
    pub(super) application: String,
    pub(super) edges: Vec<SocketAddr>,
    histories: Arc<Mutex<BTreeMap<String, History>>>,
    errors: ProtocolErrors,
    /// Once this flag is set, no device leaves its edge voluntarily and no new device appears.
    stop: Arc<AtomicBool>,
}

impl Fleet {
    pub(super) fn new(
        application: &str,
        edges: Vec<SocketAddr>,
        errors: &ProtocolErrors,
        stop: &Arc<AtomicBool>,
    ) -> Fleet {
        Fleet {
            application: application.to_owned(),
            edges,
            histories: Arc::default(),
            errors: errors.clone(),
            stop: Arc::clone(stop),
        }
    }

    /// Starts the devices. Aborting the tasks closes their sockets.
    pub(super) fn start(&self, rng: impl Fn(usize) -> StdRng) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for number in 0..ROAMING {
            self.update(&roaming_name(number), |history| history.is_roaming = true);
            tasks.spawn(self.clone().run_roaming(number, rng(number)));
        }
        for edge in 0..self.edges.len() {
            tasks.spawn(self.clone().run_stationary(edge));
        }
        tasks.spawn(self.clone().run_transient(rng(ROAMING)));
        tasks
    }

    /// Returns the history of each device by its name, which is the last level of its topic.
    pub(super) fn histories(&self) -> BTreeMap<String, History> {
        self.histories.lock().clone()
    }

    /// Records that the tasks were aborted.
    pub(super) fn mark_vanished(&self) {
        self.histories.lock().values_mut().for_each(|history| history.state = State::Vanished);
    }

    pub(super) fn persistent_client_id(&self) -> String {
        self.client_id(&roaming_name(0))
    }

    /// Runs a device that reconnects immediately at the next edge, with or without closing its socket.
    async fn run_roaming(self, number: usize, mut rng: StdRng) {
        let name = roaming_name(number);
        let client_id = self.client_id(&name);
        let mut session =
            if number == 0 { Session::persistent(&client_id) } else { Session::clean(&client_id) };
        let mut abandoned = VecDeque::new();
        for &edge in rotated(&self.edges, number).iter().cycle() {
            let times_online = self.update(&name, |history| history.times_online());
            // The first visits are short, so that even the shortest round has takeovers.
            let is_early = times_online + 1 < VISITS_MIN;
            let stay = Duration::from_millis(rng.random_range(0..if is_early { 200 } else { 5_000 }));
            let visit = async {
                self.announce(&name, &mut session, edge, KEEP_ALIVE_S).await?;
                stay_connected(&mut session, stay).await?;
                while !is_early && !is_running(&self.stop) {
                    stay_connected(&mut session, PING_INTERVAL).await?;
                }
                Ok(())
            };
            let result = visit.await;
            self.update(&name, |history| history.state = State::Connecting);
            if let Some(socket) = session.detach().filter(|_| times_online == 0 || rng.random()) {
                keep_open(&mut abandoned, socket);
                self.update(&name, |history| history.abandoned += 1);
            }
            if let Err(error) = result {
                self.errors.back_off(&client_id, error).await;
            }
        }
    }

    /// Runs a series of devices that stay at one edge until it closes their connection, and never return. They have no
    /// keep-alive, so only the edge can tell them that their will was published.
    async fn run_stationary(self, edge: usize) {
        for number in (0..).take_while(|_| is_running(&self.stop)) {
            let name = format!("stationary{edge}-{number}");
            let mut session = Session::clean(&self.client_id(&name));
            let error = match self.announce(&name, &mut session, self.edges[edge], 0).await {
                Ok(()) => wait_for_failure(&mut session).await,
                Err(error) => error,
            };
            self.update(&name, |history| history.state = State::Disconnected);
            self.errors.back_off(&self.client_id(&name), error).await;
            drop(session);
            sleep(SUCCESSOR_DELAY).await;
        }
    }

    /// Runs a series of devices that connect once, and soon close their socket or fall silent.
    async fn run_transient(self, mut rng: StdRng) {
        let mut abandoned = VecDeque::new();
        let mut was_online = false;
        for (number, &edge) in self.edges.iter().cycle().enumerate() {
            if was_online && !is_running(&self.stop) {
                break;
            }
            let name = format!("transient{number}");
            let mut session = Session::clean(&self.client_id(&name));
            match self.announce(&name, &mut session, edge, KEEP_ALIVE_S).await {
                Ok(()) => was_online = true,
                Err(error) => self.errors.back_off(session.client_id(), error).await,
            }
            self.update(&name, |history| history.state = State::Vanished);
            if let Some(socket) = session.detach().filter(|_| rng.random()) {
                keep_open(&mut abandoned, socket);
            }
            sleep(SUCCESSOR_DELAY).await;
        }
        // The silent devices keep their sockets, so their wills depend on the keep-alive.
        pending().await
    }

    /// Connects with the will `Offline`, and publishes `Online`.
    async fn announce(
        &self,
        name: &str,
        session: &mut Session,
        edge: SocketAddr,
        keep_alive_s: u16,
    ) -> io::Result<()> {
        let connection = self.update(name, |history| {
            history.connections.push(Progress::Attempted);
            history.connections.len() - 1
        });
        let topic = format!("{}/{name}", self.application);
        let will = Will { topic: &topic, payload: &payload(OFFLINE, connection) };
        in_time(session.connect_with(edge, Some(will), keep_alive_s)).await?;
        self.update(name, |history| history.connections[connection] = Progress::Accepted);
        session.publish(&topic, &payload(ONLINE, connection), QoS::AtLeastOnce, true)?;
        in_time(session.wait_until_acknowledged()).await?;
        self.update(name, |history| {
            history.connections[connection] = Progress::Online;
            history.state = State::Connected;
        });
        Ok(())
    }

    fn update<T>(&self, name: &str, change: impl FnOnce(&mut History) -> T) -> T {
        change(self.histories.lock().entry(name.to_owned()).or_default())
    }

    fn client_id(&self, name: &str) -> String {
        format!("{}-{name}", self.application)
    }
}

fn roaming_name(number: usize) -> String {
    format!("roaming{number}")
}

/// Keeps the connection alive for this duration.
async fn stay_connected(session: &mut Session, duration: Duration) -> io::Result<()> {
    let until = Instant::now() + duration;
    while let Some(remaining) = until.checked_duration_since(Instant::now()) {
        if let Ok(error) = timeout(remaining.min(PING_INTERVAL), wait_for_failure(session)).await {
            return Err(error);
        }
        in_time(session.ping()).await?;
    }
    Ok(())
}

/// Waits until the connection of a client without subscriptions fails.
async fn wait_for_failure(session: &mut Session) -> io::Error {
    match session.receive().await {
        Ok(delivery) => io::Error::new(io::ErrorKind::InvalidData, format!("unexpected {delivery:?}")),
        Err(error) => error,
    }
}

/// Keeps a socket open, and closes the oldest one if there are too many.
fn keep_open(sockets: &mut VecDeque<TcpStream>, socket: TcpStream) {
    if sockets.len() == ABANDONED_MAX {
        sockets.pop_front();
    }
    sockets.push_back(socket);
}
