//! Asynchronous requests: accepting them, storing their responses, and expiring those (docs/standard/procedures.md 17).

use super::{Answer, Effect, queue, writer::CommandContext};
use crate::{
    Entity, Path, Refusal, ResponsePrimitive, StatusCode, Timestamp, TreeView,
    command::QueueLimits,
    deferred::{self, Deferral, DeferredRequest, RequestTotals},
    key::Key,
    outbox::Message,
    record::Record,
    saf::{Rcat, StorageTerms},
};
use bytes::Bytes;

/// Delay after which an entity with too many stored requests may retry, in milliseconds.
const FULL_RETRY_AFTER_MS: u32 = 5_000;

/// Accepts a request for later execution. A duplicate of an accepted request is not queued again.
pub(super) fn defer<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    entity: &Entity,
    deferral: &Deferral,
) -> Answer<V> {
    let Deferral { place, request, digest, contact, media, lifetime_ms, keep_until, storing, limits, note } =
        deferral;
    if let Some(record) = deferred::find(&writer.staged, place)? {
        // If a response exists by now, the next retry gets it. Returning it here would change its encoding.
        return Ok(deferred::known(&record, entity, *digest).map(|_| deferred::accepted()));
    }
    let octets = request.len() as u64;
    let totals = Totals::read(writer, place)?;
    let crowd = [
        (&totals.of_entity, limits.entity, "of this entity"),
        (&totals.of_shard, limits.shard, "of all entities in this shard"),
    ];
    for (queue_totals, limits, owner) in crowd {
        if let Some(full) = full(queue_totals, octets, limits, owner) {
            return Ok(Ok(full));
        }
    }
    if let Some(StorageTerms { forwarding, limits }) = storing {
        let key = Key::stored_of_entity(place, forwarding.rcat);
        let category_totals = deferred::kept(&writer.staged, &key)?.unwrap_or_default();
        let owner = format!("of this entity in category {}", forwarding.rcat.number());
        if let Some(full) = full(&category_totals, octets, *limits, &owner) {
            return Ok(Ok(full));
        }
    }
    let number = totals.of_shard.next;
    let accepted = DeferredRequest {
        entity: entity.0.clone(),
        at: writer.at,
        number,
        digest: *digest,
        contact: contact.clone(),
        media: *media,
        lifetime_ms: *lifetime_ms,
        keep_until: *keep_until,
        forwarding: storing.as_ref().map(|storing| storing.forwarding.clone()),
        octets,
        answer: None,
        expires: None,
        note: note.clone(),
    };
    if let Some(forwarding) = &accepted.forwarding {
        let lane = Key::lane(place, &forwarding.target, forwarding.rcat, number);
        writer.staged.put_new(lane, Record::Pointer(octets));
        update_category_totals(writer, place, forwarding.rcat, (1, 0), (octets, 0))?;
    }
    writer.staged.put_new(Key::deferred(place), Record::Deferred(accepted));
    totals.write_updated(writer, place, (1, 0), (octets, 0), number + 1);
    queue::enqueue(writer, place, Message::CarryOut { request: request.clone() }, None)?;
    Ok(Ok(deferred::accepted()))
}

/// Replaces the request with its response. An existing response is not changed.
pub(super) fn handle_answer<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    place: &Path,
    sequence: u64,
    reply: &Bytes,
) -> Answer<V> {
    let response = Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)));
    if writer.staged.get(&Key::outbox(place, sequence))?.is_none() {
        return response;
    }
    queue::drop_queue(writer, place)?;
    let Some(mut record) = deferred::find(&writer.staged, place)? else { return response };
    let before = record.octets;
    let after = reply.len() as u64;
    if let Some(forwarding) = &record.forwarding {
        writer.staged.delete(Key::lane(place, &forwarding.target, forwarding.rcat, record.number));
        update_category_totals(writer, place, forwarding.rcat, (0, 1), (0, before))?;
        if let Some(next) = deferred::first_in_lane(&writer.staged, place, &forwarding.target)? {
            writer.effect(Effect::Deliver { queue: next, by: None });
        }
    }
    let totals = Totals::read(writer, place)?;
    let next = totals.of_shard.next;
    totals.write_updated(writer, place, (0, 0), (after, before), next);
    record.octets = after;
    record.answer = Some(reply.clone());
    match deferred::answers(place).filter(|_| record.contact.is_some()) {
        Some(queue) => {
            writer.staged.put(Key::deferred(place), Record::Deferred(record));
            queue::enqueue(writer, &queue, Message::Answer, None)?;
        }
        None => keep(writer, place, record),
    }
    response
}

/// Handles a response that was delivered or is permanently undeliverable: keeps it for retries of the request.
pub(super) fn handle_delivery<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    place: &Path,
) -> Result<(), V::Error> {
    if let Some(record) = deferred::find(&writer.staged, place)?.filter(|record| record.expires.is_none()) {
        keep(writer, place, record);
    }
    Ok(())
}

fn keep<V: TreeView>(writer: &mut CommandContext<'_, V>, place: &Path, mut record: DeferredRequest) {
    let lifetime = i64::try_from(record.lifetime_ms).unwrap_or(i64::MAX);
    let expires = Timestamp(writer.at.0.saturating_add(lifetime));
    let expires = expires.max(record.keep_until.unwrap_or(expires));
    record.expires = Some(expires);
    writer.staged.put(Key::deferred(place), Record::Deferred(record));
    writer.reschedule_expiry(place, None, Some(expires));
}

/// Deletes an expired response.
pub(super) fn forget<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    at: Timestamp,
    place: &Path,
) -> Result<(), V::Error> {
    writer.staged.delete(Key::due(at, place));
    let Some(record) = deferred::find(&writer.staged, place)?.filter(|record| record.expires == Some(at))
    else {
        return Ok(());
    };
    remove(writer, place, &record)
}

/// Deletes a oneM2M request that has its response, or that is not executed before `start`.
pub(super) fn recall<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    place: &Path,
    start: Option<Timestamp>,
) -> Answer<V> {
    let Some(record) = deferred::find(&writer.staged, place)? else { return Ok(Err(Refusal::not_found())) };
    if record.answer.is_none() && start.is_none_or(|start| writer.at >= start) {
        return Ok(Err(Refusal::new(
            StatusCode::Conflict,
            "the request is being executed; delete it when it has its result",
        )));
    }
    for own in std::iter::once(place.clone()).chain(deferred::answers(place)) {
        queue::drop_queue(writer, &own)?;
    }
    writer.reschedule_expiry(place, record.expires, None);
    remove(writer, place, &record)?;
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

fn remove<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    place: &Path,
    record: &DeferredRequest,
) -> Result<(), V::Error> {
    writer.staged.delete(Key::deferred(place));
    let totals = Totals::read(writer, place)?;
    let next = totals.of_shard.next;
    totals.write_updated(writer, place, (0, 1), (0, record.octets), next);
    Ok(())
}

/// Returns the rejection if the request would exceed the limits. An entity with no stored requests may send a request
/// of any size.
fn full(totals: &RequestTotals, bytes: u64, limits: QueueLimits, owner: &str) -> Option<ResponsePrimitive> {
    let RequestTotals { entries, octets: octets_before, .. } = totals;
    let octets_after = octets_before.saturating_add(bytes);
    let info = if *entries >= limits.entries_max {
        format!(
            "X-etsi-correlationID: {entries} asynchronous requests {owner} are stored, which is the limit"
        )
    } else if *entries > 0 && octets_after > limits.octets_max {
        let octets_max = limits.octets_max;
        format!(
            "X-etsi-correlationID: asynchronous requests {owner} would take {octets_after} bytes, {octets_max} are allowed"
        )
    } else {
        return None;
    };
    Some(ResponsePrimitive {
        info,
        retry_after_ms: Some(FULL_RETRY_AFTER_MS),
        ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
    })
}

/// Updates the totals of a category. `entries` and `bytes` are pairs of (added, removed).
fn update_category_totals<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    place: &Path,
    rcat: Rcat,
    entries: (u64, u64),
    bytes: (u64, u64),
) -> Result<(), V::Error> {
    for key in [Key::stored_of_entity(place, rcat), Key::stored_of_shard(rcat)] {
        let totals = deferred::kept(&writer.staged, &key)?.unwrap_or_default();
        let totals = updated_totals(totals, entries, bytes);
        match totals.entries {
            0 => writer.staged.delete(key),
            _ => writer.staged.put(key, Record::Kept(totals)),
        }
    }
    Ok(())
}

fn updated_totals(totals: RequestTotals, entries: (u64, u64), bytes: (u64, u64)) -> RequestTotals {
    RequestTotals {
        entries: (totals.entries + entries.0).saturating_sub(entries.1),
        octets: (totals.octets + bytes.0).saturating_sub(bytes.1),
        next: totals.next,
    }
}

struct Totals {
    of_entity: RequestTotals,
    of_shard: RequestTotals,
}

impl Totals {
    fn read<V: TreeView>(writer: &CommandContext<'_, V>, place: &Path) -> Result<Totals, V::Error> {
        let first = RequestTotals { next: queue::first_sequence(writer.at), ..RequestTotals::default() };
        Ok(Totals {
            of_entity: deferred::kept(&writer.staged, &Key::kept_of_entity(place))?.unwrap_or_default(),
            of_shard: deferred::kept(&writer.staged, &Key::kept_of_shard())?.unwrap_or(first),
        })
    }

    /// Writes the updated totals. `entries` and `bytes` are pairs of (added, removed).
    fn write_updated<V: TreeView>(
        self,
        writer: &mut CommandContext<'_, V>,
        place: &Path,
        entries: (u64, u64),
        bytes: (u64, u64),
        next: u64,
    ) {
        let updated = |totals, next| RequestTotals { next, ..updated_totals(totals, entries, bytes) };
        let of_entity = updated(self.of_entity, 0);
        match of_entity.entries {
            0 => writer.staged.delete(Key::kept_of_entity(place)),
            _ => writer.staged.put(Key::kept_of_entity(place), Record::Kept(of_entity)),
        }
        writer.staged.put(Key::kept_of_shard(), Record::Kept(updated(self.of_shard, next)));
    }
}
