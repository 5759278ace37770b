//! Reads of the registry, and the edges' reports about their devices. They do not wake a sleeping shard.

use super::{Failure, rollouts};
use crate::{
    clock,
    request::{Kind, RequestRouter, pending, response_of},
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{
    Body, Path, Representation, ResponsePrimitive, Timestamp, Value, path::Slot, placement::ShardId,
};
use banyan_proto::release::LaterFeature;
use banyan_proto::v1::{
    self, answer::What, registry_query::Kind as Query, registry_response::Kind as Response,
};
use banyan_raft::ReadProof;
use banyan_registry::{
    Protocol, Selector, apply, audit, device, history,
    presets::Presets,
    records,
    search::{self, Position, Subject},
};
use bytes::Bytes;
use prost::Message;
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

/// How much later than an earlier report of the same contact a repeated one may place it.
const REPORT_DELAY_MS: i64 = 3_000;
/// Maximum number of devices, or of different values, in one response.
const PAGE_MAX: usize = 1_000;
/// Time after which a search responds with what it has, because a node that is silent for a second counts as frozen.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(200);

impl RequestRouter {
    pub(in crate::request) fn registry_query(
        &self,
        query: Bytes,
        claimed: ShardId,
        deadline: Instant,
        respond: pending::Answer,
    ) {
        let (slot, query) = match v1::RegistryQuery::decode(query) {
            Ok(v1::RegistryQuery { slot, kind: Some(query) }) => (Slot(slot), query),
            _ => return respond(What::Refused("unknown query to the device registry".to_owned())),
        };
        let (responsible, shard) = match self.replica_of_slot(slot, claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return respond(elsewhere),
        };
        let Some(ticket) = self.register(slot, deadline, Kind::Read, respond) else { return };
        let proof = if self.inner.config.majority_reads { ReadProof::Majority } else { ReadProof::Lease };
        let router = self.clone();
        crate::task::spawn(async move {
            let confirmed = router.inner.shards.confirmed(vec![shard.clone()], proof).await.pop();
            let response = match confirmed.unwrap_or(Err(ShardError::NotLeader { leader: None })) {
                Ok(shard) => router.answer_query(&shard, slot, query, deadline).await,
                Err(error) => {
                    // The leader may have failed while the shard was asleep.
                    if shard.group().is_asleep() && shard.group().leader().is_none() {
                        shard.group().wake().await;
                    }
                    Err(error.into())
                }
            };
            ticket.answer(match response {
                Ok(kind) => response_of(&apply::raw(&v1::RegistryResponse { kind })),
                Err(failure) => failure.encode(responsible),
            });
        });
    }

    async fn answer_query(
        &self,
        shard: &ShardHandle,
        slot: Slot,
        query: Query,
        deadline: Instant,
    ) -> Result<Option<Response>, Failure> {
        let reads = self.registry_reads();
        Ok(match query {
            Query::Login(login) => {
                reads.logins.inc();
                let (record, pointer) = shard.read_records(device::slot(&login.name), |view| {
                    let is_user = login.kind() == v1::LoginKind::User;
                    let record = if is_user { records::device(view, &login.name)? } else { None };
                    let has_secret = record
                        .as_ref()
                        .is_some_and(|record| record.current.is_some() || record.next.is_some());
                    Ok((
                        record,
                        if has_secret { None } else { records::login(view, login.kind(), &login.name)? },
                    ))
                })?;
                match pointer {
                    Some(pointer) => Some(Response::Holder(pointer.device)),
                    None => self.account(record, deadline).await?,
                }
            }
            Query::Account(name) => {
                reads.logins.inc();
                self.account(
                    shard.read_records(device::slot(&name), |view| records::device(view, &name))?,
                    deadline,
                )
                .await?
            }
            Query::Device(name) => {
                let presets = self.presets().await?;
                let record = shard.read_records(device::slot(&name), |view| records::device(view, &name))?;
                let Some(record) = &record else { return Ok(None) };
                let history = &self.history_of(shard, record)?;
                let now_ms = clock::now().0;
                let (is_online, contact_ms) = self.leader_state(shard).lock().presence.of(record, now_ms);
                let campaigns = &self.campaigns_of(shard, record)?;
                let subject =
                    Subject { record, is_online, contact_ms, presets: &presets, history, campaigns, now_ms };
                Some(Response::Device(Box::new(subject.view())))
            }
            Query::Access(name) => {
                let record = shard.read_records(device::slot(&name), |view| records::device(view, &name))?;
                record.map(|v1::DeviceRecord { protocol, is_blocked, is_deleted, deleted_ms, .. }| {
                    let record = v1::DeviceRecord {
                        name,
                        protocol,
                        is_blocked,
                        is_deleted,
                        deleted_ms,
                        ..Default::default()
                    };
                    Response::Device(Box::new(v1::DeviceView { record: Some(record), ..Default::default() }))
                })
            }
            Query::Secrets(name) => {
                self.secrets_of(shard, (&name, false), deadline).await?.map(Response::Secrets)
            }
            Query::Dtls(query) => Some(Response::Dtls(self.open_sessions(shard, &query, deadline).await?)),
            Query::Search(search) => {
                reads.searches.inc();
                Some(Response::Devices(self.search_devices(shard, slot, search).await?))
            }
            Query::Presets(known) => {
                let presets =
                    shard.read_records(records::presets_slot(), |view| records::presets(view, known))?;
                Some(Response::Presets(v1::Presets { campaigns: self.read_open_rollouts(shard)?, ..presets }))
            }
            Query::Rollout(name) => {
                rollouts::read(shard, &name)?.map(|(rollout, _)| Response::Rollout(rollout))
            }
            Query::CampaignIds(_) => Some(Response::CampaignIds(rollouts::ids(shard)?)),
            Query::Tally(query) => Some(Response::Tally(rollouts::tally(shard, slot, query)?)),
            Query::Audit(search) => {
                let page = shard.read_records(slot, |view| audit::search(view, &search))?;
                // Read afterward, so that the client also queries a shard that was split off in the meantime.
                Some(Response::Audit(v1::AuditPage { last_slot: shard.slots().last.0, ..page }))
            }
            Query::Presence(report) => {
                reads.presence.inc();
                Some(Response::Presence(self.take_presence(shard, report, deadline).await?))
            }
        })
    }

    async fn account(
        &self,
        record: Option<v1::DeviceRecord>,
        deadline: Instant,
    ) -> Result<Option<Response>, Failure> {
        let Some(v1::DeviceRecord {
            name,
            protocol,
            logins,
            current,
            next,
            factory,
            enrollment,
            bootstrap,
            sends_next,
            is_blocked,
            version,
            deleted_ms,
            ..
        }) = record
        else {
            return Ok(None);
        };
        let mut opened = [None, None, None, None, None];
        for (sealed, opened) in [current, next, factory, enrollment, bootstrap].into_iter().zip(&mut opened) {
            if let Some(sealed) = sealed.filter(|_| !is_blocked) {
                *opened = Some(self.device_secrets(deadline).await?.open(&name, sealed)?);
            }
        }
        let [current, next, factory, enrollment, bootstrap] = opened;
        let account = v1::DeviceAccount {
            deleted_ms,
            name,
            protocol,
            logins,
            is_blocked,
            version,
            current,
            next,
            factory,
            enrollment,
            bootstrap,
            sends_next,
        };
        Ok(Some(Response::Account(Box::new(account))))
    }

    async fn search_devices(
        &self,
        shard: &ShardHandle,
        slot: Slot,
        search: v1::DeviceSearch,
    ) -> Result<v1::DevicePage, Failure> {
        let selector = Selector::parse(&search.conditions).map_err(Failure::Rejected)?;
        let keys = || selector.keys().chain(search.count_by.iter().map(String::as_str));
        let needs_presets = keys().any(search::needs_presets);
        let needs_history = keys().any(|key| key == history::PROBLEM);
        let presets: Arc<Presets> = if needs_presets { self.presets().await? } else { Arc::default() };
        let rollouts = self.named_rollouts(keys().collect()).await?;
        let started = Instant::now();
        let now_ms = clock::now().0;
        let inactive_since = search.inactive_ms.map(|inactive| now_ms.saturating_sub_unsigned(inactive));
        let last = shard.slots().last.min(Slot(search.last_slot));
        let limit = (search.limit as usize).clamp(1, PAGE_MAX);
        let state = self.leader_state(shard);
        let mut page = v1::DevicePage {
            is_incomplete: state.lock().presence.is_incomplete(started),
            ..Default::default()
        };
        let mut counts: BTreeMap<(&str, String), u64> = BTreeMap::new();
        let mut next = Some(Position::new(slot, search.from.clone()));
        while let Some(from) = next.take() {
            let found;
            (found, next) =
                shard.read_records(slot, |view| search::step(view, &selector, &rollouts, from))?;
            for record in &found {
                if device::slot(&record.name) > last {
                    next = None;
                    break;
                }
                let (is_online, contact_ms) = state.lock().presence.of(record, now_ms);
                let history = &if needs_history { self.history_of(shard, record)? } else { Vec::new() };
                let campaigns = &rollouts::states(shard, &rollouts, record)?;
                let subject =
                    Subject { record, is_online, contact_ms, presets: &presets, history, campaigns, now_ms };
                if !subject.matches(&selector, inactive_since) {
                    continue;
                }
                for key in &search.count_by {
                    *counts.entry((key, subject.value(key).into_owned())).or_default() += 1;
                }
                if search.count_by.is_empty() {
                    page.devices.push(subject.view());
                    if page.devices.len() == limit {
                        next = Some(Position::after(&record.name));
                        break;
                    }
                }
            }
            next = next.filter(|next| next.slot() <= last);
            if page.devices.len() == limit || counts.len() >= PAGE_MAX || started.elapsed() >= SEARCH_TIME_MAX
            {
                break;
            }
            tokio::task::yield_now().await;
        }
        if !shard.reaches(last) {
            return Err(ShardError::NotLeader { leader: None }.into());
        }
        let following = || last.0.checked_add(1).map(|slot| Position::new(Slot(slot), String::new()));
        page.next = next.or_else(following).map(Into::into);
        page.counts = counts
            .into_iter()
            .map(|((key, value), count)| v1::DeviceCount { key: key.to_owned(), value, count })
            .collect();
        Ok(page)
    }

    async fn take_presence(
        &self,
        shard: &ShardHandle,
        mut report: v1::PresenceReport,
        deadline: Instant,
    ) -> Result<u64, Failure> {
        let slots = shard.slots();
        if !shard.reaches(Slot(report.last_slot)) {
            return Err(ShardError::NotLeader { leader: None }.into());
        }
        report.contacts.retain(|contact| (slots.first..=slots.last).contains(&device::slot(&contact.name)));
        let now_ms = clock::now().0;
        report.contacts = without_outdated(shard, report.contacts, now_ms)?;
        let contacts = report.contacts.iter().map(|contact| {
            let stored = v1::DeviceContact {
                protocol: contact.protocol.clone(),
                at_ms: now_ms.saturating_sub_unsigned(contact.ago_ms),
                online_ms: Some(contact.online_ms),
            };
            (contact.name.clone(), stored)
        });
        // First, because the edge repeats a report that fails, and a new epoch in the response must not be lost.
        self.store_contacts(shard, contacts.collect(), deadline).await?;
        let state = self.leader_state(shard);
        let mut devices = std::mem::take(&mut report.events);
        devices.retain(|device| (slots.first..=slots.last).contains(&device::slot(&device.name)));
        let clock_difference_ms = now_ms.saturating_sub(report.sent_ms);
        for event in devices.iter_mut().flat_map(|device| &mut device.events) {
            event.first_ms = event.first_ms.saturating_add(clock_difference_ms).min(now_ms);
            event.last_ms = event.last_ms.saturating_add(clock_difference_ms).min(now_ms);
            event.edge.clone_from(&report.edge_name);
        }
        self.mask_events(shard, &mut devices, deadline).await?;
        if report.is_last {
            let mut remaining = state.lock().presence.stop_edge(report.edge, now_ms);
            // The last report itself has the events of the connections that the edge has just drained.
            let is_drained = |device: &&v1::DeviceEvents| {
                device.events.iter().any(|event| event.cause() == v1::DeviceEventCause::EdgeStopped)
            };
            let drained: HashSet<&str> =
                devices.iter().filter(is_drained).map(|device| &*device.name).collect();
            remaining.retain(|device| !drained.contains(&*device.name));
            devices.extend(remaining);
        }
        self.add_events(shard, devices).await?;
        let mut state = state.lock();
        for contact in
            report.contacts.iter().filter(|contact| !Protocol::stored(&contact.protocol).is_managed())
        {
            *state.unchecked.entry(contact.name.clone()).or_default() |= contact.has_reported;
        }
        Ok(state.presence.report(&report, Instant::now(), now_ms))
    }

    /// Adds to a response what the tree does not store for each contact: the onlineStatus of a managed device's scl, and the
    /// `lastContact` of an LwM2M registration.
    pub(in crate::request) fn add_presence(
        &self,
        shard: &ShardHandle,
        target: &Path,
        response: &mut ResponsePrimitive,
    ) {
        const STATUS: &str = "onlineStatus";
        let (name, is_registration) = match target.segments() {
            [scls, name] if scls == "scls" => (name, false),
            [scls, name, attribute] if scls == "scls" && attribute == STATUS => (name, false),
            [scls, name, objects, object]
                if scls == "scls" && objects == "mgmtObjs" && object == "registration" =>
            {
                (name, true)
            }
            _ => return,
        };
        let Ok(Some(record)) = shard.read_records(device::slot(name), |view| records::device(view, name))
        else {
            return;
        };
        if !Protocol::stored(&record.protocol).is_managed() {
            return;
        }
        let (is_online, contact_ms) = self.leader_state(shard).lock().presence.of(&record, clock::now().0);
        let online = || Value::Text("ONLINE".to_owned());
        match &mut response.body {
            Body::Representation(object) if is_registration => {
                advance_last_contact(object, Timestamp(contact_ms))
            }
            Body::Representation(scl) if is_online && scl.get(STATUS).is_some() => scl.set(STATUS, online()),
            Body::Attribute { value, .. } if is_online && !is_registration => *value = online(),
            _ => {}
        }
    }
}

fn advance_last_contact(registration: &mut Representation, time: Timestamp) {
    for (_, value) in &mut registration.attributes {
        if let Value::Any(parameters) = value
            && let Some(stored) = parameters.children.iter_mut().find(|element| element.name == "lastContact")
            && Timestamp::parse(&stored.text).is_some_and(|stored| stored < time)
        {
            stored.text = time.to_string();
        }
    }
}

/// Omits the contacts of LwM2M devices that have registered again or deregistered at another edge since. An edge repeats its
/// contacts to every new leader.
fn without_outdated(
    shard: &ShardHandle,
    contacts: Vec<v1::PresenceContact>,
    now_ms: i64,
) -> Result<Vec<v1::PresenceContact>, ShardError> {
    if !shard.group().uses_later(LaterFeature::FleetOperations) {
        return Ok(contacts);
    }
    let mut current = Vec::with_capacity(contacts.len());
    for contact in contacts {
        let latest_ms = now_ms.saturating_sub_unsigned(contact.ago_ms).saturating_add(REPORT_DELAY_MS);
        let is_outdated = latest_ms < now_ms
            && Protocol::stored(&contact.protocol) == Protocol::Lwm2m
            && shard
                .peek_records(|view| records::device(view, &contact.name))?
                .is_some_and(|record| record.contact_ms > latest_ms && record.online_ms != contact.online_ms);
        current.extend((!is_outdated).then_some(contact));
    }
    Ok(current)
}
