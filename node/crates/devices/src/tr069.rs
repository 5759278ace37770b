//! The TR-069 server. It authenticates devices, runs their sessions, writes their reports to the tree, and sends them
//! the commands queued there.
//!
//! A session exists only on the edge where it started. State that must outlive it is stored in the tree: a command is
//! marked STARTED before it is sent, and FINISHED before the device's report is acknowledged. A device belongs to the
//! scl that its credential names and can never write to another one.
//!
//! An unreadable response does not abort a session, because one large parameter would otherwise block all commands to
//! the device.

pub(crate) mod datagrams;
pub(crate) mod reads;
mod report;

use crate::{
    common::{
        CREDENTIALS, NEW_PASSWORD, additions, changes, commands,
        login::{Authenticated, SessionCredential, is_reset},
        now, plain,
        presets::PresetRound,
        sessions::{self, NewSession, OpenSession},
        trace::Trace,
        try_later,
    },
    server::{
        intake::{self},
        service::Devices,
    },
};
use banyan_edge_core::presence::{Cause, SESSION_ONLINE_FOR};
use banyan_http::Response;
use banyan_management::{
    cwmp::{Envelope, Event, Inform, Message, Parameter, Session, SessionPlan, Step},
    edit::Change,
    internal,
};
use banyan_model::{Path, Scl};
use banyan_net::{Peer, Source};
use banyan_program::internal::process_in_turn;
use banyan_registry::{Protocol, wildcards::Instances};
use bytes::Bytes;
use http::{HeaderValue, StatusCode, header, request::Parts};
use std::{mem, sync::Arc};
use tracing::{info, warn};

/// Prefix of the connection request parameters.
const CONNECTION_REQUESTS: &str = "ManagementServer.ConnectionRequest";
/// Parameters with the user name and the password with which a device authenticates.
const USER: &str = "ManagementServer.Username";
const PASSWORD: &str = "ManagementServer.Password";
/// Parameter with the public address of a device behind NAT: `host:port`.
const PUBLIC_ADDRESS: &str = "ManagementServer.UDPConnectionRequestAddress";
/// Name suffixes of the parameters that every Inform contains.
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
    /// Responds to a TR-069 message.
    pub(crate) async fn respond_cwmp(&self, scl: &Scl, head: &Parts, body: &Bytes, peer: &Peer) -> Response {
        let text = intake::text_of(head, body);
        let envelope = if text.trim().is_empty() {
            None
        } else {
            match process_in_turn(Source::of(peer.address), text.len(), || Envelope::read(&text)).await {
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

    /// Starts a session, and closes any older session that the same device has abandoned.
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
            return try_later("too many concurrent device sessions");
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
                warn!(%device, %error, "deferred a device session: the cluster did not respond");
                return try_later("the cluster did not respond");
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
        let describes = !is_routine(inform)
            || memory.as_ref().is_none_or(|memory| !memory.is_fresh(software))
            || state.commands.iter().any(commands::is_conditional);
        // A factory reset clears the device's notification settings.
        let is_new = is_reset(inform);
        if is_new && let Err(error) = self.results.record_reset(&device, Protocol::Tr069).await {
            warn!(%device, %error, "deferred a device session: the cluster did not respond");
            return try_later("the cluster did not respond");
        }
        self.guard.presence().contact(&device, Protocol::Tr069, SESSION_ONLINE_FOR);
        let has_booted = inform.events.iter().any(|event| event.code == "1 BOOT");
        let session_kind = match (is_new, has_booted) {
            (true, _) => "TR-069 session after a factory reset or a new server address",
            (_, true) => "TR-069 session after a boot",
            _ => "TR-069 session",
        };
        self.guard.presence().record(&device, Cause::Connected, session_kind, Some(peer.address));
        let new_password = self.logins.login_to_send(&device, peer).await.map(|(user, password)| {
            // The registry may not know the user name that goes with a credential from elsewhere.
            let has_user = matches!(&proof, SessionCredential::Account(login) if !login.is_enrollment());
            let user = (!has_user).then(|| (USER.to_owned(), user));
            let parameters = user.into_iter().chain([(PASSWORD.to_owned(), password)]).collect();
            Change { number: NEW_PASSWORD, parameters, deleted: None }
        });
        let is_notifying = !is_new && memory.as_ref().is_some_and(|memory| memory.is_notifying);
        let mut reads = reads::Reads::default();
        let plan = SessionPlan {
            mapping: Arc::clone(&self.mapping),
            commands: commands::of_session(&state.commands)
                .into_iter()
                .filter_map(|command| reads.take(command))
                .collect(),
            changes: self
                .credentials(&device, inform, is_new_password)
                .await
                .into_iter()
                .chain(changes(&state))
                .chain(new_password)
                .collect(),
            additions: additions(&state),
            describe: describes,
            objects: report::objects_to_read(&state, describes),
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
        let (mut session, reply) = Session::begin(envelope, inform, plan, now());
        internal::read_retry_count(&mut session, text);
        let is_woken = inform.events.iter().any(|event| event.code == "6 CONNECTION REQUEST");
        let presets = PresetRound::new(Protocol::Tr069, describes || is_woken);
        let mut new =
            NewSession { device: device.clone(), proof, session, state, describes, trace, presets, reads };
        new.trace.add_sent(&reply);
        // The response acknowledges the events, so their outcomes must be stored first.
        let outcomes = new.session.take_outcomes();
        if let Err(why) = self.results.store_outcomes(scl, &device, &mut new.state, outcomes).await {
            warn!(%device, why, "deferred a device session: failed to store a command result");
            return try_later("failed to store a command result");
        }
        let Some(cookie) = self.sessions.begin(new, peer.address) else {
            self.metrics.sessions.full.inc();
            return try_later("too many concurrent device sessions");
        };
        let events: Vec<&str> = inform.events.iter().map(|event| event.code.as_str()).collect();
        info!(%device, events = events.join(", "), "received an Inform from a device");
        let mut response = message(reply);
        if let Ok(cookie) = HeaderValue::try_from(cookie) {
            response.headers_mut().insert(header::SET_COOKIE, cookie);
        }
        response
    }

    /// Returns the change that sets a device's connection request credentials. They are set whenever the device boots,
    /// and when it has a new password, from which they are derived.
    async fn credentials(&self, device: &Path, inform: &Inform, is_new_password: bool) -> Option<Change> {
        if !is_new_password && !internal::has_restarted(&inform.events) {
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

    /// Removes and returns the session of a request. The session is closed if its credential is no longer valid.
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
        info!(%device, "closed a device session: its credential is no longer valid");
    }

    /// Removes and returns the session that a request identifies. A device that returns no cookie can authenticate
    /// again instead. The connection is used only if the operator has declared that there is no proxy (decision 61).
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
            let why = "the device sends neither the session cookie nor its credentials; set devices.direct if there is no proxy";
            strangers.challenge(&id, "", peer.address, why);
        }
        Err(unknown())
    }

    /// Responds to a message that is unreadable for the reason `why`. Within a session, the device receives the next
    /// request.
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
                warn!(device = %open.device, why, "skipped an unreadable device response");
                self.guard.presence().record(&open.device, Cause::InvalidMessage, why, Some(peer.address));
                open.trace.add_received(why);
                let step = open.session.skip(why);
                return self.continue_session(scl, open, step).await;
            }
            Ok(open) => {
                self.guard.presence().record(&open.device, Cause::InvalidMessage, why, Some(peer.address));
                self.sessions.put_back(open);
            }
            // Send the challenge, because an authenticated device may send larger messages.
            Err(response) if status == StatusCode::PAYLOAD_TOO_LARGE => return *response,
            Err(_) => {
                if let Ok(Some(device)) = self.logins.logged_in_device(scl, head, peer).await {
                    self.guard.presence().record(&device, Cause::InvalidMessage, why, Some(peer.address));
                }
            }
        }
        warn!(source = %peer.address, why, "rejected a device message");
        plain(status, why)
    }

    async fn continue_session(&self, scl: &Scl, mut open: OpenSession, mut step: Step) -> Response {
        let mut of_reads = Vec::new();
        loop {
            let mut outcomes = open.presets.take_outcomes(open.session.take_outcomes());
            outcomes.append(&mut of_reads);
            if let Err(why) = self.results.store_outcomes(scl, &open.device, &mut open.state, outcomes).await
            {
                // Without an acknowledgment, the device reports the result again in its next session.
                warn!(device = %open.device, why, "aborted a device session: failed to store a command result");
                self.metrics.sessions.unstored.inc();
                return plain(StatusCode::INTERNAL_SERVER_ERROR, "failed to store the result");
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
                    open.presets.must_repeat |= is_recorded.is_none();
                    open.session.recorded(is_recorded == Some(true))
                }
                Step::End if !open.presets.has_started() => {
                    // The Inform alone has only a part of the description, which would replace better facts.
                    let description = if open.describes { open.session.objects() } else { Vec::new() };
                    open.presets.unexpanded =
                        self.results.start_presets(&open.device, &description, &mut open.presets).await;
                    open.presets
                        .commands
                        .extend(self.results.check_firmware(&mut open.state, &description).await);
                    Step::End
                }
                Step::End if !open.presets.unexpanded.is_empty() => {
                    match open.presets.expand(|table| known_instances(&open.session, table)) {
                        Ok(changes) => open.session.ensure(changes),
                        Err(tables) => internal::list_instances(&mut open.session, tables),
                    }
                }
                Step::End if let Some(command) = open.presets.commands.pop_front() => {
                    let command = commands::add(&mut open.state.commands, command)
                        .and_then(|command| open.reads.take(command));
                    command.map_or(Step::End, |command| internal::send_command(&mut open.session, command))
                }
                Step::End if let Some(objects) = open.reads.start() => {
                    match internal::read_objects(&mut open.session, objects) {
                        Some(step) => step,
                        // The reads stay queued for the session after the restart.
                        None => return self.end_session(scl, open).await,
                    }
                }
                Step::End => {
                    of_reads = open
                        .presets
                        .secrets()
                        .map(|secrets| open.reads.finish(&open.session, &secrets))
                        .unwrap_or_default();
                    if of_reads.is_empty() {
                        return self.end_session(scl, open).await;
                    }
                    Step::End
                }
            }
        }
    }

    /// Closes a session and stores the data that the device reported.
    async fn end_session(&self, scl: &Scl, mut open: OpenSession) -> Response {
        self.results.finish_presets(&open.device, &mut open.presets).await;
        open.trace.add_sent("");
        let secrets = open.presets.secrets();
        self.results.report_trace(&open.device, mem::take(&mut open.trace).without(secrets.as_ref())).await;
        if open.session.is_notifying() {
            self.sessions.record_notifying(&open.device);
        }
        let must_repeat = open.presets.must_repeat;
        let report = report::of_session(open, self.takes_datagrams, secrets.as_ref());
        match self.writer.write(scl.clone(), report, self.timeout).await {
            Ok(()) if must_repeat => try_later("the cluster did not respond"),
            Ok(()) => plain(StatusCode::NO_CONTENT, ""),
            Err(unstored) => unstored.response(),
        }
    }
}

fn known_instances(session: &Session, table: &str) -> Instances {
    match internal::instances(session, table) {
        Some(Some(numbers)) => Instances::Listed(numbers.to_vec()),
        Some(None) => Instances::NoTable,
        None => Instances::Unknown,
    }
}

/// Returns true if an Inform indicates no change to the device, except possibly a new public address.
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
    fn a_new_public_address_does_not_trigger_a_full_description() {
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
