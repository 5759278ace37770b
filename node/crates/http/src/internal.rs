//! Items for the other crates of this workspace. The compatibility promise does not cover them.

pub use crate::binding::upload::with_readings_types;
pub use crate::history::{ClusterHistory, with_history};
pub use crate::request::fleet::{selection_of, skips_unreachable, statement_of};
pub use crate::server::serve_controlled;
pub use crate::tap::replace_tapped_body;
