//! A mock LwM2M 1.1 device. It can sleep, move to another port, and have its firmware updated.

use crate::scl::Scl;
use banyan_coap::protocol::{Block, Code, Kind, Message, option};
use banyan_testkit::wait::{TIMEOUT, until, until_some};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, HashMap},
    net::{SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicU16, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::task::JoinHandle;

pub(crate) const TEMPERATURE: &str = "/3303/0/5700";
pub(crate) const REBOOT: &str = "/3/0/4";
pub(crate) const PACKAGE: &str = "/5/0/0";
pub(crate) const PACKAGE_URI: &str = "/5/0/1";
pub(crate) const UPDATE: &str = "/5/0/2";
pub(crate) const UPDATE_STATE: &str = "/5/0/3";
pub(crate) const UPDATE_RESULT: &str = "/5/0/5";
pub(crate) const DELIVERY_METHOD: &str = "/5/0/9";

const OBJECTS: &str = "</1/0>,</3/0>,</5/0>,</6/0>,</3303/0>,</3311>";
const LINK_FORMAT: u32 = 40;
const SENML_JSON: u32 = 110;

/// A way in which real devices deviate from the standard.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quirk {
    /// Supports only reads of single resources, as text without a Content-Format.
    OnlyText,
    /// Responds twice: correctly with the token, and then with an error without it.
    RespondsTwice,
    /// Reports a written temperature before responding to the Write.
    NotifiesFirst,
    /// Rejects blocks above its size instead of negotiating a smaller one.
    RejectsLargeBlocks,
}

/// Returns the response to a request for a path, or `None` for the usual behavior. A response with the empty code is not sent.
type Behavior = Box<dyn FnMut(&mut State, &Message, &str) -> Option<Message> + Send>;

pub(crate) struct Device {
    name: String,
    state: Arc<Mutex<State>>,
    receiver: JoinHandle<()>,
}

pub(crate) struct State {
    pub(crate) server: SocketAddr,
    /// The path of the device's registration.
    pub(crate) location: String,
    pub(crate) values: BTreeMap<String, Value>,
    /// Tokens by the observed path.
    pub(crate) observations: HashMap<String, Bytes>,
    /// The received requests with their paths.
    pub(crate) requests: Vec<(String, Message)>,
    /// The types and ids of the received empty messages.
    pub(crate) replies: Vec<(Kind, u16)>,
    behavior: Option<Behavior>,
    sequence: u32,
    /// The methods and paths to reject.
    pub(crate) rejections: Vec<(Code, &'static str)>,
    pub(crate) package: Vec<u8>,
    pub(crate) block_bytes: usize,
    pub(crate) quirk: Option<Quirk>,
    pub(crate) is_awake: bool,
    /// True if a download stays unfinished.
    pub(crate) is_slow_to_download: bool,
    /// The number of received datagrams, including those that arrived during sleep.
    pub(crate) datagrams: usize,
    socket: UdpSocket,
    /// Former sockets stay bound, so that datagrams to them vanish as they do at a NAT.
    former_sockets: Vec<UdpSocket>,
    responses: Vec<Message>,
    last_activity: Instant,
}

/// Returns a confirmable message with a new id and token. `target` is a path with an optional query.
pub(crate) fn message(code: Code, target: &str) -> Message {
    // Random ids could collide, and the edge would treat the second message as a retransmission.
    static NEXT_ID: AtomicU16 = AtomicU16::new(1);
    let mut message = Message::new(code);
    message.kind = Kind::Confirmable;
    message.id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    message.token = u32::from(message.id).to_be_bytes().to_vec().into();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    for (number, parts) in [(option::URI_PATH, path.split('/')), (option::URI_QUERY, query.split('&'))] {
        parts.filter(|part| !part.is_empty()).for_each(|part| message.add(number, part.to_owned()));
    }
    message
}

pub(crate) fn with_senml(mut message: Message, payload: impl Into<Bytes>) -> Message {
    message.payload = payload.into();
    message.set_number(option::CONTENT_FORMAT, SENML_JSON);
    message
}

pub(crate) fn content(request: &Message, format: u32, payload: impl Into<Bytes>) -> Message {
    let mut response = reply(request, Code::CONTENT);
    response.set_number(option::CONTENT_FORMAT, format);
    response.payload = payload.into();
    response
}

pub(crate) fn reply(request: &Message, code: Code) -> Message {
    let mut reply = Message::new(code);
    reply.kind = Kind::Acknowledgement;
    reply.id = request.id;
    reply.token = if code == Code::EMPTY { Bytes::new() } else { request.token.clone() };
    reply
}

fn bind() -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    socket
}

fn spawn_receiver(state: &Arc<Mutex<State>>) -> JoinHandle<()> {
    let socket = tokio::net::UdpSocket::from_std(state.lock().socket.try_clone().unwrap()).unwrap();
    let state = Arc::clone(state);
    tokio::spawn(async move {
        let mut buffer = [0; 2_048];
        loop {
            let length = socket.recv(&mut buffer).await.unwrap();
            state.lock().receive(Message::from_datagram(Bytes::copy_from_slice(&buffer[..length])).unwrap());
        }
    })
}

impl Device {
    /// Creates a device that has not registered yet.
    pub(crate) fn new(scl: &Scl, name: &str) -> Device {
        let values = json!({
            "/3/0/0": "Acme", "/3/0/1": "Meter", "/3/0/2": name, "/3/0/3": "1.0", "/3/0/9": 80, "/3/0/20": 0,
            UPDATE_STATE: 0, UPDATE_RESULT: 0, DELIVERY_METHOD: 2,
            "/6/0/0": 48.5, "/6/0/1": 9.25, TEMPERATURE: 21.5, "/3303/0/5750": "hall",
        });
        let state = Arc::new(Mutex::new(State {
            server: scl.coap[0],
            location: String::new(),
            values: serde_json::from_value(values).unwrap(),
            observations: HashMap::new(),
            requests: Vec::new(),
            replies: Vec::new(),
            behavior: None,
            sequence: 0,
            rejections: Vec::new(),
            package: Vec::new(),
            block_bytes: 512,
            quirk: None,
            is_awake: true,
            is_slow_to_download: false,
            datagrams: 0,
            socket: bind(),
            former_sockets: Vec::new(),
            responses: Vec::new(),
            last_activity: Instant::now(),
        }));
        Device { name: name.to_owned(), receiver: spawn_receiver(&state), state }
    }

    /// Registers a new device, and waits until the server has stored its temperature and its observations.
    pub(crate) async fn registered(
        scl: &Scl,
        name: &str,
        query: &str,
        set_up: impl FnOnce(&mut State),
    ) -> Device {
        let device = Device::new(scl, name);
        set_up(&mut device.state());
        assert_eq!(device.register(query).await, Code::CREATED);
        scl.wait_for_temperature(name, 21.5).await;
        scl.wait_for_setup(name).await;
        device
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) async fn exchange(&self, request: Message) -> Message {
        self.state().is_awake = true;
        self.state().responses.clear();
        self.state().send(&request);
        let response =
            || self.state().responses.iter().find(|response| response.token == request.token).cloned();
        until_some("the server responds", response).await
    }

    pub(crate) async fn register(&self, query: &str) -> Code {
        self.register_objects(query, OBJECTS).await
    }

    pub(crate) async fn register_objects(&self, query: &str, objects: &'static str) -> Code {
        let mut request = message(Code::POST, &format!("/rd?ep={}&lt=86400&lwm2m=1.1{query}", self.name));
        request.set_number(option::CONTENT_FORMAT, LINK_FORMAT);
        request.payload = objects.into();
        let response = self.exchange(request).await;
        self.state().location = response.texts(option::LOCATION_PATH).join("/");
        response.code
    }

    /// Returns a request to the device's registration.
    pub(crate) fn to_registration(&self, code: Code) -> Message {
        message(code, &self.state().location)
    }

    pub(crate) async fn update(&self) -> Code {
        self.exchange(self.to_registration(Code::POST)).await.code
    }

    /// Continues from another port.
    pub(crate) fn move_port(&mut self) {
        self.receiver.abort();
        let former = std::mem::replace(&mut self.state().socket, bind());
        self.state().former_sockets.push(former);
        self.receiver = spawn_receiver(&self.state);
    }

    /// Waits until the device has been idle for this long.
    pub(crate) async fn wait_for_silence(&self, duration: Duration) {
        assert!(duration < TIMEOUT);
        until("the session ends", || self.state().last_activity.elapsed() > duration).await;
    }

    /// Returns the payloads of the received requests with this method and path.
    pub(crate) fn received(&self, code: Code, path: &str) -> Vec<Bytes> {
        self.requests(code, path).into_iter().map(|request| request.payload).collect()
    }

    pub(crate) fn requests(&self, code: Code, path: &str) -> Vec<Message> {
        let state = self.state();
        let requests =
            state.requests.iter().filter(|(target, request)| request.code == code && target == path);
        requests.map(|(_, request)| request.clone()).collect()
    }

    /// Sends a confirmable notification, and returns the type of the reply.
    pub(crate) async fn confirm(&self, notification: &Message) -> Kind {
        self.state().replies.clear();
        self.state().send(notification);
        let reply =
            || self.state().replies.iter().find(|(_, id)| *id == notification.id).map(|(kind, _)| *kind);
        until_some("the server replies", reply).await
    }

    pub(crate) async fn send_values(&self, senml: Value) -> Message {
        self.exchange(with_senml(message(Code::POST, "/dp"), senml.to_string())).await
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        self.receiver.abort();
    }
}

impl State {
    pub(crate) fn behave(
        &mut self,
        behavior: impl FnMut(&mut State, &Message, &str) -> Option<Message> + Send + 'static,
    ) {
        self.behavior = Some(Box::new(behavior));
    }

    pub(crate) fn send(&mut self, message: &Message) {
        self.last_activity = Instant::now();
        self.socket.send_to(&message.to_datagram(), self.server).unwrap();
    }

    pub(crate) fn set(&mut self, path: &str, value: impl Into<Value>) {
        self.values.insert(path.to_owned(), value.into());
    }

    /// Sets a value, and notifies its observer.
    pub(crate) fn change(&mut self, path: &str, value: impl Into<Value>) {
        self.set(path, value);
        self.notify(path, Kind::NonConfirmable);
    }

    fn notify(&mut self, path: &str, kind: Kind) {
        if self.observations.contains_key(path) {
            let mut notification = self.notification(path, self.senml(path).unwrap());
            notification.kind = kind;
            self.send(&notification);
        }
    }

    /// Returns the next notification of an observed path, which is confirmable.
    pub(crate) fn notification(&mut self, path: &str, senml: impl Into<Bytes>) -> Message {
        let mut notification = with_senml(message(Code::CONTENT, ""), senml);
        self.sequence += 1;
        notification.set_number(option::OBSERVE, self.sequence);
        notification.token = self.observations[path].clone();
        notification
    }

    /// Returns the values at or below a path; `None` if there are none.
    fn senml(&self, path: &str) -> Option<Bytes> {
        let below =
            self.values.iter().filter(|(name, _)| format!("{name}/").starts_with(&format!("{path}/")));
        let record = |(name, value): (_, &Value)| json!({"n": name, if value.is_string() { "vs" } else { "v" }: value});
        let records: Vec<Value> = below.map(record).collect();
        (!records.is_empty()).then(|| Value::from(records).to_string().into())
    }

    fn receive(&mut self, message: Message) {
        self.datagrams += 1;
        if !self.is_awake {
            return;
        }
        self.last_activity = Instant::now();
        if message.code != Code::EMPTY && message.code.class() == 0 {
            return self.serve(&message);
        }
        if message.kind == Kind::Confirmable {
            let mut reply = reply(&message, Code::EMPTY);
            // An empty message is a ping.
            if message.code == Code::EMPTY {
                reply.kind = Kind::Reset;
            }
            self.send(&reply);
        }
        if message.code == Code::EMPTY {
            self.replies.push((message.kind, message.id));
        } else {
            self.responses.push(message);
        }
    }

    fn respond(&mut self, mut response: Message) {
        if self.quirk != Some(Quirk::RespondsTwice) {
            return self.send(&response);
        }
        let mut error = reply(&response, Code::INTERNAL_SERVER_ERROR);
        error.token = Bytes::new();
        response.kind = Kind::NonConfirmable;
        self.send(&response);
        self.send(&error);
    }

    fn serve(&mut self, request: &Message) {
        let path = format!("/{}", request.texts(option::URI_PATH).join("/"));
        self.requests.push((path.clone(), request.clone()));
        let mut behavior = self.behavior.take();
        let response = behavior.as_mut().and_then(|behavior| behavior(self, request, &path));
        self.behavior = behavior;
        if let Some(response) = response {
            return if response.code != Code::EMPTY {
                self.respond(response)
            };
        }
        let text = String::from_utf8_lossy(&request.payload).into_owned();
        match (request.code, path.as_str()) {
            asked if self.rejections.contains(&asked) => {
                self.respond(reply(request, Code::METHOD_NOT_ALLOWED))
            }
            (Code::GET, _) => {
                let response = self.read(request, &path);
                self.respond(response);
            }
            (Code::PUT, _) if request.value(option::URI_QUERY).is_some() => {
                self.respond(reply(request, Code::CHANGED))
            }
            (_, PACKAGE | PACKAGE_URI)
                if matches!(&request.payload[..], [] | [0]) && request.value(option::BLOCK1).is_none() =>
            {
                self.package.clear();
                self.set(UPDATE_STATE, 0);
                self.set(UPDATE_RESULT, 0);
                self.respond(reply(request, Code::CHANGED));
            }
            (_, PACKAGE) => self.store_block(request),
            (_, "/3311") => {
                // The value follows the three bytes of its TLV header.
                self.set("/3311/7/5750", std::str::from_utf8(&request.payload[3..]).unwrap());
                let mut response = reply(request, Code::CREATED);
                ["3311", "7"].into_iter().for_each(|segment| response.add(option::LOCATION_PATH, segment));
                self.respond(response);
            }
            (Code::PUT, _) => {
                if self.quirk == Some(Quirk::NotifiesFirst) {
                    self.set(TEMPERATURE, text.parse::<f64>().unwrap());
                    self.notify(TEMPERATURE, Kind::Confirmable);
                }
                self.respond(reply(request, Code::CHANGED));
                self.set(&path, text.as_str());
                if path == PACKAGE_URI {
                    self.change(UPDATE_STATE, if self.is_slow_to_download { 1 } else { 2 });
                }
            }
            (Code::POST | Code::IPATCH, _) => {
                self.respond(reply(request, Code::CHANGED));
                if path == UPDATE {
                    self.set("/3/0/3", "2.0");
                    self.set(UPDATE_RESULT, 1);
                    self.change(UPDATE_STATE, 0);
                }
            }
            _ => self.respond(reply(request, Code::DELETED)),
        }
    }

    pub(crate) fn read(&mut self, request: &Message, path: &str) -> Message {
        if self.quirk == Some(Quirk::OnlyText) {
            let Some(value) = self.values.get(path) else { return reply(request, Code::NOT_ACCEPTABLE) };
            let mut response = reply(request, Code::CONTENT);
            response.payload = value.as_str().map_or_else(|| value.to_string(), str::to_owned).into();
            return response;
        }
        let Some(whole) = self.senml(path) else { return reply(request, Code::NOT_FOUND) };
        let mut response = with_senml(reply(request, Code::CONTENT), whole.clone());
        if request.number(option::OBSERVE) == Some(0) {
            self.observations.insert(path.to_owned(), request.token.clone());
            response.set_number(option::OBSERVE, self.sequence);
        } else if request.number(option::OBSERVE) == Some(1) {
            self.observations.retain(|_, token| *token != request.token);
        }
        if whole.len() > self.block_bytes {
            let offset = Block::of(request, option::BLOCK2).map_or(0, |block| block.offset);
            let end = whole.len().min(offset + self.block_bytes);
            response.payload = whole.slice(offset..end);
            Block { offset, size: self.block_bytes, has_more: end < whole.len() }
                .write(option::BLOCK2, &mut response);
        }
        response
    }

    fn store_block(&mut self, request: &Message) {
        let block = Block::of(request, option::BLOCK1).unwrap();
        let size = block.size.min(self.block_bytes);
        if self.quirk == Some(Quirk::RejectsLargeBlocks) && block.size > size {
            let mut response = reply(request, Code::TOO_LARGE);
            Block { offset: 0, size, has_more: false }.write(option::BLOCK1, &mut response);
            return self.respond(response);
        }
        self.set(UPDATE_STATE, 1);
        self.package.truncate(block.offset);
        self.package.extend(&request.payload);
        let mut response = reply(request, if block.has_more { Code::CONTINUE } else { Code::CHANGED });
        // Acknowledge the block number, but with the device's own block size.
        Block { offset: block.offset / block.size * size, size, ..block }
            .write(option::BLOCK1, &mut response);
        self.respond(response);
        if !block.has_more {
            self.change(UPDATE_STATE, 2);
        }
    }
}
