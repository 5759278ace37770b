//! Items for the other crates of this workspace. The compatibility promise does not cover them.

pub use crate::access::readers::{ReaderId, Readers};
pub use crate::access::remote::qualify_holders;
pub use crate::apply::redate::{is_being_redated, needs_redating, redate, start_request};
pub use crate::apply::scl_batch::SclBatch;
pub use crate::outbox_body::{load as load_body, payload_size, shared_size as shared_body_size};
pub use crate::percent::percent_decode;
pub use crate::query::discover::{HiddenRange, Viewer, discover_as, paged::discover_paged_as};
pub use crate::query::reader_range::RangeKind;
pub use crate::reason::{Reason, named_attribute, relay_response, relayed_status, stored_note};
pub use crate::remote_entity::{entity_path, is_ambiguous, normalized_entity, possible_link};
pub use crate::rules::import_options;
pub use crate::uplink::{ANNOUNCE_AGAIN, UPLINK_ENTRY, is_container_contact};

/// References that are bound to their targets.
pub mod binding {
    pub use crate::access::bound::bound_right;
    pub use crate::apply::bound::apply_bound;
    pub use crate::binding::{Binding, BoundTarget, bindings, referenced_by, target_path, with_creator};
}

/// What the conditions and attribute lists of oneM2M rules need beyond the request that is being checked.
pub mod access_context {
    pub use crate::access::permitted::permitted_attributes;
    pub use crate::onem2m::context::{
        accept_partial, accepts_partial, permitted, set_permitted, store_subscriber, subscriber,
    };
}
pub use crate::space::{is_marked_partition, partition_mark};

/// Restores into resources that exist.
pub mod merging {
    pub use crate::apply::journal::renew_versions;
    pub use crate::apply::restore::{
        amend::{LIMITS, amend, amended, may_merge},
        insert::{Insertion, Room, Standing, insert, standing},
        renumber::{Renumbering, first_renumbering, renumber, shift},
    };
}

/// Deletions that take several log entries.
pub mod deletion {
    pub use crate::apply::deletion_step::{apply_step, enable_steps};
    pub use crate::deletion::{
        STILL_DELETING, deleted_root, hidden_range, is_marker, last_marked, marker, markers,
    };
}
pub use crate::apply::unused::{ContainerUse, REMOVABLE, keeps_less, remove_if_unused, retention_end};
pub use crate::query::{label_pattern::matches_label, nested::nested_containers};

/// Returns the resource that an operation changes, if it names one.
pub fn operation_target(operation: &crate::Operation) -> Option<&crate::Path> {
    crate::command::operation_target(operation)
}

/// Returns true if the steps of a scope probably visit the containers that directly follow a position.
///
/// # Errors
/// The state cannot be read.
pub fn visits_following<V: crate::TreeView>(
    scope: &crate::query::fleet::Scope,
    view: &V,
    from: &crate::query::Position,
) -> Result<bool, V::Error> {
    scope.visits_following(view, from)
}

/// Returns the key of a container's index of names.
pub fn name_index_key(container: &crate::Path) -> crate::key::Key {
    crate::key::Key::name_index(container)
}

/// Returns all entries of the link index at a [place](crate::links::place).
pub fn links_at(place: &crate::Path) -> crate::key::Range {
    crate::key::Range::links_at(place)
}

/// Returns the resource or collection that has this key; `None` for any other key.
pub fn resource_path(key: &[u8]) -> Option<crate::Path> {
    crate::key::Key::resource_path(key)
}

/// Returns true for the keys that [`resource_path`] decodes.
pub fn is_resource_key(key: &[u8]) -> bool {
    crate::key::Key::is_resource(key)
}

/// Returns the container whose state has this key; `None` for any other key.
pub fn state_container(key: &[u8]) -> Option<crate::Path> {
    crate::key::Key::state_container(key)
}

/// Returns the number of segments in the path of [`state_container`].
pub fn state_depth(key: &[u8]) -> Option<usize> {
    crate::key::Key::state_depth(key)
}

/// Sets the searchStrings of the instance that a message becomes.
pub fn set_search_strings(message: &mut crate::apply::NewMessage, search_strings: Vec<String>) {
    message.search_strings = search_strings;
}

/// Marks a new instance so that it is stored with this readings type. Call it only if the log uses the feature `mqtt-broker`.
pub fn mark_readings_type(instance: &mut crate::Representation, readings_type: String) {
    crate::forwarded::mark_readings_type(instance, readings_type);
}

/// Marks a flexContainer whose `cs` includes the names of its attributes. Release 0.4.0 cannot read a record that has it.
pub const SIZE_HAS_NAMES: &str = crate::onem2m::generic::SIZE_HAS_NAMES;

/// Name of the argument, and of the result, that binds a command to a firmware version.
pub const IF_FIRMWARE: &str = crate::execute::IF_FIRMWARE;

/// Returns true if the mgmtCmd at this path accepts [`IF_FIRMWARE`].
pub fn is_device_command(command: &crate::Path) -> bool {
    crate::execute::is_device_command(command)
}

/// Returns the names and the texts in execReqArgs, so that a text can be replaced without touching the other values.
pub fn argument_texts(arguments: &mut crate::Value) -> impl Iterator<Item = (String, &mut String)> {
    crate::command_values::texts_mut(arguments)
}
