//! Registers: the searchStrings of applications. An UPDATE replaces the value, a RETRIEVE reads it. Each register is a
//! separate subtree, and its history must be linearizable.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use tokio::task::JoinHandle;

use super::report::{Report, Tally};
use super::round_context::{RESPONSE_TIMEOUT, RoundContext, SERVES_WITHIN, is_running};
use crate::body;
use crate::cluster::Cluster;
use crate::device::{Device, Reply};
use crate::http::Error;
use crate::invariant::linear::{self, Action, Operation};
use crate::oracle::{Answer, judge};

const REGISTERS: usize = 4;
const CLIENTS: u64 = 10;
/// Maximum number of search steps for one register. A correct history needs a few steps per operation.
pub const STEPS_MAX: u64 = 20_000_000;

/// Clients that use the registers.
pub(super) struct Registers {
    paths: Vec<String>,
    clients: Vec<JoinHandle<Client>>,
}

impl Registers {
    pub(super) async fn start(context: &RoundContext<'_>) -> Registers {
        let mut paths = Vec::new();
        for number in 0..REGISTERS {
            paths.push(context.register(&format!("register{number}"), None, None).await);
        }
        let clients = (0..CLIENTS)
            .map(|number| {
                let client = Client::new(number, context.device(""), context.start);
                let paths = paths.clone();
                let stop = Arc::clone(&context.stop);
                tokio::spawn(client.work(paths, context.rng(number), stop))
            })
            .collect();
        Registers { paths, clients }
    }

    /// Waits for the stopping clients. Returns their history, extended by a read and a write of every register through
    /// every edge.
    pub(super) async fn end(self, cluster: &Cluster, start: Instant, report: &mut Report) -> Vec<Operation> {
        let mut history = Vec::new();
        let mut add = |client: Client| {
            history.extend(client.history);
            report.count("register read", client.reads);
            report.count("register write", client.writes);
        };
        for client in self.clients {
            add(client.await.expect("a client does not panic"));
        }
        let repaired_at = Instant::now();
        for (edge, number) in cluster.edges().into_iter().zip(CLIENTS..) {
            let mut client =
                Client::new(number, Device::new([edge], "").with_timeout(RESPONSE_TIMEOUT), start);
            for register in &self.paths {
                for write in [false, true, false] {
                    while !client.operate(register, write).await {
                        let waited = repaired_at.elapsed();
                        assert!(waited < SERVES_WITHIN, "{register} is still unavailable after {waited:?}");
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                }
            }
            add(client);
        }
        report.serves_after = report.serves_after.max(repaired_at.elapsed());
        history
    }
}

/// Checks a history.
pub(super) fn check(history: &[Operation]) -> Result<linear::Figures, String> {
    linear::check(history, STEPS_MAX).map_err(|failure| failure.to_string())
}

/// A client of all registers that sends one request at a time.
struct Client {
    number: u64,
    device: Device,
    start: Instant,
    write_count: u64,
    history: Vec<Operation>,
    reads: Tally,
    writes: Tally,
}

impl Client {
    fn new(number: u64, mut device: Device, start: Instant) -> Client {
        if number % 2 == 1 {
            device.switch_edge();
        }
        let reads = Tally::default();
        let writes = Tally::default();
        Client { number, device, start, write_count: 0, history: Vec::new(), reads, writes }
    }

    async fn work(mut self, registers: Vec<String>, mut rng: StdRng, stop: Arc<AtomicBool>) -> Client {
        while is_running(&stop) {
            let register = registers.choose(&mut rng).expect("there are registers");
            let acknowledged = self.operate(register, rng.random_bool(0.4)).await;
            // Leave some CPU time to the cluster. After a failure, try the other edge.
            let pause = if acknowledged { 0..20 } else { 20..100 };
            if !acknowledged {
                self.device.switch_edge();
            }
            tokio::time::sleep(Duration::from_millis(rng.random_range(pause))).await;
        }
        self
    }

    /// Writes a unique value, or reads; returns true if the request was acknowledged.
    async fn operate(&mut self, register: &str, write: bool) -> bool {
        let sent_at = self.start.elapsed();
        if write {
            let value = format!("c{}-{}", self.number, self.write_count);
            self.write_count += 1;
            let xml = format!(
                "<m2m:application xmlns:m2m=\"http://uri.etsi.org/m2m\"><m2m:searchStrings><m2m:searchString>{value}\
                 </m2m:searchString></m2m:searchStrings></m2m:application>"
            );
            let headers = [("from", register), ("content-type", "application/xml")];
            let reply = self.device.request("PUT", register, &headers, xml.as_bytes()).await;
            self.record(register, sent_at, &reply, Some(value))
        } else {
            let headers = [("from", register), ("accept", "application/xml")];
            let reply = self.device.request("GET", register, &headers, b"").await;
            self.record(register, sent_at, &reply, None)
        }
    }

    fn record(
        &mut self,
        register: &str,
        sent_at: Duration,
        reply: &Result<Reply, Error>,
        value: Option<String>,
    ) -> bool {
        let answered_at = self.start.elapsed();
        let response = judge(reply);
        if value.is_some() { &mut self.writes } else { &mut self.reads }.add(&response);
        let acknowledged = response == Answer::Acknowledged;
        // A request that was rejected or never sent had no effect.
        if matches!(response, Answer::Refused(_)) || matches!(reply, Err(Error::Connect { .. })) {
            return false;
        }
        let read = || {
            let reply = reply.as_ref().ok().filter(|_| acknowledged)?;
            body::element(reply.text(), "searchString").map(str::to_owned)
        };
        let action = value.map_or_else(|| Action::Read(read()), Action::Write);
        let register = register.to_owned();
        let client = self.number;
        let answered_at = acknowledged.then_some(answered_at);
        self.history.push(Operation { register, client, action, sent_at, answered_at });
        acknowledged
    }
}
