//! Adds the names of new readings to their log entry, because `apply` never parses content (docs/decisions/0094).

use super::{import, readings::typed_content};
use crate::subtree::{
    ShardError, ShardHandle,
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_codec::readings::{sparkplug, stored_names};
use banyan_model::{
    Command, Operation, Path, Timestamp, TreeView, forwarded,
    internal::name_index_key,
    name_index::{self, NameHash, NameSet, NameTimes},
    query::readings_page,
    readings::{ReadingsOrder, ReadingsQuery},
    tree::Tree,
};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, broker_operation::Kind},
};

/// Caches the index that `apply` will need. It is stored beside the container's record, which has just been read.
pub(super) fn prefetch_index(view: &View<'_>, container: &Path) -> Result<(), ViewError> {
    view.inspect(&name_index_key(container), |_| ())
}

/// Marks the instances that a command stores. With `import_options`, a new message is imported first.
pub(super) fn mark_instances(shard: &Inner, command: &mut Command, import_options: Option<&str>) {
    if let Some(options) = import_options {
        return import::import_instance(shard, command, options);
    }
    let (instances, span) = match &mut command.operation {
        Operation::CreateInstance { representation, readings, .. } => {
            (std::slice::from_mut(representation), readings.and_then(|readings| readings.span))
        }
        Operation::StoreNotify { instances, .. } => (instances.as_mut_slice(), None),
        _ => return,
    };
    if !shard.group.uses_later(LaterFeature::NameIndex) {
        return;
    }
    for instance in instances {
        let Some((media_type, bytes)) = typed_content(instance) else { continue };
        let created = instance.datetime("creationTime").map_or(command.at, |sent| sent.min(command.at));
        stored_names(media_type, bytes, created, span.or_else(|| forwarded::span(instance))).mark(instance);
    }
}

/// Marks the MQTT messages of a batch that arrives at this time.
pub(super) fn mark_messages(shard: &Inner, batch: &mut v1::BrokerBatch, at: Timestamp) {
    for operation in &mut batch.operations {
        if let Some(Kind::Publish(publish)) = &mut operation.kind {
            mark_message(shard, publish, at);
        }
    }
}

fn mark_message(shard: &Inner, publish: &mut v1::MqttPublish, at: Timestamp) {
    if let Some(options) = publish.import_options.take() {
        publish.names = Some(import::import_publish(shard, publish, &options, at).into());
        return;
    }
    let span = publish.span.and_then(|span| span.try_into().ok());
    let names = || match publish.readings_type.as_deref() {
        Some("") => NameSet::from_iter([]),
        media_type => stored_names(media_type.or(Some(&publish.content_type)), &publish.payload, at, span),
    };
    publish.names = shard.group.uses_later(LaterFeature::NameIndex).then(|| names().into());
}

/// Returns the times of a container's names. For a compressed Sparkplug B payload, release 0.4.0 indexed only the metric
/// `algorithm` of the envelope, so any name may occur up to that time.
pub(in crate::subtree) fn times<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
) -> Result<NameTimes, V::Error> {
    let mut times = name_index::times(tree, container)?;
    let Some(&time) = times.get(&NameHash::of("algorithm")) else { return Ok(times) };
    let until = Some(Timestamp(time.0.saturating_add(1)));
    let query =
        ReadingsQuery { until, order: ReadingsOrder::NewestFirst, instances_max: 1, ..Default::default() };
    let page = readings_page(tree, container, &query)?;
    let mut types = page.instances.iter().filter_map(|instance| instance.content.content_type.as_deref());
    if types.any(sparkplug::is_media_type) {
        times.entry(NameHash::UNKNOWN).and_modify(|known| *known = time.max(*known)).or_insert(time);
    }
    Ok(times)
}

impl ShardHandle {
    /// Returns the times of a container's names. The caller has confirmed that this replica leads the shard.
    pub(crate) fn name_times(&self, container: &Path) -> Result<NameTimes, ShardError> {
        let slot = container.slot();
        self.read_owned(slot, slot, |view| times(&Tree::new(view, self.scl()), container))
    }
}
