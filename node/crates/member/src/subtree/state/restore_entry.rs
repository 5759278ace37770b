//! The log entry that restores resources into a running shard (docs/decisions/0101), or corrects its times
//! (docs/decisions/0113).

use super::view::{StagedView, ViewError};
use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{
    Path, RequestId, ResponsePrimitive, Scl, Timestamp,
    apply::{Journal, Outcome, Transaction},
    internal::{
        merging::{Renumbering, amend, insert, renumber},
        redate, start_request,
    },
    path::Slot,
    record::{Instance, Record, Resource},
    restored::{self, ResourceCopy},
};
use banyan_proto::{
    convert::{self, ConversionError},
    v1,
};
use banyan_registry::apply::raw;

pub(super) struct RestoreEntry {
    pub(super) at: Timestamp,
    renews_names: bool,
    pub(super) sets_time_back: bool,
    redated_container: Option<Path>,
    started_request: Option<(Path, u64, Timestamp)>,
    resources: Vec<ResourceCopy>,
    instances: Vec<(Path, Vec<Instance>, bool)>,
    amended: Vec<Resource>,
    merged: Vec<(Path, Vec<Instance>, bool)>,
    renumbering: Option<(Path, Renumbering)>,
}

impl RestoreEntry {
    pub(super) fn decode(entry: v1::RestoreEntry) -> Result<RestoreEntry, ConversionError> {
        let resource = |v1::RestoredResource { records, retained }| {
            let records = records.into_iter().map(convert::record_from_bytes).collect::<Result<_, _>>()?;
            let retained =
                (!retained.is_empty()).then(|| convert::record_from_bytes(retained)).transpose()?;
            ResourceCopy::from_records(records, retained).ok_or(ConversionError::Missing("resource"))
        };
        let instance = |bytes| match convert::record_from_bytes(bytes)? {
            Record::Instance(instance) => Ok(instance),
            _ => Err(ConversionError::Missing("instance")),
        };
        let page = |v1::RestoredInstances { container, instances, is_last }| {
            let container = container.ok_or(ConversionError::Missing("container"))?;
            Ok((container.into(), instances.into_iter().map(instance).collect::<Result<_, _>>()?, is_last))
        };
        let started = |v1::StartedRequest { place, sequence, scheduled_ms }| {
            let started = place.map(|place| (Path::from(place), sequence, Timestamp(scheduled_ms)));
            started.ok_or(ConversionError::Missing("place"))
        };
        let earlier = |bytes| match convert::record_from_bytes(bytes)? {
            Record::Resource(resource) => Ok(resource),
            _ => Err(ConversionError::Missing("resource")),
        };
        let renumbering = |v1::Renumbering { container, offset, below, reading_ms }| {
            let step = Renumbering { offset, below, reading: Timestamp(reading_ms) };
            container
                .map(|container| (Path::from(container), step))
                .ok_or(ConversionError::Missing("container"))
        };
        Ok(RestoreEntry {
            amended: entry.amended.into_iter().map(earlier).collect::<Result<_, _>>()?,
            merged: entry.merged.into_iter().map(page).collect::<Result<_, ConversionError>>()?,
            renumbering: entry.renumbering.map(renumbering).transpose()?,
            sets_time_back: entry.sets_time_back,
            redated_container: entry.redated_container.map(Path::from),
            started_request: entry.started_request.map(started).transpose()?,
            at: Timestamp(entry.at_ms),
            renews_names: entry.renews_names,
            resources: entry.resources.into_iter().map(resource).collect::<Result<_, _>>()?,
            instances: entry.instances.into_iter().map(page).collect::<Result<_, ConversionError>>()?,
        })
    }

    /// All resources of an entry are in one subtree.
    pub(super) fn slot(&self) -> Option<Slot> {
        let resource = self.resources.first().map(|copy| &copy.resource.path);
        let corrected =
            self.redated_container.as_ref().or(self.started_request.as_ref().map(|(place, ..)| place));
        let filled = self.instances.first().or(self.merged.first()).map(|(container, ..)| container);
        let amended = self.amended.first().map(|resource| &resource.path);
        let renumbered = self.renumbering.as_ref().map(|(container, _)| container);
        resource.or(corrected).or(filled).or(amended).or(renumbered).map(Path::slot)
    }

    /// Applies the steps up to the first one that is rejected.
    pub(super) fn apply(
        self,
        view: &StagedView<'_>,
        scl: &Scl,
        at: Timestamp,
        journal: &mut Journal,
    ) -> Result<Outcome, ViewError> {
        if self.renews_names {
            journal.names = journal.names.expired().at(at);
        }
        let mut transaction = Transaction::unordered(view, scl, at, journal);
        if let Some(container) = &self.redated_container {
            redate(&mut transaction, container)?;
        }
        if let Some((place, sequence, scheduled)) = &self.started_request {
            start_request(&mut transaction, place, *sequence, *scheduled)?;
        }
        let response = 'steps: {
            if let Some((container, step)) = self.renumbering {
                break 'steps take_renumbering_step(&mut transaction, &container, step)?;
            }
            for earlier in &self.amended {
                amend(&mut transaction, earlier)?;
            }
            for copy in self.resources {
                if let Err(rejection) = transaction.restore_resource(copy)? {
                    break 'steps rejection.into();
                }
            }
            for (container, older, is_last) in self.instances {
                if let Err(rejection) = transaction.restore_instances(&container, older, is_last)? {
                    break 'steps rejection.into();
                }
            }
            let mut report = v1::RestoreReport::default();
            for (container, missing, _) in self.merged {
                let count = missing.len() as u64;
                let done = insert(&mut transaction, &container, missing)?;
                report.instances += done.count;
                report.content_bytes += done.bytes;
                report.above_limits += done.above_limits;
                report.displaced += count - done.count - done.above_limits;
            }
            raw(&report)
        };
        transaction.finish(RequestId::default(), response, journal)
    }
}

/// Moves the next instances with their copies in the MQTT queue. The response is the next step.
fn take_renumbering_step(
    transaction: &mut Transaction<'_, StagedView<'_>>,
    container: &Path,
    step: Renumbering,
) -> Result<ResponsePrimitive, ViewError> {
    let next = match renumber(transaction, container, step)? {
        Ok(next) => next,
        Err(rejection) => return Ok(rejection.into()),
    };
    let sequences = next.below.unwrap_or(0)..step.below.unwrap_or(u64::MAX);
    banyan_broker::queue::renumber(transaction, container, sequences, step.offset)?;
    Ok(raw(&encode_renumbering(container, next)))
}

/// Returns the form of a step in a log entry.
pub(crate) fn encode_renumbering(container: &Path, step: Renumbering) -> v1::Renumbering {
    let Renumbering { offset, below, reading } = step;
    v1::Renumbering { container: Some(container.into()), offset, below, reading_ms: reading.0 }
}

impl ShardHandle {
    /// Applies a step of a restore, and sets its time.
    pub(crate) async fn restore(&self, entry: v1::RestoreEntry) -> Result<ResponsePrimitive, ShardError> {
        if let Err(full) = self.check_disk_space() {
            return Ok(full.into());
        }
        self.apply_step(entry).await
    }

    /// Like [`ShardHandle::restore`], also on a full disk. A step that only corrects times is never rejected.
    pub(crate) async fn apply_step(&self, entry: v1::RestoreEntry) -> Result<ResponsePrimitive, ShardError> {
        let entry = v1::RestoreEntry { at_ms: self.inner.signals.stamp().0, ..entry };
        convert::response_from_bytes(self.propose(convert::restore_entry_to_bytes(entry)).await?)
            .map_err(|_| ShardError::OutcomeUnknown("cannot decode the shard's response to the write"))
    }

    /// See [`restored::progress`].
    pub(crate) fn restore_progress(&self, container: &Path) -> Result<Option<u64>, ShardError> {
        self.inner.read_at(container, |view| restored::progress(view, container))
    }
}
