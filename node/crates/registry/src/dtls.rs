//! The stored DTLS sessions of a shard (docs/decisions/0097).
//!
//! | table | rank | suffix | record |
//! | --- | --- | --- | --- |
//! | `s` | digest of the IP address | IP address, entity, ID | `DtlsSession` |
//! | `o` | digest of the IP address | IP address, port, entity, ID | `DtlsSessionKey` |
//! | `e` | slot | expiry, ID | `DtlsSessionKey` |
//!
//! Every new session removes expired ones of its slot, so no timer is needed.

use crate::records::{self, encode, get};
use banyan_model::{
    TreeView,
    apply::Transaction,
    key::{Key, Range},
    path::Slot,
};
use banyan_proto::v1::{
    DtlsChange, DtlsPage, DtlsQuery, DtlsSecrets, DtlsSession, DtlsSessionKey, RegistryStatus,
};
use std::ops::ControlFlow;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of ports in a query.
pub const PORTS_MAX: usize = 128;
/// Maximum number of sessions in a page, and the size of their secrets after which a page ends.
const PAGE_MAX: usize = 256;
const PAGE_BYTES_MAX: usize = 256 << 10;
/// Maximum number of sessions that are read for one port. A NAT gives a port to one device after another.
const PORT_SESSIONS_MAX: usize = 8;
const EXPIRED_PER_SESSION: usize = 4;
/// Many addresses share a slot, so that the sessions of an address that never returns are also removed.
const SLOT_MASK: u64 = !0 << 52;

const SESSIONS: u8 = b's';
const PORTS: u8 = b'o';
const EXPIRIES: u8 = b'e';

/// Returns the slot of the sessions of an IP address.
pub fn slot(ip: &[u8]) -> Slot {
    Slot(xxh3_64(ip) & SLOT_MASK)
}

/// Returns the slot that a change belongs to.
pub fn slot_of(change: &DtlsChange) -> Slot {
    slot(change.session.as_ref().and_then(|session| session.key.as_ref()).map_or(&[], |key| &key.ip))
}

/// Removes the secrets from a session, and leaves what tells which other sessions it replaces.
pub fn take_secrets(session: &mut DtlsSession) -> Option<DtlsSecrets> {
    let secrets = session.secrets.take()?;
    session.established_ms = secrets.established_ms;
    session.identity = xxh3_64(secrets.certificates.first().unwrap_or(&secrets.identity));
    Some(secrets)
}

/// Returns the sessions that a query selects, including expired ones.
///
/// # Errors
/// The state cannot be read.
pub fn search<V: TreeView>(view: &V, query: &DtlsQuery) -> Result<DtlsPage, V::Error> {
    let mut page = DtlsPage::default();
    if !query.ports.is_empty() {
        for port in query.ports.iter().take(PORTS_MAX) {
            let range = below(address_key(PORTS, &query.ip, &port.to_be_bytes()));
            for key in records::first(view, &range, PORT_SESSIONS_MAX)? {
                page.sessions.extend(get(view, &session_key(&key))?);
            }
        }
        return Ok(page);
    }
    let entity: Vec<u8> = query.entity.into_iter().flat_map(u64::to_be_bytes).collect();
    let mut range = below(address_key(SESSIONS, &query.ip, &entity));
    if let Some(after) = query.after.as_ref().filter(|after| after.ip == query.ip) {
        range.from = range.from.max([session_key(after).bytes, vec![0]].concat());
    }
    let mut bytes = 0;
    records::scan(view, &range, false, |_, session: DtlsSession| {
        bytes += session.sealed.len();
        let is_full = page.sessions.len() + 1 >= PAGE_MAX || bytes >= PAGE_BYTES_MAX;
        page.last = session.key.clone().filter(|_| is_full);
        page.sessions.push(session);
        if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    page.sessions.retain(|session| !session.sealed.is_empty());
    Ok(page)
}

/// Applies a change. Its status is `Taken` if another edge holds the session, or if a newer change has overtaken this one.
pub(crate) fn apply<V: TreeView>(
    tree: &mut Transaction<'_, V>,
    DtlsChange { session, replaces, is_removal }: DtlsChange,
    now_ms: i64,
) -> Result<RegistryStatus, V::Error> {
    let Some((key, mut after)) = session.and_then(|session| Some((session.key.clone()?, session))) else {
        return Ok(RegistryStatus::Rejected);
    };
    if after.secrets.is_some() {
        return Ok(RegistryStatus::Rejected);
    }
    let Some(before) = get::<DtlsSession, _>(tree.view(), &session_key(&key))? else {
        if is_removal || after.sealed.is_empty() {
            return Ok(RegistryStatus::NotFound);
        }
        remove_obsolete(tree, &key, &after, now_ms)?;
        replace(tree, &key, None, Some(&after));
        return Ok(RegistryStatus::Created);
    };
    let is_entitled = before.holder == after.holder || before.version == replaces;
    if !is_entitled || after.version <= before.version || after.cluster != before.cluster {
        return Ok(RegistryStatus::Taken);
    }
    after.was_taken = before.was_taken || before.holder != after.holder;
    (after.established_ms, after.identity) = (before.established_ms, before.identity);
    if after.sealed.is_empty() {
        after.sealed = before.sealed.clone();
    }
    if after.sealed.is_empty() && !is_removal {
        return Ok(RegistryStatus::NotFound);
    }
    let after = if is_removal { tombstone(after) } else { Some(after) };
    replace(tree, &key, Some(&before), after.as_ref());
    Ok(RegistryStatus::Changed)
}

/// Returns what remains of a removed session until it expires.
fn tombstone(session: DtlsSession) -> Option<DtlsSession> {
    session.was_taken.then(|| DtlsSession { sealed: Default::default(), ..session })
}

/// Removes the earlier sessions of an identity at the address of its new one, and some expired sessions.
fn remove_obsolete<V: TreeView>(
    tree: &mut Transaction<'_, V>,
    DtlsSessionKey { ip, entity, .. }: &DtlsSessionKey,
    new: &DtlsSession,
    now_ms: i64,
) -> Result<(), V::Error> {
    let suffix = [&new.port.to_be_bytes()[..], &entity.to_be_bytes()].concat();
    let same_address = below(address_key(PORTS, ip, &suffix));
    let expired = Range { to: expiry_key(ip, now_ms, 0).bytes, ..below(expiry_key(ip, 0, 0)) };
    for range in [same_address, expired].into_iter().filter(|range| range.from < range.to) {
        for key in records::first::<DtlsSessionKey, _>(tree.view(), &range, EXPIRED_PER_SESSION)? {
            let Some(old) = get::<DtlsSession, _>(tree.view(), &session_key(&key))? else { continue };
            if old.expires_ms <= now_ms {
                replace(tree, &key, Some(&old), None);
            } else if old.identity == new.identity && old.established_ms < new.established_ms {
                replace(tree, &key, Some(&old), tombstone(old.clone()).as_ref());
            }
        }
    }
    Ok(())
}

/// Writes or deletes a session, and those of its index entries that change.
fn replace<V: TreeView>(
    tree: &mut Transaction<'_, V>,
    key: &DtlsSessionKey,
    before: Option<&DtlsSession>,
    after: Option<&DtlsSession>,
) {
    let entries = |session: Option<&DtlsSession>| {
        let port = |port: u32| [&port.to_be_bytes()[..], &name(key)].concat();
        [
            session
                .filter(|session| !session.sealed.is_empty())
                .map(|session| address_key(PORTS, &key.ip, &port(session.port))),
            session.map(|session| expiry_key(&key.ip, session.expires_ms, key.id)),
        ]
    };
    for (old, new) in entries(before).into_iter().zip(entries(after)).filter(|(old, new)| old != new) {
        old.into_iter().for_each(|old| tree.delete(old));
        new.into_iter().for_each(|new| tree.put(new, encode(key)));
    }
    match after {
        Some(after) => tree.put(session_key(key), encode(after)),
        None => tree.delete(session_key(key)),
    }
}

fn name(key: &DtlsSessionKey) -> Vec<u8> {
    [key.entity.to_be_bytes(), key.id.to_be_bytes()].concat()
}

fn session_key(key: &DtlsSessionKey) -> Key {
    address_key(SESSIONS, &key.ip, &name(key))
}

fn address_key(table: u8, ip: &[u8], rest: &[u8]) -> Key {
    Key::registry(table, xxh3_64(ip), slot(ip), &[ip, rest].concat())
}

fn expiry_key(ip: &[u8], expires_ms: i64, id: u64) -> Key {
    let suffix = [expires_ms.max(0).to_be_bytes(), id.to_be_bytes()].concat();
    Key::registry(EXPIRIES, slot(ip).0, slot(ip), &suffix)
}

/// Returns the range of the keys that start with this one. No suffix has as many bytes as the padding.
fn below(Key { space, bytes }: Key) -> Range {
    Range { space, to: [&bytes[..], &[u8::MAX; 32]].concat(), from: bytes }
}
