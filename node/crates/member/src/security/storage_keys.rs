//! Storage keys of the key group's records.
//!
//! Every storage key starts with the group's prefix and one letter. Nodes and numbers are big endian, so that related
//! records are adjacent and the first to expire comes first.

use crate::directory::KEYS_GROUP;
use banyan_model::security::M2mNodeId;
use banyan_storage::KeyRange;

/// First byte of the keys of a group's own state; the group number follows.
const SPACE: u8 = 0;

fn key(letter: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut key = [&[SPACE], KEYS_GROUP.to_be_bytes().as_slice(), &[letter]].concat();
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key
}

/// Returns the range of all records of the group.
pub(super) fn everything() -> KeyRange {
    let from = [&[SPACE], KEYS_GROUP.to_be_bytes().as_slice()].concat();
    let to = [&[SPACE], (KEYS_GROUP + 1).to_be_bytes().as_slice()].concat();
    (from, to)
}

/// Returns the storage key of the `DataKey`.
pub(super) fn data_key() -> Vec<u8> {
    key(b'd', &[])
}

/// Returns the storage key of the `ClosureCount`.
pub(super) fn closures() -> Vec<u8> {
    key(b'#', &[])
}

/// Returns the storage key of a node's `NodeRecord`.
pub(super) fn node(node: M2mNodeId) -> Vec<u8> {
    key(b'n', &[&node.0])
}

/// Returns the range of all nodes after this one.
pub(super) fn nodes_after(after: Option<M2mNodeId>) -> KeyRange {
    let from = after.map_or_else(|| key(b'n', &[]), |after| key(b'n', &[&after.0, &[0]]));
    (from, key(b'n' + 1, &[]))
}

/// Returns the node of a [`node`] key.
pub(super) fn node_of(key: &[u8]) -> Option<M2mNodeId> {
    key.last_chunk().copied().map(M2mNodeId)
}

/// Returns the storage key of a root key's `KmrRecord`.
pub(super) fn kmr(node: M2mNodeId, index: u32) -> Vec<u8> {
    key(b'k', &[&node.0, &index.to_be_bytes()])
}

/// Returns the range of all root keys of a node.
pub(super) fn kmrs(node: M2mNodeId) -> KeyRange {
    (key(b'k', &[&node.0]), key(b'k', &[&node.0, &[0xFF; 5]]))
}

/// Returns the storage key of a service connection's `ConnectionRecord`.
pub(super) fn connection(number: u64) -> Vec<u8> {
    key(b'c', &[&number.to_be_bytes()])
}

/// Returns the index key of a node's connection; its value is empty.
pub(super) fn connection_of(node: M2mNodeId, created_ms: i64, number: u64) -> Vec<u8> {
    key(b'o', &[&node.0, &created_ms.to_be_bytes(), &number.to_be_bytes()])
}

/// Returns the range of all connections of a node, oldest first.
pub(super) fn connections_of(node: M2mNodeId) -> KeyRange {
    (key(b'o', &[&node.0]), key(b'o', &[&node.0, &[0xFF; 17]]))
}

/// Returns the number of a [`connection_of`] key.
pub(super) fn number_of(key: &[u8]) -> Option<u64> {
    key.last_chunk().copied().map(u64::from_be_bytes)
}

/// Returns the index key of an sclId, whose value is the node.
pub(super) fn scl(id: &str) -> Vec<u8> {
    key(b's', &[id.as_bytes()])
}

/// Returns the index key of an alias, which a node uses as its PSK identity.
pub(super) fn alias(identity: &[u8]) -> Vec<u8> {
    key(b'a', &[identity])
}

/// Returns the storage key of a device's `DeviceAccess`.
pub(super) fn access(id: &str) -> Vec<u8> {
    key(b'A', &[id.as_bytes()])
}

/// Returns the storage key of an `AuditRecord`.
pub(super) fn audit(at_ms: i64, id: u64) -> Vec<u8> {
    key(b'L', &[&at_ms.max(0).to_be_bytes(), &id.to_be_bytes()])
}

/// Returns the range of the audit records from one time up to another.
pub(super) fn audit_between(since_ms: i64, until_ms: i64) -> KeyRange {
    (audit(since_ms, 0), audit(until_ms.max(since_ms), 0))
}

/// Returns the index key of a fingerprint, whose value is the storage key of its root key or connection.
pub(super) fn fingerprint(fingerprint: &[u8]) -> Vec<u8> {
    key(b'f', &[fingerprint])
}

/// Returns the storage key of a token's `TokenRecord`.
pub(super) fn token(digest: &[u8]) -> Vec<u8> {
    key(b't', &[digest])
}

/// Returns the range of all tokens after this one; all tokens if `after` is empty.
pub(super) fn tokens_after(after: &[u8]) -> KeyRange {
    let from = if after.is_empty() { key(b't', &[]) } else { key(b't', &[after, &[0]]) };
    (from, key(b't' + 1, &[]))
}

/// Returns the digest of a [`token`] key.
pub(super) fn digest_of(token: &[u8]) -> &[u8] {
    token.get(key(b't', &[]).len()..).unwrap_or_default()
}

/// Returns the index key of an entity's token; its value is empty.
pub(super) fn token_of(entity: &str, digest: &[u8]) -> Vec<u8> {
    key(b'e', &[entity.as_bytes(), &[0], digest])
}

/// Returns the range of all tokens of an entity, whose name contains no zero byte.
pub(super) fn tokens_of(entity: &str) -> KeyRange {
    (key(b'e', &[entity.as_bytes(), &[0]]), key(b'e', &[entity.as_bytes(), &[1]]))
}

/// Returns the storage key of the `TokenCount`.
pub(super) fn token_count() -> Vec<u8> {
    key(b'u', &[])
}

/// Returns the index key for the expiry of a record; it ends with the record's own key.
pub(super) fn due(at_ms: i64, record: &[u8]) -> Vec<u8> {
    key(b'x', &[&at_ms.max(0).to_be_bytes(), record])
}

/// Returns the range of all records that have expired.
pub(super) fn due_by(now_ms: i64) -> KeyRange {
    (key(b'x', &[]), key(b'x', &[&now_ms.max(0).saturating_add(1).to_be_bytes()]))
}

/// Returns the record's key in a [`due`] key.
pub(super) fn record_of(due: &[u8]) -> &[u8] {
    due.get(key(b'x', &[&[0; 8]]).len()..).unwrap_or_default()
}

/// Returns true if a record's key is that of a token.
pub(super) fn is_token(record: &[u8]) -> bool {
    record.starts_with(&key(b't', &[]))
}

/// Returns true if a record's key is that of a connection.
pub(super) fn is_connection(record: &[u8]) -> bool {
    record.starts_with(&key(b'c', &[]))
}
