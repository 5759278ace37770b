//! Bounds the notifications that one batch of the MQTT broker queues (docs/decisions/0126).

use crate::subtree::state::view::{View, ViewError};
use banyan_broker::address;
use banyan_model::{Path, TreeView, key::Key, record::Record};
use banyan_proto::v1::{self, broker_operation::Kind};
use std::collections::{HashMap, hash_map::Entry};

/// The number of notifications after which a batch ends. A full batch may have four subscriptions for each message.
const NOTIFICATIONS_MAX: u32 = 1_024;

/// Returns how many of the first operations belong in one log entry: at least one, if there is one.
pub(super) fn length(view: &View<'_>, operations: &[v1::BrokerOperation]) -> Result<usize, ViewError> {
    if operations.len() == 1 {
        return Ok(1);
    }
    let mut counts: HashMap<&str, u32> = HashMap::new();
    let mut total = 0;
    for (index, operation) in operations.iter().enumerate() {
        let Some(Kind::Publish(publish)) = &operation.kind else { continue };
        total += match counts.entry(&publish.address) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => *new.insert(subscriptions(view, &address::path(&publish.address))?),
        };
        if total > NOTIFICATIONS_MAX {
            return Ok(index.max(1));
        }
    }
    Ok(operations.len())
}

/// Counts the subscriptions of a container and of its instances.
fn subscriptions(view: &View<'_>, container: &Path) -> Result<u32, ViewError> {
    let count = |record: Option<&Record>| match record {
        Some(Record::Resource(resource)) => resource.subscriptions,
        Some(Record::Instances(state)) => state.subscriptions,
        _ => 0,
    };
    Ok(view.inspect(&Key::resource(container), count)? + view.inspect(&Key::instances(container), count)?)
}
