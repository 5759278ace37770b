//! Deprecated names and signatures from earlier releases, mapped to the current ones.

use std::collections::BTreeSet;

use banyan_model::placement::NodeId;

use crate::{Group, SurvivorError};

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `SurvivorError`")]
pub type AloneError = crate::SurvivorError;
#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `FrameSink`")]
pub type Incoming = crate::FrameSink;
#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `FrameStream`")]
pub type Outgoing = crate::FrameStream;
#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `SurvivorState`")]
pub type Standing = crate::SurvivorState;

/// Converts node ids, which releases before 0.3.0 passed as `u64`. A public method that accepts both types calls a
/// private, non-generic method, so that its future is compiled once (decision 48).
pub(crate) fn node_ids(ids: impl IntoIterator<Item = impl Into<NodeId>>) -> BTreeSet<NodeId> {
    ids.into_iter().map(Into::into).collect()
}

impl Group {
    /// # Errors
    /// [`SurvivorError`].
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `become_sole_member`")]
    pub async fn go_on_alone<Id: Copy + Into<NodeId>>(
        &self,
        gone: &BTreeSet<Id>,
        survivors: &BTreeSet<Id>,
    ) -> Result<u64, SurvivorError> {
        self.become_sole_member(gone, survivors).await
    }
}
