//! Generates a scenario from a seed. Each scenario uses a few topics and a random subset of the features, so that its
//! steps affect each other.

use rand::RngExt;
use rand::rngs::StdRng;

use crate::malformed::{AFTER_CONNECT, FIRST_PACKET, Violation};
use crate::packet::{Kind, Message, Version};
use crate::rules::Rules;
use crate::scenario::{
    Action, Connect, Ending, Filter, LONG, PACKET_SIZE_MAX, Profile, Request, Retry, SHORT_DELAY,
    SHORT_EXPIRY, Scenario, Selection, Step, TOKEN, is_unique,
};
use crate::wire::{
    CONTENT_TYPE, CORRELATION_DATA, MESSAGE_EXPIRY, PAYLOAD_FORMAT, Property, REQUEST_PROBLEM_INFORMATION,
    REQUEST_RESPONSE_INFORMATION, RESPONSE_TOPIC, TOPIC_ALIAS_MAXIMUM,
};

/// Levels that are legal in MQTT, but have a meaning in a path, in the resource tree or in its escaping.
const ODD_LEVELS: &[&str] = &[
    "",
    "",
    ".",
    "..",
    "subscriptions",
    "contentInstances",
    "subcontainers",
    "latest",
    "~",
    "~~",
    "~.",
    "$x",
    "$mqtt",
    "A",
    " ",
    "a b",
    "%2F",
    "a?b=c",
    "a:b*",
    "\\",
    "\u{e9}\u{20ac}\u{1f333}",
    "debug",
];

/// Payloads that repeat, and that Banyan would interpret as readings.
const COMMON_PAYLOADS: &[&[u8]] = &[
    b"",
    b"",
    b"TOGGLE",
    b"21.5",
    b"true",
    br#"{"state":"ON","ts":1767607200}"#,
    br#"{"state":"OFF","ts":1767607200}"#,
    b"\x00\xff\xfe",
];

const ACKNOWLEDGEMENTS: &[Kind] = &[Kind::Puback, Kind::Pubrec, Kind::Pubcomp];

/// The kind of timer that ends during a scenario.
#[derive(Clone, Copy, PartialEq)]
enum Timer {
    Will,
    Session,
    Message,
}

struct Generator {
    rng: StdRng,
    rules: Rules,
    scenario: Scenario,
    topics: Vec<String>,
    /// The shared subscriptions, each with the identifier that all its members use.
    groups: Vec<(Filter, u32)>,
    /// The timer that the scenario has yet to start. Waiting is slow, so a scenario has at most one.
    timer: Option<Timer>,
    /// Probabilities in percent.
    persistence: u32,
    wills: u32,
    retention: u32,
    repetition: u32,
    violations: u32,
    message_count: u32,
}

/// Returns the scenario for a generator's seed. Without `has_timers`, no step waits for a timer.
pub(crate) fn scenario(rng: StdRng, has_timers: bool) -> Scenario {
    let mut generator = Generator::new(rng, has_timers);
    let client_count = generator.scenario.clients.len();
    let length = generator.rng.random_range(10..=18);
    for client in 0..client_count {
        generator.add(client, Generator::connect);
        if client == 0 || generator.chance(50) {
            generator.add(client, |generator, client| Action::Send(vec![generator.subscribe(client)]));
        }
    }
    generator.add_backlog();
    // The steps that have built the backlog do not replace those that act on it.
    let length = length.max(generator.scenario.steps.len() + 6);
    while generator.scenario.steps.len() < length {
        let client = generator.rng.random_range(0..client_count);
        generator.add(client, Generator::action);
    }
    generator.inspect();
    generator.scenario
}

impl Generator {
    fn new(rng: StdRng, has_timers: bool) -> Generator {
        let mut generator = Generator {
            rng,
            rules: Rules::new(&[]),
            scenario: Scenario { clients: Vec::new(), steps: Vec::new() },
            topics: Vec::new(),
            groups: Vec::new(),
            timer: None,
            persistence: 0,
            wills: 0,
            retention: 0,
            repetition: 0,
            violations: 0,
            message_count: 0,
        };
        generator.choose_features(has_timers);
        generator
    }

    fn choose_features(&mut self, has_timers: bool) {
        self.persistence = self.pick(&[0, 50, 90, 90]);
        self.wills = self.pick(&[0, 0, 40, 80]);
        self.retention = self.pick(&[0, 30, 60]);
        self.repetition = self.pick(&[0, 15, 70]);
        self.violations = self.pick(&[0, 0, 60]);
        self.choose_topics();
        if has_timers && self.chance(8) {
            self.timer = Some(self.pick(&[Timer::Will, Timer::Session, Timer::Message]));
            // The witness of a will would be a connected subscriber of the message that expires.
            if self.timer == Some(Timer::Message) {
                self.wills = 0;
            }
            self.persistence = 90;
        } else if self.chance(18) {
            self.persistence = 10;
            self.wills /= 4;
            for (name, identifier) in
                [("g", 1001), ("h", 1002)].into_iter().take(self.rng.random_range(1..=2))
            {
                let text = format!("$share/{name}/{}", self.filter_text());
                let filter = Filter { text, qos: self.qos(), ..Filter::default() };
                self.groups.push((filter, identifier));
            }
        }
        self.scenario.clients = (0..self.rng.random_range(2..=3)).map(|_| self.profile()).collect();
        self.rules = Rules::new(&self.scenario.clients);
    }

    fn choose_topics(&mut self) {
        let odd_levels = self.pick(&[0, 0, 50]);
        let is_token_second = self.chance(15);
        for _ in 0..self.rng.random_range(2..=4) {
            let mut levels = vec![TOKEN.to_owned()];
            if is_token_second {
                levels.insert(0, self.pick(&["a", "b", "", "", "$x", "..", "~", "subscriptions"]).to_owned());
            }
            for _ in 0..self.pick(&[0, 1, 1, 1, 1, 1, 2, 2, 2, 3]) {
                let choices: &[&str] = if self.chance(odd_levels) { ODD_LEVELS } else { &["a", "b", "c"] };
                levels.push(self.pick(choices).to_owned());
            }
            if self.chance(odd_levels / 6) {
                levels.push("x".repeat(299) + self.pick(&["a", "b"]));
            } else if self.chance(odd_levels / 6) {
                levels.resize(39, "d".to_owned());
                levels.push(self.pick(&["a", "b"]).to_owned());
            }
            self.topics.push(levels.join("/"));
            // A topic that differs only in its last byte or by a slash must not end up in the same container.
            if self.chance(odd_levels / 2) {
                let suffix = if levels.last().is_some_and(|last| last != TOKEN) {
                    self.pick(&["/", "a"])
                } else {
                    "/"
                };
                self.topics.push(levels.join("/") + suffix);
            }
        }
    }

    fn profile(&mut self) -> Profile {
        let version =
            self.pick(&[Version::V31, Version::V311, Version::V311, Version::V5, Version::V5, Version::V5]);
        let mut profile = Profile::plain(if self.timer.is_some() { Version::V5 } else { version });
        profile.is_manual = self.timer.is_none() && self.chance(30);
        profile.is_anonymous = profile.version != Version::V31 && self.timer.is_none() && self.chance(4);
        if profile.version == Version::V5 && self.chance(30) {
            profile.receive_maximum = Some(self.pick(&[1, 2, 3]));
        } else if profile.is_manual && self.groups.is_empty() && self.chance(20) {
            profile.fills_window = true;
        } else if profile.version == Version::V5 {
            profile.has_size_limit = self.chance(25);
        }
        profile
    }

    /// Appends a generated step, unless the rules exclude it.
    fn add(&mut self, client: usize, action: impl FnOnce(&mut Generator, usize) -> Action) -> bool {
        let step = Step { client, action: action(self, client) };
        let is_admitted = self.rules.admit(&step);
        if is_admitted {
            self.scenario.steps.push(step);
        }
        is_admitted
    }

    /// Appends steps that leave messages unacknowledged, which random steps rarely do in the necessary number.
    fn add_backlog(&mut self) {
        let clients = 0..self.scenario.clients.len();
        let manual = clients.clone().find(|client| self.scenario.clients[*client].is_manual);
        let Some(client) = manual else { return };
        let profile = self.scenario.clients[client];
        let publisher = (client + 1) % clients.end;
        if let Some((filter, identifier)) = self.groups.first().cloned() {
            for member in clients {
                let identifier = self.is_v5(member).then_some(identifier);
                let request = Request::Subscribe { filters: vec![filter.clone()], identifier };
                self.add(member, |_, _| Action::Send(vec![request]));
            }
            self.add(publisher, |generator, _| {
                Action::Send((0..6).map(|_| generator.publish(publisher)).collect())
            });
            return;
        }
        if !profile.fills_window && self.chance(50) {
            return;
        }
        let topic = self.topic();
        let qos = self.pick(&[1, 2]);
        let filters = vec![Filter { text: topic.clone(), qos, ..Filter::default() }];
        self.add(client, |_, _| Action::Send(vec![Request::Subscribe { filters, identifier: None }]));
        for _ in 0..if profile.fills_window { 2 } else { 4 } {
            let message = Message {
                topic: topic.clone(),
                payload: self.unique_payload(),
                qos: 1,
                ..Message::default()
            };
            let action = if profile.fills_window {
                Action::Burst(message)
            } else {
                let message = Message { qos: self.pick(&[1, 2]), ..message };
                Action::Send(vec![Request::Publish { message, alias: None }])
            };
            self.add(publisher, |_, _| action);
        }
        self.add(client, Generator::acknowledge);
    }

    /// Appends the steps that reveal the server's state: queued, retained and unexpected messages.
    fn inspect(&mut self) {
        let clients = 0..self.scenario.clients.len();
        clients.clone().for_each(|client| self.start_timer(client));
        for client in clients.clone() {
            let session = self.rules.session(client);
            let is_persistent = session.connection.as_ref().is_some_and(|connect| connect.expiry > 0);
            let is_offline = session.connection.is_none();
            let is_manual = session.profile.is_manual;
            if is_manual && !self.groups.is_empty() {
                self.add(client, |_, _| Action::Close(Ending::Fin));
            } else if is_manual && self.chance(50) {
                self.add(client, |_, _| Action::Acknowledge(Kind::Pubrec, Selection::Oldest));
            }
            if is_offline || is_persistent && self.chance(if is_manual { 80 } else { 30 }) {
                self.add(client, |generator, client| {
                    let expiry = if generator.is_v5(client) { 0 } else { u32::MAX };
                    let connect = Connect { clean: false, expiry, will: None, ..generator.settings(client) };
                    Action::Connect { connect, birth: None }
                });
            }
        }
        if self.retention > 0 {
            let text = self.filter_text();
            let filters = vec![Filter { text, qos: self.qos(), ..Filter::default() }];
            self.add(clients.end - 1, |_, _| {
                Action::Send(vec![Request::Subscribe { filters, identifier: None }])
            });
        }
        for client in clients {
            if !self.rules.session(client).filters.is_empty() {
                self.add(client, Generator::marker);
            }
        }
    }

    /// Appends steps that let the scenario's timer end, if it has one that has not been started.
    fn start_timer(&mut self, client: usize) {
        let Some(timer) = self.timer else { return };
        let mut connect = Connect { clean: false, expiry: LONG, ..self.settings(client) };
        match timer {
            Timer::Will => {
                connect.will = Some(self.message(client));
                connect.will_delay = SHORT_DELAY;
            }
            Timer::Session => {
                connect.expiry = SHORT_EXPIRY;
                connect.will = self.chance(60).then(|| self.message(client));
                connect.will_delay = self.pick(&[0, LONG]);
            }
            Timer::Message => connect.will = None,
        }
        if !self.add(client, |_, _| Action::Connect { connect, birth: None }) {
            return;
        }
        self.timer = None;
        if timer == Timer::Will && self.chance(40) {
            self.add(client, |_, _| Action::Interrupt);
            return;
        }
        let topic = self.topic();
        if timer == Timer::Message {
            let filters = vec![Filter { text: topic.clone(), qos: 1, ..Filter::default() }];
            self.add(client, |_, _| Action::Send(vec![Request::Subscribe { filters, identifier: None }]));
        }
        self.add(client, |_, _| Action::Close(Ending::Fin));
        if timer == Timer::Message {
            self.let_message_expire((client + 1) % self.scenario.clients.len(), &topic);
        }
    }

    /// Publishes a message that outlasts the following wait, and one that expires during it, while nobody else is connected.
    fn let_message_expire(&mut self, publisher: usize, topic: &str) {
        for client in (0..self.scenario.clients.len()).filter(|client| *client != publisher) {
            self.add(client, |_, _| Action::Close(Ending::Disconnect));
        }
        let connect = Connect { clean: true, will: None, ..self.settings(publisher) };
        self.add(publisher, |_, _| Action::Connect { connect, birth: None });
        for expiry in [LONG, SHORT_EXPIRY] {
            let message = Message {
                topic: topic.to_owned(),
                payload: self.unique_payload(),
                qos: 1,
                retain: self.chance(50),
                properties: vec![Property::number(MESSAGE_EXPIRY, expiry)],
            };
            self.add(publisher, |_, _| Action::Send(vec![Request::Publish { message, alias: None }]));
        }
    }

    fn action(&mut self, client: usize) -> Action {
        let session = self.rules.session(client);
        let is_manual = session.profile.is_manual;
        if session.connection.is_none() {
            // An empty write is excluded, which leaves the client offline while the others publish.
            return if self.chance(40) { self.connect(client) } else { Action::Send(Vec::new()) };
        }
        if is_manual && self.chance(30) {
            return self.acknowledge(client);
        }
        if is_manual && self.chance(12) {
            return Action::Close(Ending::WrongAcknowledgement(self.pick(ACKNOWLEDGEMENTS)));
        }
        match self.rng.random_range(0..100) {
            0..33 => Action::Send(vec![self.publish(client)]),
            33..45 => Action::Send((0..self.rng.random_range(2..=6)).map(|_| self.publish(client)).collect()),
            45..58 => Action::Send(vec![self.subscribe(client)]),
            58..62 => Action::Send(vec![self.unsubscribe(client)]),
            62..68 => {
                let change = if self.chance(80) { self.subscribe(client) } else { self.unsubscribe(client) };
                let mut requests = vec![self.publish(client), self.publish(client)];
                requests.insert(self.rng.random_range(0..=2), change);
                Action::Send(requests)
            }
            68..74 => {
                use Retry::{Publish, PublishAfterReconnect, Release, ReleaseAfterReconnect};
                let retry = self.pick(&[Publish, PublishAfterReconnect, Release, ReleaseAfterReconnect]);
                Action::Retry(Message { qos: 2, ..self.message(client) }, retry)
            }
            74..81 => self.connect(client),
            81..83 => self.marker(client),
            83..87 if self.violations > 0 => Action::Reject(self.violation(client, FIRST_PACKET)),
            _ if self.chance(self.violations) => {
                Action::Close(Ending::Violation(self.violation(client, AFTER_CONNECT)))
            }
            _ => {
                use Ending::{Disconnect, DisconnectAndExpire, DisconnectWithWill, Fin, Reset};
                Action::Close(self.pick(&[
                    Disconnect,
                    Disconnect,
                    DisconnectWithWill,
                    DisconnectAndExpire,
                    Fin,
                    Fin,
                    Reset,
                ]))
            }
        }
    }

    fn acknowledge(&mut self, _client: usize) -> Action {
        use Selection::{AllButOldest, Middle, Newest, Oldest};
        Action::Acknowledge(self.pick(ACKNOWLEDGEMENTS), self.pick(&[Oldest, Middle, Newest, AllButOldest]))
    }

    fn violation(&mut self, client: usize, table: &'static [Violation]) -> &'static Violation {
        let version = self.scenario.clients[client].version;
        self.pick(&table.iter().filter(|violation| violation.versions.contains(&version)).collect::<Vec<_>>())
    }

    fn marker(&mut self, _client: usize) -> Action {
        Action::Marker(self.topic().split('/').next().unwrap_or_default().to_owned())
    }

    fn connect(&mut self, client: usize) -> Action {
        let connect = self.settings(client);
        let will_topic = connect.will.as_ref().map(|will| will.topic.clone());
        // A device that reconnects overwrites its own will.
        let old_will = self.rules.session(client).connection.as_ref().and_then(|old| old.will.as_ref());
        let topic = old_will.map(|will| will.topic.clone()).or(will_topic).unwrap_or_else(|| self.topic());
        let birth = self.chance(10 + self.wills / 2).then(|| Message { topic, ..self.message(client) });
        Action::Connect { connect, birth }
    }

    fn settings(&mut self, client: usize) -> Connect {
        let is_persistent = !self.scenario.clients[client].is_anonymous && self.chance(self.persistence);
        let mut connect = Connect {
            edge: self.rng.random_range(0..2),
            clean: !is_persistent,
            expiry: if is_persistent { u32::MAX } else { 0 },
            will: self.chance(self.wills).then(|| self.message(client)),
            will_delay: 0,
            properties: Vec::new(),
        };
        if self.is_v5(client) {
            connect.clean ^= self.chance(15);
            connect.expiry = connect.expiry.min(self.pick(&[LONG, LONG, u32::MAX]));
            connect.will_delay = self.pick(&[0, 0, LONG]);
            connect.properties = self.subset(vec![
                Property::number(TOPIC_ALIAS_MAXIMUM, 2_u16),
                Property::number(REQUEST_PROBLEM_INFORMATION, 0_u8),
                Property::number(REQUEST_RESPONSE_INFORMATION, 1_u8),
                Property::user("client", "test"),
            ]);
        }
        connect
    }

    fn subscribe(&mut self, client: usize) -> Request {
        let is_v5 = self.is_v5(client);
        if !self.groups.is_empty() && self.chance(70) {
            let (filter, identifier) = self.pick(&self.groups.clone());
            return Request::Subscribe { filters: vec![filter], identifier: is_v5.then_some(identifier) };
        }
        let filters = (0..self.pick(&[1, 1, 1, 2, 3])).map(|_| Filter {
            text: self.filter_text(),
            qos: self.qos(),
            no_local: is_v5 && self.chance(25),
            retain_as_published: is_v5 && self.chance(30),
            retain_handling: if is_v5 { self.pick(&[0, 0, 0, 1, 1, 2]) } else { 0 },
        });
        let filters = filters.collect();
        let identifier = (is_v5 && self.chance(50)).then(|| self.pick(&[1, 2, 128, 268_435_455]));
        Request::Subscribe { filters, identifier }
    }

    fn unsubscribe(&mut self, client: usize) -> Request {
        let mut texts: Vec<String> =
            self.rules.session(client).filters.iter().map(|filter| filter.text.clone()).collect();
        texts.push(self.filter_text());
        Request::Unsubscribe((0..self.pick(&[1, 1, 2])).map(|_| self.pick(&texts)).collect())
    }

    /// Returns a filter that matches one of the topics. The token stays, because it isolates the scenario.
    fn filter_text(&mut self) -> String {
        let topic = self.topic();
        let mut levels: Vec<&str> = topic.split('/').collect();
        let token_end = if levels[0] == TOKEN { 1 } else { 2 };
        if self.chance(55) {
            let end =
                if self.chance(60) { token_end } else { self.rng.random_range(token_end..=levels.len()) };
            levels.truncate(end);
            levels.push("#");
        }
        for (index, level) in levels.iter_mut().enumerate() {
            if ![TOKEN, "#"].contains(level) && self.chance(if index == 0 { 60 } else { 25 }) {
                *level = "+";
            }
        }
        levels.join("/")
    }

    fn publish(&mut self, client: usize) -> Request {
        let alias = (self.is_v5(client) && self.chance(25)).then(|| self.pick(&[1, 1, 2]));
        Request::Publish { message: self.message(client), alias }
    }

    fn message(&mut self, client: usize) -> Message {
        let mut payload = if self.chance(self.repetition) {
            self.pick(COMMON_PAYLOADS).to_vec()
        } else {
            self.unique_payload()
        };
        let has_size_limit = self.scenario.clients.iter().any(|profile| profile.has_size_limit);
        if is_unique(&payload) && self.chance(if has_size_limit { 25 } else { 2 }) {
            payload.resize(self.pick(&[PACKET_SIZE_MAX as usize, 20_000]), b'.');
        } else if !has_size_limit && self.chance(2) {
            // A batch of readings may have only 10,000.
            payload = format!("[{}]", ["0"; 10_001].join(",")).into_bytes();
        }
        let mut properties = Vec::new();
        if self.is_v5(client) && self.chance(50) {
            let candidates = vec![
                Property::user("z", "1"),
                Property::bytes(RESPONSE_TOPIC, self.pick(&["reply/to", "/"])),
                Property::number(PAYLOAD_FORMAT, str::from_utf8(&payload).is_ok() && self.chance(70)),
                Property::user("a", self.pick(&["2", "", "\u{20ac}"])),
                Property::bytes(CORRELATION_DATA, self.pick(&[&b"42"[..], b"\x00\xff", b""])),
                Property::bytes(
                    CONTENT_TYPE,
                    self.pick(&["text/plain", "application/json", "no media type", ""]),
                ),
                Property::number(MESSAGE_EXPIRY, LONG),
                Property::user("z", self.pick(&["0", "1"])),
            ];
            properties = self.subset(candidates);
            // The remaining interval is checked against the age of the message, which is identified by its payload.
            properties.retain(|property| property.id != MESSAGE_EXPIRY || is_unique(&payload));
        }
        Message {
            topic: self.topic(),
            payload,
            qos: self.qos(),
            retain: self.chance(self.retention),
            properties,
        }
    }

    fn unique_payload(&mut self) -> Vec<u8> {
        self.message_count += 1;
        format!("m{}", self.message_count).into_bytes()
    }

    fn topic(&mut self) -> String {
        self.topics[self.rng.random_range(0..self.topics.len())].clone()
    }

    fn qos(&mut self) -> u8 {
        self.pick(&[0, 1, 1, 2, 2])
    }

    fn is_v5(&self, client: usize) -> bool {
        self.scenario.clients[client].version == Version::V5
    }

    fn subset(&mut self, mut properties: Vec<Property>) -> Vec<Property> {
        let probability = self.pick(&[0, 30, 70]);
        properties.retain(|_| self.chance(probability));
        properties
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.rng.random_range(0..choices.len())].clone()
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.rng.random_range(0..100) < percent
    }
}
