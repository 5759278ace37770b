//! Simulated TR-069 (CWMP) devices, for tests and load generation.
//!
//! A [`CwmpBox`] behaves like a real device, optionally with the quirks in [`Quirks`]: it sends an Inform to the edge,
//! responds to the edge's remote procedure calls, and executes the requested tasks after the session. It is an
//! independent implementation of the protocol and shares no code with the product. Its log of [`Effect`]s shows whether
//! an action was executed twice.
//!
//! ```ignore
//! let device = CwmpBox::new(Config { edge, serial: "S1".to_owned(), ..Config::default() });
//! device.session(["1 BOOT"]).await?;
//! let events = device.act().await; // restarts, if the edge has told it to
//! device.session(events).await?;
//! ```
//!
//! [`CwmpBox::run`] does all this automatically and also handles connection requests. A device has no thread and,
//! between sessions, no connection, so one process can hold tens of thousands.

mod config;
mod connection_requests;
mod data_model;
mod edge_connection;
mod login;
mod message;
mod procedures;
mod quirks;
mod run;
mod tasks;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roxmltree::Document;
use tokio::sync::{Barrier, Notify};

use self::data_model::DataModel;
use self::edge_connection::EdgeConnection;
use self::login::{Account, Challenge};
use self::message::{Message, array};
use self::procedures::Refusal;
use self::tasks::{Task, now};
use crate::process::POLL;

pub use self::config::Config;
pub use self::data_model::{Kind, Parameter};
pub use self::quirks::Quirks;

const MANUFACTURER: &str = "ACME";
const OUI: &str = "00D09E";
const PRODUCT_CLASS: &str = "Box";
/// Parameters that every Inform must contain.
const FORCED: [&str; 5] = [
    "DeviceInfo.HardwareVersion",
    "DeviceInfo.SoftwareVersion",
    "DeviceInfo.ProvisioningCode",
    "ManagementServer.ParameterKey",
    "ManagementServer.ConnectionRequestURL",
];

/// An action that a device has executed and that must not happen twice.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The device rebooted.
    Rebooted,
    /// The device performed a factory reset.
    Reset,
    /// The device downloaded a file from this URL.
    Downloaded(String),
    /// The device uploaded a file to this URL.
    Uploaded(String),
    /// The edge has set this parameter to this value.
    Set(String, String),
    /// The edge has added this row to a table.
    Added(String),
    /// The edge has deleted this row of a table.
    Deleted(String),
    /// The device installed software from this URL.
    Installed(String),
    /// The device updated the software with this UUID.
    Updated(String),
    /// The device uninstalled the software with this UUID.
    Uninstalled(String),
}

/// A reason for an Inform.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    code: &'static str,
    command_key: String,
}

impl Event {
    /// Creates an event of a command, such as `M Reboot`.
    pub fn new(code: &'static str, command_key: &str) -> Event {
        Event { code, command_key: command_key.to_owned() }
    }
}

impl From<&'static str> for Event {
    fn from(code: &'static str) -> Event {
        Event::new(code, "")
    }
}

/// The reason why a session failed.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// `ManagementServer.URL` is not an `http` URL.
    #[error("ManagementServer.URL is not a valid http URL")]
    Address,
    /// The connection failed.
    #[error(transparent)]
    Http(#[from] crate::http::Error),
    /// The edge responded with this status.
    #[error("status {0}")]
    Refused(u16),
    /// The edge violated the protocol.
    #[error("malformed message: {0}")]
    Malformed(String),
    /// The device aborted the session because of a quirk.
    #[error("the device closed the connection")]
    HungUp,
}

/// A simulated device. It has one session at a time.
#[derive(Debug)]
pub struct CwmpBox {
    habits: Quirks,
    state: Mutex<State>,
    /// Wakes [`CwmpBox::run`] when a change must be reported immediately.
    changed: Notify,
}

/// The state of a device.
#[derive(Debug)]
struct State {
    root: &'static str,
    habits: Quirks,
    /// The data model with factory defaults.
    factory: Arc<DataModel>,
    model: Arc<DataModel>,
    /// True until a session has succeeded.
    is_new: bool,
    /// Events that no successful session has reported yet.
    events: Vec<Event>,
    /// Names of changed parameters that no successful session has reported yet.
    changes: Vec<String>,
    /// Names and contents of messages that are resent in each session until the edge responds to them.
    reports: Vec<(String, String)>,
    tasks: Vec<Task>,
    effects: Vec<Effect>,
    /// The passwords of the transfers that were requested.
    transfer_passwords: Vec<String>,
    /// Number of sessions that have failed since the last successful one.
    failures: u32,
    /// Number of messages sent, used to generate their ids.
    messages: u32,
    /// The last session's challenge, for devices that reuse it.
    challenge: Option<Challenge>,
    /// The RPC that does not arrive the next time.
    lost_rpc: Option<&'static str>,
    /// See [`CwmpBox::pause_after_inform`].
    pause: Option<Arc<Barrier>>,
}

impl State {
    /// Returns the value of a parameter, named relative to the root; empty if there is none.
    fn get(&self, name: &str) -> String {
        self.model.get(&format!("{}{name}", self.root)).map(|known| known.value.clone()).unwrap_or_default()
    }

    /// Sets a parameter, named relative to the root.
    fn set(&mut self, name: &str, value: &str) {
        let name = format!("{}{name}", self.root);
        if let Some(parameter) = Arc::make_mut(&mut self.model).get_mut(&name) {
            value.clone_into(&mut parameter.value);
        }
    }

    /// Returns the content of an Inform.
    fn inform(&self) -> String {
        let habits = self.habits;
        let event = |event: &Event| {
            let code = habits.key(event.code);
            let key = habits.key(&event.command_key);
            format!("<EventStruct><EventCode>{code}</EventCode><CommandKey>{key}</CommandKey></EventStruct>")
        };
        let events: Vec<String> = self.events.iter().map(event).collect();
        let forced = FORCED.iter().map(|name| format!("{}{name}", self.root));
        let names = forced.chain(self.changes.iter().cloned());
        let values: Vec<String> = names
            .filter_map(|name| self.model.get(&name).map(|parameter| habits.value(&name, parameter)))
            .collect();
        format!(
            "<DeviceId><Manufacturer>{MANUFACTURER}</Manufacturer><OUI>{OUI}</OUI><ProductClass>{PRODUCT_CLASS}\
             </ProductClass><SerialNumber>{}</SerialNumber></DeviceId>{}<MaxEnvelopes>1</MaxEnvelopes>\
             <CurrentTime>{}</CurrentTime><RetryCount>{}</RetryCount>{}",
            message::escape(&self.get("DeviceInfo.SerialNumber")),
            array("Event", "cwmp:EventStruct", &events),
            now(),
            self.failures,
            array("ParameterList", "cwmp:ParameterValueStruct", &values)
        )
    }
}

impl CwmpBox {
    /// Creates a device, which stays passive until [`CwmpBox::run`] is called.
    pub fn new(config: Config) -> CwmpBox {
        let factory = Arc::new(config.data_model());
        let state = State {
            root: config.root,
            habits: config.habits,
            model: Arc::clone(&factory),
            factory,
            is_new: true,
            events: Vec::new(),
            changes: Vec::new(),
            reports: Vec::new(),
            tasks: Vec::new(),
            effects: Vec::new(),
            transfer_passwords: Vec::new(),
            failures: 0,
            messages: 0,
            challenge: None,
            lost_rpc: None,
            pause: None,
        };
        CwmpBox { habits: config.habits, state: Mutex::new(state), changed: Notify::new() }
    }

    /// Returns everything that the device has done, in order.
    pub fn effects(&self) -> Vec<Effect> {
        self.state.lock().effects.clone()
    }

    /// Returns the password of each transfer that was requested, in order.
    pub fn transfer_passwords(&self) -> Vec<String> {
        self.state.lock().transfer_passwords.clone()
    }

    /// Waits until the effects satisfy `enough`.
    ///
    /// # Errors
    /// The wait times out. The error contains the effects so far.
    pub async fn wait(
        &self,
        within: Duration,
        enough: impl Fn(&[Effect]) -> bool,
    ) -> Result<Vec<Effect>, Vec<Effect>> {
        let until = tokio::time::Instant::now() + within;
        loop {
            let effects = self.effects();
            if enough(&effects) {
                return Ok(effects);
            }
            if tokio::time::Instant::now() > until {
                return Err(effects);
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Returns the value of a parameter by its full name.
    pub fn value(&self, name: &str) -> Option<String> {
        self.state.lock().model.get(name).map(|parameter| parameter.value.clone())
    }

    /// Changes a parameter locally, as the device's user or environment would. The next Inform reports the change if
    /// the edge has enabled notifications for the parameter.
    pub fn change(&self, name: &str, value: &str) {
        let mut state = self.state.lock();
        let Some(parameter) = Arc::make_mut(&mut state.model).get_mut(name) else { return };
        value.clone_into(&mut parameter.value);
        let notification = parameter.notification;
        if notification > 0 {
            state.changes.push(name.to_owned());
            state.events.push("4 VALUE CHANGE".into());
        }
        if notification == 2 {
            self.changed.notify_one();
        }
    }

    /// Makes the connection break before the next RPC with this name arrives.
    pub fn lose(&self, rpc: &'static str) {
        self.state.lock().lost_rpc = Some(rpc);
    }

    /// Makes the next session wait twice at a barrier after its Inform, so that a test can act in between.
    pub fn pause_after_inform(&self) -> Arc<Barrier> {
        Arc::clone(self.state.lock().pause.insert(Arc::new(Barrier::new(2))))
    }

    /// Adds a message, such as `Kicked`, that the device sends in each session until the edge responds to it.
    pub fn add_report(&self, name: &str, content: &str) {
        self.state.lock().reports.push((name.to_owned(), content.to_owned()));
    }

    /// Sends an Inform with these events and any that earlier sessions failed to report, then responds to RPCs until
    /// the edge has no more. Returns the names of the RPCs.
    ///
    /// # Errors
    /// The session failed; the device keeps the unreported events and changes.
    pub async fn session<E: Into<Event>>(
        &self,
        events: impl IntoIterator<Item = E>,
    ) -> Result<Vec<String>, SessionError> {
        let (events, changes) = {
            let mut state = self.state.lock();
            for event in events.into_iter().map(Into::into) {
                if !state.events.contains(&event) {
                    state.events.push(event);
                }
            }
            (state.events.len(), state.changes.len())
        };
        let result = self.run_session().await;
        let mut state = self.state.lock();
        if result.is_ok() {
            state.events.drain(..events);
            state.changes.drain(..changes);
            (state.failures, state.is_new) = (0, false);
        } else {
            state.failures += 1;
        }
        result
    }

    async fn run_session(&self) -> Result<Vec<String>, SessionError> {
        let mut edge = self.connect()?;
        let mut question = self.inform(&mut edge).await?;
        if self.habits.second_inform && !question.is_empty() {
            edge = self.connect()?;
            question = self.inform(&mut edge).await?;
        }
        let mut rpc_names = Vec::new();
        while !question.is_empty() {
            let (name, answer) = self.answer(&question)?;
            question = edge.post(&answer).await?;
            let is_restart = matches!(name.as_str(), "Reboot" | "FactoryReset");
            rpc_names.push(name);
            if is_restart && self.habits.restarts_at_once {
                break;
            }
        }
        if self.habits.old_nonce {
            self.state.lock().challenge = edge.challenge;
        }
        Ok(rpc_names)
    }

    fn connect(&self) -> Result<EdgeConnection, SessionError> {
        let state = self.state.lock();
        let account = Account {
            user: state.get("ManagementServer.Username"),
            password: state.get("ManagementServer.Password"),
        };
        let url = state.get("ManagementServer.URL");
        EdgeConnection::new(&url, account, self.habits, state.challenge.clone())
    }

    /// Starts a session and sends the Inform and all pending reports. Returns the edge's first RPC; empty if there is
    /// none.
    async fn inform(&self, edge: &mut EdgeConnection) -> Result<String, SessionError> {
        if self.habits.empty_request_first {
            match edge.post("").await {
                Ok(_) | Err(SessionError::Refused(401)) => {}
                Err(error) => return Err(error),
            }
        }
        let inform = self.state.lock().inform();
        self.ask(edge, "Inform", &inform).await?;
        let pause = self.state.lock().pause.take();
        if let Some(barrier) = pause {
            barrier.wait().await;
            barrier.wait().await;
        }
        loop {
            let report = self.state.lock().reports.first().cloned();
            let Some((name, content)) = report else { break };
            self.ask(edge, &name, &content).await?;
            self.state.lock().reports.remove(0);
        }
        edge.post("").await
    }

    /// Sends a device request and checks the edge's response.
    async fn ask(&self, edge: &mut EdgeConnection, name: &str, content: &str) -> Result<(), SessionError> {
        let id = {
            let mut state = self.state.lock();
            state.messages += 1;
            state.messages.to_string()
        };
        let response = edge.post(&self.habits.message(&id, name, content)).await?;
        let document = self.parse(&response)?;
        let response = Message::read(&document).map_err(malformed)?;
        if response.name == "Fault" {
            let fault = response.element.descendants().find(|part| part.has_tag_name("FaultCode"));
            let code = fault.and_then(|code| code.text()).unwrap_or_default();
            return Err(malformed(&format!("the response to {name} is fault {code}")));
        }
        if response.name != format!("{name}Response") {
            return Err(malformed(&format!("unexpected response to {name}: {}", response.name)));
        }
        if response.id.trim() != id && !self.habits.no_id {
            return Err(malformed(&format!("the response to {name} has a different id")));
        }
        Ok(())
    }

    fn parse<'a>(&self, text: &'a str) -> Result<Document<'a>, SessionError> {
        if self.habits.hangs_up_at_declaration && text.starts_with("<?xml") {
            return Err(SessionError::HungUp);
        }
        Document::parse(text).map_err(|error| malformed(&error.to_string()))
    }

    /// Handles an RPC, and returns its name and the response.
    fn answer(&self, question: &str) -> Result<(String, String), SessionError> {
        let document = self.parse(question)?;
        let question = Message::read(&document).map_err(malformed)?;
        let habits = self.habits;
        let response = match self.state.lock().answer(&question) {
            Ok(content) => habits.message(question.id, &format!("{}Response", question.name), &content),
            Err(Refusal::Fault(fault)) => habits.message(question.id, "Fault", &habits.fault(&fault)),
            Err(Refusal::EmptyRequest) => String::new(),
            Err(Refusal::HangUp) => return Err(SessionError::HungUp),
        };
        Ok((question.name.to_owned(), response))
    }
}

fn malformed(what: &str) -> SessionError {
    SessionError::Malformed(what.to_owned())
}
