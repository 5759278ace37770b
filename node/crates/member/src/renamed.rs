//! Deprecated aliases for names from earlier releases.

impl crate::subtree::ShardHandle {
    #[doc(hidden)]
    #[deprecated(since = "0.3.0", note = "use `accepted_by`, which also takes the path")]
    pub fn acceptor(&self, number: u64) -> banyan_model::placement::ShardId {
        self.accepted_by(&banyan_model::Path::scl_base(), number)
    }
}

impl crate::node::Node {
    #[doc(hidden)]
    #[deprecated(since = "0.4.0", note = "renamed to `router`")]
    pub fn desk(&self) -> crate::request::RequestRouter {
        self.router()
    }
}

pub(crate) mod config {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ValidConfig`")]
    pub type Checked = crate::config::ValidConfig;
}
pub(crate) mod delivery {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `DeliveryFailure`")]
    pub type Trouble = crate::delivery::DeliveryFailure;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `DeliveryFailures`")]
    pub type Troubles = crate::delivery::DeliveryFailures;
}
pub(crate) mod directory {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `FoundingSettings`")]
    pub type Founding = crate::directory::FoundingSettings;
}
pub(crate) mod handover {
    #[doc(hidden)]
    pub use crate::handover::KeyImporter as Keeper;
}
pub(crate) mod request {
    #[doc(hidden)]
    #[deprecated(since = "0.4.0", note = "renamed to `RequestRouter`")]
    pub type Desk = crate::request::RequestRouter;
    #[doc(hidden)]
    #[deprecated(since = "0.4.0", note = "renamed to `RouterRejections`")]
    pub type DeskRefusals = crate::request::RouterRejections;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `RouterRejections`")]
    pub type Refused = crate::request::RouterRejections;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ForwardOutcome`")]
    pub type Forwarded = crate::request::ForwardOutcome;
    #[doc(hidden)]
    pub use crate::request::OutboundClient as Outside;
}
pub(crate) mod subtree {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `LeaseFuture`")]
    pub type Fetching = crate::subtree::LeaseFuture;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `PollResult`")]
    pub type Found = crate::subtree::PollResult;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `SubscriptionBacklog`")]
    pub type Subscribed = crate::subtree::SubscriptionBacklog;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `WaitingPoll`")]
    pub type Waiting = crate::subtree::WaitingPoll;
}
