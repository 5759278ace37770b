//! One client interface for all columns, so that a row is written once.

mod failure;
mod transport;

mod coap;
mod devices;
mod etsi;
mod http;
mod mqtt;
mod onem2m;
mod primitives;
mod web;
mod websocket;

pub(crate) use failure::{Failure, Reason, shortened};
pub(crate) use transport::{Endpoint, Login};

use std::time::Duration;

use serde_json::Value as Json;
use tokio::time::{sleep, timeout};

use crate::guards::columns::Column;
use crate::guards::wait::within;

/// A poll counts as accepted if it has had no response for this long.
const POLL_ACCEPTED_AFTER: Duration = Duration::from_secs(2);

/// The container that a client uses.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// Path of the application or scl that owns the container.
    pub(crate) owner: String,
    pub(crate) name: String,
}

impl Target {
    pub(crate) fn path(&self) -> String {
        format!("{}/containers/{}", self.owner, self.name)
    }

    pub(crate) fn owner_name(&self) -> &str {
        self.owner.rsplit('/').next().unwrap_or_default()
    }
}

/// A value to store.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) bytes: Vec<u8>,
    /// A protocol that cannot express this media type sends the bytes without it.
    pub(crate) media_type: String,
    /// Number of labels, which only oneM2M sends.
    pub(crate) labels: usize,
}

impl Value {
    pub(crate) fn new(media_type: &str, bytes: impl Into<Vec<u8>>) -> Value {
        Value { bytes: bytes.into(), media_type: media_type.to_owned(), labels: 0 }
    }

    pub(crate) fn text(text: &str) -> Value {
        Value::new("text/plain", text)
    }
}

/// A client on one connection or session.
pub(crate) struct Client {
    column: Column,
    protocol: Protocol,
}

enum Protocol {
    Web(Box<web::Web>),
    Mqtt(Box<mqtt::Mqtt>),
    Primitives(Box<primitives::Primitives>),
    Coap(Box<coap::Coap>),
    Device(Box<devices::Device>),
}

impl Client {
    /// Connects, and authenticates if the protocol does so once per connection.
    pub(crate) async fn connect(endpoint: &Endpoint) -> Result<Client, Failure> {
        let column = endpoint.column;
        let endpoint = endpoint.clone();
        let protocol = if column.is_mqtt() {
            Protocol::Mqtt(within(mqtt::Mqtt::connect(endpoint)).await?.into())
        } else if column.has_primitives() {
            Protocol::Primitives(within(primitives::Primitives::connect(endpoint)).await?.into())
        } else if column.is_coap() {
            Protocol::Coap(within(coap::Coap::connect(endpoint)).await?.into())
        } else if column.is_managed_device() {
            Protocol::Device(devices::Device::new(endpoint).into())
        } else {
            Protocol::Web(web::Web::new(endpoint).into())
        };
        Ok(Client { column, protocol })
    }

    /// Connects and sends one [`Client::request`].
    pub(crate) async fn attempt(endpoint: &Endpoint, target: &Target) -> Result<Client, Failure> {
        let mut client = Client::connect(endpoint).await?;
        client.request(target).await?;
        Ok(client)
    }

    /// Sends the column's typical request: one write, subscription or poll.
    pub(crate) async fn request(&mut self, target: &Target) -> Result<(), Failure> {
        if !self.column.subscribes() {
            return self.write(target, &Value::text("21.5")).await;
        }
        self.subscribe(target).await?;
        match &mut self.protocol {
            Protocol::Web(web) if self.column.is_poll() => {
                timeout(POLL_ACCEPTED_AFTER, web.finish_poll()).await.unwrap_or(Ok(()))
            }
            _ => Ok(()),
        }
    }

    /// Stores a value. TR-069 and OMA DM start a session with the value in its first message; a bootstrap, a
    /// deletion and a fleet query ignore it.
    pub(crate) async fn write(&mut self, target: &Target, value: &Value) -> Result<(), Failure> {
        match &mut self.protocol {
            Protocol::Web(web) => within(web.write(target, value)).await,
            Protocol::Mqtt(mqtt) => within(mqtt.publish(target, value)).await,
            Protocol::Primitives(client) => within(client.write(target, value)).await,
            Protocol::Coap(coap) => within(coap.write(target, value)).await,
            Protocol::Device(device) => within(device.start_session(value)).await,
        }
    }

    /// Sends another request on the open connection, or in the open session.
    pub(crate) async fn resume(&mut self, target: &Target) -> Result<(), Failure> {
        match &mut self.protocol {
            Protocol::Device(device) => within(device.continue_session()).await,
            _ => self.request(target).await,
        }
    }

    /// Returns the latest value. For `AccessMethod::Readings`, returns the readings as JSON.
    pub(crate) async fn read(&mut self, target: &Target) -> Result<Vec<u8>, Failure> {
        match &mut self.protocol {
            Protocol::Web(web) => within(web.read(target)).await,
            Protocol::Primitives(client) => within(client.read(target)).await,
            Protocol::Coap(coap) => within(coap.read(target)).await,
            _ => unreachable!("{} does not read", self.column),
        }
    }

    /// Sends a request with a JSON body to any path, over HTTP or CoAP.
    pub(crate) async fn call(&mut self, method: &'static str, path: &str, body: &str) -> Result<(), Failure> {
        match &mut self.protocol {
            Protocol::Web(web) => within(web.call(method, path, body)).await,
            Protocol::Coap(coap) => within(coap.call(method, path, body)).await,
            _ => unreachable!("{} has no paths", self.column),
        }
    }

    /// Creates a oneM2M resource over HTTP.
    pub(crate) async fn create(&mut self, parent: &str, number: u32, resource: &Json) -> Result<(), Failure> {
        let Protocol::Web(web) = &mut self.protocol else { unreachable!("{} is not HTTP", self.column) };
        within(web.create(parent, number, resource)).await
    }

    /// Creates the channel and the subscription that a poll needs. Other columns need no preparation.
    pub(crate) async fn prepare(&mut self, target: &Target) -> Result<(), Failure> {
        match &mut self.protocol {
            Protocol::Web(web) if self.column.is_poll() => within(web.create_channel(target)).await,
            _ => Ok(()),
        }
    }

    /// Subscribes to a container. A poll starts on the channel that has the same owner and name.
    pub(crate) async fn subscribe(&mut self, target: &Target) -> Result<(), Failure> {
        match &mut self.protocol {
            Protocol::Web(web) => within(web.subscribe(target)).await,
            Protocol::Mqtt(mqtt) => within(mqtt.subscribe(target)).await,
            Protocol::Primitives(client) => within(client.subscribe(target)).await,
            Protocol::Coap(coap) => within(coap.observe(target)).await,
            Protocol::Device(_) => unreachable!("{} does not subscribe", self.column),
        }
    }

    /// Waits without a timeout for the next delivered value, or until the subscription or connection closes.
    pub(crate) async fn next(&mut self) -> Result<Vec<u8>, Failure> {
        match &mut self.protocol {
            Protocol::Web(web) => web.next().await,
            Protocol::Mqtt(mqtt) => mqtt.next().await,
            Protocol::Primitives(client) => client.next().await,
            Protocol::Coap(coap) => coap.next().await,
            Protocol::Device(device) => Err(device.closed().await),
        }
    }

    /// Waits until a value is delivered. Other values may come first, since delivery is at least once.
    pub(crate) async fn receive(&mut self, expected: &[u8]) -> Result<(), Failure> {
        let mut last = None;
        let result = within(async {
            while last.as_deref() != Some(expected) {
                match self.next().await {
                    // The previous poll holds its slot in the pool until the edge has confirmed its message.
                    Err(Failure { reason: Reason::Busy, .. }) if self.column.is_poll() => {
                        sleep(Duration::from_millis(500)).await;
                    }
                    result => last = Some(result?),
                }
            }
            Ok(())
        });
        result.await.map_err(|failure| {
            let last = last.as_deref().map_or("none".to_owned(), shortened);
            Failure { text: format!("{}; last value delivered: {last}", failure.text), ..failure }
        })
    }

    /// Returns true if an MQTT client has resumed a session.
    pub(crate) fn has_resumed_session(&self) -> bool {
        matches!(&self.protocol, Protocol::Mqtt(mqtt) if mqtt.is_session_present)
    }

    /// Returns true if the last HTTP response is readable by a page from the request's Origin (CORS).
    pub(crate) fn is_readable_by_page(&self) -> bool {
        match &self.protocol {
            Protocol::Web(web) => web.is_readable_by_page,
            Protocol::Device(device) => device.is_readable_by_page,
            Protocol::Mqtt(_) | Protocol::Primitives(_) | Protocol::Coap(_) => {
                !self.column.is_closed_to_browsers()
            }
        }
    }
}

/// Returns the name of the container that a column writes to. LwM2M derives it from the object.
pub(crate) fn container_name(column: Column) -> &'static str {
    if column.is_lwm2m() { "object10241" } else { "c" }
}
