//! Aliases for the names of release 0.1.0.

#[doc(hidden)]
pub use crate::ExportGuard as Exporting;
