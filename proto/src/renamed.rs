//! Deprecated aliases for names from release 0.1.0.

pub(crate) mod convert {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ConversionError`")]
    pub type Malformed = crate::convert::ConversionError;
}
pub(crate) mod release {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `OutdatedRelease`")]
    pub type Outdated = crate::release::OutdatedRelease;
}
