//! This shard's subscriptions and their undelivered notifications, for the operator.

use super::outbox::queues;
use crate::subtree::{
    ShardError, ShardHandle,
    state::{view::View, view::ViewError},
};
use banyan_model::{
    Path, ResourceType, Timestamp, TreeView, admit,
    dependent::Dependent,
    index::Term,
    key::{Key, Range},
    outbox::Message,
    tree::Tree,
    waiting,
};
use std::{
    collections::{BTreeSet, HashSet},
    ops::ControlFlow,
};
use tokio::sync::broadcast;

/// A subscription and its pending notifications.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SubscriptionBacklog {
    /// Path of the subscription. Its final notification may still be pending after it was deleted.
    pub path: Path,
    /// URI that is notified.
    pub contact: String,
    /// Number of pending notifications.
    pub waiting: u64,
    /// Creation time of the oldest pending notification.
    pub oldest: Option<Timestamp>,
}

impl ShardHandle {
    /// Returns a stream of the subscriptions that are new, or whose resource gets a different accessRight, while this
    /// replica is the leader.
    pub fn governed(&self) -> broadcast::Receiver<Path> {
        self.inner.signals.governed()
    }

    /// Returns the accessRights of this SCL that govern these resources.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn rights_over(&self, resources: &BTreeSet<Path>) -> Result<BTreeSet<Path>, ShardError> {
        self.inner.read(|view| {
            let tree = Tree::new(view, &self.inner.scl);
            let mut rights = BTreeSet::new();
            for resource in resources {
                let names = admit::rights_over(&tree, resource)?;
                // An accessRight on another SCL is named by an absolute URI.
                rights.extend(
                    names.iter().filter(|name| name.starts_with('/')).filter_map(|name| Path::parse(name)),
                );
            }
            Ok(rights)
        })
    }

    /// Returns true if this dependent shard is registered for changes to a resource in this shard.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn has_dependent(&self, dependent: &Dependent) -> Result<bool, ShardError> {
        let counter = Key::outbox_next(&dependent.queue());
        self.inner.read_at(&dependent.resource, |view| view.has(&counter))
    }

    /// Returns up to `max` subscriptions at or below a path, and whether there are more. Subscriptions with pending
    /// notifications come first. Does not wake the shard.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn subscribed(
        &self,
        below: &Path,
        max: usize,
    ) -> Result<(Vec<SubscriptionBacklog>, bool), ShardError> {
        self.inner.report(|view| {
            let mut backlogs = Vec::new();
            for queue in queues(view)?.into_iter().filter(|queue| queue.is_below_or_at(below)) {
                if let Some(owed) = owed(view, queue)? {
                    backlogs.push(owed);
                }
            }
            backlogs.sort_by(|one, other| (one.oldest, &one.path).cmp(&(other.oldest, &other.path)));
            let owed: HashSet<Path> = backlogs.iter().map(|one| one.path.clone()).collect();
            let mut others = Vec::new();
            let mut corrupt = None;
            let term = Term::Type(ResourceType::Subscription);
            view.scan(&Range::index(term, below, None), false, &mut |key, _| {
                match Key::indexed_path(key) {
                    Some(path) if path.is_below_or_at(below) && !owed.contains(&path) => others.push(path),
                    Some(_) => {}
                    None => corrupt = Some(view.corrupt(key)),
                }
                if corrupt.is_some() || backlogs.len() + others.len() > max {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })?;
            if let Some(corrupt) = corrupt {
                return Err(corrupt);
            }
            let more = backlogs.len() + others.len() > max;
            backlogs.truncate(max);
            let tree = Tree::new(view, &self.inner.scl);
            for path in others.into_iter().take(max - backlogs.len()) {
                let resource = tree.resource(&path)?;
                let contact = resource.as_ref().and_then(|own| own.representation.text("contact"));
                let contact = contact.unwrap_or_default().to_owned();
                backlogs.push(SubscriptionBacklog { path, contact, waiting: 0, oldest: None });
            }
            Ok((backlogs, more))
        })
    }
}

/// Returns the pending notifications of a queue, or `None` if it has none.
fn owed(view: &View<'_>, queue: Path) -> Result<Option<SubscriptionBacklog>, ViewError> {
    let sequences = waiting::sequences(view, &queue)?;
    let Some(first) = waiting::entry(view, &queue, sequences.start)? else { return Ok(None) };
    let Message::Notify { contact, .. } = first.message else { return Ok(None) };
    let waiting = sequences.end - sequences.start;
    Ok(Some(SubscriptionBacklog { path: queue, contact, waiting, oldest: Some(first.at) }))
}
