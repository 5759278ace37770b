//! The parameters of a request in any binding, as they were sent (docs/standard/onem2m/requests.md 3).

use super::{answer::OneM2mResponse, parameters::Operation, timing::Timing};
use banyan_codec::onem2m::Serialization;
use banyan_model::onem2m::id::CseNames;
use serde::{Deserialize, Serialize};

/// Marker that follows the CSE-ID in the request identifier of a notification.
pub(super) const NOTIFICATION: &str = ".notify.";

/// The parameters of a request as they were sent. A non-blocking request stores them, so no field may be renamed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) operation: Operation,
    /// The target, as a oneM2M address.
    pub(super) to: String,
    /// The filter criteria and the other parameters that HTTP has in the query.
    pub(super) query: String,
    /// The origin. Replaced by the originator's id once that is known, so that no password is stored.
    pub(super) from: String,
    pub(super) request_id: Option<String>,
    pub(super) release: Option<String>,
    /// The number of the type to create.
    pub(super) number: Option<u32>,
    /// The name of the resource to create, sent by legacy clients.
    pub(super) name: Option<String>,
    pub(super) group_request: Option<String>,
    /// The notification targets for the result of a non-blocking request.
    pub(super) result_targets: Vec<String>,
    /// True if the client has sent an empty list of targets, so that nobody is notified of the result.
    #[serde(default)]
    pub(super) has_empty_targets: bool,
    /// The vendor information (`vsi`).
    #[serde(default)]
    pub(super) vendor: Option<String>,
    /// The setting `onem2m.legacy_release_3`.
    #[serde(skip)]
    pub(super) has_legacy_release_3: bool,
    #[serde(skip)]
    pub(super) timing: Timing,
    /// The serialization in which the request was sent.
    #[serde(skip)]
    pub(super) serialization: Serialization,
}

impl Head {
    /// Returns true for a legacy client, which by default specifies no release or a release before 3.
    pub(super) fn is_old(&self) -> bool {
        match self.release.as_deref() {
            None | Some("1" | "2" | "2a") => true,
            Some("3") => self.has_legacy_release_3,
            Some(_) => false,
        }
    }

    /// Returns the release of the request, lowered to one that this CSE announces.
    pub(super) fn supported_release(&self) -> &'static str {
        match self.release.as_deref() {
            Some("3") => "3",
            Some("4" | "5") => "4",
            _ => "2a",
        }
    }

    /// Rejects a request that breaks a rule which all bindings share.
    pub(super) fn check(&self, names: &CseNames) -> Result<(), OneM2mResponse> {
        // Detect a notification loop by the request identifier, because only HTTP has a Via header.
        let is_own = |id: &str| id.strip_prefix(&names.id).is_some_and(|rest| rest.starts_with(NOTIFICATION));
        let why = match self.request_id.as_deref() {
            Some(id) if self.operation == Operation::Notify && is_own(id) => {
                "X-M2M-RI: notification loop detected: this CSE received its own notification"
            }
            _ if !self.is_old() && self.number.is_some() && self.operation != Operation::Create => {
                "ty: is allowed only in a CREATE"
            }
            _ => return Ok(()),
        };
        Err(OneM2mResponse::bad_request(why))
    }
}

/// Returns a new request identifier for a notification of this CSE.
pub(super) fn notification_id(names: &CseNames) -> String {
    format!("{}{NOTIFICATION}{:016x}", names.id, rand::random::<u64>())
}
