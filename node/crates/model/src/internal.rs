//! Items for the other crates of this workspace. The compatibility promise does not cover them.

pub use crate::access::remote::qualify_holders;
pub use crate::percent::percent_decode;
pub use crate::reason::{Reason, named_attribute, relay_response, relayed_status, stored_note};
pub use crate::remote_entity::{entity_path, is_ambiguous, normalized_entity, possible_link};
pub use crate::uplink::{ANNOUNCE_AGAIN, UPLINK_ENTRY, is_container_contact};
