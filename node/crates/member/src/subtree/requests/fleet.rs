//! One shard's part of a query for the readings of many containers (docs/decisions/0092).

use super::{
    authorise::{self, Leases, RemoteResources, Visibility},
    reader_filter::ReaderFilter,
    reading_names,
    scan_permission::{CheckStep, Grantee, ScanPermission},
};
use crate::subtree::{
    ShardError, ShardHandle,
    state::view::{View, ViewError},
};
use banyan_codec::readings::{Deletion, sparkplug};
use banyan_model::{
    Entity, Path, Refusal, ResponsePrimitive, Scl, StatusCode, Timestamp,
    access::Flag,
    name_index::{NameHash, NameTimes},
    path::Slot,
    query::{self, Position, fleet::Scope},
    readings::{MeasuredInstance, ReadingsOrder, ReadingsPage, ReadingsQuery},
    tombstone::Tombstone,
    tree::Tree,
};
use banyan_proto::{release::LaterFeature, v1};
use banyan_series::{Container, Evaluated, Evaluator, PageSource, hashes};
use futures_util::future::BoxFuture;
use prost::Message;
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

/// Size in bytes at which a page is full.
const PAGE_BYTES: usize = 512 << 10;
/// Time after which a page is sent although it is not full, so that the node does not count as unresponsive.
const PAGE_TIME: Duration = Duration::from_millis(200);
/// Time after which the node stops evaluating one container, and leaves it to the edge.
const EVALUATION_TIME: Duration = Duration::from_millis(1_500);
/// Number of deletions that are skipped to find a container's newest batch. With more, `within` does not limit the search.
const DELETIONS_MAX: u32 = 64;

/// A page that is being filled.
struct PageReader<'a> {
    shard: &'a ShardHandle,
    query: v1::FleetQuery,
    scope: Scope,
    entity: Entity,
    first: Slot,
    last: Slot,
    deadline: Instant,
    /// The hashes of the selected names.
    names: Vec<NameHash>,
    containers: Vec<v1::FleetContainer>,
    bytes: usize,
    evaluator: Option<Evaluator>,
}

/// Reads the further pages of containers whose permissions have been checked.
struct LocalPages(ShardHandle);

impl PageSource for LocalPages {
    fn page<'a>(
        &'a self,
        container: &'a Path,
        query: ReadingsQuery,
    ) -> BoxFuture<'a, Result<ReadingsPage, ResponsePrimitive>> {
        Box::pin(async move {
            // Other queries get their turn.
            tokio::task::yield_now().await;
            let page = self.0.read_owned(container.slot(), container.slot(), |view| {
                let tree = Tree::new(view, self.0.scl());
                let page = query::readings_page(&tree, container, &query)?;
                let is_missing = page.instances.is_empty() && tree.instances(container)?.is_none();
                Ok((!is_missing).then_some(page))
            });
            let page =
                page.map_err(|error| Refusal::new(StatusCode::ServiceUnavailable, error.to_string()))?;
            Ok(page.ok_or_else(Refusal::not_found)?)
        })
    }
}

impl ShardHandle {
    /// Returns the next page of a query. The caller has confirmed that this replica leads the shard.
    pub(crate) async fn fleet_page(
        &self,
        mut query: v1::FleetQuery,
        deadline: Instant,
    ) -> Result<v1::FleetPage, ShardError> {
        let from = Position::from(query.from.take().unwrap_or_default());
        let roots = query.roots.iter().cloned().map(Path::from).collect();
        let mut scope = Scope::new(roots, query.pattern.clone(), std::mem::take(&mut query.search_strings));
        scope.visits_tombstones = query.arrived.is_some();
        let mut reader = PageReader {
            shard: self,
            scope,
            names: hashes(&query.names),
            evaluator: Evaluator::new(&query, Arc::new(LocalPages(self.clone())), Scl::clone(self.scl())),
            entity: Entity(std::mem::take(&mut query.entity)),
            first: from.slot,
            last: self.slots().last.min(Slot(query.last_slot)),
            query,
            deadline,
            containers: Vec::new(),
            bytes: 0,
        };
        reader.close_window().await?;
        let next = reader.fill(from).await?.map(Into::into);
        Ok(v1::FleetPage {
            containers: reader.containers,
            next,
            partial: reader.evaluator.and_then(Evaluator::finish),
        })
    }

    /// Reads the state, unless a split or merge has taken some of the slots from `first` to `last`.
    pub(super) fn read_owned<T>(
        &self,
        first: Slot,
        last: Slot,
        work: impl FnOnce(&View<'_>) -> Result<T, ViewError>,
    ) -> Result<T, ShardError> {
        let result = self.read(|view| {
            let is_owner = view.answers_for(first) && view.answers_for(last);
            is_owner.then(|| work(view)).transpose()
        })?;
        result.filter(|_| self.reaches(last)).ok_or(ShardError::NotLeader { leader: None })
    }
}

impl PageReader<'_> {
    /// Ensures that no further instance can arrive within the query's window, under this leader or any later one.
    async fn close_window(&self) -> Result<(), ShardError> {
        let Some(until) = self.query.arrived.map(|window| Timestamp(window.until_ms)) else { return Ok(()) };
        let is_closed = || self.read(|view| Ok(view.clock()?.newest >= until));
        if is_closed()? {
            return Ok(());
        }
        if !self.shard.group().uses_later(LaterFeature::MqttBroker) {
            return Err(ShardError::busy("the upgrade of the cluster is not finished"));
        }
        if self.shard.now() >= until {
            // Nothing arrives while the cluster is read-only, and a write after that has a later time.
            if self.shard.inner.gate.is_read_only() && !self.shard.inner.gate.has_permits() {
                return Ok(());
            }
            self.shard.propose_empty_batch().await?;
        }
        if is_closed()? { Ok(()) } else { Err(ShardError::busy("the window ends in the future")) }
    }

    /// Reads containers until the page is full, and returns the position of the next page.
    async fn fill(&mut self, mut from: Position) -> Result<Option<Position>, ShardError> {
        let started = Instant::now();
        if let Some(container) = from.after.as_ref().filter(|_| from.sequence > 0)
            && let Some(sequence) = self.add(container, from.sequence).await?
        {
            return Ok(Some(Position::after(container.clone(), sequence)));
        }
        let mut filter = ReaderFilter::new(self.shard, &self.entity, self.deadline);
        loop {
            let skipped = match &mut filter {
                Some(filter) => filter.skip(&self.scope, &from, self.last).await?,
                None => None,
            };
            let (containers, next) = self.read(|view| {
                if let Some(end) = skipped {
                    return Ok((Vec::new(), end.position(self.last)));
                }
                // The containers of a deleted tree may not have their tombstones yet.
                view.show_deleted(self.scope.visits_tombstones);
                self.scope.step(&Tree::new(view, self.shard.scl()), &from, self.last)
            })?;
            for container in containers {
                let sequence = self.add(&container, 0).await?;
                let is_full =
                    self.bytes >= PAGE_BYTES || self.evaluator.as_ref().is_some_and(Evaluator::is_full);
                if sequence.is_some() || is_full || started.elapsed() > PAGE_TIME {
                    return Ok(Some(Position::after(container, sequence.unwrap_or(0))));
                }
                tokio::task::consume_budget().await;
            }
            match next {
                None => return Ok(self.last.0.checked_add(1).map(Slot).map(Position::start)),
                Some(next) if started.elapsed() > PAGE_TIME => return Ok(Some(next)),
                Some(next) => from = next,
            }
            tokio::task::yield_now().await;
        }
    }

    /// Adds what the entity may read at a path. Returns the sequence number at which an arrival window continues.
    async fn add(&mut self, container: &Path, sequence: u64) -> Result<Option<u64>, ShardError> {
        self.shard.inner.examined_resources.inc();
        let (mut found, next) = self.instances(container, sequence).await?;
        // The tombstone is read last, because the container can be deleted at any moment.
        if let Some(window) = self.query.arrived
            && let Some(Tombstone { arrivals, removed, .. }) = self.tombstone(container).await?
            // The first page of a container has reported its predecessor.
            && (sequence == 0 || removed.0 >= window.until_ms)
        {
            let since_ms = window.since_ms.max(arrivals.start.0);
            let until_ms = window.until_ms.min(arrivals.end.0);
            found.lost =
                found.lost.or((since_ms < until_ms).then_some(v1::ArrivalWindow { since_ms, until_ms }));
            found.removed_ms = Some(removed.0).filter(|at| (window.since_ms..window.until_ms).contains(at));
        }
        let has_events =
            found.has_gap || found.is_undecided || found.lost.is_some() || found.removed_ms.is_some();
        if has_events
            || !found.totals.is_empty()
            || found.page.as_ref().is_some_and(|page| !page.instances.is_empty())
        {
            found.path = Some(container.into());
            self.bytes += found.encoded_len();
            self.containers.push(found);
        }
        Ok(next)
    }

    /// Returns a page of a container if it is selected and the entity may read it, and where an arrival window continues.
    async fn instances(
        &mut self,
        container: &Path,
        sequence: u64,
    ) -> Result<(v1::FleetContainer, Option<u64>), ShardError> {
        if !self.read(|view| self.scope.selects(&Tree::new(view, self.shard.scl()), container))? {
            return Ok(Default::default());
        }
        match self.shard.instances_permission(&self.entity, container, self.deadline).await? {
            ScanPermission::Granted => {}
            ScanPermission::Denied => return Ok(Default::default()),
            ScanPermission::Undecided { is_known_reader } => {
                return Ok((self.omission(container, sequence, is_known_reader)?, None));
            }
        }
        let Some(window) = self.query.arrived else {
            return Ok((self.evaluate_or_read(container).await?, None));
        };
        self.read(|view| {
            let tree = Tree::new(view, self.shard.scl());
            let period = Timestamp(window.since_ms)..Timestamp(window.until_ms);
            let arrived = query::window(&tree, container, &period, sequence, self.shard.now())?;
            let page = Some(ReadingsPage { instances: arrived.instances, next: None }.into());
            Ok((v1::FleetContainer { page, has_gap: arrived.has_gap, ..Default::default() }, arrived.next))
        })
    }

    /// Returns the first page of a container, unless the node can evaluate all its readings.
    async fn evaluate_or_read(&mut self, container: &Path) -> Result<v1::FleetContainer, ShardError> {
        let found = self.first_page(container)?;
        let Some(evaluator) = self.evaluator.as_mut().filter(|_| !found.page.instances.is_empty()) else {
            return Ok(found.into());
        };
        let started = Instant::now();
        match evaluator.add(found, || started.elapsed() > EVALUATION_TIME).await {
            Evaluated::Added => Ok(v1::FleetContainer::default()),
            Evaluated::Totals(totals) => Ok(Container { totals, ..Container::default() }.into()),
            Evaluated::Abandoned => self.first_page(container).map(Into::into),
        }
    }

    fn first_page(&self, container: &Path) -> Result<Container, ShardError> {
        self.read(|view| {
            let tree = Tree::new(view, self.shard.scl());
            if self.lacks_names(&tree, container)? {
                Ok(Container::default())
            } else {
                self.measured(&tree, container)
            }
        })
    }

    /// Returns true if the index shows that a container has none of the selected names in the period or after it.
    fn lacks_names(&self, tree: &Tree<'_, View<'_>>, container: &Path) -> Result<bool, ViewError> {
        // A query for the newest readings uses the index at the edge.
        if self.names.is_empty() || self.query.newest > 0 {
            return Ok(false);
        }
        let selection = ReadingsQuery::from(self.query.measured.unwrap_or_default());
        let times = reading_names::times(tree, container)?;
        let mut newest = self.names.iter().chain([&NameHash::UNKNOWN]).filter_map(|name| times.get(name));
        if newest.any(|time| Some(*time) >= selection.since) {
            return Ok(false);
        }
        // A compressed Sparkplug B payload that names no algorithm has left no trace in an index of release 0.4.0.
        let first = query::readings_page(tree, container, &ReadingsQuery { instances_max: 1, ..selection })?;
        let mut types =
            first.instances.iter().filter_map(|instance| instance.content.content_type.as_deref());
        Ok(!types.any(sparkplug::is_media_type))
    }

    /// Returns what the entity learns about a container whose permission cannot be decided.
    fn omission(
        &self,
        container: &Path,
        sequence: u64,
        is_known_reader: bool,
    ) -> Result<v1::FleetContainer, ShardError> {
        let is_named = self.query.roots.contains(&container.into())
            || self.query.pattern == Some(query::fleet::label(self.shard.scl(), container));
        let has_selected_instances = |view: &View<'_>| {
            Ok(!self.measured(&Tree::new(view, self.shard.scl()), container)?.page.instances.is_empty())
        };
        // Only the export feed has a row for missing data.
        if is_named || is_known_reader && self.query.arrived.is_none() && self.read(has_selected_instances)? {
            if !self.query.reports_undecided {
                return Err(ShardError::undecided());
            }
            return Ok(v1::FleetContainer { is_undecided: true, ..Default::default() });
        }
        let Some(window) = self.query.arrived.filter(|_| is_known_reader) else {
            return Ok(Default::default());
        };
        let period = Timestamp(window.since_ms)..Timestamp(window.until_ms);
        let arrived = self.read(|view| {
            query::window(&Tree::new(view, self.shard.scl()), container, &period, sequence, self.shard.now())
        })?;
        let is_missed = arrived.has_gap || arrived.next.is_some() || !arrived.instances.is_empty();
        Ok(v1::FleetContainer { lost: is_missed.then_some(window), ..Default::default() })
    }

    /// Returns the tombstone at a path if it is selected and the entity may read it.
    async fn tombstone(&self, path: &Path) -> Result<Option<Tombstone>, ShardError> {
        let found = self.read(|view| {
            view.show_deleted(true);
            self.scope.tombstone(&Tree::new(view, self.shard.scl()), path)
        })?;
        let Some((tombstone, governing)) = found else { return Ok(None) };
        let shard = &self.shard.inner;
        let requester = (&self.entity, Some(Flag::Read));
        let check = |leases: &Leases, _: &mut RemoteResources| {
            Ok(match self.read(|view| authorise::sight(shard, view, &governing, requester, leases))? {
                Visibility::Visible => CheckStep::Granted(Grantee::Requester),
                Visibility::Hidden => {
                    CheckStep::Denied { unreachable: authorise::unreachable_right(shard, &governing, leases) }
                }
                Visibility::Missing(source) => CheckStep::Missing(source),
            })
        };
        Ok(match self.shard.scan_permission(path, check, self.deadline).await? {
            // A tombstone only reports missing data, which a former reader must learn of.
            ScanPermission::Granted | ScanPermission::Undecided { is_known_reader: true } => Some(tombstone),
            ScanPermission::Denied | ScanPermission::Undecided { is_known_reader: false } => None,
        })
    }

    fn measured(&self, tree: &Tree<'_, View<'_>>, container: &Path) -> Result<Container, ViewError> {
        let read = |query: &ReadingsQuery| query::readings_page(tree, container, query);
        let mut selection = ReadingsQuery::from(self.query.measured.unwrap_or_default());
        let read_newest = || read(&ReadingsQuery { instances_max: 1, ..selection.clone() });
        let newest_page = self.query.within_ms.map(|_| read_newest()).transpose()?;
        if let Some((within, page)) = self.query.within_ms.zip(newest_page.as_ref())
            && let Some(newest) = newest_reading(page, || {
                read(&ReadingsQuery { instances_max: DELETIONS_MAX, ..selection.clone() })
            })?
        {
            let newest = selection.until.map_or(newest, |until| until.min(newest));
            selection.since = selection.since.max(Some(Timestamp(newest.0.saturating_sub_unsigned(within))));
        }
        let name_times =
            (self.query.newest > 0).then(|| reading_names::times(tree, container)).transpose()?;
        if let Some(times) = name_times.as_ref().filter(|_| selection.instances_max == 0) {
            selection.instances_max = instances_for(times, selection.since, self.query.newest);
        }
        // The second-newest instance would only show that it does not overlap the newest.
        let is_disjoint = (selection.order, selection.instances_max) == (ReadingsOrder::NewestFirst, 2)
            && query::has_disjoint_instances(tree, container)?;
        selection.instances_max -= u32::from(is_disjoint);
        let page = newest_page.filter(|_| is_disjoint).map_or_else(|| read(&selection), Ok)?;
        let preceding = self.query.preceding.filter(|_| !page.instances.is_empty());
        Ok(Container {
            path: container.clone(),
            preceding: preceding.map(|query| read(&query.into())).transpose()?,
            page,
            since: selection.since,
            is_disjoint,
            name_times,
            ..Default::default()
        })
    }

    fn read<T>(&self, work: impl FnOnce(&View<'_>) -> Result<T, ViewError>) -> Result<T, ShardError> {
        self.shard.read_owned(self.first, self.last, work)
    }
}

/// Returns the end of the newest batch, given the page with the newest instance. A deletion is an instance too, and may end much
/// later.
fn newest_reading(
    newest: &ReadingsPage,
    read_more: impl FnOnce() -> Result<ReadingsPage, ViewError>,
) -> Result<Option<Timestamp>, ViewError> {
    let end = |page: &ReadingsPage| {
        let mut batches = page
            .instances
            .iter()
            .filter(|one| one.content.content_type.as_deref() != Some(Deletion::MEDIA_TYPE));
        batches.next().map(MeasuredInstance::last)
    };
    Ok(match end(newest) {
        None if !newest.instances.is_empty() => end(&read_more()?),
        end => end,
    })
}

/// Estimates how many of the newest instances have `count` readings of each name. Returns 0, which selects a full page, if
/// some names are unknown.
fn instances_for(times: &NameTimes, since: Option<Timestamp>, count: u32) -> u32 {
    let is_selected = |time: &&Timestamp| Some(**time) >= since;
    if times.get(&NameHash::UNKNOWN).filter(is_selected).is_some() {
        return 0;
    }
    // Names with the same time usually arrive together.
    let distinct: BTreeSet<&Timestamp> = times.values().filter(is_selected).collect();
    count.saturating_mul(distinct.len() as u32).saturating_add(1)
}
