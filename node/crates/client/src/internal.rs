//! Items for the other crates of this workspace. The compatibility promise does not cover them.

use crate::{
    Client, RequestError,
    observe::{Observation, Observer},
};
use banyan_model::Path;
use banyan_proto::v1;
use tokio::time::Instant;

pub use crate::failover::{
    BackupStatus, FailoverStatus, History, NeededKey, history, is_fenced, is_read_only, read_only_reason,
};
pub use crate::observe::messages::ReserveMemory;
pub use crate::registry::{
    access::device_access,
    campaigns::{
        campaign_command, campaign_ids, campaign_rollout, campaign_tally, count_in_slots, list_in_slots,
    },
    changes::{edit_preset, find_preset},
    dtls::{DtlsResult, change_dtls_sessions, find_dtls_sessions, stores_dtls_sessions},
    import::{can_keep_block, restore_device},
    secrets::application_secrets,
    wide::{WideChange, change_all, check_selector, preview},
};
pub use crate::remote_clock::{NodeClocks, RemoteClock};
pub use crate::usage::{USAGE_TIMEOUT, UsageLine, UsageReport};

/// The operator's access to MQTT clients.
pub mod live {
    pub use crate::live::{
        ClientPage, ClientRow, Disconnection, GroupPage, GroupRow, LiveClients, LiveError, MemberRow,
        PacketRow, PageRequest, SessionPage, SessionRow, SubscriptionRow, Trace, TraceBatch, check_selects,
        merged, serve_requests,
    };
}

/// Like [`Client::observe`], but the watch receives a message only after it has reserved memory for it.
///
/// # Errors
/// [`RequestError`].
pub async fn observe_with_budget(
    client: &Client,
    observation: Observation,
    reserve: ReserveMemory,
    deadline: Instant,
) -> Result<Observer, RequestError> {
    client.begin(observation, false, Some(reserve), deadline).await
}

/// Like [`Client::write_batch`], for a batch that the caller has built and keeps. With `may_truncate`, the operations
/// that have no result were not executed.
///
/// # Errors
/// [`RequestError`].
pub async fn submit_batch(
    client: &Client,
    subtree: &Path,
    batch: &v1::BrokerBatch,
    on_failure: impl FnMut(&str),
) -> Result<Vec<v1::BrokerResult>, RequestError> {
    client.submit_batch(subtree, batch, on_failure).await
}
