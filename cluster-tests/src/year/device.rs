//! A device of the registry, and its daily report in each protocol.

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};

use banyan_coap::protocol::{Code, Message, option};
use banyan_testkit::mqtt::connect_packet;
use serde_json::json;
use tokio::net::TcpStream;

use super::DAY_S;
use super::ledger::Value;
use super::site::Site;
use crate::cwmp_box::{self, CwmpBox};
use crate::mqtt::{Connection, QoS};
use crate::reference::Client;
use crate::{body, coap};

/// Number of days after which a device repeats its occasional actions, and of slots after which the protocols repeat.
pub(super) const CYCLE: u32 = 10;
const SENML_JSON: u32 = 110;
const FIRMWARE: &str = "Device.DeviceInfo.SoftwareVersion";

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Mqtt,
    Http,
    Coap,
    Onem2m,
    Lwm2m,
    Tr069,
}

pub(super) struct Device {
    pub(super) name: String,
    /// The place in the fleet, which a replacement inherits.
    pub(super) slot: u32,
    pub(super) generation: u32,
    protocol: Protocol,
    edge: usize,
    secret: String,
    http: Client,
    /// The DTLS session of a CoAP or LwM2M device.
    pub(super) session: Option<coap::Client>,
    /// The location of an LwM2M registration.
    registration: Option<String>,
    tr069: Option<CwmpBox>,
    is_new: bool,
}

impl Device {
    /// Adds a device to the registry. Devices with the same slot and generation have the same name.
    pub(super) async fn add(site: &Site, slot: u32, generation: u32) -> Device {
        let (protocol, prefix, registered_as) = match slot % CYCLE {
            0 | 5 => (Protocol::Http, "sensor", "http"),
            2 => (Protocol::Coap, "valve", "coap"),
            4 => (Protocol::Onem2m, "Clamp", "http"),
            7 => (Protocol::Lwm2m, "meter", "lwm2m"),
            9 => (Protocol::Tr069, "router", "tr069"),
            _ => (Protocol::Mqtt, "plug", "mqtt"),
        };
        let name = format!("{prefix}-{slot}-{generation}");
        let secret = random_name();
        let record =
            json!({"protocol": registered_as, "password": secret, "labels": {"order": random_name()}});
        let reply = site.administrator.put(&format!("/m2m/devices/{name}"), record).await;
        assert!(matches!(reply.status, 200 | 201), "{name}: {}", reply.text());
        let edge = (slot / CYCLE) as usize % site.installation.edges.len();
        Device {
            http: Client::with_password(&site.installation.edges[edge], &name, &secret),
            name,
            slot,
            generation,
            protocol,
            edge,
            secret,
            session: None,
            registration: None,
            tr069: None,
            is_new: true,
        }
    }

    /// Deletes the device with its data, and checks that its secret is rejected.
    pub(super) async fn delete(&self, site: &Site) {
        site.administrator.delete(&format!("/m2m/devices/{}", self.name)).await.expect(200);
        self.http.get("/m2m").await.expect(401);
    }

    pub(super) async fn rotate_secret(&mut self, site: &Site) {
        self.secret = random_name();
        let path = format!("/m2m/devices/{}/rotate", self.name);
        site.administrator.post(&path, json!({"password": self.secret})).await.expect(200);
        // A TR-069 device receives the password in its next session.
        self.http = Client::with_password(&site.installation.edges[self.edge], &self.name, &self.secret);
        self.session = None;
    }

    /// Returns the common start of the names that queries use for the device's containers.
    pub(super) fn containers(&self) -> String {
        match self.protocol {
            Protocol::Lwm2m | Protocol::Tr069 => format!("/m2m/scls/{}/containers/", self.name),
            _ => format!("{}/", self.name),
        }
    }

    /// Sends the day's report, and returns the acknowledged values.
    pub(super) async fn report(&mut self, site: &Site) -> Outcome<Vec<Value>> {
        let values = match self.protocol {
            Protocol::Mqtt => self.publish(site).await?,
            Protocol::Http => self.post(site).await,
            Protocol::Coap => vec![self.post_over_coap(site).await?],
            Protocol::Onem2m => vec![self.create_over_onem2m(site).await],
            Protocol::Lwm2m => vec![self.send_over_lwm2m(site).await?],
            Protocol::Tr069 => self.inform(site).await.map(|()| Vec::new())?,
        };
        self.is_new = false;
        Ok(values)
    }

    /// Checks the firmware version of a TR-069 device, which has no readings.
    pub(super) async fn audit(&self, site: &Site) {
        let Some(version) = self.tr069.as_ref().and_then(|device| device.value(FIRMWARE)) else { return };
        let path = format!("/m2m/scls/{}/mgmtObjs/deviceInfo", self.name);
        let stored = site.administrator.request("GET", &path, &[("accept", "application/xml")], "").await;
        assert_eq!(body::element(stored.text(), "firmwareVersion"), Some(version.as_str()), "{path}");
    }

    fn value(&self, site: &Site, container: &str) -> Value {
        Value::new(self.containers() + container, site.day, self.slot)
    }

    /// Returns true once in `days` days, on different days for different devices.
    fn is_due(&self, site: &Site, days: u32) -> bool {
        (site.day + self.slot + self.slot / CYCLE).is_multiple_of(days)
    }

    /// Connects with a random client ID. Occasionally, the device also leaves a session and a reply topic behind.
    async fn publish(&self, site: &Site) -> Outcome<Vec<Value>> {
        let has_request = self.is_due(site, CYCLE / 2);
        let flags = if has_request { 0xc0 } else { 0xc2 };
        let connect = connect_packet(&[4, flags, 0, 0], &[&random_name(), &self.name, &self.secret]);
        let stream = TcpStream::connect(site.mqtt[self.edge].address).await?;
        let mut connection = Connection::start(stream, &connect).await?;
        let value = self.value(site, "data");
        connection.publish("data", &value.content, QoS::AtLeastOnce).await?;
        if !has_request {
            return Ok(vec![value]);
        }
        let topic = format!("reply/{}", random_name());
        connection.subscribe(&topic, QoS::AtLeastOnce).await?;
        connection.publish(&topic, &value.content, QoS::ExactlyOnce).await?;
        let reply = connection.receive().await?;
        assert_eq!(reply.payload, value.content, "{topic} of {}", self.name);
        connection.acknowledge(&reply).await?;
        Ok(vec![value, self.value(site, &topic)])
    }

    async fn post(&self, site: &Site) -> Vec<Value> {
        let containers = format!("/m2m/applications/{}/containers", self.name);
        let value = Value { has_webhook: self.slot.is_multiple_of(CYCLE), ..self.value(site, "data") };
        let mut values = Vec::new();
        if self.is_new {
            self.register(site, &self.http, &["calibration"]).await;
            self.http.post(&format!("{containers}/calibration/readings"), &value.content).await.expect(201);
            values.push(Value { is_permanent: true, ..self.value(site, "calibration") });
        }
        if self.is_new && value.has_webhook {
            let subscription = body::subscription("webhook", &site.installation.contact.uri("/values"));
            self.http
                .post(&format!("{containers}/data/contentInstances/subscriptions"), subscription)
                .await
                .expect(201);
        }
        self.http.post(&format!("{containers}/data/readings"), &value.content).await.expect(201);
        values.push(value);
        values
    }

    /// Creates the application with the container `data`, and with these containers without retention.
    async fn register(&self, site: &Site, client: &Client, permanent: &[&str]) {
        client.register(&self.name, permanent).await;
        let data = json!({"container": {"id": "data", "maxInstanceAge": site.retention()}});
        client.post(&format!("/m2m/applications/{}/containers", self.name), data).await.expect(201);
    }

    async fn create_over_onem2m(&self, site: &Site) -> Value {
        let name = self.name.as_str();
        let create = async |parent: String, kind: u32, resource: serde_json::Value| {
            let media_type = format!("application/json;ty={kind}");
            let id = random_name();
            let headers = [
                ("x-m2m-origin", name),
                ("x-m2m-ri", &id),
                ("x-m2m-rvi", "3"),
                ("content-type", &media_type),
            ];
            self.http.request("POST", &parent, &headers, &resource.to_string()).await.expect(201);
        };
        if self.is_new {
            let application = json!({"m2m:ae": {"rn": name, "api": "Nlamp", "rr": false, "srv": ["3"]}});
            create("/cse-in".to_owned(), 2, application).await;
            let container = json!({"m2m:cnt": {"rn": "data", "mia": site.options.retention_days() * DAY_S}});
            create(format!("/cse-in/{name}"), 3, container).await;
        }
        let value = self.value(site, "data");
        create(format!("/cse-in/{name}/data"), 4, json!({"m2m:cin": {"con": value.content}})).await;
        value
    }

    async fn post_over_coap(&mut self, site: &Site) -> Outcome<Value> {
        if self.is_new {
            self.register(site, &site.administrator, &[]).await;
        }
        if self.is_due(site, CYCLE) {
            self.session = None;
        }
        let value = self.value(site, "data");
        let path = format!("/m2m/applications/{}/containers/data/readings", self.name);
        let mut request = coap::request(Code::POST, &path);
        request.payload = value.content.clone().into();
        self.exchange(site, request).await?;
        Ok(value)
    }

    async fn send_over_lwm2m(&mut self, site: &Site) -> Outcome<Value> {
        // The device reboots occasionally, without deregistering.
        if self.is_due(site, CYCLE) {
            self.session = None;
            self.registration = None;
        }
        if let Some(location) = self.registration.clone() {
            self.exchange(site, coap::request(Code::POST, &location)).await?;
        } else {
            let target = format!("/rd?ep={}&lt={}&lwm2m=1.1", self.name, 2 * DAY_S);
            let mut register = coap::request(Code::POST, &target);
            register.payload = "</1/0>,</3303/0>".into();
            self.registration =
                Some(self.exchange(site, register).await?.texts(option::LOCATION_PATH).join("/"));
        }
        let value = self.value(site, "temperature");
        let mut send = coap::request(Code::POST, "/dp");
        send.set_number(option::CONTENT_FORMAT, SENML_JSON);
        send.payload = format!(r#"[{{"n":"/3303/0/5700","v":{}}}]"#, value.content).into();
        self.exchange(site, send).await?;
        if self.is_new {
            let limit = json!({"container": {"maxInstanceAge": site.retention()}});
            site.administrator.put(&value.container, limit).await.expect(200);
        }
        Ok(value)
    }

    async fn exchange(&mut self, site: &Site, request: Message) -> Outcome<Message> {
        let edge = SocketAddr::new(site.installation.edges[self.edge].host.parse()?, 5684);
        let session = match self.session.take() {
            Some(session) => session,
            None => {
                coap::Client::dtls(Ipv4Addr::LOCALHOST.into(), edge, &self.name, self.secret.as_bytes())
                    .await?
            }
        };
        let response = self.session.insert(session).send(request.clone()).await?;
        if response.code.is_success() {
            Ok(response)
        } else {
            Err(format!("{request:?} got {response:?}").into())
        }
    }

    async fn inform(&mut self, site: &Site) -> Outcome<()> {
        let is_updated = self.is_due(site, CYCLE);
        let device = self.tr069.get_or_insert_with(|| {
            CwmpBox::new(cwmp_box::Config {
                edge: site.tr069[self.edge].address.to_string(),
                serial: self.name.clone(),
                user: self.name.clone(),
                password: self.secret.clone(),
                ..cwmp_box::Config::default()
            })
        });
        let event = if self.is_new {
            "0 BOOTSTRAP"
        } else if is_updated {
            device.change(FIRMWARE, &format!("1.{}", site.day));
            "1 BOOT"
        } else {
            "2 PERIODIC"
        };
        device.session([event]).await?;
        Ok(())
    }
}

fn random_name() -> String {
    body::random_text(&mut rand::rng(), 16)
}
