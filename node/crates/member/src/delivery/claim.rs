//! Finds the tenant and the host that the delivery of a queue is charged to.

use super::source::{Source, SourceError};
use crate::request::SlotClaim;
use banyan_model::{Path, deferred, outbox::Message};

/// Returns the claim for the head of a queue. A notification is charged to its subscriber, not to the owner of the resource.
pub(super) fn of_queue<S: Source>(source: &S, queue: &Path) -> Result<SlotClaim, SourceError> {
    let scl = source.scl();
    let request = match source.head(queue)?.map(|head| head.message) {
        Some(Message::Notify { creator, contact, .. }) => {
            return Ok(SlotClaim::new(scl, &creator.unwrap_or_default(), &contact));
        }
        Some(Message::Event(event)) => return Ok(SlotClaim::new(scl, &event.subscriber, &event.target)),
        Some(Message::CarryOut { .. }) => source
            .deferred(queue)?
            .map(|(request, _)| (request.entity, request.forwarding.map(|forwarding| forwarding.target))),
        Some(Message::Answer) => {
            let request = deferred::answered(queue).map(|place| source.deferred(&place)).transpose()?;
            request.flatten().map(|(request, _)| (request.entity, request.contact))
        }
        _ => None,
    };
    Ok(match request {
        Some((entity, address)) => SlotClaim::new(scl, &entity, address.as_ref().unwrap_or(&entity)),
        None => of_subtree(source, queue),
    })
}

/// Returns the claim for work of the subtree that has the queue, such as an announcement.
pub(super) fn of_subtree<S: Source>(source: &S, queue: &Path) -> SlotClaim {
    let subtree = source.scl().address(&queue.subtree().path());
    SlotClaim::new(source.scl(), &subtree, &subtree)
}
