//! The subscriptions of this shard and their undelivered notifies, for the operator.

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

/// A subscription.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SubscriptionBacklog {
    /// Path of the subscription; its last notify may wait after it has been deleted.
    pub path: Path,
    /// URI that is notified.
    pub contact: String,
    /// Number of waiting notifies.
    pub waiting: u64,
    /// Time at which the oldest of them was created.
    pub oldest: Option<Timestamp>,
}

impl ShardHandle {
    /// Returns the subscriptions that begin, or get another right over what they watch, while this replica leads.
    pub fn governed(&self) -> broadcast::Receiver<Path> {
        self.inner.signals.governed()
    }

    /// Returns the accessRights of this SCL that govern these resources.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn rights_over(&self, resources: &BTreeSet<Path>) -> Result<BTreeSet<Path>, ShardError> {
        self.inner.read(|view| {
            let tree = Tree::new(view, &self.inner.scl);
            let mut rights = BTreeSet::new();
            for resource in resources {
                let names = admit::rights_over(&tree, resource)?;
                // One of another SCL is a URI.
                rights.extend(
                    names.iter().filter(|name| name.starts_with('/')).filter_map(|name| Path::parse(name)),
                );
            }
            Ok(rights)
        })
    }

    /// Returns true if this dependent of a resource in this shard is told of changes.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn has_dependent(&self, dependent: &Dependent) -> Result<bool, ShardError> {
        let counter = Key::outbox_next(&dependent.queue());
        self.inner.read_at(&dependent.resource, |view| view.has(&counter))
    }

    /// Returns at most `max` subscriptions at or below a path, those with waiting notifies first, and whether there are
    /// more. Does not wake the shard.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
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

/// Returns the waiting notifies of a queue; `None` if it holds none.
fn owed(view: &View<'_>, queue: Path) -> Result<Option<SubscriptionBacklog>, ViewError> {
    let sequences = waiting::sequences(view, &queue)?;
    let Some(first) = waiting::entry(view, &queue, sequences.start)? else { return Ok(None) };
    let Message::Notify { contact, .. } = first.message else { return Ok(None) };
    let waiting = sequences.end - sequences.start;
    Ok(Some(SubscriptionBacklog { path: queue, contact, waiting, oldest: Some(first.at) }))
}
