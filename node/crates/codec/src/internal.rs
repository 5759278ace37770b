//! Items for the other crates of this workspace. The compatibility promise does not cover them.

pub use crate::readings::footprint::Footprint;
pub use crate::readings::message::message_span;
pub use crate::text_encoding::{EncodedText, Evidence};
