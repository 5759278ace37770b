//! A oneM2M client that exchanges request and response primitives over MQTT or a WebSocket.

use std::collections::VecDeque;

use serde_json::{Value as Json, json};

use super::mqtt::Mqtt;
use super::websocket::WebSocket;
use super::{Endpoint, Failure, Reason, Target, Value, etsi, onem2m, websocket};

pub(super) struct Primitives {
    /// The AE-ID.
    name: String,
    link: Link,
    request_count: u32,
    /// The values of notifications that the test has not consumed yet.
    values: VecDeque<Vec<u8>>,
}

enum Link {
    Mqtt(Box<Mqtt>),
    WebSocket(WebSocket),
}

impl Primitives {
    pub(super) async fn connect(endpoint: Endpoint) -> Result<Primitives, Failure> {
        let name = endpoint.name().to_owned();
        let link = if endpoint.column.listener.starts_with("mqtt.") {
            let mut mqtt = Mqtt::connect(endpoint).await?;
            // The widest filter must deliver nothing of other clients.
            mqtt.subscribe_to("/oneM2M/#").await?;
            Link::Mqtt(mqtt.into())
        } else {
            let mut stream = endpoint.open_stream().await?;
            let headers = format!("X-M2M-Origin: {name}\r\n{}", endpoint.login.header());
            websocket::handshake(&mut stream, &endpoint, "oneM2M.json", &headers).await?;
            Link::WebSocket(WebSocket::new(stream))
        };
        Ok(Primitives { name, link, request_count: 0, values: VecDeque::new() })
    }

    pub(super) async fn write(&mut self, target: &Target, value: &Value) -> Result<(), Failure> {
        let instance = etsi::parse(onem2m::instance(value).as_bytes())?;
        self.request(json!({"op": 1, "to": onem2m::address(target), "ty": 4, "pc": instance})).await.map(drop)
    }

    pub(super) async fn read(&mut self, target: &Target) -> Result<Vec<u8>, Failure> {
        onem2m::content(&self.request(json!({"op": 2, "to": onem2m::address(target) + "/la"})).await?)
    }

    pub(super) async fn subscribe(&mut self, target: &Target) -> Result<(), Failure> {
        let receiver = match self.link {
            Link::Mqtt(_) => format!("mqtt://broker/{}", self.name),
            Link::WebSocket(..) => self.name.clone(),
        };
        let subscription =
            json!({"m2m:sub": {"rn": self.name, "enc": {"net": [3], "chty": [4]}, "nu": [receiver]}});
        match self
            .request(json!({"op": 1, "to": onem2m::address(target), "ty": 23, "pc": subscription}))
            .await
        {
            // An earlier attempt has already created the subscription.
            Ok(_) | Err(Failure { reason: Reason::Conflict, .. }) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    pub(super) async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        loop {
            if let Some(value) = self.values.pop_front() {
                return Ok(value);
            }
            // A response may be that of another connection with the same credential.
            self.receive().await?;
        }
    }

    /// Sends a request and returns the content of its response.
    async fn request(&mut self, mut request: Json) -> Result<Json, Failure> {
        self.request_count += 1;
        request["fr"] = self.name.as_str().into();
        request["rvi"] = "3".into();
        request["rqi"] = self.request_count.into();
        let payload = request.to_string().into_bytes();
        match &mut self.link {
            Link::Mqtt(mqtt) => {
                mqtt.publish_to(&format!("/oneM2M/req/{}/id-in/json", self.name), Vec::new(), &payload)
                    .await?
            }
            Link::WebSocket(socket) => socket.send(&payload).await?,
        }
        let mut response = loop {
            if let Some(response) = self.receive().await? {
                break response;
            }
        };
        let why = response["pc"]["m2m:dbg"].as_str().unwrap_or_default();
        let reason = match response["rsc"].as_u64().and_then(|code| u32::try_from(code).ok()) {
            _ if response["rqi"] != self.request_count.to_string().as_str() => Reason::Malformed,
            Some(2_000..3_000) => return Ok(response["pc"].take()),
            Some(4_000) => Reason::Invalid,
            Some(4_004) => Reason::NotFound,
            // oneM2M has no status code for a limit.
            Some(5_000) => Reason::Busy,
            code => return Err(onem2m::refine(Failure::new(Reason::Other, why), code)),
        };
        Err(Failure::new(reason, format!("{} {why}", response["rsc"])))
    }

    /// Waits for a message. Returns a response, and `None` for a notification, which is confirmed and queued.
    async fn receive(&mut self) -> Result<Option<Json>, Failure> {
        let payload = match &mut self.link {
            Link::Mqtt(mqtt) => mqtt.next().await?,
            Link::WebSocket(socket) => socket.next().await?,
        };
        let message = etsi::parse(&payload)?;
        if message["to"] != self.name {
            return Err(Failure::malformed("a message for another client", &payload));
        }
        if message.get("rsc").is_some() {
            return Ok(Some(message));
        }
        self.values.push_back(onem2m::content(&message["pc"]["m2m:sgn"]["nev"]["rep"])?);
        if let Link::WebSocket(socket) = &self.link {
            let response = json!({"rsc": 2_000, "rqi": message["rqi"]}).to_string();
            socket.send(response.as_bytes()).await?;
        }
        Ok(None)
    }
}
