//! The story of docs/gateway.md continues, with nothing lost, after each kind of outage.

use std::process::Command;
use std::time::Duration;

use banyan_testkit::{skip::has_program, wait::eventually};
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::body::{self, permission};
use cluster_tests::fault::Signal;
use cluster_tests::reference::{
    Client, DEVICE_APPLICATIONS, GATEWAY_BASE, Installation, LinkState, Options, POSITION, TIMEOUT,
};
use cluster_tests::subscriber::{Notification, contents};
use serde_json::json;

use crate::support::busy;

const LIMIT: Duration = Duration::from_secs(600);
const WEEK_S: i64 = 7 * 24 * 3600;
const ALL: &[&str] = &["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];
const SCL: &str = "/m2m/scls/gw-1";
const BILLING: &str = "/m2m/applications/billing";
const FORECAST: &str = "/m2m/applications/forecast";
/// The destinations of stored requests, below the sclBase of the gateway and of the cluster.
const ORDERS: &str = "applications/valve/containers/orders";
const ALARMS: &str = "applications/billing/containers/alarms";

#[test]
#[ignore = "gate"]
fn nothing_is_lost_across_restarts_and_a_week_offline() {
    if !has_program("mosquitto_pub", "mosquitto-clients")
        || !has_program("coap-client-openssl", "libcoap3-bin")
    {
        return;
    }
    busy(LIMIT, || async {
        let mut story = Story::start().await;
        story.send_from_site().await;
        story.send_order().await;
        story.check("the start").await;
        for service in [&story.site.nodes[0], &story.site.gateway] {
            let programs = service.metrics().await.by_label("banyan_build_info", "program");
            assert_eq!(Vec::from_iter(programs.keys()), ["banyan"]);
        }

        story.site.gateway.stop(Signal::Terminate).await;
        story.send_order().await;
        story.site.gateway.start().await;
        story.send_from_site().await;
        story.check("SIGTERM").await;

        story.site.link.set(LinkState::Cut).await;
        story.send_from_site().await;
        story.site.gateway.stop(Signal::Kill).await;
        story.send_order().await;
        story.site.link.set(LinkState::Open).await;
        story.site.gateway.start().await;
        story.check("SIGKILL").await;
        eventually(TIMEOUT, async || {
            let backup = story.site.try_banyan("ctl verify archive");
            if backup.status.success() { Ok(()) } else { Err(format!("{backup:?}")) }
        })
        .await;

        story.site.link.set(LinkState::Cut).await;
        story.send_from_site().await;
        story.send_order().await;
        story.pass_a_week().await;
        story.send_from_site().await;
        story.send_order().await;
        story.site.link.set(LinkState::Open).await;
        story.check("a week offline").await;

        story.site.link.set(LinkState::Cut).await;
        story.send_order().await;
        story.site.stop_cluster(Signal::Kill).await;
        story.site.link.set(LinkState::Open).await;
        story.send_from_site().await;
        story.site.start_cluster().await;
        story.check("a restart of the cluster").await;
    });
}

/// The installation with its applications, and what they have sent. Each sender counts from 1.
struct Story {
    site: Installation,
    billing: Client,
    forecast: Client,
    meter: Client,
    readings: usize,
    orders: usize,
    /// The values that billing has polled from its channel.
    polled: Vec<String>,
}

impl Story {
    async fn start() -> Story {
        let site = Installation::start_with(Options { bootstrap: true, ..Options::default() }).await;
        let story = Story {
            billing: site.application("billing"),
            forecast: site.application("forecast").at(&site.edges[1]),
            meter: site.gateway_application("meter"),
            site,
            readings: 0,
            orders: 0,
            polled: Vec::new(),
        };
        story.set_up_cluster().await;
        story.set_up_gateway().await;
        story.subscribe().await;
        story
    }

    /// Creates the copies below the scl, where they depend on the registration, and billing's resources.
    async fn set_up_cluster(&self) {
        let Story { site, billing, forecast, .. } = self;
        billing.register("billing", &[]).await;
        forecast.register("forecast", &[]).await;
        let operator = site.administrator();
        let right = self.grant(&operator, SCL, &["READ", "CREATE"], &[BILLING, FORECAST]).await;
        operator.put(&format!("{SCL}/accessRightID"), json!({"accessRightID": right})).await.expect(200);
        for name in DEVICE_APPLICATIONS {
            operator
                .post(&format!("{SCL}/containers"), body::container(name, Some(&right), None))
                .await
                .expect(201);
        }
        let containers = format!("{BILLING}/containers");
        let right =
            self.grant(billing, BILLING, &["CREATE"], &[&format!("{GATEWAY_BASE}/applications/meter")]).await;
        billing.post(&containers, body::container("alarms", Some(&right), None)).await.expect(201);
        let location = json!({"locationContainer": {
            "id": "site", "locationContainerType": "LOCATION_SERVER_BASED", "searchStrings": {"searchString": [SCL]},
        }});
        billing.post(&containers, location).await.expect(201);
    }

    async fn set_up_gateway(&self) {
        let billing = format!("{}/applications/billing", self.site.base());
        let announce = json!({"activated": true, "sclList": {"reference": [self.site.base()]}});
        for name in DEVICE_APPLICATIONS {
            let device = self.site.gateway_application(name);
            let application = json!({"application": {"appId": name, "announceTo": announce}});
            device.post("/m2m/applications", application).await.expect(201);
            let path = format!("/m2m/applications/{name}");
            let right = self.grant(&device, &path, &["READ", "DISCOVER", "CREATE"], &[&billing]).await;
            let data = json!({"container": {
                "id": "data", "accessRightID": right, "announceTo": announce, "searchStrings": {"searchString": ["site"]},
            }});
            for container in [data.to_string(), body::container("orders", Some(&right), None)] {
                device.post(&format!("{path}/containers"), container).await.expect(201);
            }
        }
    }

    /// Creates an accessRight below its owner, and returns its path.
    async fn grant(&self, client: &Client, owner: &str, flags: &[&str], holders: &[&str]) -> String {
        let own = permission("owner", ALL, &[owner]);
        let right = body::access_right(
            Some("shared"),
            &[own.clone(), permission("guests", flags, holders)],
            &[own, permission("nscl", &["READ"], &[&self.site.base()])],
        );
        client.post(&format!("{owner}/accessRights"), right).await.expect(201);
        format!("{owner}/accessRights/shared")
    }

    async fn subscribe(&self) {
        let channel = json!({"notificationChannel": {"id": "inbox", "channelType": "LONG_POLLING"}});
        let channel =
            self.billing.post(&format!("{BILLING}/notificationChannels"), channel).await.expect(201).json();
        let channel = channel["notificationChannel"]["contactURI"].as_str().expect("a contact").to_owned();
        let copy = |name| {
            (name, "copy", format!("{}/scls/gw-1/containers/{name}/contentInstances", self.site.base()))
        };
        let others = [("meter", "channel", channel), ("meter", "https", self.site.contact.uri("/notify"))];
        for (name, id, contact) in DEVICE_APPLICATIONS.map(copy).into_iter().chain(others) {
            let subscriptions =
                format!("/gw-1/applications/{name}/containers/data/contentInstances/subscriptions");
            self.billing.post(&subscriptions, body::subscription(id, &contact)).await.expect(201);
        }
    }

    /// Stores the next reading over each protocol, and sends an alarm to the cluster.
    async fn send_from_site(&mut self) {
        self.readings += 1;
        let value = self.readings.to_string();
        let gateway = &self.site.gateway;
        self.meter.post("/m2m/applications/meter/containers/data/readings", &value).await.expect(201);
        run(Command::new("mosquitto_pub")
            .args([
                "-h",
                &gateway.host,
                "-p",
                "8883",
                "-u",
                "plug",
                "-P",
                &self.site.gateway_password("plug"),
            ])
            .args(["-q", "1", "-t", "data", "-m", &value, "--cafile"])
            .arg(gateway.ca()));
        run(Command::new("coap-client-openssl")
            .args(["-u", "valve", "-k", &self.site.gateway_password("valve"), "-m", "post", "-e", &value])
            .arg(format!(
                "coaps://{}/m2m/applications/valve/containers/data/contentInstances",
                gateway.host
            )));
        store_and_forward(&self.meter, &format!("/nscl/{ALARMS}"), &value).await;
    }

    async fn send_order(&mut self) {
        self.orders += 1;
        store_and_forward(&self.billing, &format!("/gw-1/{ORDERS}"), &self.orders.to_string()).await;
    }

    /// Advances all clocks, and waits until the cluster has expired the gateway's lease and the gateway has retried.
    async fn pass_a_week(&mut self) {
        self.site.set_clocks_ahead(WEEK_S);
        super::clocks::restart_offline_gateway(&mut self.site).await;
        let attempts = async || {
            self.site.gateway.metrics().await.sum("banyan_deliveries_total").expect("earlier deliveries")
        };
        let retried = attempts().await + DEVICE_APPLICATIONS.len() as f64;
        eventually(TIMEOUT, async || (attempts().await > retried).then_some(()).ok_or("no retries")).await;
        eventually(TIMEOUT, async || {
            let scl = self.billing.get(SCL).await.expect(200).json();
            if scl["scl"]["onlineStatus"] == "ONLINE" { Err(scl) } else { Ok(()) }
        })
        .await;
    }

    /// Checks that everything sent so far has arrived in order, and that all grants still apply.
    async fn check(&mut self, after: &str) {
        println!("checking after {after}");
        self.site.gateway.wait_until_ready().await;
        for name in DEVICE_APPLICATIONS {
            let copy = readings(&self.forecast, &format!("{SCL}/containers/{name}"), self.readings).await;
            let original = format!("/gw-1/applications/{name}/containers/data");
            assert_eq!(copy, readings(&self.billing, &original, self.readings).await, "the times of {name}");
        }
        readings(&self.billing, &format!("/m2m/{ALARMS}"), self.readings).await;
        readings(&self.site.gateway_application("valve"), &format!("/m2m/{ORDERS}"), self.orders).await;
        self.check_notifications().await;
        self.forecast.get("/gw-1/applications/meter/containers/data").await.expect(404);
        assert_eq!(self.billing.get(SCL).await.expect(200).json()["scl"]["onlineStatus"], "ONLINE");
        let position = format!("{BILLING}/containers/site/contentInstances/latest/content");
        for (path, pointer, expected) in [
            ("/m2m/discovery?searchString=site", "/discovery/matchSize", json!(DEVICE_APPLICATIONS.len())),
            (&position, "/lon", json!(POSITION[0])),
        ] {
            eventually(TIMEOUT, async || {
                let body = self.billing.get(path).await.json();
                if body.pointer(pointer) == Some(&expected) { Ok(()) } else { Err(format!("{path}: {body}")) }
            })
            .await;
        }
    }

    /// Checks the channel and the HTTPS contact, which receive each reading at least once.
    async fn check_notifications(&mut self) {
        let poll = format!("{BILLING}/notificationChannels/inbox/poll");
        eventually(TIMEOUT, async || {
            let reply = self.billing.request("GET", &poll, &[("accept", "application/xml")], "").await;
            let representation = body::element(reply.text(), "representation").ok_or(reply.text())?;
            let representation = BASE64_STANDARD.decode(representation).expect("Base64");
            self.polled.extend(contents(&String::from_utf8_lossy(&representation)));
            counts_to("the channel", &without_repeats(&self.polled), self.readings)
        })
        .await;
        eventually(TIMEOUT, async || {
            let received = self.site.contact.subscriber.received("/notify");
            let values: Vec<String> = received.iter().flat_map(Notification::contents).collect();
            counts_to("the HTTPS contact", &without_repeats(&values), self.readings)
        })
        .await;
    }
}

async fn store_and_forward(client: &Client, container: &str, value: &str) {
    let headers = [("x-etsi-correlationid", value), ("x-etsi-trpdt", "P14D")];
    client.request("POST", &format!("{container}/contentInstances"), &headers, value).await.expect(202);
}

/// Waits until a container has exactly the instances from 1 to `count`, and returns its readings with their times.
async fn readings(client: &Client, container: &str, count: usize) -> String {
    let instances = format!("{container}/contentInstances");
    eventually(TIMEOUT, async || {
        let reply = client.request("GET", &instances, &[("accept", "application/xml")], "").await;
        counts_to(&format!("{container} ({})", reply.status), &contents(reply.text()), count)
    })
    .await;
    let csv = client.get(&format!("{container}/readings?format=csv")).await.expect(200).text().to_owned();
    assert_eq!(csv.lines().skip(1).count(), count, "{container}: {csv}");
    csv
}

fn counts_to(what: &str, values: &[String], count: usize) -> Result<(), String> {
    let is_complete = values.iter().cloned().eq((1..=count).map(|value| value.to_string()));
    if is_complete { Ok(()) } else { Err(format!("{what} has {values:?} instead of 1 to {count}")) }
}

fn without_repeats(values: &[String]) -> Vec<String> {
    let first = values.iter().enumerate().filter(|(at, value)| !values[..*at].contains(value));
    first.map(|(_, value)| value.clone()).collect()
}

fn run(client: &mut Command) {
    let output = client.output().expect("the client is installed");
    assert!(output.status.success(), "{output:?}");
}
