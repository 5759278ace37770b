//! The oneM2M features that promise a count: a timeSeries, scheduled requests, instances with `dcnt`, and requests to a
//! gateway that polls.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::Run;
use super::report::Tally;
use super::round_context::{RESPONSE_TIMEOUT, RoundContext, is_running, until_success};
use crate::invariant::instances;
use crate::onem2m::Application;
use crate::oracle::{Answer, Write};

/// The application that has the resources.
pub(super) const APPLICATION: &str = "onem2m";
const DELAY: Duration = Duration::from_millis(300);
/// The `dcnt` of each instance that is read.
const READS: usize = 2;

/// A client that switches to the next edge after every request with an unknown outcome.
#[derive(Clone)]
struct Client {
    id: String,
    edges: Vec<String>,
}

/// What the clients have seen.
#[derive(Default)]
struct History {
    series: Vec<Write>,
    /// The scheduled writes, each with the address of its request resource if it was accepted.
    scheduled: Vec<(Write, Option<String>)>,
    /// The number of responses with each instance that has `dcnt`.
    reads: HashMap<String, usize>,
    /// The addresses of the forwarded requests, each with the one that its response names.
    relayed: Vec<(String, String)>,
    tally: Tally,
}

/// The clients.
pub(super) struct OneM2m {
    client: Client,
    writer: JoinHandle<History>,
    gateway: JoinHandle<()>,
}

impl Client {
    /// Returns the content of a successful response, or the outcome of a request that failed. `number` is the type to create.
    async fn send(
        &mut self,
        method: &str,
        address: &str,
        headers: &str,
        content: Option<(u32, Json)>,
    ) -> Result<Json, Answer> {
        let (headers, body) = match content {
            Some((0, body)) => (headers.to_owned(), body.to_string()),
            Some((number, body)) => {
                (format!("{headers}Content-Type: application/json;ty={number}\r\n"), body.to_string())
            }
            None => (headers.to_owned(), String::new()),
        };
        let mut application = Application::new(&self.edges[0], &self.id);
        let why = match timeout(RESPONSE_TIMEOUT, application.send(method, address, &headers, &body)).await {
            Ok(Ok(response)) if (1_000..4_000).contains(&response.code) => return Ok(response.content()),
            Ok(Ok(response)) if (4_000..5_000).contains(&response.code) && response.code != 4_008 => {
                return Err(Answer::Refused(response.code));
            }
            Ok(Ok(response)) => format!("status {}", response.status),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timeout".to_owned(),
        };
        self.edges.rotate_left(1);
        Err(Answer::Unknown(why))
    }

    /// Creates a resource while no fault is active.
    async fn set_up(&mut self, parent: &str, number: u32, resource: Json) {
        until_success(&format!("CREATE in {parent}"), async || {
            match self.send("POST", parent, "", Some((number, resource.clone()))).await {
                // An earlier attempt has succeeded.
                Ok(_) | Err(Answer::Refused(4_105)) => Ok(()),
                Err(answer) => Err(format!("{answer:?}")),
            }
        })
        .await;
    }

    async fn retrieve(&mut self, address: &str) -> Json {
        let what = format!("RETRIEVE of {address}");
        until_success(&what, async || {
            self.send("GET", address, "", None).await.map_err(|answer| format!("{answer:?}"))
        })
        .await
    }

    /// Stops the detection of missing data, which writes a log entry every `pei` and so keeps the replicas changing.
    async fn stop_detection(&mut self) {
        let address = format!("{}/series", self.id);
        until_success(&format!("UPDATE of {address}"), async || {
            let update = Some((0, json!({ "m2m:ts": { "mdd": false } })));
            let response = self.send("PUT", &address, "Content-Type: application/json\r\n", update).await;
            response.map(drop).map_err(|answer| format!("{answer:?}"))
        })
        .await;
    }

    /// Returns the contents of the instances of a resource, oldest first.
    async fn contents(&mut self, name: &str, [parent, child]: [&str; 2]) -> Vec<String> {
        let mut contents = Vec::new();
        loop {
            let page =
                self.retrieve(&format!("{}/{name}?rcn=8&lim=200&ofst={}", self.id, contents.len() + 1)).await;
            let Some(instances) = page[parent][child].as_array() else { return contents };
            contents.extend(
                instances.iter().map(|instance| instance["con"].as_str().unwrap_or_default().to_owned()),
            );
        }
    }

    /// Creates an instance, and returns the write with the content of its response.
    async fn write(
        &mut self,
        (address, headers): (&str, &str),
        sequence: u64,
        instance: (u32, Json),
    ) -> (Write, Json) {
        let sent_at = Instant::now();
        let response = self.send("POST", &format!("{}/{address}", self.id), headers, Some(instance)).await;
        let answer = response.clone().err().unwrap_or(Answer::Acknowledged);
        let write =
            Write { sequence, content: sequence.to_string(), sent_at, answered_at: Instant::now(), answer };
        (write, response.unwrap_or_default())
    }
}

impl OneM2m {
    pub(super) async fn start(context: &RoundContext<'_>) -> OneM2m {
        let application = context.register(APPLICATION, None, None).await;
        let id = format!("Cetsi-{}", application.rsplit('/').next().unwrap_or_default());
        let mut client = Client { id: id.clone(), edges: context.cluster.edges() };
        let series = json!({ "m2m:ts": { "rn": "series", "mdd": true, "pei": 1_000, "mdt": 1_000 } });
        client.set_up(&id, 29, series).await;
        for name in ["scheduled", "counted"] {
            client.set_up(&id, 3, json!({ "m2m:cnt": { "rn": name } })).await;
        }
        let cse = format!("gateway{}", context.round);
        let mut gateway = Client { id: format!("/{cse}"), edges: context.cluster.edges() };
        gateway
            .set_up(
                "cse-in",
                16,
                json!({ "m2m:csr": { "cb": format!("/{cse}/cb"), "rr": false, "srv": ["3"] } }),
            )
            .await;
        gateway.set_up(&format!("cse-in/{cse}"), 15, json!({ "m2m:pch": { "rn": "h", "rqag": true } })).await;
        OneM2m {
            gateway: tokio::spawn(respond(gateway, format!("cse-in/{cse}/h/pcu"), Arc::clone(&context.stop))),
            writer: tokio::spawn(request(client.clone(), cse, Arc::clone(&context.stop))),
            client,
        }
    }

    pub(super) async fn end(mut self, run: &mut Run<'_>) {
        let History { series, scheduled, reads, relayed, tally } =
            self.writer.await.expect("the client does not panic");
        self.gateway.await.expect("the gateway does not panic");
        run.report.count("oneM2M series, scheduled and counted write", tally);
        self.client.stop_detection().await;
        let stored = self.client.contents("series", ["m2m:ts", "m2m:tsi"]).await;
        if run.judge("time series", instances::check(&[series], &stored)).is_some() {
            run.report.count_checked("timeSeries instances stored exactly once and in order", stored.len());
        }

        // Only its result tells whether an accepted request was executed, and requests may overtake each other.
        let mut histories = Vec::new();
        for (mut write, request) in scheduled {
            if let Some(request) = request
                && self.client.send("GET", &request, "", None).await.unwrap_or_default()["m2m:req"]["ors"]["rsc"]
                    != 2_001
            {
                write.answer = Answer::Unknown("no successful result is available".to_owned());
            }
            histories.push(vec![write]);
        }
        let stored = self.client.contents("scheduled", ["m2m:cnt", "m2m:cin"]).await;
        if let Some(summary) = run.judge("scheduled requests", instances::check(&histories, &stored)) {
            run.report.count_checked("scheduled requests executed exactly once", summary.acknowledged);
        }

        let excess = reads.iter().find(|(_, count)| **count > READS);
        let verdict =
            excess.map_or(Ok(()), |(content, count)| Err(format!("{content} was returned {count} times")));
        if run.judge("counted reads", verdict).is_some() {
            run.report.count_checked("instances read at most dcnt times", reads.len());
        }
        let mismatch = relayed.iter().find(|(sent, named)| sent != named);
        let verdict =
            mismatch.map_or(Ok(()), |(sent, named)| Err(format!("{sent} got the response for {named}")));
        if run.judge("relayed responses", verdict).is_some() {
            run.report.count_checked("responses relayed from a polling gateway", relayed.len());
        }
    }
}

/// Uses each feature in turn until `stop` is set.
async fn request(mut client: Client, cse: String, stop: Arc<AtomicBool>) -> History {
    let mut history = History::default();
    for sequence in (0_u64..).take_while(|_| is_running(&stop)) {
        let content = sequence.to_string();
        let point = json!({ "m2m:tsi": { "dgt": 0, "con": content } });
        let (point, _) = client.write(("series", ""), sequence, (30, point)).await;
        let later = json!({ "m2m:cin": { "con": content } });
        let (later, accepted) =
            client.write(("scheduled?rt=1", "X-M2M-OET: 500\r\n"), sequence, (4, later)).await;
        let counted = json!({ "m2m:cin": { "con": content, "dcnt": READS } });
        let (counted, _) = client.write(("counted", ""), sequence, (4, counted)).await;
        [&point, &later, &counted].iter().for_each(|write| history.tally.add(&write.answer));
        history.series.push(point);
        history.scheduled.push((later, accepted["m2m:uri"].as_str().map(str::to_owned)));

        let oldest = &format!("{}/counted/ol", client.id);
        let readers = (0..=READS).map(|number| {
            let mut reader = client.clone();
            reader.edges.rotate_left(number % 2);
            async move { reader.send("GET", oldest, "", None).await }
        });
        for instance in futures_util::future::join_all(readers).await.into_iter().flatten() {
            *history.reads.entry(instance["m2m:cin"]["con"].to_string()).or_default() += 1;
        }
        let address = format!("/{cse}/cb/{sequence}");
        if let Ok(response) = client.send("GET", &format!("~{address}"), "X-M2M-RET: 1000\r\n", None).await {
            history.relayed.push((address, response["m2m:uri"].as_str().unwrap_or_default().to_owned()));
        }
        sleep(DELAY).await;
    }
    history
}

/// Responds to each request with its address, until `stop` is set.
async fn respond(mut gateway: Client, channel: String, stop: Arc<AtomicBool>) {
    while is_running(&stop) {
        let Ok(polled) = gateway.send("GET", &channel, "X-M2M-RET: 2000\r\n", None).await else {
            sleep(DELAY).await;
            continue;
        };
        for request in polled["m2m:agrp"].as_array().into_iter().flatten() {
            let response = json!({ "m2m:rsp": { "rsc": 2_000, "rqi": request["rqi"], "pc": { "m2m:uri": request["to"] } } });
            // The request may have timed out, which its sender sees.
            drop(gateway.send("POST", &channel, "", Some((0, response))).await);
        }
    }
}
