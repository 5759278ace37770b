//! A scenario: clients and the steps that they take, independent of a server. It prints as a script.
//!
//! In topics and filters, [`TOKEN`] stands for a name that is unique to each run of a scenario.

use std::fmt;

use crate::malformed::Violation;
use crate::packet::{Kind, Message, Version};
use crate::wire::{Property, quoted};

pub(crate) const TOKEN: &str = "@";

/// A session or message expiry interval in seconds that ends during a scenario.
pub(crate) const SHORT_EXPIRY: u32 = 1;
/// A will delay in seconds that ends during a scenario.
pub(crate) const SHORT_DELAY: u32 = 2;
/// An interval in seconds that outlasts every scenario.
pub(crate) const LONG: u32 = 3600;
/// The Maximum Packet Size of a client that has one. Generated messages are either much smaller or larger.
pub(crate) const PACKET_SIZE_MAX: u32 = 1000;
/// Banyan's window for a client without a Receive Maximum: the default of `mqtt.in_flight_max`.
pub(crate) const WINDOW: u16 = 100;
/// The number of messages in an [`Action::Burst`]. It stays below the server's Receive Maximum, and two fill a window.
pub(crate) const BURST: u16 = WINDOW / 2 + 2;

#[derive(Clone)]
pub(crate) struct Scenario {
    pub(crate) clients: Vec<Profile>,
    pub(crate) steps: Vec<Step>,
}

/// The settings that are the same for all connections of a client.
#[derive(Clone, Copy)]
pub(crate) struct Profile {
    pub(crate) version: Version,
    /// The client acknowledges a message only in an [`Action::Acknowledge`], and never as a member of a group.
    pub(crate) is_manual: bool,
    /// The client may receive more than [`WINDOW`] messages without acknowledging them.
    pub(crate) fills_window: bool,
    pub(crate) receive_maximum: Option<u16>,
    pub(crate) has_size_limit: bool,
    /// The client sends an empty client ID.
    pub(crate) is_anonymous: bool,
}

impl Profile {
    pub(crate) fn plain(version: Version) -> Profile {
        Profile {
            version,
            is_manual: false,
            fills_window: false,
            receive_maximum: None,
            has_size_limit: false,
            is_anonymous: false,
        }
    }

    /// Returns the maximum number of unacknowledged messages, if a scenario can reach it.
    pub(crate) fn window(&self) -> Option<u16> {
        self.receive_maximum.or(self.fills_window.then_some(WINDOW))
    }

    /// Returns true if messages for the client can wait at the server from one step to the next.
    pub(crate) fn can_block(&self) -> bool {
        self.is_manual && self.window().is_some()
    }
}

#[derive(Clone)]
pub(crate) struct Step {
    pub(crate) client: usize,
    pub(crate) action: Action,
}

#[derive(Clone)]
pub(crate) enum Action {
    /// Connects, or takes over the client's connection. The birth message follows CONNECT in the same write.
    Connect { connect: Connect, birth: Option<Message> },
    /// Sends packets in one write.
    Send(Vec<Request>),
    /// Publishes a message with QoS 2 and repeats a part of the exchange.
    Retry(Message, Retry),
    /// Publishes [`BURST`] messages with QoS 1 in one write. Their payloads are this one followed by a number.
    Burst(Message),
    /// Sends this acknowledgement for a selection of the messages that need it. If none does, selects from all messages,
    /// and sends their next acknowledgements.
    Acknowledge(Kind, Selection),
    /// Ends the connection, and waits for the short timers that this starts.
    Close(Ending),
    /// Loses the connection, resumes the session within the will delay, and waits until the delay has passed.
    Interrupt,
    /// Opens an additional connection with a first packet that the server must reject.
    Reject(&'static Violation),
    /// Sends itself a message through the subtree of this first level, which flushes out unexpected messages.
    Marker(String),
}

/// A choice among a client's unacknowledged messages.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Selection {
    Oldest,
    Middle,
    Newest,
    /// All except the oldest, starting with the newest.
    AllButOldest,
}

#[derive(Clone)]
pub(crate) struct Connect {
    pub(crate) edge: usize,
    pub(crate) clean: bool,
    /// The Session Expiry Interval. Before MQTT 5, it is 0 for a clean session and `u32::MAX` for any other.
    pub(crate) expiry: u32,
    pub(crate) will: Option<Message>,
    pub(crate) will_delay: u32,
    /// Properties that do not change which messages the client receives.
    pub(crate) properties: Vec<Property>,
}

impl Connect {
    /// Returns the seconds from the end of the connection to the publication of its will.
    pub(crate) fn will_wait(&self) -> u32 {
        self.will_delay.min(self.expiry)
    }

    pub(crate) fn has_short_timer(&self) -> bool {
        self.expiry == SHORT_EXPIRY || self.will_wait() == SHORT_DELAY
    }
}

#[derive(Clone)]
pub(crate) enum Request {
    /// A PUBLISH. With an alias, the topic is omitted if the connection has already set that alias to it.
    Publish {
        message: Message,
        alias: Option<u16>,
    },
    Subscribe {
        filters: Vec<Filter>,
        identifier: Option<u32>,
    },
    Unsubscribe(Vec<String>),
}

/// A topic filter with its subscription options.
#[derive(Clone, Default)]
pub(crate) struct Filter {
    pub(crate) text: String,
    pub(crate) qos: u8,
    pub(crate) no_local: bool,
    pub(crate) retain_as_published: bool,
    pub(crate) retain_handling: u8,
}

impl Filter {
    pub(crate) fn options(&self) -> u8 {
        self.qos
            | u8::from(self.no_local) << 2
            | u8::from(self.retain_as_published) << 3
            | self.retain_handling << 4
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.text.starts_with("$share/")
    }

    pub(crate) fn matches(&self, topic: &str) -> bool {
        let mut patterns = self.text.split('/').skip(if self.is_shared() { 2 } else { 0 }).peekable();
        if topic.starts_with('$') && matches!(patterns.peek(), Some(&"+" | &"#")) {
            return false;
        }
        let mut levels = topic.split('/');
        loop {
            match (patterns.next(), levels.next()) {
                (Some("#"), _) | (None, None) => return true,
                (Some(pattern), Some(level)) if pattern == "+" || pattern == level => {}
                _ => return false,
            }
        }
    }
}

/// The packet of a QoS 2 exchange that is sent twice.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Retry {
    Publish,
    PublishAfterReconnect,
    Release,
    /// The first PUBREL is lost with the connection.
    ReleaseAfterReconnect,
}

#[derive(Clone, Copy)]
pub(crate) enum Ending {
    Disconnect,
    /// DISCONNECT with reason code 0x04.
    DisconnectWithWill,
    /// DISCONNECT with a Session Expiry Interval of 0.
    DisconnectAndExpire,
    /// The client closes its socket.
    Fin,
    /// The client resets the TCP connection.
    Reset,
    /// The client sends a packet for which the server must close the connection.
    Violation(&'static Violation),
    /// The client sends this acknowledgement for the oldest message for which it is wrong, or else closes its socket.
    WrongAcknowledgement(Kind),
}

impl Ending {
    pub(crate) fn keeps_will(self) -> bool {
        !matches!(self, Ending::Disconnect | Ending::DisconnectAndExpire)
    }
}

/// Returns the name of the subtree in which Banyan stores a topic: a one-level topic, or a first level with its slash.
pub(crate) fn subtree(topic: &str) -> &str {
    topic.split_inclusive('/').next().unwrap_or_default()
}

/// Returns true if no other message of a scenario has this payload.
pub(crate) fn is_unique(payload: &[u8]) -> bool {
    payload.starts_with(b"m")
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (client, profile) in self.clients.iter().enumerate() {
            if self.steps.iter().any(|step| step.client == client) {
                writeln!(f, "     c{client} is {profile}")?;
            }
        }
        (1..)
            .zip(&self.steps)
            .try_for_each(|(number, step)| writeln!(f, "{number:3}. c{} {}", step.client, step.action))
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.version)?;
        if let Some(maximum) = self.receive_maximum {
            write!(f, " receive-maximum={maximum}")?;
        }
        if self.has_size_limit {
            write!(f, " maximum-packet-size={PACKET_SIZE_MAX}")?;
        }
        f.write_str(if self.is_manual { ", withholds acknowledgements" } else { "" })?;
        f.write_str(if self.fills_window { ", may fill its window" } else { "" })?;
        f.write_str(if self.is_anonymous { ", has an empty client ID" } else { "" })
    }
}

/// Starts another line of a step.
const CONTINUATION: &str = "\n        + ";

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Action::Connect { connect, birth } => {
                write!(f, "{connect}")?;
                birth.iter().try_for_each(|birth| write!(f, "{CONTINUATION}PUBLISH {birth}"))
            }
            Action::Send(requests) => {
                f.write_str(&requests.iter().map(Request::to_string).collect::<Vec<_>>().join(CONTINUATION))
            }
            Action::Retry(message, retry) => write!(f, "PUBLISH {message}, with the retry {retry:?}"),
            Action::Burst(message) => write!(f, "PUBLISH {message}, {BURST} times with numbered payloads"),
            Action::Acknowledge(kind, selection) => {
                write!(f, "sends {kind}, or else any next acknowledgement, for {selection:?}")
            }
            Action::Close(Ending::Disconnect) => f.write_str("DISCONNECT"),
            Action::Close(Ending::DisconnectWithWill) => f.write_str("DISCONNECT 0x04"),
            Action::Close(Ending::DisconnectAndExpire) => f.write_str("DISCONNECT session-expiry=0"),
            Action::Close(Ending::Fin) => f.write_str("closes its socket"),
            Action::Close(Ending::Reset) => f.write_str("resets its connection"),
            Action::Close(Ending::Violation(violation)) => write!(f, "sends {}", violation.name),
            Action::Close(Ending::WrongAcknowledgement(kind)) => {
                write!(f, "sends {kind} for a message that needs another type, or else closes its socket")
            }
            Action::Interrupt => f.write_str("closes its socket, resumes at the other edge, and waits"),
            Action::Reject(violation) => write!(f, "opens another connection with {}", violation.name),
            Action::Marker(level) => write!(f, "sends itself a marker below {}", quoted(level)),
        }
    }
}

impl fmt::Display for Connect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CONNECT edge={} clean={} session-expiry={}", self.edge, self.clean, self.expiry)?;
        self.properties.iter().try_for_each(|property| write!(f, " {property}"))?;
        self.will.iter().try_for_each(|will| write!(f, " will=({will} will-delay={})", self.will_delay))
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Request::Publish { message, alias } => {
                write!(f, "PUBLISH {message}")?;
                alias.iter().try_for_each(|alias| write!(f, " topic-alias={alias}"))
            }
            Request::Subscribe { filters, identifier } => {
                f.write_str("SUBSCRIBE")?;
                identifier.iter().try_for_each(|identifier| write!(f, " subscription-id={identifier}"))?;
                filters.iter().try_for_each(|filter| write!(f, " {filter}"))
            }
            Request::Unsubscribe(filters) => {
                f.write_str("UNSUBSCRIBE")?;
                filters.iter().try_for_each(|filter| write!(f, " {}", quoted(filter)))
            }
        }
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} qos={}", quoted(&self.text), self.qos)?;
        if self.retain_handling != 0 {
            write!(f, " retain-handling={}", self.retain_handling)?;
        }
        f.write_str(if self.no_local { " no-local" } else { "" })?;
        f.write_str(if self.retain_as_published { " retain-as-published" } else { "" })
    }
}
