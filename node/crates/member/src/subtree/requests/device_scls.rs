//! Decides the template from which a registry batch creates the scls of its new devices (docs/decisions/0147).
//!
//! The template passes the checks of an ordinary request, except for the link, which each scl replaces with its own.

use super::{
    authorise::Leases,
    write::{Decision, decide},
};
use crate::subtree::{Lease, ShardError, ShardHandle, Source};
use banyan_model::{
    Body, Operation, Path, RequestId, RequestPrimitive, TreeView,
    internal::{deletion, links_at},
    key::Key,
    outbox::ENTRIES_MAX,
    waiting,
};
use banyan_proto::v1;
use std::{ops::ControlFlow, time::Instant};

/// Number of new scls that sclBase's shard may not know yet. A full queue would lose their oneM2M notifications.
const UNREPORTED_MAX: u64 = ENTRIES_MAX / 2;

impl ShardHandle {
    /// Returns false if a batch cannot create an scl: its path is invalid or being deleted, or another SCL has used its link.
    pub(crate) fn can_create_scl(&self, path: &Path) -> Result<bool, ShardError> {
        self.inner.read(|view| {
            let is_own = path.is_sound() && view.answers_for(path.slot());
            if !is_own || deletion::deleted_root(view, path)?.is_some() {
                return Ok(false);
            }
            let mut is_free = true;
            view.scan(&links_at(path), false, &mut |entry, _| {
                is_free = Key::link_entry(entry).is_some_and(|(_, scl)| path.name() == Some(&scl));
                if is_free { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            Ok(is_free)
        })
    }

    /// Returns the template for scls like the one that a request creates; `None` if the request would be rejected.
    pub(crate) async fn scl_template(
        &self,
        request: RequestPrimitive,
        has_subscribers: bool,
        deadline: Instant,
    ) -> Result<Option<v1::SclTemplate>, ShardError> {
        let shard = &self.inner;
        let queue = Path::scl_base().child("scls");
        if has_subscribers && shard.read(|view| waiting::has(view, &queue, UNREPORTED_MAX))? {
            return Err(ShardError::busy(
                "sclBase's shard has not received the scls that were created before",
            ));
        }
        let arrived = Instant::now();
        let Body::Representation(scl) = &request.body else { return Ok(None) };
        let [link, name] =
            ["link", "sclId"].map(|attribute| scl.text(attribute).unwrap_or_default().to_owned());
        let claimed = Lease { representation: None, asked: arrived, until: deadline, is_unsure: false };
        let mut leases = Leases::new();
        leases.push((Source::Overlapping(link.clone()), claimed.clone()));
        leases.push((Source::LinkEntry { link, scl: name }, claimed));
        loop {
            let id = RequestId::default();
            match shard.read(|view| decide(shard, view, request.clone(), id, None, &leases, arrived))? {
                Decision::Propose(command, targets, ..) if targets.is_empty() => {
                    return Ok(template(command.operation, has_subscribers));
                }
                Decision::Missing(source, _) => {
                    let fetch = tokio::time::timeout_at(deadline.into(), shard.rights.fetch(&source));
                    let lease = fetch.await.ok().and_then(Result::ok).filter(|_| Instant::now() < deadline);
                    let lease = lease.ok_or(ShardError::busy("cannot fetch an accessRight"))?;
                    leases.retain(|(known, _)| *known != source);
                    leases.push((source, lease));
                }
                _ => return Ok(None),
            }
        }
    }
}

fn template(operation: Operation, has_subscribers: bool) -> Option<v1::SclTemplate> {
    let (creation, names_members) = match operation {
        Operation::NamingMembers(inner) => (*inner, has_subscribers),
        operation => (operation, false),
    };
    let Operation::Create { representation, .. } = creation else { return None };
    Some(v1::SclTemplate { attributes: Some(representation.into()), names_members })
}
