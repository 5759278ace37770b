//! An LwM2M meter over UDP or DTLS that registers once. It retransmits each message until it is acknowledged, at one edge
//! after another.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use banyan_coap::protocol::{Code, Kind, Message, option};
use bytes::Bytes;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use crate::coap::request;
use crate::dtls::Session;

const OBSERVED: &str = "/3303/0/5700";
pub(super) const EXECUTABLE: &str = "/3303/0/5605";
/// Value `n` has the timestamp `FIRST_TIME + n`. Value 0 is in the responses to Observe.
pub(super) const FIRST_TIME: u32 = 1_700_000_000;
const SENML_JSON: u32 = 110;
const ACK_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Meter {
    socket: UdpSocket,
    /// The first edge is the current one.
    edges: Vec<SocketAddr>,
    pub(super) dtls: Option<Session>,
    location: String,
    id: u16,
    token: Option<Bytes>,
    /// The number of values that the meter has sent.
    pub(super) values: u32,
    /// The argument of each Execute, by the id and token of its message.
    pub(super) executions: HashMap<(u16, Bytes), Bytes>,
}

impl Meter {
    /// Returns a meter that is registered and observed.
    pub(super) async fn register(
        name: &str,
        edges: Vec<SocketAddr>,
        mut dtls: Option<Session>,
    ) -> Result<Meter, String> {
        let socket = open_socket().await;
        if let Some(session) = &mut dtls {
            session.connect(&socket, edges[0]).await;
        }
        let mut meter = Meter {
            socket,
            edges,
            dtls,
            location: String::new(),
            id: 0,
            token: None,
            values: 0,
            executions: HashMap::new(),
        };
        let mut register = request(Code::POST, &format!("/rd?ep={name}&lt=86400&lwm2m=1.1"));
        register.payload = "</1/0>,</3303/0>".into();
        // A Register that reaches two edges is executed twice, and only the later location is valid.
        let others = meter.edges.split_off(1);
        meter.location = meter.confirm(register).await?.texts(option::LOCATION_PATH).join("/");
        while meter.token.is_none() {
            if timeout(ACK_TIMEOUT, meter.receive()).await.is_err() {
                meter.update().await?;
            }
        }
        meter.edges.extend(others);
        Ok(meter)
    }

    /// Continues from another port at another edge, as after a sleep behind a NAT.
    pub(super) async fn roam(&mut self) {
        self.socket = open_socket().await;
        self.edges.rotate_left(1);
    }

    pub(super) async fn update(&mut self) -> Result<(), String> {
        self.confirm(request(Code::POST, &self.location)).await.map(drop)
    }

    pub(super) async fn notify(&mut self) -> Result<(), String> {
        self.values += 1;
        let mut notification = self.content(self.values);
        notification.token = self.token.clone().unwrap_or_default();
        self.confirm(notification).await.map(drop)
    }

    /// Responds to requests until none has arrived for this long.
    pub(super) async fn listen(&mut self, silence: Duration) {
        while timeout(silence, self.receive()).await.is_ok() {}
    }

    /// Returns the acknowledgement of a message. A rejection is an error.
    async fn confirm(&mut self, mut message: Message) -> Result<Message, String> {
        self.id += 1;
        message.id = self.id;
        loop {
            self.send(&message, self.edges[0]).await;
            while let Ok(reply) = timeout(ACK_TIMEOUT, self.receive()).await {
                match reply.kind {
                    _ if reply.id != message.id => {}
                    Kind::Acknowledgement if reply.code.class() < 4 => return Ok(reply),
                    Kind::Acknowledgement | Kind::Reset => return Err(format!("{message:?} got {reply:?}")),
                    _ => {}
                }
            }
            self.edges.rotate_left(1);
        }
    }

    /// Returns the next message, after responding to it if it is confirmable.
    async fn receive(&mut self) -> Message {
        let mut buffer = [0; 2_048];
        let (bytes, edge) = loop {
            let (length, edge) = self.socket.recv_from(&mut buffer).await.expect("the socket is open");
            let datagram = &buffer[..length];
            if let Some(bytes) =
                self.dtls.as_mut().map_or(Some(datagram.to_vec()), |session| session.open(datagram))
            {
                break (bytes, edge);
            }
        };
        let message = Message::from_datagram(bytes.into()).expect("an edge sends CoAP");
        if message.kind == Kind::Confirmable {
            let mut reply = self.respond(&message);
            reply.kind = if message.code == Code::EMPTY { Kind::Reset } else { Kind::Acknowledgement };
            reply.id = message.id;
            reply.token = message.token.clone();
            self.send(&reply, edge).await;
        }
        message
    }

    fn respond(&mut self, request: &Message) -> Message {
        match (request.code, format!("/{}", request.texts(option::URI_PATH).join("/")).as_str()) {
            (Code::EMPTY, _) => Message::new(Code::EMPTY),
            (Code::GET, OBSERVED) if request.number(option::OBSERVE) == Some(0) => {
                self.token = Some(request.token.clone());
                self.content(0)
            }
            (Code::POST, EXECUTABLE) => {
                self.executions.insert((request.id, request.token.clone()), request.payload.clone());
                Message::new(Code::CHANGED)
            }
            _ => Message::new(Code::NOT_FOUND),
        }
    }

    fn content(&self, value: u32) -> Message {
        let mut message = Message::new(Code::CONTENT);
        message.set_number(option::OBSERVE, self.values);
        message.set_number(option::CONTENT_FORMAT, SENML_JSON);
        message.payload = format!(r#"[{{"n":"{OBSERVED}","v":{value},"t":{}}}]"#, FIRST_TIME + value).into();
        message
    }

    async fn send(&mut self, message: &Message, edge: SocketAddr) {
        let plain = message.to_datagram();
        let datagram = self.dtls.as_mut().map_or_else(|| plain.to_vec(), |session| session.seal(&plain));
        self.socket.send_to(&datagram, edge).await.expect("the edges have routes");
    }
}

async fn open_socket() -> UdpSocket {
    UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await.expect("a free port")
}
