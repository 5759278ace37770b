//! The client for ETSI M2M, oneM2M and LwM2M over CoAP.

use std::time::Duration;

use banyan_coap::protocol::{Code, Message, OCTETS, TEXT, option};
use cluster_tests::coap::{Client, request};
use serde_json::{Value as Json, json};
use tokio::time::timeout;

use super::failure::STALLED_HANDSHAKE;
use super::{Endpoint, Failure, Login, Reason, Target, Value, etsi, onem2m};
use crate::guards::columns::{AccessMethod, Transport};

/// DTLS drops records from a client with a wrong key, so a handshake that stalls for this long counts as rejected.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(4);
const JSON: u32 = 50;
const SENML_JSON: u32 = 110;
/// oneM2M option numbers (TS-0008, 6.2.2.4).
const RESOURCE_TYPE: u16 = 267;
const RELEASE: u16 = 271;
const ORIGINATOR: u16 = 279;
const REQUEST_ID: u16 = 283;
const STATUS_CODE: u16 = 307;

pub(super) struct Coap {
    endpoint: Endpoint,
    client: Client,
    observation: Message,
}

impl Coap {
    /// Opens the socket or session. An LwM2M device also registers.
    pub(super) async fn connect(endpoint: Endpoint) -> Result<Coap, Failure> {
        let Endpoint { source, address, .. } = endpoint;
        let client = match (endpoint.column.transport, &endpoint.login) {
            (Transport::Dtls, Login::Key { identity, key }) => {
                let handshake =
                    timeout(HANDSHAKE_TIMEOUT, Client::dtls(source, address, identity, key)).await;
                handshake.map_err(|_| Failure::new(Reason::Denied, STALLED_HANDSHAKE))??
            }
            (Transport::Dtls, Login::Certificate { pem, .. }) => {
                Client::dtls_with_certificate(source, address, pem).await?
            }
            (Transport::Tcp, _) => Client::tcp(source, address).await?,
            _ => Client::udp(source, address).await?,
        };
        let mut coap = Coap { endpoint, client, observation: Message::default() };
        if coap.endpoint.column.is_lwm2m() {
            let mut register =
                request(Code::POST, &format!("/rd?ep={}&lt=3600&lwm2m=1.1", coap.endpoint.name()));
            register.payload = "</1/0>,</10241/0>".into();
            coap.send(register).await?;
        }
        Ok(coap)
    }

    pub(super) async fn write(&mut self, target: &Target, value: &Value) -> Result<(), Failure> {
        let (path, format, payload) = match self.endpoint.column.way {
            AccessMethod::LwM2m | AccessMethod::LwM2mKeyless => {
                ("/dp".to_owned(), SENML_JSON, senml(value).into_bytes())
            }
            AccessMethod::CoapOneM2m => (onem2m::address(target), JSON, onem2m::instance(value).into_bytes()),
            _ => {
                (target.path() + "/contentInstances", content_format(&value.media_type), value.bytes.clone())
            }
        };
        let mut message = self.request(Code::POST, &path);
        message.set_number(option::CONTENT_FORMAT, format);
        message.payload = payload.into();
        if self.endpoint.column.is_onem2m() {
            message.set_number(RESOURCE_TYPE, 4);
        }
        self.send(message).await.map(drop)
    }

    pub(super) async fn read(&mut self, target: &Target) -> Result<Vec<u8>, Failure> {
        if self.endpoint.column.is_onem2m() {
            let response = self.send(self.request(Code::GET, &(onem2m::address(target) + "/la"))).await?;
            return onem2m::content(&etsi::parse(&response.payload)?);
        }
        Ok(self.send(self.latest(target)).await?.payload.into())
    }

    pub(super) async fn call(&mut self, method: &str, path: &str, body: &str) -> Result<(), Failure> {
        let code = match method {
            "GET" => Code::GET,
            "POST" => Code::POST,
            "PUT" => Code::PUT,
            "DELETE" => Code::DELETE,
            _ => unreachable!("CoAP has no method {method}"),
        };
        let mut message = self.request(code, path);
        if !body.is_empty() {
            message.set_number(option::CONTENT_FORMAT, JSON);
            message.payload = body.to_owned().into();
        }
        self.send(message).await.map(drop)
    }

    pub(super) async fn observe(&mut self, target: &Target) -> Result<(), Failure> {
        self.observation = self.latest(target);
        self.observation.set_number(option::OBSERVE, 0);
        let response = self.send(self.observation.clone()).await?;
        let rejected = || Failure::new(Reason::Busy, "a response without Observe");
        response.value(option::OBSERVE).map(drop).ok_or_else(rejected)
    }

    pub(super) async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        let notification = check(self.client.notification().await?)?;
        Ok(check(self.client.complete(&self.observation, notification).await?)?.payload.into())
    }

    fn latest(&self, target: &Target) -> Message {
        self.request(Code::GET, &(target.path() + "/contentInstances/latest/content"))
    }

    fn request(&self, code: Code, path: &str) -> Message {
        let mut message = request(code, path);
        match &self.endpoint.login {
            Login::Token(token) => message.add(option::URI_QUERY, format!("Authorization={token}")),
            Login::Password { user, password } => {
                message.add(option::URI_QUERY, format!("Authorization={user}:{password}"));
            }
            Login::Key { .. } | Login::Certificate { .. } | Login::Address => {}
        }
        if self.endpoint.column.is_onem2m() {
            message.add(ORIGINATOR, self.endpoint.name().to_owned());
            message.add(REQUEST_ID, "1");
            message.add(RELEASE, "3");
        }
        message
    }

    async fn send(&mut self, request: Message) -> Result<Message, Failure> {
        check(self.client.send(request).await?)
    }
}

fn check(response: Message) -> Result<Message, Failure> {
    if response.code.is_success() {
        return Ok(response);
    }
    let status = 100 * u16::from(response.code.class()) + u16::from(response.code.detail());
    Err(onem2m::refine(Failure::of_status(status, &response.payload), response.number(STATUS_CODE)))
}

fn content_format(media_type: &str) -> u32 {
    match media_type {
        "text/plain" => TEXT,
        "application/json" => JSON,
        _ => media_type
            .strip_prefix("application/coap-payload;cf=")
            .and_then(|n| n.parse().ok())
            .unwrap_or(OCTETS),
    }
}

/// Returns the payload of an LwM2M Send: one record per number if the value is a JSON array, otherwise a single text
/// record.
fn senml(value: &Value) -> String {
    let name = "/10241/0/1";
    let records = match serde_json::from_slice::<Vec<u64>>(&value.bytes) {
        Ok(numbers) => numbers.iter().map(|number| json!({"n": name, "v": number})).collect(),
        Err(_) => vec![json!({"n": name, "vs": String::from_utf8_lossy(&value.bytes)})],
    };
    Json::Array(records).to_string()
}
