//! A gateway embeds a whole edge, which serves its devices and the requests from the cluster.

use std::fmt::Write as _;
use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use banyan_model::Timestamp;
use banyan_program::clock;
use banyan_testkit::{skip::has_program, wait::eventually};
use cluster_tests::binaries;
use cluster_tests::body::{self, permission};
use cluster_tests::device::Reply;
use cluster_tests::fake::Server;
use cluster_tests::fault::Signal;
use cluster_tests::reference::{Client, GATEWAY_BASE, Installation, LinkState, Options, TIMEOUT};
use flate2::{Compression, write::GzEncoder};
use http_body_util::BodyExt;
use serde_json::json;

use crate::support::{alone, beside};

const LIMIT: Duration = Duration::from_secs(400);
/// The meter's container at the gateway, as the gateway and the cluster address it.
const DATA: &str = "/m2m/applications/meter/containers/data";
const REMOTE_DATA: &str = "/gw-1/applications/meter/containers/data";
/// The container of `billing` at the cluster, as the gateway addresses it.
const CLUSTER_DATA: &str = "/nscl/applications/billing/containers/data";
const TEN: &str = "2020-01-05T10:00:00Z";

#[test]
#[ignore = "gate"]
fn the_settings_of_an_edge_take_effect_at_a_gateway() {
    if !has_program("mosquitto_pub", "mosquitto-clients") {
        return;
    }
    beside(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        site.start_cluster().await;
        site.add_gateway();
        site.gateway.edit_settings(|settings| {
            let further = "limits.body_bytes_max = '4 KiB'\ncors.origins = ['https://page.invalid']\nonem2m.enabled = true";
            settings.extend(further.parse::<toml::Table>().unwrap());
            settings.remove("authorities");
            settings.remove("egress");
        });
        site.gateway.start().await;
        let (meter, billing) = applications(&site).await;

        let mut publish = Command::new("mosquitto_pub");
        publish.args([
            "-h",
            &site.gateway.host,
            "-p",
            "8883",
            "-u",
            "meter",
            "-P",
            &site.gateway_password("meter"),
        ]);
        publish.args(["-q", "1", "-t", "data", "-m", "21.5", "--cafile"]).arg(site.gateway.ca());
        assert!(publish.status().unwrap().success());
        assert_eq!(values(&meter, DATA, "").await, ["21.5"]);
        meter.post(&format!("{DATA}/readings"), "1".repeat(4_097)).await.expect(413);
        let page = meter.request("GET", DATA, &[("origin", "https://page.invalid")], "").await.expect(200);
        assert_eq!(page.header("access-control-allow-origin"), Some("https://page.invalid"));
        let onem2m = [("x-m2m-origin", "CAdmin"), ("x-m2m-ri", "1"), ("x-m2m-rvi", "3")];
        site.gateway_administrator().request("GET", "/cse-in", &onem2m, "").await.expect(200);

        let subscription = body::subscription("s", &format!("https://{}:8443/notify", site.nodes[2].host));
        let rejected =
            billing.post(&format!("{REMOTE_DATA}/contentInstances/subscriptions"), subscription).await;
        assert!(rejected.expect(400).text().contains("no trusted roots"));

        // Other local processes cannot bypass the edge.
        let log = site.gateway.log();
        let node = log
            .split_whitespace()
            .find_map(|field| field.strip_prefix("rpc="))
            .expect("the node logs its port");
        let mut status = binaries::banyan();
        let status = status.args(["ctl", "status", "--node", node]).output().unwrap();
        assert!(String::from_utf8_lossy(&status.stderr).contains("requires TLS"), "{status:?}");
    });
}

#[test]
#[ignore = "extended: gateways"]
fn the_cluster_serves_the_readings_of_a_gateway() {
    // Unoptimized, a query of 10,000 readings takes most of a CPU second. Beside other tests, it can miss the request timeout.
    alone(LIMIT, || async {
        let site = Installation::start().await;
        let (meter, billing) = applications(&site).await;
        let readings = format!("{REMOTE_DATA}/readings");
        let created = billing.post(&format!("{readings}?time={TEN}"), "1.5").await.expect(201);
        assert!(created.header("location").unwrap().starts_with(GATEWAY_BASE), "{created:?}");
        billing.post(&format!("{readings}?time={TEN}"), "1.5").await.expect(200);
        billing.post(&format!("{readings}?dry-run"), "9").await.expect(200);
        billing.post(&format!("{REMOTE_DATA}?time=2020-01-05T12:00:00&zone=%2B01:00"), "2").await.expect(201);
        post_compressed(&site, &format!("{readings}?time=2020-01-05T12:00:00Z"), "3");
        let hour = |count: i64, value: &str| {
            (Timestamp::parse(TEN).unwrap().0 + count * 3_600_000, value.to_owned())
        };
        assert_eq!(rows(&meter, DATA, "").await, [hour(0, "1.5"), hour(1, "2"), hour(2, "3")]);

        for (query, headers, status) in [
            ("newest=1", &[][..], 200),
            ("every=1d&zone=Europe/Berlin&columns=sum", &[("accept", "text/csv")], 200),
            ("format=excel", &[("accept-language", "de")], 200),
            ("since=yesterday", &[], 400),
        ] {
            let local =
                meter.request("GET", &format!("{DATA}/readings?{query}"), headers, "").await.expect(status);
            let remote =
                billing.request("GET", &format!("{readings}?{query}"), headers, "").await.expect(status);
            assert_eq!(remote.text(), local.text(), "{query}");
            for name in ["content-type", "content-disposition"] {
                assert_eq!(remote.header(name), local.header(name), "{query}");
            }
        }
        let page = billing.get(&format!("{readings}?limit=2")).await.expect(200);
        let next = page.header("link").unwrap().split(['<', '>']).nth(1).unwrap();
        let (address, query) = next.split_once('?').unwrap();
        assert_eq!(address, site.base().replace("/m2m", &readings));
        assert_eq!(values(&billing, REMOTE_DATA, query).await, ["3"]);
        assert_eq!(site.banyan(&format!("get {REMOTE_DATA} --newest 1 -o raw")), "3\n");
        billing.request("GET", &readings, &[("accept", "text/event-stream")], "").await.expect(406);
        site.gateway_application("plug").register("plug", &["data"]).await;
        billing.get(&readings.replace("meter", "plug")).await.expect(404);

        billing.delete(&format!("{readings}?until=2020-01-05T11:30:00Z")).await.expect(204);
        assert_eq!(values(&meter, DATA, "").await, ["3"]);

        // A response that does not fit into the channel is rejected, not truncated.
        for day in 1..=7 {
            let mut file = format!("time,{}\n", "n".repeat(250));
            (0..1_700)
                .for_each(|second| writeln!(file, "{},1", 1_600_000_000 + day * 86_400 + second).unwrap());
            meter
                .request("POST", &format!("{DATA}/readings"), &[("content-type", "text/csv")], &file)
                .await
                .expect(201);
        }
        assert!(billing.get(&readings).await.expect(413).text().contains("select less"));
        assert_eq!(values(&billing, REMOTE_DATA, "limit=10000").await.len(), 10_000);
    });
}

#[test]
#[ignore = "extended: gateways"]
fn stored_requests_keep_their_parameters_and_their_time_in_both_directions() {
    /// The method, the address below the container, the body, and the final status.
    const REQUESTS: [(&str, &str, &str, u16); 6] = [
        ("POST", "/readings?time=2020-01-05T10:00:00Z", "6", 201),
        ("POST", "/readings?time=2020-01-06T10:00:00&zone=%2B01:00", "0", 201),
        ("DELETE", "/readings?since=2020-01-06&until=2020-01-06T09:30:00Z", "", 204),
        ("POST", "/readings?dry-run", "0", 200),
        ("POST", "/readings", "7", 201),
        ("POST", "/contentInstances", "8", 201),
    ];
    beside(LIMIT, || async {
        let mut site = Installation::start().await;
        let (meter, billing) = applications(&site).await;
        let directions = [(&meter, CLUSTER_DATA), (&billing, REMOTE_DATA)];
        site.link.set(LinkState::Cut).await;
        let start = clock::now_ms();
        for (client, container) in directions {
            for (id, (method, below, body, _)) in REQUESTS.into_iter().enumerate() {
                store(client, method, &format!("{container}{below}"), &id.to_string(), body)
                    .await
                    .expect(202);
            }
            store(client, "POST", &format!("{container}/readings?time=noon"), "invalid", "0")
                .await
                .expect(400);
            store(client, "GET", &format!("{container}/readings?limit=1"), "query", "").await.expect(400);
            let fleet = container.replace("containers/data", "readings");
            store(client, "GET", &fleet, "fleet", "").await.expect(400);
        }
        let accepted = start..=clock::now_ms();
        site.gateway.stop(Signal::Kill).await;
        site.link.set(LinkState::Open).await;
        site.gateway.start().await;

        for (client, container) in directions {
            for (id, (method, below, body, status)) in REQUESTS.into_iter().enumerate() {
                outcome(client, method, &format!("{container}{below}"), &id.to_string(), body)
                    .await
                    .expect(status);
            }
            let (times, values): (Vec<i64>, Vec<String>) =
                rows(client, container, "").await.into_iter().unzip();
            assert_eq!(values, ["6", "7", "8"], "{container}");
            assert_eq!(Some(Timestamp(times[0])), Timestamp::parse(TEN), "{container}");
            assert!(
                times[1..].iter().all(|time| accepted.contains(time)),
                "{container}: {times:?}, {accepted:?}"
            );
            // Repeated readings would hide each other, but not their instances. The deletion is an instance too.
            let instances = client.get(&format!("{container}/contentInstances")).await.expect(200).json();
            assert_eq!(instances["contentInstances"]["currentNrOfInstances"], 5, "{instances}");
        }
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_stored_file_of_several_batches_is_imported_in_both_directions() {
    const ROWS: usize = 12_000;
    // As above, the final query needs the CPU.
    alone(LIMIT, || async {
        let mut site = Installation::start().await;
        let (meter, billing) = applications(&site).await;
        let mut file = "time,power\n".to_owned();
        (0..ROWS).for_each(|row| writeln!(file, "{},{row}", 1_600_000_000 + row).unwrap());
        let headers =
            [("x-etsi-correlationid", "file"), ("x-etsi-trpdt", "PT1H"), ("content-type", "text/csv")];
        // A client that is connected learns immediately that it must split the file.
        let rejected = meter.request("POST", &format!("{DATA}/readings"), &headers, &file).await;
        assert!(rejected.expect(400).text().contains("split the file"));

        let directions =
            [(&meter, CLUSTER_DATA, &billing, "billing"), (&billing, REMOTE_DATA, &meter, "meter")];
        site.link.set(LinkState::Cut).await;
        for (sender, container, ..) in directions {
            sender.request("POST", &format!("{container}/readings"), &headers, &file).await.expect(202);
        }
        site.link.set(LinkState::Open).await;
        for (sender, container, owner, name) in directions {
            let receipt = outcome(sender, "POST", &format!("{container}/readings"), "file", &file).await;
            assert_eq!(receipt.json()["readings"], ROWS, "{receipt:?}");
            let stored = values(owner, &format!("/m2m/applications/{name}/containers/data"), "").await;
            assert!(stored.into_iter().eq((0..ROWS).map(|row| row.to_string())), "{container}");
        }
    });
}

#[test]
#[ignore = "gate"]
fn a_stored_command_reaches_the_server_of_a_gateways_application() {
    beside(LIMIT, || async {
        let site = Installation::start().await;
        let (meter, billing) = applications(&site).await;
        let (sender, received) = std::sync::mpsc::channel();
        let server = Server::start(move |request| {
            let sender = sender.clone();
            async move {
                let uri = request.uri().to_string();
                sender.send((uri, request.collect().await.unwrap().to_bytes())).unwrap();
                http::Response::new(String::new())
            }
        })
        .await;
        let path =
            json!({"path": "commands/", "accessRightID": "/m2m/applications/meter/accessRights/shared"});
        let application =
            json!({"aPoC": format!("http://{}", server.authority), "aPoCPaths": {"aPoCPath": [path]}});
        meter.put("/m2m/applications/meter", json!({"application": application})).await.expect(200);
        let target = "/gw-1/applications/meter/commands/limit?percent=30";
        let requests = [("POST", ""), ("POST", "on"), ("POST", r#"{"watts": 1.50}"#), ("PUT", "<limit/>")];
        for (id, (method, body)) in requests.into_iter().enumerate() {
            let reply = outcome(&billing, method, target, &id.to_string(), body).await;
            let expected = ("/commands/limit?percent=30".to_owned(), body.into());
            assert_eq!(received.try_iter().collect::<Vec<_>>(), [expected], "{reply:?}");
        }
    });
}

#[test]
#[ignore = "extended: previous-release"]
fn a_peer_of_release_0_4_0_misreads_no_request() {
    let Some(released) = binaries::released("0.4.0") else { return };
    beside(LIMIT, || async {
        let old_cluster = Options { cluster_binaries: Some(released.clone()), ..Options::default() };
        for options in [old_cluster, Options { gateway_binaries: Some(released), ..Options::default() }] {
            let is_gateway_new = options.gateway_binaries.is_none();
            let mut site = Installation::init(options).await;
            site.start_cluster().await;
            site.add_gateway();
            site.use_gateway_settings_of_0_4();
            site.gateway.start().await;
            let (meter, billing) = applications(&site).await;
            outcome(&billing, "POST", &format!("{REMOTE_DATA}/contentInstances"), "1", "1").await.expect(201);
            billing.get(&format!("{REMOTE_DATA}/readings?until={TEN}")).await.expect(404);
            billing.post(&format!("{REMOTE_DATA}/readings?time={TEN}"), "2").await.expect(404);
            billing.post(&format!("{REMOTE_DATA}?time={TEN}"), "3").await.expect(405);
            billing.delete(&format!("{REMOTE_DATA}/readings?until={TEN}")).await.expect(400);
            assert_eq!(values(&meter, DATA, "").await, ["1"]);
            if is_gateway_new {
                outcome(&meter, "POST", &format!("{CLUSTER_DATA}/readings?time={TEN}"), "6", "6")
                    .await
                    .expect(201);
                assert_eq!(values(&meter, CLUSTER_DATA, "until=2020-01-06").await, ["6"]);
            }
        }
    });
}

/// Registers `meter` at the gateway and `billing` at the cluster. Each has a container `data` that the other may use.
async fn applications(site: &Installation) -> (Client, Client) {
    let meter = site.gateway_application("meter");
    let billing = site.application("billing");
    let base = site.base();
    let holders =
        [&format!("{GATEWAY_BASE}/applications/meter"), &format!("{base}/applications/billing"), &base];
    let all = [permission("all", &["READ", "WRITE", "CREATE", "DELETE"], &holders.map(String::as_str))];
    for (client, name) in [(&meter, "meter"), (&billing, "billing")] {
        client.register(name, &[]).await;
        let rights = format!("/m2m/applications/{name}/accessRights");
        client.post(&rights, body::access_right(Some("shared"), &all, &all)).await.expect(201);
        let container = body::container("data", Some(&format!("{rights}/shared")), None);
        client.post(&format!("/m2m/applications/{name}/containers"), container).await.expect(201);
    }
    (meter, billing)
}

async fn store(client: &Client, method: &str, path: &str, id: &str, body: &str) -> Reply {
    client.request(method, path, &[("x-etsi-correlationid", id), ("x-etsi-trpdt", "PT1H")], body).await
}

/// Repeats a stored request until it has its final response.
async fn outcome(client: &Client, method: &str, path: &str, id: &str, body: &str) -> Reply {
    let attempt = async || {
        Some(store(client, method, path, id, body).await).filter(|reply| reply.status != 202).ok_or("pending")
    };
    eventually(TIMEOUT, attempt).await
}

/// Posts a value with gzip to the cluster, as its administrator.
fn post_compressed(site: &Installation, path: &str, value: &str) {
    let file = site.path("value.gz");
    let mut encoder =
        GzEncoder::new(std::fs::File::create(&file).expect("the directory is writable"), Compression::fast());
    encoder.write_all(value.as_bytes()).expect("the file is writable");
    encoder.finish().expect("the file is writable");
    let token = std::fs::read_to_string(site.edges[0].file("token")).expect("init wrote a token");
    let mut curl = Command::new("curl");
    curl.args([
        "--fail-with-body",
        "--noproxy",
        "*",
        "--oauth2-bearer",
        token.trim(),
        "-H",
        "Content-Encoding: gzip",
    ]);
    curl.args(["--data-binary", &format!("@{}", file.display()), &site.base().replace("/m2m", path)]);
    let output = curl.arg("--cacert").arg(site.edges[0].ca()).output().expect("curl is installed");
    assert!(output.status.success(), "{output:?}");
}

/// Returns the selected readings of a container: the time in milliseconds, and the value.
async fn rows(client: &Client, container: &str, query: &str) -> Vec<(i64, String)> {
    let reply = client.get(&format!("{container}/readings?format=jsonl&{query}")).await.expect(200);
    let row = |line| {
        let reading: serde_json::Value = serde_json::from_str(line).expect("a line of JSON");
        (reading["time"].as_str().and_then(Timestamp::parse).expect("a time").0, reading["value"].to_string())
    };
    reply.text().lines().map(row).collect()
}

async fn values(client: &Client, container: &str, query: &str) -> Vec<String> {
    rows(client, container, query).await.into_iter().map(|(_, value)| value).collect()
}
