//! Records an operator's changes to the placement in the audit log.
//!
//! The record follows the change and is not required for it: placement must stay possible while the key group, which
//! stores the record, has no quorum.

use banyan_client::{Actor, Client, registry::Registry};
use banyan_model::placement::NodeId;
use banyan_proto::v1::{self, keys_question, place_question::Kind};
use std::time::Duration;
use tokio::time::Instant;
use tonic::Request;

const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the actor of an RPC. An older `banyan ctl` names none.
pub(super) fn actor_of<T>(request: &Request<T>) -> v1::Actor {
    Actor::of_request(request).unwrap_or(v1::Actor { name: "unknown".to_owned(), source: String::new() })
}

/// Returns the action and the target of a change.
pub(super) fn placement(kind: &Kind) -> (&'static str, String) {
    let member = |node: &u64| NodeId(*node).to_string();
    match kind {
        Kind::Prefer(replica) => {
            ("shard leader", format!("shard {} to {}", replica.shard, member(&replica.node)))
        }
        Kind::Move(replica) => (
            "shard move",
            format!("shard {} from {} to {}", replica.shard, member(&replica.from), member(&replica.to)),
        ),
        Kind::Release(shard) => ("shard release", format!("shard {shard}")),
        Kind::FoundAnew(shard) => ("shard recreate", format!("shard {shard}")),
        Kind::Split(split) => ("shard split", format!("shard {}", split.shard)),
        Kind::Merge(shard) => ("shard merge", format!("shard {shard}")),
        Kind::Drain(drain) => {
            (if drain.draining { "node drain" } else { "node undrain" }, member(&drain.node))
        }
        Kind::Remove(remove) => ("node remove", member(&remove.node)),
        Kind::Leave(leave) => ("node leave", leave.nodes.iter().map(member).collect::<Vec<_>>().join(" ")),
        Kind::Enable(feature) => ("feature enable", feature.clone()),
    }
}

pub(super) async fn record(client: &Client, actor: v1::Actor, (action, target): (&str, String)) {
    if !Registry::new(client.clone(), TIMEOUT).is_in_use() {
        return;
    }
    let record = v1::AuditRecord {
        actor: Some(actor.clone()),
        action: action.to_owned(),
        target: target.clone(),
        id: rand::random(),
        ..v1::AuditRecord::default()
    };
    if let Err(error) =
        client.operate_keys(keys_question::Kind::RecordAudit(record), Instant::now() + TIMEOUT).await
    {
        tracing::warn!(actor = actor.name, action, target, %error, "failed to record a change in the audit log");
    }
}
