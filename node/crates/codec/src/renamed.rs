//! Deprecated aliases for the names of release 0.1.0.

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `NotifyContent`")]
pub type Carried = crate::NotifyContent;
