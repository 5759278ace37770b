//! Dependents: shards with subscriptions that must be checked when a resource of another shard changes
//! (docs/standard/procedures.md 8.5).
//!
//! The resource is the accessRight that governs the subscribed-to resources, or a group or SCL that the accessRight
//! names as a holder. The resource's shard keeps an outbox queue for each dependent shard. The queue's counter
//! registers the dependent; an entry stays queued until the dependent has rechecked its subscriptions.

use crate::{Path, path::ShardId};

/// A segment that no resource can have.
const DEPENDENTS: &str = "dependents/";

/// A shard whose subscriptions depend on a resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dependent {
    /// The accessRight, or a holder that it names.
    pub resource: Path,
    /// The accessRight that governs the subscribed-to resources.
    pub right: Path,
    /// The shard that has the subscriptions.
    pub shard: ShardId,
}

impl Dependent {
    /// Returns the dependent's queue, which belongs to the resource's subtree.
    pub fn queue(&self) -> Path {
        let shard = format!("{:x}", self.shard.0);
        let right = self.right.segments().iter().cloned();
        let below = [DEPENDENTS.to_owned(), shard].into_iter().chain(right);
        Path::from_segments(self.resource.segments().iter().cloned().chain(below).collect())
    }

    /// Returns the dependent that a queue belongs to; `None` for other queues.
    pub fn of_queue(queue: &Path) -> Option<Dependent> {
        let segments = queue.segments();
        let end = segments.iter().position(|segment| segment == DEPENDENTS)?;
        let shard = u64::from_str_radix(segments.get(end + 1)?, 16).ok()?;
        Some(Dependent {
            resource: Path::from_segments(segments[..end].to_vec()),
            right: Path::from_segments(segments.get(end + 2..)?.to_vec()),
            shard: ShardId(shard),
        })
    }
}

/// Returns the path above the queues of a resource's dependents.
pub(crate) fn queues(resource: &Path) -> Path {
    resource.child(DEPENDENTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_path_identifies_its_dependent_and_cannot_be_a_resource() {
        let resource = Path::parse("groups/g").unwrap();
        let right = Path::parse("applications/a/accessRights/r").unwrap();
        let dependent = Dependent { resource, right, shard: ShardId(300) };
        let queue = dependent.queue();
        assert!(queue.is_below_or_at(&queues(&dependent.resource)));
        assert_eq!(queue.slot(), dependent.resource.slot());
        assert_eq!(Dependent::of_queue(&queue), Some(dependent));
        assert_eq!(Dependent::of_queue(&Path::parse("containers/dependents/subscriptions/s").unwrap()), None);
    }
}
