//! Deprecated names from release 0.1.0, mapped to the current ones.

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `DiskHealth`")]
pub type Disk = crate::DiskHealth;
#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `ExportSize`")]
pub type Exported = crate::ExportSize;
#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `DiskReserve`")]
pub type Room = crate::DiskReserve;
