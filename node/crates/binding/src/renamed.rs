//! Aliases for the names of release 0.1.0.

pub(crate) mod handler {
    #[doc(hidden)]
    pub use crate::handler::ListingError as BrokenOff;
    #[doc(hidden)]
    pub use crate::handler::SentCallback as Handed;
}
pub(crate) mod http {
    #[doc(hidden)]
    pub use crate::http::channel_response as carried_answer;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ConnectFuture`")]
    pub type Connecting<'a> = crate::http::ConnectFuture<'a>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `RefusalCounters`")]
    pub type Refused = crate::http::RefusalCounters;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `AcceptFuture`")]
    pub type Accepting<'a> = crate::http::AcceptFuture<'a>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ReceivedChannelRequest`")]
    pub type Asked = crate::http::ReceivedChannelRequest;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `OutgoingChannelRequest`")]
    pub type Carried<'a> = crate::http::OutgoingChannelRequest<'a>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `RequestDetails`")]
    pub type Seen = crate::http::RequestDetails;
    #[doc(hidden)]
    pub use crate::http::RequestTap as Witness;
}
pub(crate) mod identity {
    #[doc(hidden)]
    #[deprecated(since = "0.3.0", note = "renamed to `TokenClaim`")]
    pub type Claim = crate::identity::TokenClaim;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `LookUpFuture`")]
    pub type LookingUp<'a> = crate::identity::LookUpFuture<'a>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `SclIdentity`")]
    pub type OfScl<R> = crate::identity::SclIdentity<R>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `OpenMode`")]
    pub type Open = crate::identity::OpenMode;
    #[doc(hidden)]
    pub use crate::identity::SclRegistry as Registered;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ResolveFuture`")]
    pub type Resolving<'a> = crate::identity::ResolveFuture<'a>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `Identification`")]
    pub type Said = crate::identity::Identification;
}
pub(crate) mod session {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `KeyOwner`")]
    pub type Known = crate::session::KeyOwner;
    #[doc(hidden)]
    pub use crate::session::CreationGuard as Making;
}
pub(crate) mod tls {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `CertificateChannel`")]
    pub type Certified<O> = crate::tls::CertificateChannel<O>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ReloadingTls`")]
    pub type Watched = crate::tls::ReloadingTls;
    pub(crate) mod certificate {
        #[doc(hidden)]
        pub use crate::tls::certificate::CertificateError as Unreadable;
    }
}
