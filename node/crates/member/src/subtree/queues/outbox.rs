//! Reads the outbox for the dispatcher: the queues that may hold entries, and their heads.

use super::signals::{Due, PendingQueues};
use crate::subtree::{
    ShardError, ShardHandle,
    state::{view::View, view::ViewError},
};
use banyan_model::{
    Path, ResourceType, Timestamp, TreeView,
    announce::{self, AnnouncementPlan},
    index::Term,
    internal::{load_body, shared_body_size},
    key::{Key, Range},
    onem2m::{
        self,
        event::{Event, EventResource},
    },
    outbox::{Message, Notification, OutboxEntry},
    query,
    record::Record,
    tree::Tree,
    waiting,
};
use std::{mem, ops::ControlFlow};
use tokio::sync::{broadcast, watch};

/// Size of a shard's outbox.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Number of queues with entries: subscriptions, announcements, asynchronous requests.
    pub queues: u64,
    /// Number of entries in them.
    pub entries: u64,
    /// Time at which the oldest entry was created.
    pub oldest: Option<Timestamp>,
}

/// Maximum number of queues that are counted. They are read in batches of `QUEUES_PER_VIEW` per view, so that entries can be
/// applied in between.
const BACKLOG_MAX: u64 = 10_000;
const QUEUES_PER_VIEW: usize = 64;

impl ShardHandle {
    /// Returns the size of the outbox, counting at most 10,000 queues. Does not wake the shard.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn backlog(&self) -> Result<Backlog, ShardError> {
        let mut backlog = Backlog::default();
        let mut range = Range::outboxes();
        let mut is_more = true;
        while is_more && backlog.queues < BACKLOG_MAX {
            is_more = self.inner.report(|view| {
                for _ in 0..QUEUES_PER_VIEW {
                    let Some(head) = first(view, &range)? else { return Ok(false) };
                    let next = match view.get(&Key::outbox_next(&head.queue))? {
                        Some(Record::Pointer(next)) => next,
                        _ => head.sequence + 1,
                    };
                    backlog.queues += 1;
                    backlog.entries += next.saturating_sub(head.sequence);
                    backlog.oldest = backlog.oldest.into_iter().chain([head.at]).min();
                    range.from = Range::outbox(&head.queue).to;
                }
                Ok(true)
            })?;
        }
        Ok(backlog)
    }

    /// Returns a receiver that changes when an outbox queue may have received entries. Concurrent changes are
    /// coalesced.
    pub fn deliveries(&self) -> watch::Receiver<u64> {
        self.inner.signals.deliveries()
    }

    /// Returns the queues that may have received entries since the last call, or all non-empty queues after this
    /// replica has become the leader. Returns nothing if this node is not the leader.
    pub fn take_queues(&self) -> Vec<(Path, Due)> {
        match self.inner.signals.take_queues() {
            PendingQueues::Some(queues) => queues,
            PendingQueues::All => match self.inner.read(queues) {
                Ok(queues) => queues.into_iter().map(|queue| (queue, Due { soon: true, by: None })).collect(),
                Err(error) => {
                    tracing::debug!(
                        shard = self.id().0,
                        error = &error as &dyn std::error::Error,
                        "cannot list the outbox queues, will retry"
                    );
                    self.inner.signals.add_all_later();
                    Vec::new()
                }
            },
        }
    }

    /// Returns a stream of changed accessRights on this node.
    pub fn right_changes(&self) -> broadcast::Receiver<Path> {
        self.inner.rights.changes()
    }

    /// Returns up to `max` subscriptions of this shard, and the start of the next page if there are more. If `right` is
    /// set, returns only subscriptions to resources that it governs. Does not wake the shard.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn subscriptions(
        &self,
        right: Option<&Path>,
        after: Option<&[u8]>,
        max: usize,
    ) -> Result<(Vec<Path>, Option<Vec<u8>>), ShardError> {
        let right = right.map(Path::to_string);
        let term = right.as_deref().map_or(Term::Type(ResourceType::Subscription), Term::Governs);
        self.indexed(term, after, max)
    }

    /// Returns up to `max` resources of this shard that are indexed under `term`, and the start of the next page if
    /// there are more. Does not wake the shard.
    pub(crate) fn indexed(
        &self,
        term: Term<'_>,
        after: Option<&[u8]>,
        max: usize,
    ) -> Result<(Vec<Path>, Option<Vec<u8>>), ShardError> {
        self.inner.report(|view| {
            let mut paths = Vec::new();
            let mut last = Vec::new();
            let mut next = None;
            let mut corrupt = None;
            view.scan(&Range::index(term, &Path::scl_base(), after), false, &mut |key, _| {
                if paths.len() >= max {
                    next = Some(mem::take(&mut last));
                    return ControlFlow::Break(());
                }
                match Key::indexed_path(key) {
                    Some(path) => paths.push(path),
                    None => {
                        corrupt = Some(view.corrupt(key));
                        return ControlFlow::Break(());
                    }
                }
                last = key.to_vec();
                ControlFlow::Continue(())
            })?;
            corrupt.map_or(Ok((paths, next)), Err)
        })
    }

    /// Returns the differences between the announcements of a resource and its announceTo; see [`announce::plan`].
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn announcements(&self, original: &Path, origin: &str) -> Result<AnnouncementPlan, ShardError> {
        let scl = self.inner.scl.clone();
        self.inner.read_at(original, |view| announce::plan(&Tree::new(view, &scl), original, origin))
    }

    /// Returns the sequence of a queue's newest entry if that is the subscription's final notification.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn final_notify(&self, queue: &Path) -> Result<Option<u64>, ShardError> {
        let entry = self.inner.read(|view| final_notify(view, queue))?;
        Ok(entry.map(|entry| entry.sequence))
    }

    /// Returns the oldest entry of a queue as it is stored.
    pub(crate) fn outbox_head(&self, queue: &Path) -> Result<Option<OutboxEntry>, ShardError> {
        self.inner.read(|view| waiting::entry(view, queue, waiting::sequences(view, queue)?.start))
    }

    /// Returns the head of a queue, with the resource of the first entry in its current state: at most `max` entries,
    /// and not much more than `Config::outbox_bytes_max`, but at least one.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn outbox(&self, queue: &Path, max: usize) -> Result<Vec<OutboxEntry>, ShardError> {
        Ok(self.outbox_within(queue, max, usize::MAX)?.unwrap_or_default())
    }

    /// Like [`ShardHandle::outbox`], but returns `None` instead of loading shared bodies of more than `shared_bytes_max`.
    pub(crate) fn outbox_within(
        &self,
        queue: &Path,
        max: usize,
        shared_bytes_max: usize,
    ) -> Result<Option<Vec<OutboxEntry>>, ShardError> {
        let bytes_max = self.inner.config.outbox_bytes_max;
        // A queue that moved to another shard is empty here; that shard's dispatcher handles it.
        self.inner.read(|view| {
            let mut entries = Vec::new();
            let mut total = 0;
            let mut corrupt = None;
            let mut range = Range::outbox(queue);
            range.from = Key::outbox(queue, waiting::sequences(view, queue)?.start).bytes;
            view.scan_sized(&range, false, &mut |key, record, bytes| {
                let Record::Outbox(entry) = record else {
                    corrupt = Some(view.corrupt(key));
                    return ControlFlow::Break(());
                };
                total += bytes;
                entries.push(entry);
                if entries.len() >= max || total >= bytes_max {
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            })?;
            if let Some(corrupt) = corrupt {
                return Err(corrupt);
            }
            let shared_sizes = entries.iter().map(|entry| shared_body_size(view, entry));
            if shared_sizes.sum::<Result<usize, _>>()? > shared_bytes_max {
                return Ok(None);
            }
            if let Some(OutboxEntry { message: Message::Notify { notification, .. }, .. }) =
                entries.first_mut()
            {
                let promised = mem::replace(notification, Notification::Bare);
                *notification = query::resolve_references(view, &self.inner.scl, queue, promised)?;
            }
            let tree = Tree::new(view, &self.inner.scl);
            for (at, entry) in entries.iter_mut().enumerate() {
                let mut added = load_body(view, entry)?;
                if let Message::Event(Event { resource, .. }) = &mut entry.message
                    && let EventResource::Stored(instance) = resource
                {
                    let instance = onem2m::view::at(&tree, instance)?;
                    let instance = instance.map(|view| onem2m::expiry::inherit(&tree, view)).transpose()?;
                    added += instance
                        .as_ref()
                        .and_then(|view| view.long("contentSize"))
                        .unwrap_or(0)
                        .unsigned_abs() as usize;
                    *resource = instance.map_or(EventResource::None, EventResource::View);
                }
                total += added;
                if added > 0 && total >= bytes_max {
                    entries.truncate(at + 1);
                    break;
                }
            }
            Ok(Some(entries))
        })
    }
}

/// Returns a queue's newest entry if that is the subscription's final notification.
pub(crate) fn final_notify(view: &View<'_>, queue: &Path) -> Result<Option<OutboxEntry>, ViewError> {
    let is_last = |entry: &OutboxEntry| matches!(&entry.message, Message::Notify { notification, .. } if notification.is_last());
    Ok(waiting::last(view, queue)?.filter(is_last))
}

/// Returns every non-empty queue. Reads only one entry per queue.
pub(crate) fn queues(view: &View<'_>) -> Result<Vec<Path>, ViewError> {
    let mut queues = Vec::new();
    let mut range = Range::outboxes();
    loop {
        let Some(OutboxEntry { queue, .. }) = first(view, &range)? else { return Ok(queues) };
        range.from = Range::outbox(&queue).to;
        queues.push(queue);
    }
}

/// Returns the first entry.
fn first(view: &View<'_>, range: &Range) -> Result<Option<OutboxEntry>, ViewError> {
    let mut head = None;
    view.scan(range, false, &mut |key, record| {
        head = Some(match record {
            Record::Outbox(entry) => Ok(entry),
            _ => Err(view.corrupt(key)),
        });
        ControlFlow::Break(())
    })?;
    head.transpose()
}
