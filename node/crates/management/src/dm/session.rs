//! One device session. The device authenticates and sends its reports, then receives commands until none are left.
//!
//! Each sent command gets exactly one result, from [`Report::answers`] or from [`Session::end`]. A command is either
//! included in the reply that it was passed for, or listed in [`Reply::unsent`]. The session resends commands only if
//! the device rejected them together with the server's credentials, because they have then not run.
//!
//! With any scheme other than [`Scheme::Hmac`], later messages are not authenticated. The caller must then look up the
//! session by something that another client does not have: the connection, or a secret number in the URI
//! ([`Session::with_query`]).

use super::{
    element::Element,
    login::{Account, Challenge, Scheme, secret},
    message::{Item, Object, Request, write},
};
use crate::login::Nonces;
use std::mem::take;

/// Maximum size of a message in either direction, in bytes. The device may specify a lower limit.
const MESSAGE_MAX: usize = 64 * 1024;
/// Maximum total size of the values received between two replies with commands, in bytes. This also limits a single
/// value.
const VALUES_MAX: usize = 4 * 1024 * 1024;
/// Maximum number of messages in one session. A device that sends more is stuck in a loop.
const MESSAGES_MAX: u32 = 1_000;
/// Upper bound for the bytes needed by a command's number, the tags around its value, and the end of the message.
const TAGS_MAX: usize = 50;

const OK: u16 = 200;
const LOGGED_IN: u16 = 212;
const CHUNK_ACCEPTED: u16 = 213;
const WRONG_CREDENTIALS: u16 = 401;
const NOT_ALLOWED: u16 = 405;
const NO_CREDENTIALS: u16 = 407;
const WRONG_SIZE: u16 = 424;

const NEXT_MESSAGE: u16 = 1222;
const ABORT: u16 = 1223;
const PART_MISSING: u16 = 1225;
const GENERIC_ALERT: u16 = 1226;

/// The caller's identifier for a command.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CommandId(pub u64);

/// A command for a device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Command {
    /// The identifier that the command's result refers to.
    pub id: CommandId,
    /// The kind of command.
    pub operation: Operation,
    /// The target node and its value.
    pub item: Item,
    /// A string that the device echoes when it reports the result of an `Exec`; may be empty.
    pub correlator: String,
}

/// The kind of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Operation {
    Get,
    Replace,
    Add,
    Delete,
    Exec,
}

impl Operation {
    fn name(self) -> &'static str {
        match self {
            Operation::Get => "Get",
            Operation::Replace => "Replace",
            Operation::Add => "Add",
            Operation::Delete => "Delete",
            Operation::Exec => "Exec",
        }
    }
}

/// The content of a device's message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// The values of `./DevInfo`, which the device sends at the start of a session.
    pub device_info: Vec<Item>,
    /// The results of commands.
    pub answers: Vec<Answer>,
    /// Generic alerts. The reply acknowledges them, so the device does not send them again.
    pub alerts: Vec<Alert>,
}

/// The result of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Answer {
    /// The command.
    pub id: CommandId,
    /// The device's last status for the command; `None` if it sent none, so the command may or may not have run.
    pub status: Option<u16>,
    /// The values that a `Get` requested.
    pub items: Vec<Item>,
}

/// A generic alert: the result of an `Exec`, or an event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Alert {
    /// The correlator of the `Exec`; empty for an event.
    pub correlator: String,
    /// The source, the type and the data.
    pub item: Item,
}

/// A message from the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// The content type.
    pub media_type: &'static str,
    /// The HTTP header `x-syncml-hmac`.
    pub hmac: Option<String>,
    /// The encoded message.
    pub body: Vec<u8>,
    /// Commands that the message does not include.
    pub unsent: Vec<(CommandId, UnsentReason)>,
    /// True if this is the session's last message, so the session can be dropped.
    pub is_last: bool,
}

/// Reason why a command was not sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnsentReason {
    /// The device has not finished sending, or the message was full. The command may be passed again.
    Later,
    /// The device does not accept values of this size.
    TooLarge,
}

/// A session from its first message to its end.
pub struct Session {
    account: Account,
    /// The scheme with which the device authenticated.
    login: Option<Scheme>,
    /// The device's latest challenge to the server.
    challenge: Challenge,
    /// True if the device needs no more credentials in this session.
    is_accepted: bool,
    /// Number of consecutive times that the device rejected the server's credentials.
    refusals: u32,
    /// Number of consecutive messages that failed authentication, and the reason for the latest failure.
    failed_logins: u32,
    login_failure: LoginFailure,
    /// The latest request, without its body, and the reply to it.
    request: Request,
    reply: Option<Reply>,
    is_repeated: bool,
    turn: Turn,
    /// Number of the server's latest message, and of the latest command in it.
    message: u32,
    command: u32,
    /// Statuses and alerts for the next reply.
    parts: Vec<Element>,
    /// Commands that the session itself sends with the next reply.
    queue: Vec<Delivery>,
    deliveries: Vec<Delivery>,
    /// An incomplete chunked value, and the total size of the values received since the last commands.
    object: Option<Object>,
    received_bytes: usize,
    /// The device's size limits.
    message_max: usize,
    object_max: usize,
    /// URI for the device's next messages; empty to keep the current one.
    reply_address: String,
}

/// Reason why a message failed authentication.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LoginFailure {
    None,
    NoPassword,
    /// The password was correct, but the scheme is too weak to hide it from eavesdroppers.
    Readable,
    /// The hash is wrong, possibly only because the nonce was stale.
    WrongHash,
    WrongPassword,
}

/// The side that may send commands now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Turn {
    /// Neither side, because the device is not authenticated.
    Login,
    /// The device has not finished sending.
    Device,
    Server,
    /// Neither side, because the device has ended the session.
    Ended,
    /// Neither side, because the server is aborting the session.
    Abort,
}

/// A command in flight.
struct Delivery {
    command: Command,
    /// Numbers of the message and of the command in it, which the device refers to.
    reference: (u32, u32),
    /// Number of bytes of the value that have been sent.
    offset: usize,
    status: Option<u16>,
    items: Vec<Item>,
}

impl Delivery {
    fn new(command: Command) -> Delivery {
        Delivery { command, reference: (0, 0), offset: 0, status: None, items: Vec::new() }
    }

    fn is_partial(&self) -> bool {
        self.offset < self.command.item.data.len()
    }

    fn answer(self) -> Answer {
        let status = self.status.filter(|status| *status != CHUNK_ACCEPTED);
        Answer { id: self.command.id, status, items: self.items }
    }
}

impl Session {
    /// Starts a session with its first message. `now` is the Unix time in seconds.
    pub fn begin(account: Account, request: Request, nonces: &Nonces, now: u64) -> (Session, Report) {
        let scheme = account.weakest.max(Scheme::Md5);
        let mut session = Session {
            challenge: Challenge { scheme, nonce: account.next_nonce.clone() },
            account,
            login: None,
            is_accepted: false,
            refusals: 0,
            failed_logins: 0,
            login_failure: LoginFailure::None,
            request,
            reply: None,
            is_repeated: false,
            turn: Turn::Login,
            message: 0,
            command: 0,
            parts: Vec::new(),
            queue: Vec::new(),
            deliveries: Vec::new(),
            object: None,
            received_bytes: 0,
            message_max: MESSAGE_MAX,
            object_max: VALUES_MAX,
            reply_address: String::new(),
        };
        let report = session.read(nonces, now);
        (session, report)
    }

    /// Makes the device send its next messages to the server's URI with this query, which identifies the session.
    #[must_use]
    pub fn with_query(self, query: &str) -> Session {
        let address = self.request.header.text("Target/LocURI");
        let mark = if address.contains('?') { '&' } else { '?' };
        let is_address = address.starts_with("http");
        let reply_address = if is_address { format!("{address}{mark}{query}") } else { String::new() };
        Session { reply_address, ..self }
    }

    /// Returns true for the next message of this session, and for a retransmission of the latest one. Any other message
    /// starts a new session, even if it has the same session identifier.
    pub fn expects(&self, request: &Request) -> bool {
        request.hash == self.request.hash || self.precedes(request)
    }

    /// Returns true for a later message of this session.
    pub fn precedes(&self, request: &Request) -> bool {
        let of = |request: &Request| (request.device(), request.session());
        request.id > self.request.id && of(request) == of(&self.request)
    }

    /// Processes the device's next message.
    pub fn receive(&mut self, request: Request, nonces: &Nonces, now: u64) -> Report {
        self.is_repeated = request.hash == self.request.hash && self.reply.is_some();
        if self.is_repeated {
            return Report::default();
        }
        self.request = request;
        self.read(nonces, now)
    }

    /// Replaces the password of both sides, for a device that has several passwords and has not authenticated yet.
    pub fn set_password(&mut self, user: &str, password: &str) {
        self.account.device_secret = secret(user, password);
        password.clone_into(&mut self.account.server_password);
    }

    /// Returns true if the device has authenticated.
    pub fn is_logged_in(&self) -> bool {
        self.login.is_some()
    }

    /// Returns the number of consecutive messages that failed authentication, and the reason. A single failure is
    /// reported only if a different nonce could not have helped, because a session may legitimately start by fetching
    /// the nonce.
    pub fn failed_logins(&self) -> Option<(u32, &'static str)> {
        let why = match self.login_failure {
            LoginFailure::None => return None,
            LoginFailure::NoPassword => "the device sends no password",
            LoginFailure::Readable => "the device sends its password in plain text, which requires TLS",
            LoginFailure::WrongHash | LoginFailure::WrongPassword => "wrong password",
        };
        let is_certain = self.failed_logins > 1 || self.login_failure == LoginFailure::WrongPassword;
        is_certain.then_some((self.failed_logins, why))
    }

    /// Returns the nonce that the device expects next, for [`Account::next_nonce`].
    pub fn next_nonce(&self) -> &str {
        &self.challenge.nonce
    }

    /// Closes an abandoned session, and returns the results of the outstanding commands.
    pub fn end(&mut self) -> Vec<Answer> {
        self.settle(false)
    }

    fn read(&mut self, nonces: &Nonces, now: u64) -> Report {
        let mut report = Report::default();
        let body = take(&mut self.request.body);
        let header = &self.request.header;
        let limit = |path, max: usize| header.number(path).map(|limit: usize| limit.min(max));
        self.message_max = limit("Meta/MaxMsgSize", MESSAGE_MAX).unwrap_or(self.message_max);
        self.object_max = limit("Meta/MaxObjSize", usize::MAX).unwrap_or(self.object_max);
        self.command = 0;
        self.parts.clear();

        let login = self.log_in(nonces, now);
        let mut is_final = false;
        let mut is_ended = false;
        for part in &body.children {
            let status = match part.name.as_str() {
                "Status" | "Results" | "Final" if self.login.is_none() => None,
                _ if self.login.is_none() => Some(login),
                "Status" => {
                    self.read_status(part);
                    None
                }
                "Results" => self.read_results(part),
                "Replace" => {
                    let (items, status) = self.read_items(part);
                    report.device_info.extend(items);
                    Some(status)
                }
                "Alert" if part.number("Data") == Some(GENERIC_ALERT) => {
                    let (items, status) = self.read_items(part);
                    let alert = |item| Alert { correlator: part.text("Correlator"), item };
                    report.alerts.extend(items.into_iter().map(alert));
                    Some(status)
                }
                "Alert" => {
                    is_ended |= part.number("Data") == Some(ABORT);
                    Some(OK)
                }
                "Final" => {
                    is_final = true;
                    None
                }
                _ => Some(NOT_ALLOWED),
            };
            if let Some(status) = status {
                self.confirm(part, status);
            }
        }

        let is_partial = self.deliveries.iter().any(Delivery::is_partial);
        self.turn = if self.login.is_none() {
            Turn::Login
        } else if is_ended || self.refusals > 1 {
            Turn::Ended
        } else if self.received_bytes > VALUES_MAX || self.message >= MESSAGES_MAX {
            Turn::Abort
        } else if is_final || is_partial {
            Turn::Server
        } else {
            Turn::Device
        };
        match self.turn {
            Turn::Server
                if is_partial
                    && self.deliveries.iter().all(|delivery| delivery.status == Some(CHUNK_ACCEPTED)) =>
            {
                self.queue = take(&mut self.deliveries);
            }
            Turn::Server => report.answers = self.settle(true),
            Turn::Ended | Turn::Abort => report.answers = self.settle(false),
            Turn::Login | Turn::Device => {}
        }
        report
    }

    /// Checks the device's credentials, acknowledges the message header, and returns the status.
    fn log_in(&mut self, nonces: &Nonces, now: u64) -> u16 {
        let Request { credentials, hash, header, .. } = &self.request;
        let status = match (credentials, self.login) {
            // Only HMAC is checked on every message. The other schemes authenticate once per session.
            (Some(given), login) if login.is_none() || given.scheme == Scheme::Hmac => {
                let is_right = given.prove(&self.account.device_secret, hash, nonces, now);
                let is_good = is_right && given.scheme >= self.account.weakest;
                self.login = is_good.then_some(given.scheme);
                self.login_failure = match given.scheme {
                    _ if is_good => LoginFailure::None,
                    _ if is_right => LoginFailure::Readable,
                    Scheme::Basic => LoginFailure::WrongPassword,
                    Scheme::Md5 | Scheme::Hmac => LoginFailure::WrongHash,
                };
                match given.scheme {
                    _ if !is_good => WRONG_CREDENTIALS,
                    Scheme::Hmac => OK,
                    _ => LOGGED_IN,
                }
            }
            (_, Some(Scheme::Basic | Scheme::Md5)) => OK,
            _ => {
                self.login = None;
                self.login_failure = LoginFailure::NoPassword;
                NO_CREDENTIALS
            }
        };
        self.failed_logins = if self.login.is_none() { self.failed_logins + 1 } else { 0 };
        let scheme = match self.login {
            None => Some(self.account.weakest.max(Scheme::Md5)),
            Some(Scheme::Md5) => Some(Scheme::Md5).filter(|_| status == LOGGED_IN),
            other => other.filter(|scheme| *scheme == Scheme::Hmac),
        };
        let mut parts = vec![
            Element::leaf("MsgRef", self.request.id.to_string()),
            Element::leaf("CmdRef", "0"),
            Element::leaf("Cmd", "SyncHdr"),
            Element::leaf("TargetRef", header.text("Target/LocURI")),
            Element::leaf("SourceRef", header.text("Source/LocURI")),
        ];
        parts.extend(scheme.map(|scheme| Challenge::new(scheme, nonces, now).write()));
        parts.push(Element::leaf("Data", status.to_string()));
        self.push("Status", parts);
        status
    }

    /// Adds a command to the next reply, with the next number.
    fn push(&mut self, name: &str, children: Vec<Element>) {
        self.command += 1;
        let id = Element::leaf("CmdID", self.command.to_string());
        self.parts.push(Element::branch(name, [vec![id], children].concat()));
    }

    /// Adds the status for a device's command, unless the device specified `NoResp`.
    fn confirm(&mut self, part: &Element, status: u16) {
        if part.at("NoResp").is_some() || self.request.header.at("NoResp").is_some() {
            return;
        }
        self.push(
            "Status",
            vec![
                Element::leaf("MsgRef", self.request.id.to_string()),
                Element::leaf("CmdRef", part.text("CmdID")),
                Element::leaf("Cmd", &part.name),
                Element::leaf("Data", status.to_string()),
            ],
        );
    }

    fn alert(&mut self, code: u16, uri: Option<&str>) {
        let mut parts = vec![Element::leaf("Data", code.to_string())];
        let source = |uri| Element::branch("Source", [Element::leaf("LocURI", uri)]);
        parts.extend(uri.map(|uri| Element::branch("Item", [source(uri)])));
        self.push("Alert", parts);
    }

    /// Returns the delivery that a status or a result refers to.
    fn delivery(&mut self, part: &Element) -> Option<&mut Delivery> {
        let command = part.number::<u32>("CmdRef")?;
        // By the standard, a missing MsgRef refers to the first message. Some devices never send it, and commands from
        // several messages are rarely outstanding together, so it matches any message.
        let message = match part.at("MsgRef") {
            Some(_) => Some(part.number::<u32>("MsgRef")?),
            None => None,
        };
        let is_meant = |delivery: &&mut Delivery| {
            delivery.reference.1 == command && message.is_none_or(|message| delivery.reference.0 == message)
        };
        self.deliveries.iter_mut().find(is_meant)
    }

    fn read_status(&mut self, part: &Element) {
        let Some(status) = part.number::<u16>("Data") else { return };
        if part.text("CmdRef") != "0" {
            // Below 200, the command is still running. A size mismatch that the server detected takes precedence over
            // the device's status.
            if let Some(delivery) =
                self.delivery(part).filter(|delivery| status >= OK && delivery.status != Some(WRONG_SIZE))
            {
                delivery.status = Some(status);
            }
            return;
        }
        let weakest = self.account.weakest;
        if let Some(challenge) = Challenge::read(part).filter(|challenge| challenge.scheme >= weakest) {
            self.challenge = challenge;
        }
        self.is_accepted |= status == LOGGED_IN;
        // Credentials are sent only with commands, so a challenge to a message without commands is not a failure.
        let is_refused = matches!(status, WRONG_CREDENTIALS | NO_CREDENTIALS) && !self.deliveries.is_empty();
        self.refusals = if is_refused { self.refusals + 1 } else { 0 };
    }

    /// Processes a Results command, which is acknowledged only if it is incomplete.
    fn read_results(&mut self, part: &Element) -> Option<u16> {
        let (items, status) = self.read_items(part);
        if let Some(delivery) = self.delivery(part) {
            delivery.items.extend(items);
            delivery.status = if status == WRONG_SIZE { Some(status) } else { delivery.status };
        }
        Some(status).filter(|status| *status != OK)
    }

    /// Returns the complete items, and the status for the command that contains them.
    fn read_items(&mut self, part: &Element) -> (Vec<Item>, u16) {
        let mut items = Vec::new();
        let mut status = OK;
        for item in part.children.iter().filter(|child| child.name == "Item") {
            let mut object = Object::read(part, item);
            self.received_bytes += object.data.len();
            match self.object.take() {
                Some(mut begun) if object.uri.is_empty() || object.uri == begun.uri => {
                    begun.append(&object);
                    object = begun;
                }
                Some(begun) => self.alert(PART_MISSING, Some(&begun.uri)),
                None => {}
            }
            if item.at("MoreData").is_some() {
                status = CHUNK_ACCEPTED;
                self.object = Some(object);
            } else if let Some(item) = object.finish() {
                items.push(item);
            } else {
                status = WRONG_SIZE;
            }
        }
        (items, status)
    }

    /// Returns the results of all sent commands, except those that are queued for a retry with other credentials.
    fn settle(&mut self, may_repeat: bool) -> Vec<Answer> {
        (self.object, self.received_bytes) = (None, 0);
        let all = take(&mut self.queue).into_iter().chain(take(&mut self.deliveries));
        let is_refused =
            |delivery: &Delivery| matches!(delivery.status, Some(WRONG_CREDENTIALS | NO_CREDENTIALS));
        let (to_repeat, to_answer): (Vec<_>, Vec<_>) =
            all.partition(|delivery| may_repeat && self.refusals == 1 && is_refused(delivery));
        self.queue = to_repeat.into_iter().map(|delivery| Delivery { offset: 0, ..delivery }).collect();
        to_answer.into_iter().map(Delivery::answer).collect()
    }

    /// Returns the reply to the latest message, with these commands in this order. A reply without commands ends the
    /// session.
    pub fn reply(&mut self, commands: Vec<Command>) -> Reply {
        if let Some(reply) = self.reply.as_ref().filter(|_| self.is_repeated) {
            let unsent = commands.iter().map(|command| (command.id, UnsentReason::Later)).collect();
            return Reply { unsent, ..reply.clone() };
        }
        self.message += 1;
        match self.turn {
            Turn::Device => self.alert(NEXT_MESSAGE, None),
            Turn::Abort => self.alert(ABORT, None),
            Turn::Login | Turn::Server | Turn::Ended => {}
        }
        let unsent = self.send(commands);

        let is_partial = self.deliveries.iter().any(Delivery::is_partial);
        if self.turn != Turn::Device && !is_partial {
            self.parts.push(Element::leaf("Final", ""));
        }
        let has_commands = self.turn == Turn::Server && !self.deliveries.is_empty();
        let parts = take(&mut self.parts);
        let body = write(self.request.media_type, &self.envelope(parts, has_commands));
        let reply = Reply {
            media_type: self.request.media_type,
            hmac: self.login.and_then(|_| self.challenge.hmac(&self.account, &body)),
            body,
            unsent,
            is_last: !has_commands && !matches!(self.turn, Turn::Login | Turn::Device),
        };
        self.reply = Some(reply.clone());
        reply
    }

    /// Adds commands to the reply until one does not fit, and returns the rest.
    fn send(&mut self, commands: Vec<Command>) -> Vec<(CommandId, UnsentReason)> {
        let mut queue = Vec::new();
        let mut room = 0;
        if self.turn == Turn::Server {
            let envelope = write(self.request.media_type, &self.envelope(self.parts.clone(), true));
            room = self.message_max.saturating_sub(envelope.len());
            queue = take(&mut self.queue);
        }
        queue.extend(commands.into_iter().map(Delivery::new));
        let mut unsent = Vec::new();
        for mut delivery in queue {
            let id = delivery.command.id;
            if self.turn == Turn::Server && delivery.command.item.data.len() > self.object_max {
                unsent.push((id, UnsentReason::TooLarge));
                continue;
            }
            let size = self.write_part(&mut delivery, room);
            // To preserve the order, no command follows one that does not fit or is incomplete.
            room = size.filter(|_| !delivery.is_partial()).map_or(0, |size| room.saturating_sub(size));
            match size {
                Some(_) => self.deliveries.push(delivery),
                None => unsent.push((id, UnsentReason::Later)),
            }
        }
        unsent
    }

    /// Adds a command, or its next chunk, to the reply and returns its size; `None` if it does not fit.
    fn write_part(&mut self, delivery: &mut Delivery, bytes_max: usize) -> Option<usize> {
        let Command { operation, item, correlator, .. } = &delivery.command;
        let is_first = delivery.offset == 0;
        let rest = &item.data[delivery.offset..];
        let content = |data: &str| {
            let has_more = data.len() < rest.len();
            let mut meta = vec![("Format", item.format.clone()), ("Type", item.media_type.clone())];
            meta.extend((is_first && has_more).then(|| ("Size", item.data.len().to_string())));
            meta.retain(|(_, text)| !text.is_empty());
            let meta: Vec<_> = meta.iter().map(|(name, text)| Element::leaf(name, text)).collect();

            let mut parts = vec![Element::branch("Target", [Element::leaf("LocURI", &item.uri)])];
            parts.extend((!meta.is_empty()).then(|| Element::branch("Meta", meta)));
            let is_value = matches!(operation, Operation::Add | Operation::Replace) && item.format != "node";
            parts.extend((is_value || !data.is_empty()).then(|| Element::leaf("Data", data)));
            parts.extend(has_more.then(|| Element::leaf("MoreData", "")));
            let correlator = (!correlator.is_empty()).then(|| Element::leaf("Correlator", correlator));
            correlator.into_iter().chain([Element::branch("Item", parts)]).collect::<Vec<_>>()
        };
        let size = |parts| write(self.request.media_type, &Element::branch("Replace", parts)).len();
        let data_bytes_max = bytes_max.checked_sub(size(content("")) + TAGS_MAX)?;
        let data = fitting(rest, data_bytes_max);
        // A chunked value does not share its messages with other commands.
        if data.len() < rest.len() && (data.is_empty() || !self.deliveries.is_empty()) {
            return None;
        }
        let parts = content(data);
        let size = size(parts.clone()) + TAGS_MAX;
        delivery.offset += data.len();
        self.push(operation.name(), parts);
        delivery.reference = (self.message, self.command);
        delivery.status = None;
        Some(size)
    }

    /// Returns the whole message.
    fn envelope(&self, parts: Vec<Element>, has_commands: bool) -> Element {
        let header = &self.request.header;
        let place = |name: &str, uri: String| Element::branch(name, [Element::leaf("LocURI", uri)]);
        let mut source = place("Source", header.text("Target/LocURI"));
        source.children.push(Element::leaf("LocName", &self.account.server_id));
        let mut elements = vec![
            Element::leaf("VerDTD", "1.2"),
            Element::leaf("VerProto", header.text("VerProto")),
            Element::leaf("SessionID", self.request.session()),
            Element::leaf("MsgID", self.message.to_string()),
            place("Target", self.request.device()),
            source,
        ];
        if !self.reply_address.is_empty() {
            elements.push(Element::leaf("RespURI", &self.reply_address));
        }
        // A device responds to credentials with its next nonce, but does not respond to a message without commands, so
        // the nonce would be lost.
        let has_credentials = has_commands && !self.is_accepted;
        elements.extend(self.challenge.credentials(&self.account).filter(|_| has_credentials));
        let limits = [
            Element::leaf("MaxMsgSize", MESSAGE_MAX.to_string()),
            Element::leaf("MaxObjSize", VALUES_MAX.to_string()),
        ];
        elements.push(Element::branch("Meta", limits));
        Element::branch("SyncML", [Element::branch("SyncHdr", elements), Element::branch("SyncBody", parts)])
    }
}

/// Returns the longest prefix of a text that fits into `bytes_max` bytes in XML, which is the larger encoding.
fn fitting(text: &str, bytes_max: usize) -> &str {
    let mut size = 0;
    let end = text.char_indices().find(|(_, c)| {
        size += match c {
            '&' => 5,
            '<' | '>' => 4,
            _ => c.len_utf8(),
        };
        size > bytes_max
    });
    &text[..end.map_or(text.len(), |(end, _)| end)]
}
