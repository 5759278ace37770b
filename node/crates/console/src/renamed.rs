//! Deprecated aliases for names from release 0.1.0.

#[doc(hidden)]
pub use crate::SclHandler as Door;
#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `SclAccess`")]
pub type Reached<'a> = crate::SclAccess<'a>;
pub(crate) mod recorder {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `RequestRecord`")]
    pub type Recorded = crate::recorder::RequestRecord;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `OpenRecord`")]
    pub type Recording<'a> = crate::recorder::OpenRecord<'a>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `RequestFilter`")]
    pub type Wish = crate::recorder::RequestFilter;
}
