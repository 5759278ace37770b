//! Writes and reads the values of a feed over each protocol.

use std::io;
use std::net::Ipv4Addr;

use banyan_coap::protocol::{Code, Message};
use serde_json::{Value as Json, json};
use tokio::time::timeout;

use super::Feed;
use super::relay::Edge;
use crate::chaos::round_context::RESPONSE_TIMEOUT;
use crate::coap;
use crate::device::Device;
use crate::mqtt::{QoS, Session};
use crate::oracle::{Answer, judge_status};

/// A host name that the cluster accepts at any address, and so also through a relay.
pub(super) const HOST: &str = "nscl";

/// A protocol with requests and responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    MqttQos1,
    MqttQos2,
    Readings,
    Onem2m,
    Coap,
}

impl Protocol {
    pub(super) const WRITERS: [Protocol; 5] =
        [Protocol::MqttQos1, Protocol::MqttQos2, Protocol::Readings, Protocol::Onem2m, Protocol::Coap];
    pub(super) const READERS: [Protocol; 3] = [Protocol::Readings, Protocol::Onem2m, Protocol::Coap];

    pub(super) fn name(self) -> &'static str {
        match self {
            Protocol::MqttQos1 => "mqtt-qos1",
            Protocol::MqttQos2 => "mqtt-qos2",
            Protocol::Readings => "readings",
            Protocol::Onem2m => "onem2m",
            Protocol::Coap => "coap",
        }
    }

    pub(super) fn write_checker(self) -> String {
        format!("{} write", self.name())
    }

    pub(super) fn read_checker(self) -> String {
        format!("{} read", self.name())
    }

    /// Returns true if a write is stored at most once. MQTT with QoS 1 allows a duplicate after a crash.
    pub(super) fn stores_once(self) -> bool {
        self != Protocol::MqttQos1
    }
}

/// A client that switches to the next edge after every request with an unknown outcome.
pub(super) struct Client {
    protocol: Protocol,
    edges: Vec<Edge>,
    /// Number of switches so far.
    switches: usize,
    http: Option<Device>,
    mqtt: Option<Session>,
    coap: Option<coap::Client>,
}

/// The status of a response, as an HTTP status code, and its body.
type Response = (u16, Vec<u8>);

impl Client {
    pub(super) fn new(protocol: Protocol, mut edges: Vec<Edge>) -> Client {
        let first = protocol as usize % edges.len();
        edges.rotate_left(first);
        Client { protocol, edges, switches: 0, http: None, mqtt: None, coap: None }
    }

    pub(super) async fn write(&mut self, feed: &Feed, value: &str) -> Answer {
        let request = async {
            match self.protocol {
                Protocol::MqttQos1 => self.publish(feed, value, QoS::AtLeastOnce).await,
                Protocol::MqttQos2 => self.publish(feed, value, QoS::ExactlyOnce).await,
                Protocol::Readings => self.readings("POST", feed, "", value).await,
                Protocol::Onem2m => {
                    self.onem2m(feed, "", Some((4, json!({ "m2m:cin": { "con": value } })))).await
                }
                Protocol::Coap => {
                    let mut request = coap_request(Code::POST, feed, "contentInstances");
                    request.payload = value.to_owned().into();
                    self.coap(request).await
                }
            }
        };
        let response = timeout(RESPONSE_TIMEOUT, request).await;
        self.judge(response.ok()).err().unwrap_or(Answer::Acknowledged)
    }

    /// Returns the latest value of a feed, or the outcome of a request that failed.
    pub(super) async fn read_latest(&mut self, feed: &Feed) -> Result<String, Answer> {
        let request = async {
            match self.protocol {
                Protocol::Readings => self.readings("GET", feed, "?newest=1&format=jsonl", "").await,
                Protocol::Onem2m => self.onem2m(feed, "/la", None).await,
                Protocol::Coap => {
                    self.coap(coap_request(Code::GET, feed, "contentInstances/latest/content")).await
                }
                Protocol::MqttQos1 | Protocol::MqttQos2 => unreachable!("MQTT has no reads"),
            }
        };
        let response = timeout(RESPONSE_TIMEOUT, request).await;
        let body = self.judge(response.ok())?;
        let body = String::from_utf8_lossy(&body);
        Ok(match self.protocol {
            Protocol::Readings => value_at(&body, "/value"),
            Protocol::Onem2m => value_at(&body, "/m2m:cin/con"),
            _ => body.into_owned(),
        })
    }

    /// Creates a oneM2M subscription that sends each new instance of the feed to this URL.
    pub(super) async fn subscribe_onem2m(&mut self, feed: &Feed, name: &str, url: &str) -> Answer {
        let subscription = json!({ "m2m:sub": { "rn": name, "enc": { "net": [3] }, "nu": [url] } });
        let response = timeout(RESPONSE_TIMEOUT, self.onem2m(feed, "", Some((23, subscription)))).await;
        self.judge(response.ok()).err().unwrap_or(Answer::Acknowledged)
    }

    /// Returns the client identifier of the persistent MQTT session, if the client has one.
    pub(super) fn persistent_id(&self) -> Option<&str> {
        self.mqtt.as_ref().filter(|session| session.is_persistent()).map(Session::client_id)
    }

    /// Returns the body of a successful response. `response` is `None` after a timeout.
    fn judge(&mut self, response: Option<io::Result<Response>>) -> Result<Vec<u8>, Answer> {
        let reply = match response {
            Some(Ok((200..300, body))) => return Ok(body),
            Some(Ok((status, _))) => judge_status(status),
            Some(Err(error)) => Answer::Unknown(error.to_string()),
            None => Answer::Unknown("timeout".to_owned()),
        };
        if matches!(reply, Answer::Unknown(_)) {
            self.switches += 1;
            self.http = None;
            drop(self.mqtt.as_mut().and_then(Session::detach));
            self.coap = None;
        }
        Err(reply)
    }

    fn edge(&self) -> Edge {
        self.edges[self.switches % self.edges.len()]
    }

    async fn publish(&mut self, feed: &Feed, value: &str, qos: QoS) -> io::Result<Response> {
        let edge = self.edge().mqtt;
        let session = self.mqtt.get_or_insert_with(|| match qos {
            QoS::AtLeastOnce => Session::clean(&feed.application),
            QoS::ExactlyOnce => Session::persistent(&feed.application),
        });
        if !session.is_connected() {
            session.connect(edge).await?;
        }
        session.publish(&feed.topic(), value, qos, false)?;
        session.wait_until_acknowledged().await?;
        Ok((200, Vec::new()))
    }

    async fn readings(&mut self, method: &str, feed: &Feed, query: &str, body: &str) -> io::Result<Response> {
        let headers = format!("from: {}\r\ncontent-type: text/plain\r\n", feed.owner());
        self.http(method, &format!("{}/readings{query}", feed.path()), &headers, body).await
    }

    /// Creates a resource with this type and content below the feed's container, or retrieves one.
    async fn onem2m(
        &mut self,
        feed: &Feed,
        suffix: &str,
        resource: Option<(u8, Json)>,
    ) -> io::Result<Response> {
        let target = format!("/cse-in/{}{suffix}", feed.topic());
        let headers = format!("x-m2m-origin: Cetsi-{}\r\nx-m2m-ri: 1\r\nx-m2m-rvi: 3\r\n", feed.application);
        let Some((number, content)) = resource else { return self.http("GET", &target, &headers, "").await };
        let headers = format!("{headers}content-type: application/json;ty={number}\r\n");
        self.http("POST", &target, &headers, &content.to_string()).await
    }

    async fn http(&mut self, method: &str, target: &str, headers: &str, body: &str) -> io::Result<Response> {
        let length = body.len();
        let request = format!(
            "{method} {target} HTTP/1.1\r\nhost: {HOST}\r\n{headers}content-length: {length}\r\n\r\n{body}"
        );
        let edge = self.edge().http;
        let device = self.http.get_or_insert_with(|| Device::new([edge.to_string()], ""));
        let reply = device.raw(request.as_bytes(), false).await.map_err(io::Error::other)?;
        Ok((reply.status, reply.body))
    }

    async fn coap(&mut self, request: Message) -> io::Result<Response> {
        let mut client = match self.coap.take() {
            Some(client) => client,
            None => coap::Client::udp(Ipv4Addr::UNSPECIFIED.into(), self.edge().coap).await?,
        };
        let Message { code, payload, .. } = client.send(request).await?;
        self.coap = Some(client);
        Ok((u16::from(code.class()) * 100 + u16::from(code.detail()), payload.to_vec()))
    }
}

/// Returns a request of the feed's application for a resource below its container.
pub(super) fn coap_request(code: Code, feed: &Feed, resource: &str) -> Message {
    coap::request(code, &format!("{}/{resource}?RequestingEntity={}", feed.path(), feed.application))
}

/// Returns the string or number at a JSON pointer. Otherwise it returns the whole text, which a checker then reports.
pub(super) fn value_at(text: &str, pointer: &str) -> String {
    match serde_json::from_str::<Json>(text).ok().as_ref().and_then(|json| json.pointer(pointer)) {
        Some(Json::String(value)) => value.clone(),
        Some(Json::Number(value)) => value.to_string(),
        _ => text.to_owned(),
    }
}
