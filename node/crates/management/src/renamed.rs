//! Names of release 0.2.0, each with its present one.

#[doc(hidden)]
#[deprecated(since = "0.3.0", note = "renamed to `SessionPlan`")]
pub type Wishes = crate::cwmp::SessionPlan;
