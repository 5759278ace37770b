//! Aliases that map names from earlier releases to the current names.

pub(crate) mod config {
    pub(crate) mod gateway {
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `ValidConfig`")]
        pub type Checked = crate::config::gateway::ValidConfig;
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `RootKeySettings`")]
        pub type Provisioned = crate::config::gateway::RootKeySettings;
    }
}
pub(crate) mod gateway {
    pub(crate) mod bootstrapped {
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `BootstrapConnector`")]
        pub type Bootstrapped<H> = crate::gateway::bootstrapped::BootstrapConnector<H>;
    }
    pub(crate) mod connection {
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `ServiceConnector`")]
        pub type Connected<H> = crate::gateway::connection::ServiceConnector<H>;
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `HandshakeFuture`")]
        pub type Shaking<'a> = crate::gateway::connection::HandshakeFuture<'a>;
    }
    pub(crate) mod registration {
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `NextAction`")]
        pub type Next = crate::gateway::registration::NextAction;
    }
    pub(crate) mod uplink {
        #[doc(hidden)]
        pub use crate::gateway::uplink::MidConnector as Secure;
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `MidConnectFuture`")]
        pub type Securing<'a> = crate::gateway::uplink::MidConnectFuture<'a>;
        #[doc(hidden)]
        pub use crate::gateway::uplink::PlainConnector as Trusted;
    }
}
pub(crate) mod roles {
    pub(crate) mod demo {
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `Participant`")]
        pub type Taking = crate::roles::demo::Participant;
    }
    pub(crate) mod gateway {
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `RunningGateway`")]
        pub type Started = crate::roles::gateway::RunningGateway;
    }
}
