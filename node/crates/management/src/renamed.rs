//! Deprecated aliases for names from release 0.2.0.

#[doc(hidden)]
#[deprecated(since = "0.3.0", note = "renamed to `SessionPlan`")]
pub type Wishes = crate::cwmp::SessionPlan;
