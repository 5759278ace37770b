//! An LwM2M meter that notifies confirmably while it changes ports and edges, and an operator that sends it commands.
//! Every value must be stored once with its time, and no command may run twice or succeed without running. Over DTLS, the meter has one
//! session throughout, in which no nonce may be repeated.

mod meter;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use banyan_model::Timestamp;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::report::Tally;
use super::round_context::{RoundContext, SERVES_WITHIN, is_running, until_success};
use super::{EDGES, Run};
use crate::device::Device;
use crate::dtls::Session;
use crate::oracle::{Answer, judge};
use meter::{EXECUTABLE, FIRST_TIME, Meter};

const NOTIFY_DELAY: Duration = Duration::from_millis(300);
/// Number of values after which the meter gets a command, and changes its port and its edge.
const VALUES_PER_VISIT: u32 = 8;
const KEY: &str = "sixteen-byte-key";

pub(super) struct Lwm2m {
    task: JoinHandle<Result<Workload, String>>,
    /// The time at which each value was acknowledged.
    acknowledged: Arc<Mutex<Vec<Instant>>>,
}

struct Workload {
    meter: Meter,
    operator: Device,
    scl: String,
    /// The execInstance of each command, if its creation was acknowledged. The index is the command's argument.
    commands: Vec<Option<String>>,
    tally: Tally,
}

impl Lwm2m {
    pub(super) async fn start(context: &RoundContext<'_>) -> Lwm2m {
        let edges = (0..EDGES).map(|edge| context.cluster.coap(edge).udp.parse().expect("an address"));
        Lwm2m::start_with(context, &format!("r{}-lwm2m", context.round), edges.collect(), None).await
    }

    pub(super) async fn start_secure(context: &RoundContext<'_>) -> Lwm2m {
        let name = format!("r{}-dtls", context.round);
        let mut operator = context.device("/m2m");
        let device = json!({"protocol": "lwm2m", "password": KEY}).to_string();
        until_success(&name, async || {
            match judge(
                &operator.request("PUT", &format!("/m2m/devices/{name}"), &[], device.as_bytes()).await,
            ) {
                Answer::Acknowledged => Ok(()),
                answer => Err(format!("{answer:?}")),
            }
        })
        .await;
        let edges = (0..EDGES).map(|edge| context.cluster.coap(edge).dtls.parse().expect("an address"));
        Lwm2m::start_with(context, &name, edges.collect(), Some(Session::new(&name, KEY.as_bytes()))).await
    }

    async fn start_with(
        context: &RoundContext<'_>,
        name: &str,
        edges: Vec<SocketAddr>,
        dtls: Option<Session>,
    ) -> Lwm2m {
        let meter = timeout(SERVES_WITHIN, Meter::register(name, edges, dtls)).await;
        let mut workload = Workload {
            meter: meter.expect("the LwM2M meter is observed in time").expect("the LwM2M meter is accepted"),
            operator: context.device("/m2m"),
            scl: format!("/m2m/scls/{name}"),
            commands: Vec::new(),
            tally: Tally::default(),
        };
        until_success("the setup of the LwM2M meter", async || {
            workload.meter.listen(NOTIFY_DELAY).await;
            workload.get("mgmtObjs/execute").await
        })
        .await;
        let acknowledged = Arc::default();
        Lwm2m {
            task: tokio::spawn(workload.run(Arc::clone(&context.stop), Arc::clone(&acknowledged))),
            acknowledged,
        }
    }

    /// Stops the meter of a cluster that no longer exists, and returns the times of its acknowledgments.
    pub(super) fn abandon(self) -> Vec<Instant> {
        self.task.abort();
        self.acknowledged.lock().clone()
    }

    pub(super) async fn end(self, run: &mut Run<'_>) {
        let verdict = timeout(2 * SERVES_WITHIN, async {
            self.task.await.expect("the LwM2M meter does not panic")?.check(run).await
        });
        let verdict =
            verdict.await.unwrap_or_else(|_| Err("the meter is not served after the faults".to_owned()));
        run.judge("lwm2m", verdict);
    }
}

impl Workload {
    async fn run(
        mut self,
        stop: Arc<AtomicBool>,
        acknowledged: Arc<Mutex<Vec<Instant>>>,
    ) -> Result<Workload, String> {
        while is_running(&stop) {
            self.meter.notify().await?;
            acknowledged.lock().push(Instant::now());
            self.meter.listen(NOTIFY_DELAY).await;
            match self.meter.values % VALUES_PER_VISIT {
                0 => self.meter.roam().await,
                1 => self.meter.update().await?,
                2 => self.queue_command().await,
                _ => {}
            }
        }
        Ok(self)
    }

    async fn check(mut self, run: &mut Run<'_>) -> Result<(), String> {
        // After the faults, a notification and a command must succeed.
        self.meter.roam().await;
        self.meter.notify().await?;
        let first_after_faults = self.commands.len();
        while (first_after_faults..self.commands.len()).all(|number| self.runs(number) == 0) {
            self.queue_command().await;
            self.meter.update().await?;
            self.meter.listen(Duration::from_secs(1)).await;
        }
        let path = "containers/temperature/readings?format=csv";
        check_readings(&until_success(path, async || self.get(path).await).await, self.meter.values)?;
        run.report.count_checked("LwM2M values stored once with their times", self.meter.values as usize);
        if let Some(session) = &self.meter.dtls {
            run.report.count_checked("DTLS records with unique nonces", session.nonces.check()?);
            if session.nonces.with_planted_repetition().check().is_ok() {
                return Err("the checker has missed a planted nonce".to_owned());
            }
        }
        for (number, path) in self.commands.clone().into_iter().enumerate() {
            let has_succeeded = match path {
                Some(path) => is_success(&until_success(&path, async || self.get(&path).await).await),
                None => false,
            };
            let runs = self.runs(number);
            if runs > 1 || has_succeeded && runs == 0 {
                return Err(format!("command {number} ran {runs} times; reported success: {has_succeeded}"));
            }
            run.report.count_checked("successful LwM2M commands run once", has_succeeded.into());
        }
        until_success(&self.scl, async || match judge(&self.operator.delete(&self.scl).await) {
            Answer::Acknowledged | Answer::Refused(404) => Ok(()),
            answer => Err(format!("{answer:?}")),
        })
        .await;
        run.report.count("lwm2m command", self.tally);
        Ok(())
    }

    async fn queue_command(&mut self) {
        let body = json!({"execReqArgs": {"execReqArg": [
            {"name": "resource", "value": EXECUTABLE},
            {"name": "arguments", "value": argument(self.commands.len())},
        ]}});
        let path = format!("{}/mgmtObjs/execute/execEnable", self.scl);
        let headers = [("content-type", "application/json")];
        let reply = self.operator.request("POST", &path, &headers, body.to_string().as_bytes()).await;
        self.tally.add(&judge(&reply));
        let location = reply.as_ref().ok().and_then(|reply| reply.header("location"));
        self.commands.push(location.and_then(|uri| Some(uri[uri.find("mgmtObjs/")?..].to_owned())));
        self.operator.switch_edge();
    }

    fn runs(&self, command: usize) -> usize {
        self.meter.executions.values().filter(|received| **received == argument(command)).count()
    }

    /// Reads a resource below the meter's scl.
    async fn get(&mut self, path: &str) -> Result<String, String> {
        let path = format!("{}/{path}", self.scl);
        match self.operator.request("GET", &path, &[("accept", "application/json")], b"").await {
            Ok(reply) if reply.status == 200 => Ok(reply.text().to_owned()),
            reply => Err(format!("{reply:?}")),
        }
    }
}

fn argument(command: usize) -> String {
    format!("0='{command}'")
}

fn is_success(execution: &str) -> bool {
    let execution: Value = serde_json::from_str(execution).expect("JSON was requested");
    let results = execution["execInstance"]["execResult"]["execResultItem"].as_array();
    results.is_some_and(|results| results.contains(&json!({"name": "faultCode", "value": "0"})))
}

/// Checks that rows of time, name and value have exactly the values from 1 to `count`, apart from the unconfirmed 0.
pub(super) fn check_readings(csv: &str, count: u32) -> Result<(), String> {
    let rows = csv.lines().skip(1).map(|line| {
        let mut cells = line.split(',');
        Some((Timestamp::parse(cells.next()?)?, cells.nth(1)?.parse::<f64>().ok()?))
    });
    let mut rows = rows.filter(|row| !matches!(row, Some((_, 0.0))));
    for value in 1..=count {
        let row = rows.next().flatten();
        if row != Some((Timestamp(i64::from(FIRST_TIME + value) * 1_000), value.into())) {
            return Err(format!("value {value} was acknowledged, but its place has {row:?}"));
        }
    }
    rows.next().map_or(Ok(()), |row| Err(format!("{row:?} is stored after the last value")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_repeated_or_misdated_value_is_a_violation() {
        let passes = |rows: &[(u32, u32)]| {
            let row = |(second, value): &(u32, u32)| format!("2023-11-14T22:13:2{second}Z,t,{value},Cel\n");
            check_readings(&format!("time,name,value,unit\n{}", rows.iter().map(row).collect::<String>()), 2)
                .is_ok()
        };
        assert!(passes(&[(0, 0), (1, 1), (2, 2)]));
        for rows in [&[(2, 2)][..], &[(1, 1), (2, 2), (2, 2)], &[(1, 1), (3, 2)]] {
            assert!(!passes(rows), "{rows:?}");
        }
    }
}
