//! Deprecated aliases for the names of release 0.1.0.

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `AdmissionLimiter`")]
pub type Room<K> = crate::AdmissionLimiter<K>;
#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `Permit`")]
pub type Seat<K> = crate::Permit<K>;
pub(crate) mod keys {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `BootstrapResult`")]
    pub type Bootstrapped = crate::keys::BootstrapResult;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `Closure`")]
    pub type Closed = crate::keys::Closure;
}

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "renamed to `AdmissionRefusals`")]
pub type Refused = crate::AdmissionRefusals;
