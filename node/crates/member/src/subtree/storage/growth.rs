//! Classifies writes by what they add.

use banyan_broker::records::SESSIONS;
use banyan_model::{Execution, Method, Operation, Path, TreeView, key::Key, partial::Edit};
use banyan_proto::v1;

/// A larger write counts as data, unless it changes permissions.
const CONTROL_BYTES_MAX: usize = 64 << 10;
/// The collections in which clients create resources to log in or to receive data.
const CONTROL_COLLECTIONS: [&str; 6] =
    [SESSIONS, "subscriptions", "m2mPocs", "notificationChannels", "communicationChannels", "mgmtObjs"];

/// What a write adds to the stored data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Growth {
    /// Nothing, so the write is never rejected.
    None,
    /// The little that logins, subscriptions, commands and changes of permissions or limits need. It may use the reserve.
    Control,
    /// New data.
    Data,
}

impl Growth {
    /// Classifies the operation of a client's request, whose log entry has `bytes`.
    pub(super) fn of_operation<V: TreeView>(
        view: &V,
        method: Method,
        operation: &Operation,
        bytes: usize,
    ) -> Result<Growth, V::Error> {
        let control = if bytes <= CONTROL_BYTES_MAX { Growth::Control } else { Growth::Data };
        Ok(match operation {
            Operation::NamingMembers(operation) => {
                return Growth::of_operation(view, method, operation, bytes);
            }
            Operation::Delete { .. }
            | Operation::EditAttribute { edit: Edit::Remove, .. }
            | Operation::Execute(Execution::Cancel { .. }) => Growth::None,
            // A client that registers again must still learn that it is registered.
            Operation::Create { path, .. } if view.has(&Key::resource(path))? => control,
            Operation::Create { path, .. } if is_within(path, &CONTROL_COLLECTIONS) => control,
            // A deletion of readings is stored as an instance.
            Operation::CreateInstance { .. } if method == Method::Delete => control,
            Operation::Create { .. } | Operation::CreateInstance { .. } | Operation::StoreNotify { .. } => {
                Growth::Data
            }
            Operation::Update { path, .. }
            | Operation::UpdateAttribute { path, .. }
            | Operation::Patch { path, .. }
                if is_within(path, &["accessRights", "groups"]) =>
            {
                Growth::Control
            }
            Operation::UpdateMembers { .. } => Growth::Control,
            _ => control,
        })
    }

    /// Classifies an MQTT message. An empty retained message deletes the previous one.
    pub(super) fn of_message(publish: &v1::MqttPublish) -> Growth {
        let is_control = publish.is_will || (publish.is_retained && publish.payload.is_empty());
        let is_small = publish.payload.len() + publish.envelope.len() <= CONTROL_BYTES_MAX;
        if is_control && is_small { Growth::Control } else { Growth::Data }
    }
}

fn is_within(path: &Path, collections: &[&str]) -> bool {
    path.segments().iter().any(|segment| collections.contains(&segment.as_str()))
}
