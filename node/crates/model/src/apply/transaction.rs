//! A log entry whose steps another crate defines. The MQTT broker, the device registry and restores use it.

use super::{
    Journal, Outcome, create_instance::Target, delete, measured, reply, restore, series,
    writer::CommandContext,
};
use crate::{
    Content, Path, Refusal, RequestId, ResponsePrimitive, Scl, Timestamp, TreeView,
    envelope::{Annotations, order_at},
    key::Key,
    name_index::NameSet,
    readings::MeasuredSpan,
    record::{Instance, Record, instance_id},
    restored::ResourceCopy,
};

/// The changes of one log entry so far. From the first transaction on, a shard records the order of its instances.
pub struct Transaction<'a, V> {
    pub(super) writer: CommandContext<'a, V>,
}

/// An MQTT message that becomes an instance.
#[derive(Debug)]
#[non_exhaustive]
pub struct NewMessage {
    /// The payload.
    pub content: Content,
    /// The time span of the readings, if they have their own timestamps.
    pub span: Option<MeasuredSpan>,
    /// The retain flag.
    pub is_retained: bool,
    /// The envelope, and the media type of the readings.
    pub annotations: Annotations,
    /// The names of the readings.
    pub names: NameSet,
    /// The searchStrings of the instance.
    pub(crate) search_strings: Vec<String>,
}

impl NewMessage {
    /// Creates a message that is not retained, and has no timestamps and no annotations.
    pub fn new(content: Content) -> NewMessage {
        NewMessage {
            content,
            span: None,
            is_retained: false,
            annotations: Annotations::default(),
            names: NameSet::default(),
            search_strings: Vec::new(),
        }
    }
}

impl<'a, V: TreeView> Transaction<'a, V> {
    /// Starts an entry with the time `at`. Check [`repeated`](super::repeated) first.
    pub fn new(view: &'a V, scl: &'a Scl, at: Timestamp, journal: &Journal) -> Transaction<'a, V> {
        let mut writer = CommandContext::new(view, scl, at, journal);
        // Subscribers may have been told that they have everything up to the end of this millisecond.
        writer.journal.order.get_or_insert(order_at(Timestamp(at.0.saturating_add(1))));
        writer.journal.next_order(at);
        Transaction { writer }
    }

    /// Like [`Transaction::new`], for an entry that stores no message and takes no order.
    pub fn unordered(view: &'a V, scl: &'a Scl, at: Timestamp, journal: &Journal) -> Transaction<'a, V> {
        Transaction { writer: CommandContext::new(view, scl, at, journal) }
    }

    /// Returns the time of the entry.
    pub fn at(&self) -> Timestamp {
        self.writer.at
    }

    /// Returns the state including the changes so far.
    pub fn view(&self) -> &impl TreeView<Error = V::Error> {
        &self.writer.staged
    }

    /// Returns a number that is higher than all earlier orders of the shard.
    pub fn next_order(&mut self) -> u64 {
        self.writer.journal.next_order(self.writer.at).expect("a transaction records orders")
    }

    /// Writes a record that this crate does not interpret.
    pub fn put(&mut self, key: Key, record: Record) {
        self.writer.staged.put(key, record);
    }

    /// Deletes a record that this crate does not interpret.
    pub fn delete(&mut self, key: Key) {
        self.writer.staged.delete(key);
    }

    /// Stores a message as the newest instance of a container, and returns its sequence number. A rejection changes nothing.
    /// It has the status NOT_MODIFIED if a timeSeries already has the same message.
    ///
    /// # Errors
    /// This replica cannot read its own state and must stop.
    pub fn append(
        &mut self,
        container: &Path,
        message: NewMessage,
    ) -> Result<Result<u64, Refusal>, V::Error> {
        let NewMessage { content, span, is_retained, annotations, names, search_strings } = message;
        let Some(mut target) = Target::find(&self.writer, container)? else {
            return Ok(Err(Refusal::not_found()));
        };
        let content_size = match target.size_of(&content) {
            Ok(size) => size,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let mut extras = Vec::new();
        if target.is_series {
            match series::admit_message(&mut self.writer, container, &content, span)? {
                Ok(attributes) => extras = attributes,
                Err(error) => return Ok(Err(error)),
            }
        }
        let state = &mut target.state;
        let created = super::creation_time::arrival_time(self.writer.at, state, self.writer.at);
        let sequence = self.writer.journal.names.sequence(state.next);
        let instance = Instance {
            id: instance_id(sequence),
            sequence,
            creation_time: created,
            last_modified_time: created,
            delay_tolerance: None,
            search_strings,
            content_types: content.content_type.iter().cloned().collect(),
            content_size,
            content,
            span,
            behind: measured::place(state, span, created),
            is_retained,
            extras,
        };
        target.insert(&mut self.writer, instance, annotations, names)?;
        Ok(Ok(sequence))
    }

    /// Deletes a container with everything below it, if it exists.
    ///
    /// # Errors
    /// This replica cannot read its own state and must stop.
    pub fn delete_container(&mut self, container: &Path) -> Result<(), V::Error> {
        match self.writer.tree().resource(container)? {
            Some(resource) => delete::remove_whole(&mut self.writer, &resource),
            None => Ok(()),
        }
    }

    /// Stores a resource from a backup, unless it is already there. A rejection changes nothing.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn restore_resource(&mut self, copy: ResourceCopy) -> Result<Result<(), Refusal>, V::Error> {
        restore::resource(&mut self.writer, copy)
    }

    /// Adds the next older instances, newest first, to a container that is being restored. A rejection changes nothing.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn restore_instances(
        &mut self,
        container: &Path,
        older: Vec<Instance>,
        is_last: bool,
    ) -> Result<Result<(), Refusal>, V::Error> {
        restore::older_instances(&mut self.writer, container, older, is_last)
    }

    /// Records the response under the request's id, and returns the changes.
    ///
    /// # Errors
    /// This replica cannot read its own state and must stop.
    pub fn finish(
        self,
        id: RequestId,
        response: ResponsePrimitive,
        journal: &mut Journal,
    ) -> Result<Outcome, V::Error> {
        reply::finish(self.writer, id, response, journal)
    }
}
