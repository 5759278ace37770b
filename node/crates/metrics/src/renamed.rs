//! Aliases for the names of release 0.1.0.

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `ProcessUsage`")]
pub type Process = crate::ProcessUsage;
#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `RenderedPage`")]
pub type Written = crate::RenderedPage;
