//! Permission checks of scans, which cover the resources of all customers: queries of many containers, MQTT filters and
//! discovery (docs/decisions/0117).
//!
//! Any customer can name an accessRight on an SCL that does not respond, so that is a result for one resource and not an
//! error of the scan. A shard of this cluster that does not respond is still an error.

use super::{
    authorise::{self, Leases, RemoteResources, Verdict},
    known_readers,
};
use crate::subtree::{Lease, ShardError, ShardHandle, Source, state::view::View};
use banyan_broker::Slots;
use banyan_model::{
    Entity, Method, Path, Representation, RequestPrimitive,
    access::{DecisionReason, Holder},
};
use banyan_proto::release::LaterFeature;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// Lifetime of a lease that one check makes for itself, which outlasts the check.
const OWN_LEASE: Duration = Duration::from_secs(3600);

/// The holder of a permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Grantee {
    Everybody,
    Requester,
}

/// The permission to read one resource of a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanPermission {
    Granted,
    Denied,
    /// Another SCL does not respond. Its last response allowed a known reader to read.
    Undecided {
        is_known_reader: bool,
    },
}

/// The outcome of a check with the leases that are available.
pub(super) enum CheckStep {
    Granted(Grantee),
    Denied { unreachable: Option<String> },
    Missing(Source),
}

/// Whether a check waits for an SCL that has just failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FailingScl {
    Skip,
    Retry,
}

impl ShardError {
    /// The error for a caller that cannot handle [`ScanPermission::Undecided`].
    pub(crate) fn undecided() -> ShardError {
        ShardError::busy("cannot fetch an accessRight from another SCL")
    }
}

impl ShardHandle {
    /// Returns whether an entity may read the instances of a container.
    pub(crate) async fn instances_permission(
        &self,
        entity: &Entity,
        container: &Path,
        deadline: Instant,
    ) -> Result<ScanPermission, ShardError> {
        if entity.0 == self.inner.scl.base {
            return Ok(ScanPermission::Granted);
        }
        let request =
            RequestPrimitive::new(Method::Retrieve, container.child("contentInstances"), entity.clone());
        let check = |leases: &Leases, remote: &mut RemoteResources| {
            let mut unreachable = None;
            let mut grantee = Grantee::Requester;
            let verdict = self.read_slots(Slots::only(container.slot()), |view| {
                authorise::judge(&self.inner, view, &request, leases, |grounds| {
                    if matches!(grounds.because, DecisionReason::Permission(_, Holder::All)) {
                        grantee = Grantee::Everybody;
                    }
                    unreachable = grounds.unreachable;
                    *remote = grounds.remote;
                    Ok(())
                })
            })?;
            Ok(match verdict {
                Verdict::Granted(_) => CheckStep::Granted(grantee),
                Verdict::Refused(_) => CheckStep::Denied { unreachable },
                Verdict::Missing(source) => CheckStep::Missing(source),
            })
        };
        match self.scan_permission(container, check, deadline).await? {
            // Without stored copies, any client may be a reader.
            ScanPermission::Undecided { .. } if !self.group().uses_later(LaterFeature::SubscriberAccess) => {
                Err(ShardError::undecided())
            }
            permission => Ok(permission),
        }
    }

    /// Repeats a check until it has all leases that can be fetched.
    pub(super) async fn scan_permission(
        &self,
        container: &Path,
        check: impl Fn(&Leases, &mut RemoteResources) -> Result<CheckStep, ShardError>,
        deadline: Instant,
    ) -> Result<ScanPermission, ShardError> {
        let mut leases = Leases::new();
        let mut failing = FailingScl::Skip;
        // Once this is true, the leases include expired copies.
        let mut is_undecided = false;
        let mut uses_memory = false;
        let slots = Slots::only(container.slot());
        let is_known_reader = loop {
            let mut remote = RemoteResources::new();
            let step = check(&leases, &mut remote)?;
            if !is_undecided && !remote.is_empty() {
                self.read_slots(slots, |view| known_readers::store(&self.inner, view, container, remote))?;
            }
            let (source, lease) = match step {
                CheckStep::Granted(_) if !is_undecided => return Ok(ScanPermission::Granted),
                CheckStep::Denied { unreachable: None } if !is_undecided => {
                    return Ok(ScanPermission::Denied);
                }
                // The SCL may have returned, and a known reader has something to lose. A grant to everybody must not
                // make everybody wait for that.
                CheckStep::Granted(Grantee::Requester) if failing == FailingScl::Skip => {
                    failing = FailingScl::Retry;
                    is_undecided = false;
                    leases.clear();
                    continue;
                }
                CheckStep::Granted(_) => break true,
                // This node may have fetched a newer version for another container.
                CheckStep::Denied { unreachable: None } if !uses_memory => {
                    uses_memory = true;
                    is_undecided = false;
                    leases.clear();
                    continue;
                }
                CheckStep::Denied { unreachable: None } => break false,
                CheckStep::Denied { unreachable: Some(uri) } => {
                    is_undecided = true;
                    let copy = if uses_memory {
                        self.inner.remote_rights.last_copy(&uri)
                    } else {
                        let copy = |view: &View<'_>| known_readers::copy(&self.inner, view, container, &uri);
                        self.read_slots(slots, copy)?
                    };
                    (Source::Elsewhere(uri), own_lease(copy))
                }
                CheckStep::Missing(source) => {
                    let lease = self.fetch_for_scan(&source, failing, deadline).await?;
                    (source, lease)
                }
            };
            leases.retain(|(known, _)| *known != source);
            leases.push((source, lease));
        };
        self.inner.remote_rights.undecided().inc();
        Ok(ScanPermission::Undecided { is_known_reader })
    }

    /// Like [`ShardHandle::fetch`], but every failure of another SCL results in an unsure lease.
    pub(super) async fn fetch_for_scan(
        &self,
        source: &Source,
        failing: FailingScl,
        deadline: Instant,
    ) -> Result<Lease, ShardError> {
        let Source::Elsewhere(uri) = source else { return self.fetch(source, deadline).await };
        let unsure = Lease { is_unsure: true, ..own_lease(None) };
        if failing == FailingScl::Skip && self.inner.remote_rights.is_failing(uri) {
            return Ok(unsure);
        }
        // The lookup continues after the deadline, so a retry finds its outcome. `RemoteRights` logs a failure.
        let result = tokio::time::timeout_at(deadline.into(), self.inner.rights.fetch(source)).await;
        let result = result.map_err(|_| ShardError::busy("timed out fetching an accessRight"))?;
        Ok(result.ok().filter(|lease| !lease.is_unsure).unwrap_or(unsure))
    }
}

fn own_lease(representation: Option<Arc<Representation>>) -> Lease {
    let now = Instant::now();
    Lease { representation, asked: now, until: now + OWN_LEASE, is_unsure: false }
}
