//! Decides the commands that create the scls of a registry batch, which then share its log entry (docs/decisions/0147).
//!
//! A command passes the checks of an ordinary request, except for the link, which the batch's client has claimed.

use super::{
    authorise::Leases,
    write::{Decision, decide},
};
use crate::subtree::{Lease, ShardError, ShardHandle, Source};
use banyan_model::{
    Path, RequestId, RequestPrimitive, announce::scl_path, internal::deletion, outbox::ENTRIES_MAX, waiting,
};
use banyan_proto::{convert, internal::binding::with_targets};
use banyan_registry::device;
use bytes::Bytes;
use std::time::Instant;

/// Number of new scls that sclBase's shard may not know yet. A full queue would lose their oneM2M notifications.
const UNREPORTED_MAX: u64 = ENTRIES_MAX / 2;

/// Decides the commands of one batch.
pub(crate) struct SclDecider<'a> {
    shard: &'a ShardHandle,
    /// The resources of other shards that the commands have needed so far.
    leases: Leases,
    arrived: Instant,
    deadline: Instant,
    has_checked_queue: bool,
}

impl ShardHandle {
    pub(crate) fn scl_decider(&self, deadline: Instant) -> SclDecider<'_> {
        let arrived = Instant::now();
        SclDecider { shard: self, leases: Leases::new(), arrived, deadline, has_checked_queue: false }
    }
}

impl SclDecider<'_> {
    /// Returns the encoded command; `None` if the request would be rejected or has to wait.
    pub(crate) async fn command(
        &mut self,
        name: &str,
        request: impl Fn() -> RequestPrimitive,
    ) -> Result<Option<Bytes>, ShardError> {
        if !std::mem::replace(&mut self.has_checked_queue, true) {
            self.check_queue()?;
        }
        loop {
            match self.decide(name, request())? {
                Some(Decision::Propose(command, targets, ..)) => {
                    return Ok(Some(with_targets(convert::command_into_bytes(command), targets)));
                }
                Some(Decision::Missing(source, _)) => self.fetch(source).await?,
                _ => return Ok(None),
            }
        }
    }

    fn check_queue(&self) -> Result<(), ShardError> {
        let queue = Path::scl_base().child("scls");
        if self.shard.inner.read(|view| waiting::has(view, &queue, UNREPORTED_MAX))? {
            return Err(ShardError::busy(
                "sclBase's shard has not received the scls that were created before",
            ));
        }
        Ok(())
    }

    fn decide(&self, name: &str, request: RequestPrimitive) -> Result<Option<Decision>, ShardError> {
        let link = device::link(name);
        let claimed =
            Lease { representation: None, asked: self.arrived, until: self.deadline, is_unsure: false };
        let mut leases = self.leases.clone();
        leases.push((Source::Overlapping(link.clone()), claimed.clone()));
        leases.push((Source::LinkEntry { link, scl: name.to_owned() }, claimed));
        let path = scl_path(name);
        let shard = &self.shard.inner;
        shard.read(|view| {
            if !view.answers_for(path.slot()) || deletion::deleted_root(view, &path)?.is_some() {
                return Ok(None);
            }
            decide(shard, view, request, RequestId::default(), None, &leases, self.arrived).map(Some)
        })
    }

    async fn fetch(&mut self, source: Source) -> Result<(), ShardError> {
        let fetch = tokio::time::timeout_at(self.deadline.into(), self.shard.inner.rights.fetch(&source));
        let lease = fetch.await.ok().and_then(Result::ok).filter(|_| Instant::now() < self.deadline);
        let lease = lease.ok_or(ShardError::busy("cannot fetch an accessRight"))?;
        self.leases.retain(|(known, _)| *known != source);
        self.leases.push((source, lease));
        Ok(())
    }
}
