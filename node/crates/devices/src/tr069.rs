//! Devices that are managed by TR-069: logs them in, carries their sessions, writes what they say of themselves into the
//! tree, and gives them the commands that wait for them there.
//!
//! A session lives at the edge that it began at, from one request to the next. What must outlive it stands in the tree: a
//! command is STARTED there before it is sent, and FINISHED before the device's report is confirmed. A device belongs to the
//! scl that its credential names; it can never write into another one.
//!
//! An answer that cannot be read does not end a session: otherwise one large parameter would keep all commands from its device.

pub(crate) mod datagrams;
mod news;

use crate::{
    common::{
        CREDENTIALS, additions, changes, commands,
        login::Authenticated,
        now, plain,
        sessions::{self, NewSession, OpenSession},
        trace::Trace,
        try_later,
    },
    server::{
        intake::{self},
        service::Devices,
    },
};
use banyan_http::Response;
use banyan_management::{
    cwmp::{Envelope, Event, Inform, Message, Parameter, Session, SessionPlan, Step},
    edit::Change,
};
use banyan_model::{Path, Scl};
use banyan_net::Peer;
use bytes::Bytes;
use http::{HeaderValue, StatusCode, header, request::Parts};
use std::{mem, sync::Arc};
use tracing::{info, warn};

/// Beginning of the parameters for connection requests.
const CONNECTION_REQUESTS: &str = "ManagementServer.ConnectionRequest";
/// Parameter with the address outside of a device behind NAT: `host:port`.
const PUBLIC_ADDRESS: &str = "ManagementServer.UDPConnectionRequestAddress";
/// Parameters in every Inform, by the ends of their names.
const IN_EVERY_INFORM: [&str; 9] = [
    ".RootDataModelVersion",
    ".DeviceSummary",
    ".SpecVersion",
    ".HardwareVersion",
    ".SoftwareVersion",
    ".ProvisioningCode",
    ".ParameterKey",
    ".ConnectionRequestURL",
    ".AliasBasedAddressing",
];

impl Devices {
    /// Responds to a message of TR-069.
    pub(crate) async fn answer_cwmp(&self, scl: &Scl, head: &Parts, body: &Bytes, peer: &Peer) -> Response {
        let text = intake::text_of(head, body);
        let envelope = if text.trim().is_empty() {
            None
        } else {
            match Envelope::read(&text) {
                Ok(envelope) => Some(envelope),
                Err(error) => {
                    let why = error.to_string();
                    return self.skip_message(scl, head, peer, StatusCode::BAD_REQUEST, &why).await;
                }
            }
        };
        if let Some(envelope @ Envelope { message: Message::Inform(inform), .. }) = &envelope {
            return self.begin_session(scl, head, envelope, inform, &text, peer).await;
        }
        match self.session_of(scl, head, peer).await {
            Ok(mut open) => {
                open.trace.add_received(&text);
                let step = open.session.step(envelope.as_ref());
                self.continue_session(scl, open, step).await
            }
            Err(response) => *response,
        }
    }

    /// Begins a session. An older one of the same device ends: the device has forgotten it.
    async fn begin_session(
        &self,
        scl: &Scl,
        head: &Parts,
        envelope: &Envelope,
        inform: &Inform,
        text: &str,
        peer: &Peer,
    ) -> Response {
        if self.writer.is_full() {
            self.metrics.sessions.full.inc();
            return try_later("too many devices at once");
        }
        let Authenticated { device, proof, is_new_password } =
            match self.logins.check(scl, head, inform, peer).await {
                Ok(authenticated) => authenticated,
                Err(response) => return *response,
            };
        if let Err(response) = self.count_device(scl, &device) {
            return *response;
        }
        let mut state = match self.client.device(&device.child("mgmtObjs"), self.deadline()).await {
            Ok(state) => state,
            Err(error) => {
                warn!(%device, %error, "a device has to wait: the cluster did not answer");
                return try_later("the cluster did not answer");
            }
        };
        let mut trace = Trace::take(&mut state.changes);
        trace.add_received(text);
        let (is_broken, memory) = self.sessions.supersede(&device);
        if is_broken {
            self.metrics.sessions.broken.inc();
        }
        let software = inform
            .parameters
            .iter()
            .find(|parameter| parameter.name.ends_with(".DeviceInfo.SoftwareVersion"))
            .map(|parameter| parameter.value.as_str());
        let describes =
            !is_routine(inform) || memory.as_ref().is_none_or(|memory| !memory.is_fresh(software));
        // A device forgets it when it goes back to the settings of the factory.
        let is_new = inform.events.iter().any(|event| event.code == "0 BOOTSTRAP");
        let is_notifying = !is_new && memory.as_ref().is_some_and(|memory| memory.is_notifying);
        let plan = SessionPlan {
            mapping: Arc::clone(&self.mapping),
            commands: commands::of_session(&state.commands),
            changes: self
                .credentials(&device, inform, is_new_password)
                .await
                .into_iter()
                .chain(changes(&state))
                .collect(),
            additions: additions(&state),
            describe: describes,
            objects: news::objects_to_read(&state, describes),
            notifications: if describes && self.takes_datagrams && !is_notifying {
                vec![PUBLIC_ADDRESS.to_owned()]
            } else {
                Vec::new()
            },
            parameters: if describes && self.takes_datagrams {
                vec![PUBLIC_ADDRESS.to_owned()]
            } else {
                Vec::new()
            },
            names_max: memory.map(|memory| memory.names_max),
        };
        let (session, answer) = Session::begin(envelope, inform, plan, now());
        let mut new = NewSession { device: device.clone(), proof, session, state, describes, trace };
        new.trace.add_sent(&answer);
        // An answer confirms the events, so what they show is stored before it.
        let outcomes = new.session.take_outcomes();
        if let Err(why) = self.results.store_outcomes(scl, &device, &mut new.state, outcomes).await {
            warn!(%device, why, "a device has to wait: the end of a command was not stored");
            return try_later("the end of a command could not be stored");
        }
        let Some(cookie) = self.sessions.begin(new, peer.address) else {
            self.metrics.sessions.full.inc();
            return try_later("too many devices at once");
        };
        let events: Vec<&str> = inform.events.iter().map(|event| event.code.as_str()).collect();
        info!(%device, events = events.join(", "), "a device informs");
        let mut response = message(answer);
        if let Ok(cookie) = HeaderValue::try_from(cookie) {
            response.headers_mut().insert(header::SET_COOKIE, cookie);
        }
        response
    }

    /// Returns the credentials for connection requests that a device should have. It gets them whenever it starts, and when
    /// it has a new password, from which they are derived.
    async fn credentials(&self, device: &Path, inform: &Inform, is_new_password: bool) -> Option<Change> {
        let starts = |event: &Event| matches!(event.code.as_str(), "0 BOOTSTRAP" | "1 BOOT");
        if !is_new_password && !inform.events.iter().any(starts) {
            return None;
        }
        let (user, password) = self.logins.for_connection_requests(device).await?;
        let parameter = |name: &str, value| (format!("{CONNECTION_REQUESTS}{name}"), value);
        Some(Change {
            number: CREDENTIALS,
            parameters: vec![parameter("Username", user), parameter("Password", password)],
            deleted: None,
        })
    }

    /// Takes the session that a request belongs to. The session ends if its credential is no longer valid.
    async fn session_of(&self, scl: &Scl, head: &Parts, peer: &Peer) -> Result<OpenSession, Box<Response>> {
        let open = self.take_session(scl, head, peer).await?;
        self.wait_for_turn(scl, &open.device).await;
        match self.logins.is_still_valid(scl, &open.device, &open.proof, peer.address).await {
            Ok(true) => Ok(open),
            Ok(false) => {
                self.record_revoked_session(&open.device);
                Err(self.logins.challenge(false).into())
            }
            Err(response) => {
                self.sessions.put_back(open);
                Err(response)
            }
        }
    }

    pub(crate) fn record_revoked_session(&self, device: &Path) {
        self.metrics.sessions.refused.inc();
        info!(%device, "a session ends: its credential is no longer valid");
    }

    /// Takes the session that a request names. A device that returns no cookie can prove itself again. Its connection counts
    /// only where an operator has said that no proxy shares it (decision 61).
    async fn take_session(&self, scl: &Scl, head: &Parts, peer: &Peer) -> Result<OpenSession, Box<Response>> {
        let unknown = || Box::new(self.logins.challenge(false));
        let numbers = sessions::numbers(&head.headers);
        if !numbers.is_empty() {
            return self.sessions.take(&numbers).ok_or_else(unknown);
        }
        if let Some(open) = self.sessions.take_on(peer.address) {
            return Ok(open);
        }
        let strangers = &self.metrics.strangers;
        if let Some(device) = self.logins.logged_in_device(scl, head, peer).await? {
            let open = self.sessions.take_of(&device).ok_or_else(unknown)?;
            strangers.remove(open.session.device(), peer.address);
            return Ok(open);
        }
        if let Some(id) = self.sessions.latest_on(peer.address) {
            let why =
                "it returns neither the cookie nor its login: devices.direct lets it in if there is no proxy";
            strangers.challenge(&id, "", peer.address, why);
        }
        Err(unknown())
    }

    /// Answers a message that cannot be read, and why. In a session the device gets the next question.
    pub(crate) async fn skip_message(
        &self,
        scl: &Scl,
        head: &Parts,
        peer: &Peer,
        status: StatusCode,
        why: &str,
    ) -> Response {
        match self.session_of(scl, head, peer).await {
            Ok(mut open) if open.session.is_asking() => {
                warn!(device = %open.device, why, "an answer of a device is left out");
                open.trace.add_received(why);
                let step = open.session.skip(why);
                return self.continue_session(scl, open, step).await;
            }
            Ok(open) => self.sessions.put_back(open),
            // A device that has logged in may send more.
            Err(response) if status == StatusCode::PAYLOAD_TOO_LARGE => return *response,
            Err(_) => {}
        }
        warn!(source = %peer.address, why, "a message of a device was refused");
        plain(status, why)
    }

    async fn continue_session(&self, scl: &Scl, mut open: OpenSession, mut step: Step) -> Response {
        loop {
            let outcomes = open.session.take_outcomes();
            if let Err(why) = self.results.store_outcomes(scl, &open.device, &mut open.state, outcomes).await
            {
                // Without an answer the device reports it again in its next session.
                warn!(device = %open.device, why, "a session ends: the end of a command was not stored");
                self.metrics.sessions.unstored.inc();
                return plain(StatusCode::INTERNAL_SERVER_ERROR, "the result could not be stored");
            }
            step = match step {
                Step::Send(text) => {
                    open.trace.add_sent(&text);
                    self.sessions.put_back(open);
                    return message(text);
                }
                Step::Record(key) => {
                    let software = open.session.software().to_owned();
                    let is_recorded =
                        self.results.record_start(scl, &open.device, &mut open.state, &software, &key).await;
                    open.session.recorded(is_recorded)
                }
                Step::End => return self.end_session(scl, open).await,
            }
        }
    }

    /// Ends a session: writes what the device has said.
    async fn end_session(&self, scl: &Scl, mut open: OpenSession) -> Response {
        open.trace.add_sent("");
        self.results.report_trace(&open.device, mem::take(&mut open.trace)).await;
        if open.session.is_notifying() {
            self.sessions.record_notifying(&open.device);
        }
        self.writer.write(scl.clone(), news::of_session(open, self.takes_datagrams), self.timeout).await;
        plain(StatusCode::NO_CONTENT, "")
    }
}

/// Returns true if a device has nothing new to say of itself. It may have another address outside of its network.
fn is_routine(inform: &Inform) -> bool {
    let routine = ["2 PERIODIC", "3 SCHEDULED", "6 CONNECTION REQUEST", "M ScheduleInform"];
    let is_usual = |Parameter { name, .. }: &Parameter| {
        name.ends_with(PUBLIC_ADDRESS) || IN_EVERY_INFORM.iter().any(|end| name.ends_with(end))
    };
    let has_address = inform.parameters.iter().any(|parameter| parameter.name.ends_with(PUBLIC_ADDRESS));
    let has_only_moved = has_address && inform.parameters.iter().all(is_usual);
    inform.events.iter().all(|Event { code, .. }| {
        routine.contains(&code.as_str()) || code == "4 VALUE CHANGE" && has_only_moved
    })
}

fn message(text: String) -> Response {
    let mut response = Response::new(Bytes::from(text).into());
    let xml = HeaderValue::from_static("text/xml; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, xml);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_address_outside_is_no_reason_to_ask_for_everything() {
        let parameter = |name: &str| Parameter { name: format!("Device.{name}"), ..Parameter::default() };
        let inform = |codes: &[&str], names: &[&str]| Inform {
            events: codes.iter().map(|code| Event { code: (*code).to_owned(), key: String::new() }).collect(),
            parameters: names.iter().map(|name| parameter(name)).collect(),
            ..Inform::default()
        };
        let software = "DeviceInfo.SoftwareVersion";
        for (codes, names, expected) in [
            (&["2 PERIODIC"][..], &[software][..], true),
            (&["1 BOOT"], &[software], false),
            (&["2 PERIODIC", "4 VALUE CHANGE"], &[software, PUBLIC_ADDRESS], true),
            (&["4 VALUE CHANGE"], &[software, "WiFi.SSID.1.SSID", PUBLIC_ADDRESS], false),
            (&["4 VALUE CHANGE"], &[software], false),
        ] {
            assert_eq!(is_routine(&inform(codes, names)), expected, "{codes:?} {names:?}");
        }
    }
}
