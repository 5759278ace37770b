//! The key group's part of the audit log: an operator's change is stored with its record in one log entry.

use super::{Inner, Keys, KeysError, replica::unreadable, storage_keys};
use crate::clock;
use banyan_proto::{
    convert::{ConversionError, node_id},
    release::LaterFeature,
    v1::{self, keys_question::Kind},
};
use banyan_registry::audit::Collector;
use prost::Message;
use std::ops::ControlFlow;

tokio::task_local! {
    /// The record that every command of the current request carries. They all store it under the same key.
    pub(super) static RECORD: Option<v1::AuditRecord>;
}

/// Returns the record for a request that changes keys or tokens.
pub(super) fn record(question: &v1::KeysQuestion, actor: Option<v1::Actor>) -> Option<v1::AuditRecord> {
    let node = |bytes: &[u8]| node_id(bytes).map(|node| node.to_string()).unwrap_or_default();
    let (action, target, detail) = match question.kind.as_ref()? {
        Kind::RecordAudit(record) => {
            return Some(v1::AuditRecord { at_ms: clock::now().0, ..record.clone() });
        }
        Kind::CreateToken(create) => ("token create", create.entity.clone(), create.label.clone()),
        Kind::RevokeToken(revoke) => ("token revoke", revoke.named.clone(), String::new()),
        Kind::Import(import) => ("keys import", format!("{} keys", import.keys.len()), String::new()),
        Kind::Rotate(rotate) => ("keys rotate", node(&rotate.node), String::new()),
        Kind::Revoke(revoke) => (
            "keys revoke",
            node(&revoke.node),
            revoke.index.map(|index| format!("key {index}")).unwrap_or_default(),
        ),
        Kind::AddDevice(add) => ("device add", add.key.as_ref()?.scl_id.clone()?, String::new()),
        // Otherwise it precedes the deletion of an scl, which has its own record.
        Kind::RemoveDevice(remove) if !remove.only_if_added => {
            ("device remove", remove.scl_id.clone(), String::new())
        }
        _ => return None,
    };
    Some(v1::AuditRecord {
        at_ms: clock::now().0,
        actor: Some(actor.unwrap_or(v1::Actor { name: "unknown".to_owned(), source: String::new() })),
        devices: action.starts_with("device").then(|| target.clone()).into_iter().collect(),
        action: action.to_owned(),
        target,
        detail,
        id: rand::random(),
        ..v1::AuditRecord::default()
    })
}

impl Keys {
    /// Returns true if this node leads the key group, and would apply the request without its audit record.
    pub(crate) fn cannot_audit(&self, question: &v1::KeysQuestion) -> bool {
        self.inner.leading().is_ok_and(|group| !group.uses_later(LaterFeature::DeviceRegistry))
            && record(question, None).is_some()
    }
}

impl Inner {
    pub(super) fn search_audit(&self, search: &v1::AuditSearch) -> Result<v1::AuditPage, KeysError> {
        let (from, to) = storage_keys::audit_between(search.since_ms, search.until_ms);
        let mut collector = Collector::new(search);
        let mut result = Ok(());
        let mut visit = |_: &[u8], value: &[u8]| match v1::AuditRecord::decode(value) {
            Ok(record) => collector.visit(record),
            Err(error) => {
                result = Err(ConversionError::from(error));
                ControlFlow::Break(())
            }
        };
        self.state.view().scan(&from, &to, true, &mut visit).map_err(unreadable)?;
        result?;
        Ok(collector.page)
    }
}
