//! The last part of the scenario: an LwM2M room sensor appears in the tree automatically.
//!
//! The sensor is simulated here, with the Device and Temperature objects.

use super::{
    DemoError, Parties, Timeouts, id,
    step::{JSON, Request, StepRunner},
};
use banyan_coap::protocol::{Code, Kind, Message, TEXT, option};
use bytes::Bytes;
use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};
use tokio::{net::UdpSocket, time::timeout};

const SENML_JSON: u32 = 110;
const DEVICE: &str =
    r#"[{"bn":"/3/0/","n":"0","vs":"ACME"},{"n":"1","vs":"Room sensor"},{"n":"3","vs":"1.0"}]"#;
const TEMPERATURE: &str = "/3303/0/5700";
const REBOOT: &str = "/3/0/4";
const FIRST: &str = "21.5";
const SECOND: &str = "22.5";

/// Runs the LwM2M part. `edge` is the address at which the edge accepts plain CoAP.
pub(super) async fn play(
    player: &mut StepRunner,
    cast: &Parties,
    edge: SocketAddr,
    timeout: Timeouts,
) -> Result<(), DemoError> {
    let scl = format!("{}/scls/sensor-{}", cast.base, cast.suffix);
    let container = format!("{scl}/containers/temperature");
    let mut sensor = Sensor::new(edge, timeout.notification).await?;

    player.begin(
        "A room sensor registers over LwM2M",
        "It sends one CoAP datagram with a list of its objects. The edge creates an scl for it, reads its device \
         information, and observes its temperature.",
    )?;
    sensor.register(id(&scl)).await?;
    sensor.observation =
        sensor.serve_until(player, "an observation", |message| path(message) == TEMPERATURE).await?.token;
    let description = Request::get(&scl, &format!("{scl}/mgmtObjs/deviceInfo"));
    let response = player.until(200, description, timeout.notification).await?;
    player.contains(&response, "Room sensor")?;

    player.begin(
        "The temperature is stored in a container",
        "The response to the Observe is the first instance.",
    )?;
    let latest = Request::get(&scl, &format!("{container}/contentInstances/latest"));
    player.until(200, latest, timeout.notification).await?;

    player.begin("The temperature rises", "The sensor notifies the edge, which acknowledges once the reading is stored, with its time and unit.")?;
    let notification = sensor.notify(SECOND).await?;
    let is_acknowledgement =
        |message: &Message| message.kind == Kind::Acknowledgement && message.id == notification;
    sensor.serve_until(player, "an acknowledgement", is_acknowledgement).await?;
    let response = player.expect(&[200], Request::get(&scl, &format!("{container}/readings"))).await?;
    player.contains(&response, SECOND)?;

    player.begin(
        "The sensor is restarted",
        "It has the same mgmtCmd as a TR-069 device. The edge translates the command to an LwM2M Execute.",
    )?;
    let execute = Request::post(&scl, &format!("{scl}/mgmtObjs/reboot/execEnable"), JSON, String::new());
    player.expect(&[202], execute).await?;
    sensor.serve_until(player, "an Execute", |message| path(message) == REBOOT).await?;

    player.begin("The sensor is removed", "Its readings are deleted with its scl.")?;
    player.expect(&[200, 204], Request::delete(&scl, &scl)).await?;
    Ok(())
}

/// A simulated LwM2M 1.1 device.
struct Sensor {
    socket: UdpSocket,
    /// Timeout for a message from the edge.
    limit: Duration,
    last_id: u16,
    /// The token of the temperature observation.
    observation: Bytes,
}

impl Sensor {
    async fn new(edge: SocketAddr, limit: Duration) -> Result<Sensor, DemoError> {
        let own: SocketAddr =
            if edge.is_ipv4() { (Ipv4Addr::LOCALHOST, 0).into() } else { (Ipv6Addr::LOCALHOST, 0).into() };
        let socket = UdpSocket::bind(own).await.map_err(DemoError::Listen)?;
        socket.connect(edge).await.map_err(DemoError::Listen)?;
        Ok(Sensor { socket, limit, last_id: 0, observation: Bytes::new() })
    }

    async fn register(&mut self, name: &str) -> Result<u16, DemoError> {
        let mut request = Message::new(Code::POST);
        request.add(option::URI_PATH, "rd");
        request.add(option::URI_QUERY, format!("ep={name}"));
        request.add(option::URI_QUERY, "lwm2m=1.1");
        request.payload = "</3/0>,</3303/0>".into();
        self.send_confirmable(request).await
    }

    async fn notify(&mut self, temperature: &'static str) -> Result<u16, DemoError> {
        let mut notification = content(TEXT, temperature);
        notification.token = self.observation.clone();
        notification.set_number(option::OBSERVE, 1);
        self.send_confirmable(notification).await
    }

    /// Returns the id of the message.
    async fn send_confirmable(&mut self, mut message: Message) -> Result<u16, DemoError> {
        self.last_id += 1;
        message.kind = Kind::Confirmable;
        message.id = self.last_id;
        self.send(&message).await.map(|()| message.id)
    }

    async fn send(&self, message: &Message) -> Result<(), DemoError> {
        self.socket.send(&message.to_datagram()).await.map(drop).map_err(DemoError::Listen)
    }

    /// Responds to the edge's requests and prints them, until the awaited message arrives.
    async fn serve_until(
        &self,
        player: &mut StepRunner,
        awaited: &str,
        is_awaited: impl Fn(&Message) -> bool,
    ) -> Result<Message, DemoError> {
        let mut requests = Vec::new();
        let mut buffer = [0; 2_048];
        loop {
            let Ok(length) = timeout(self.limit, self.socket.recv(&mut buffer)).await else {
                return Err(player.not_notified(awaited.to_owned(), format!("{requests:?}"), self.limit));
            };
            let datagram = Bytes::copy_from_slice(&buffer[..length.map_err(DemoError::Listen)?]);
            let Ok(message) = Message::from_datagram(datagram) else { continue };
            if message.kind == Kind::Confirmable {
                self.send(&reply(&message)).await?;
            }
            match message.code {
                Code::GET if message.value(option::OBSERVE).is_some() => {
                    requests.push(format!("Observe {}", path(&message)))
                }
                Code::GET => requests.push(format!("Read {}", path(&message))),
                Code::POST => requests.push(format!("Execute {}", path(&message))),
                _ => {}
            }
            if is_awaited(&message) {
                if !requests.is_empty() {
                    player.say(&format!("edge: {}", requests.join(", ")))?;
                }
                return Ok(message);
            }
        }
    }
}

/// Returns the reply to a confirmable message.
fn reply(message: &Message) -> Message {
    let mut reply = match (message.code, path(message).as_str()) {
        (Code::GET, "/3/0") => content(SENML_JSON, DEVICE),
        (Code::GET, "/3303/0/5701") => content(TEXT, "Cel"),
        (Code::GET, TEMPERATURE) => {
            let mut reply = content(TEXT, FIRST);
            reply.set_number(option::OBSERVE, 0);
            reply
        }
        (Code::POST, REBOOT) => Message::new(Code::CHANGED),
        (Code::GET | Code::POST, _) => Message::new(Code::NOT_FOUND),
        // A ping, or a separate response.
        _ => Message::new(Code::EMPTY),
    };
    reply.kind = if message.code == Code::EMPTY { Kind::Reset } else { Kind::Acknowledgement };
    reply.id = message.id;
    if reply.code != Code::EMPTY {
        reply.token = message.token.clone();
    }
    reply
}

fn content(format: u32, text: &'static str) -> Message {
    let mut message = Message::new(Code::CONTENT);
    message.set_number(option::CONTENT_FORMAT, format);
    message.payload = text.into();
    message
}

fn path(message: &Message) -> String {
    format!("/{}", message.texts(option::URI_PATH).join("/"))
}
