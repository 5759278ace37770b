//! Decides which steps a scenario may contain. The generator and the shrinker both obey these rules.
//!
//! A step is excluded if it is impossible, if its result depends on a race or on a choice of the server that would
//! change later steps, or if Mosquitto 2.0 gets it wrong. The rules do not predict results: Mosquitto does that.

use std::collections::{BTreeMap, BTreeSet};

use crate::packet::{Message, Version};
use crate::scenario::{
    Action, Connect, Ending, Filter, LONG, Profile, Request, Retry, SHORT_DELAY, SHORT_EXPIRY, Scenario,
    Step, is_unique, subtree,
};

/// The state of a server after the steps so far, as far as the rules need it.
#[derive(Clone)]
pub(crate) struct Rules {
    sessions: Vec<Session>,
    /// The publisher of each topic's retained message.
    retained: BTreeMap<String, usize>,
    /// The topics of wills, to which the witness has subscribed.
    watched: BTreeSet<String>,
}

#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) profile: Profile,
    pub(crate) connection: Option<Connect>,
    pub(crate) filters: Vec<Filter>,
    delayed_will: Option<Message>,
    /// The subtree of all messages for a client that withholds acknowledgements.
    subtree: Option<String>,
}

/// Returns the scenario without the steps that the rules exclude.
pub(crate) fn legalize(mut scenario: Scenario) -> Scenario {
    let mut rules = Rules::new(&scenario.clients);
    scenario.steps.retain(|step| rules.admit(step));
    scenario
}

impl Rules {
    pub(crate) fn new(clients: &[Profile]) -> Rules {
        let sessions = clients.iter().copied().map(Session::new).collect();
        Rules { sessions, retained: BTreeMap::new(), watched: BTreeSet::new() }
    }

    pub(crate) fn session(&self, client: usize) -> &Session {
        &self.sessions[client]
    }

    /// Applies a step and returns true, unless the step is excluded.
    pub(crate) fn admit(&mut self, step: &Step) -> bool {
        let mut next = self.clone();
        let is_admitted = next.apply(step.client, &step.action).is_some();
        if is_admitted {
            *self = next;
        }
        is_admitted
    }

    fn apply(&mut self, client: usize, action: &Action) -> Option<()> {
        let session = &self.sessions[client];
        match (action, &session.connection) {
            (Action::Connect { connect, birth }, _) => self.connect(client, connect, birth.as_ref()),
            (Action::Reject(_), _) | (Action::Marker(_), Some(_)) => Some(()),
            (_, None) => None,
            (Action::Send(requests), _) => self.send(client, requests),
            (Action::Retry(message, retry), Some(connect)) => {
                require(message.qos == 2)?;
                if matches!(retry, Retry::PublishAfterReconnect | Retry::ReleaseAfterReconnect) {
                    // The servers forward the message on different sides of the reconnect.
                    require(connect.expiry >= LONG && connect.will.is_none() && !session.matches(message))?;
                }
                self.publish(client, message)
            }
            (Action::Burst(message), _) => {
                let has_window = |other: &Session| !other.profile.is_manual || other.profile.can_block();
                require(self.sessions.iter().filter(|other| other.matches(message)).all(has_window))?;
                self.publish(client, message)
            }
            (Action::Acknowledge(..), _) => require(session.may_have_unacknowledged()),
            (Action::Close(ending), _) => self.close(client, *ending),
            (Action::Interrupt, Some(connect)) => {
                require(connect.will.is_some() && connect.will_wait() == SHORT_DELAY)
            }
        }
    }

    fn connect(&mut self, client: usize, connect: &Connect, birth: Option<&Message>) -> Option<()> {
        let session = &self.sessions[client];
        require(
            !session.profile.is_anonymous
                || connect.clean && connect.expiry == 0 && session.connection.is_none(),
        )?;
        if let Some(old) = &session.connection {
            // Either connection could receive these messages, and the timer could end between the two connections.
            require(
                !old.has_short_timer()
                    && !old.will.iter().chain(birth).any(|message| session.matches(message)),
            )?;
            self.close(client, Ending::Fin)?;
        }
        let delayed_will = self.sessions[client].delayed_will.take();
        if connect.clean {
            self.sessions[client].end();
            delayed_will.iter().try_for_each(|will| self.publish(client, will))?;
        }
        self.watched.extend(connect.will.iter().map(|will| will.topic.clone()));
        self.sessions[client].connection = Some(connect.clone());
        birth.iter().try_for_each(|birth| self.publish(client, birth))
    }

    fn close(&mut self, client: usize, ending: Ending) -> Option<()> {
        let session = &mut self.sessions[client];
        let connect = session.connection.take()?;
        require(match ending {
            Ending::DisconnectWithWill | Ending::DisconnectAndExpire => {
                session.profile.version == Version::V5
            }
            // Only the will shows that the server has noticed a reset.
            Ending::Reset => connect.will.is_some() && connect.will_wait() == 0,
            Ending::WrongAcknowledgement(_) => session.may_have_unacknowledged(),
            _ => true,
        })?;
        if connect.expiry <= SHORT_EXPIRY || matches!(ending, Ending::DisconnectAndExpire) {
            session.end();
        }
        match connect.will.as_ref().filter(|_| ending.keeps_will()) {
            Some(will) if connect.will_wait() >= LONG => session.delayed_will = Some(will.clone()),
            Some(will) => self.publish(client, will)?,
            None => {}
        }
        Some(())
    }

    fn send(&mut self, client: usize, requests: &[Request]) -> Option<()> {
        require(!requests.is_empty())?;
        let mut has_changed_filters = false;
        let mut is_receiving = false;
        for request in requests {
            if !matches!(request, Request::Publish { .. }) {
                // A message on its way to the client may meet the old or the new subscriptions.
                let session = &self.sessions[client];
                let may_have_backlog = session.profile.can_block() && session.subtree.is_some();
                require(!has_changed_filters && !is_receiving && !may_have_backlog)?;
                require(session.stuck_filter().is_none())?;
                has_changed_filters = true;
            }
            match request {
                Request::Publish { message, .. } => {
                    // The search for retained messages may still be running.
                    require(
                        !has_changed_filters || !message.retain && !self.sessions[client].profile.is_manual,
                    )?;
                    is_receiving |= self.sessions[client].matches(message);
                    require(message.expiry() != Some(SHORT_EXPIRY) || requests.len() == 1)?;
                    self.publish(client, message)?;
                }
                Request::Subscribe { filters, .. } => self.subscribe(client, filters)?,
                Request::Unsubscribe(texts) => {
                    require(!texts.is_empty())?;
                    self.sessions[client].filters.retain(|filter| !texts.contains(&filter.text));
                }
            }
        }
        Some(())
    }

    fn subscribe(&mut self, client: usize, filters: &[Filter]) -> Option<()> {
        require(!filters.is_empty())?;
        let mut retained_count = 0;
        for (index, filter) in filters.iter().enumerate() {
            require(filters[..index].iter().all(|earlier| earlier.text != filter.text))?;
            if filter.is_shared() {
                self.join(client, filter)?;
            }
            let session = &mut self.sessions[client];
            if let Some(old) = session.filters.iter().find(|old| old.text == filter.text) {
                // Mosquitto keeps these two options when it replaces a subscription.
                require(
                    old.no_local == filter.no_local && old.retain_as_published == filter.retain_as_published,
                )?;
            }
            session.filters.retain(|old| old.text != filter.text);
            session.filters.push(filter.clone());
            // Without subscription identifiers, the subscription that a message belongs to must be the only one.
            let is_ambiguous = session.filters.len() > 1 && session.filters.iter().any(Filter::is_shared);
            require(session.profile.version == Version::V5 && !session.profile.is_manual || !is_ambiguous)?;
            for (topic, publisher) in self.retained.iter().filter(|(topic, _)| filter.matches(topic)) {
                // The standard does not say whether No Local applies to retained messages.
                require(!filter.no_local || *publisher != client)?;
                retained_count += 1;
                if session.profile.is_manual {
                    require(retained_count == 1 && !session.profile.can_block())?;
                    session.receive_in_order(topic)?;
                }
            }
        }
        Some(())
    }

    /// Checks that the members of a shared subscription are interchangeable. Mosquitto loses the shared subscriptions of
    /// a resumed session, and sends messages to members that have left, including their own wills.
    fn join(&self, client: usize, filter: &Filter) -> Option<()> {
        // Mosquitto delivers nothing to a shared subscription for topics that start with `$`.
        require(!filter.text.contains("/$x/"))?;
        let Session { profile, connection, subtree, .. } = &self.sessions[client];
        let connect = connection.as_ref()?;
        require(connect.expiry == 0 && connect.will.is_none() && !profile.has_size_limit)?;
        if profile.is_manual {
            // The other members must be able to take over the messages of a stuck member.
            require(subtree.is_none() && self.members(filter).all(|member| !member.profile.is_manual))?;
        }
        let is_v5 = profile.version == Version::V5;
        require(self.members(filter).all(|member| (member.profile.version == Version::V5) == is_v5))
    }

    fn members(&self, filter: &Filter) -> impl Iterator<Item = &Session> {
        self.sessions.iter().filter(|session| session.filters.iter().any(|its| its.text == filter.text))
    }

    fn publish(&mut self, publisher: usize, message: &Message) -> Option<()> {
        let expires = message.expiry() == Some(SHORT_EXPIRY);
        require(!expires || !self.watched.contains(&message.topic))?;
        for stuck in self.sessions.iter().filter(|session| session.profile.can_block()) {
            // Banyan skips a member whose window is full, so the message must have another receiver.
            let filter = stuck.stuck_filter().filter(|filter| filter.matches(&message.topic));
            require(filter.is_none_or(|filter| self.members(filter).count() > 1))?;
        }
        for (client, session) in self.sessions.iter_mut().enumerate() {
            if expires {
                // A message that expires on its way to a connected client may or may not arrive.
                require(
                    !session.matches(message) || session.connection.is_none() && !session.profile.is_manual,
                )?;
            }
            session.receive(message, client == publisher)?;
        }
        if message.retain && (message.payload.is_empty() || expires) {
            self.retained.remove(&message.topic);
        } else if message.retain {
            self.retained.insert(message.topic.clone(), publisher);
        }
        Some(())
    }
}

impl Session {
    fn new(profile: Profile) -> Session {
        Session { profile, connection: None, filters: Vec::new(), delayed_will: None, subtree: None }
    }

    fn end(&mut self) {
        *self = Session::new(self.profile);
    }

    fn may_have_unacknowledged(&self) -> bool {
        self.profile.is_manual && self.subtree.is_some()
    }

    /// Returns the only subscription of a stuck member: a client in a group that withholds its acknowledgements.
    fn stuck_filter(&self) -> Option<&Filter> {
        self.filters.iter().find(|filter| self.profile.is_manual && filter.is_shared())
    }

    fn matches(&self, message: &Message) -> bool {
        self.filters.iter().any(|filter| filter.matches(&message.topic))
    }

    fn receive(&mut self, message: &Message, is_own: bool) -> Option<()> {
        if self.profile.can_block()
            && self.stuck_filter().is_some_and(|filter| filter.matches(&message.topic))
        {
            // Each shard fills the window of a member. The surplus waits for that member, as all its messages do in Mosquitto.
            self.receive_in_order(&message.topic)?;
        }
        let applies = |filter: &&Filter| !filter.is_shared() && filter.matches(&message.topic);
        let filters = self.filters.iter().filter(applies);
        let filters: Vec<&Filter> = filters.filter(|filter| !(filter.no_local && is_own)).collect();
        let Some(first) = filters.first() else { return Some(()) };
        if filters.len() > 1 {
            // Mosquitto's copies must be recognizable, must all be sent, and must merge into one unambiguous message.
            require(is_unique(&message.payload) && !self.profile.is_manual)?;
            require(self.connection.is_some() || filters.iter().all(|filter| filter.qos > 0))?;
            let has_one_flag =
                filters.iter().all(|filter| filter.retain_as_published == first.retain_as_published);
            require(!message.retain || has_one_flag)?;
        }
        // A server may or may not hold back a QoS 0 message while the client's Receive Maximum is reached.
        require(!self.profile.can_block() || first.qos.min(message.qos) > 0)?;
        if self.profile.is_manual { self.receive_in_order(&message.topic) } else { Some(()) }
    }

    /// Checks that the client's messages have a defined order, so that it acknowledges the same ones at both servers.
    fn receive_in_order(&mut self, topic: &str) -> Option<()> {
        require(self.subtree.get_or_insert_with(|| subtree(topic).to_owned()) == subtree(topic))
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}
