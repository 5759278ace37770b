//! Discovery in one shard (docs/standard/procedures.md 11): finds the resources that match the criteria, a bounded part
//! at a time.
//!
//! With a searchString, the index entries for the first searchString are read and their resources checked, so the cost
//! depends on the number of resources that have it. Without one, the type index is read below the prefix. A step stops
//! after a fixed number of entries, matching or not, and returns a cursor for the next step. Each step reads the
//! current state, not a snapshot.
//!
//! The caller decides who may discover a candidate, because the caller can fetch accessRights; each candidate carries
//! its governing accessRight. The caller can also filter in advance ([`discover_visible`]), which avoids matching
//! hidden resources against the criteria and reading the instances of hidden containers.

mod onem2m;
pub(crate) mod paged;
mod viewer;

pub use onem2m::Match;
pub use paged::{PagedStep, discover_paged};
pub use viewer::{HiddenRange, Viewer};

use super::Position;
use crate::{
    Path, Refusal, Representation, ResourceType, Scl, StatusCode, Timestamp, TreeView, Value,
    access::GoverningRight,
    admit, conditions,
    filter::FilterCriteria,
    index::{self, Term},
    key::{Key, Range},
    onem2m::{device, filter::Filter, generic, view},
    record::{Instance, Record, Resource, instance_sequence},
    represent,
    tables::TYPES,
    tree::Tree,
};
use std::ops::ControlFlow;
use viewer::Skipped;

/// The scope and criteria of a search.
#[derive(Clone, PartialEq, Debug)]
pub struct Search {
    /// The criteria; searchPrefix and maxSize have been processed already.
    pub criteria: FilterCriteria,
    /// Only resources at or below this path are found.
    pub prefix: Path,
    /// The filter of a oneM2M search. It replaces the criteria, and candidates are then formatted [`Match`]es.
    pub filter: Option<Filter>,
}

/// A resource that matches the criteria.
#[derive(Clone, PartialEq, Debug)]
pub struct Candidate {
    /// The reported URI: the resource's address, or for an announcement that of the original
    /// (docs/standard/sources.md D-8).
    pub uri: String,
    /// The accessRight whose DISCOVER permission applies.
    pub governing: GoverningRight,
}

/// The position at which a search continues.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cursor {
    /// Number of the stage (see `Search::stages`).
    pub stage: u32,
    /// The last key read in this stage.
    pub after: Vec<u8>,
    /// The next instance of the container named by that key; 0: none.
    pub instance: u64,
}

/// The result of one step.
#[derive(Clone, PartialEq, Debug)]
pub struct Page {
    /// In the order in which they were found; an announced resource may occur more than once.
    pub candidates: Vec<Candidate>,
    /// The position of the next step; `None` if the search is complete.
    pub next: Option<Cursor>,
}

impl Search {
    /// Reads the criteria of a request to `discovery` whose searchPrefix belongs to this SCL.
    ///
    /// # Errors
    /// The error names the invalid parameter.
    pub fn new(scl: &Scl, criteria: &FilterCriteria) -> Result<Search, Refusal> {
        if let Some(max_size) = criteria.max_size.filter(|max_size| *max_size <= 0) {
            return Err(Refusal::attribute(
                "maxSize",
                format_args!("must be greater than 0, got {max_size}"),
            ));
        }
        let prefix = match criteria.search_prefix.as_deref().map(str::trim) {
            None | Some("") => Path::scl_base(),
            Some(uri) => scl.local_path(uri).ok_or_else(|| {
                Refusal::new(StatusCode::NotFound, "searchPrefix: is not below this sclBase")
            })?,
        };
        Ok(Search { criteria: criteria.clone(), prefix, filter: None })
    }

    /// Returns the search for a oneM2M filter below `prefix`.
    pub fn by_filter(prefix: Path, filter: Filter) -> Search {
        // The time bounds avoid reading a container's other instances.
        let (from, created_before) = filter.creation_times();
        let created_after = from.map(|from| Timestamp(from.0 - 1));
        let criteria = FilterCriteria { created_after, created_before, ..FilterCriteria::default() };
        Search { criteria, prefix, filter: Some(filter) }
    }

    /// Returns searchPrefix if it belongs to another SCL, which must then handle the whole request
    /// (docs/standard/procedures.md 11.6).
    pub fn elsewhere<'a>(scl: &Scl, criteria: &'a FilterCriteria) -> Option<&'a str> {
        let prefix = criteria.search_prefix.as_deref().map(str::trim).filter(|prefix| !prefix.is_empty())?;
        scl.local_path(prefix).is_none().then_some(prefix)
    }

    /// Returns true if the criteria are about instances; only then are instances reported.
    fn wants_instances(&self) -> bool {
        let of_instances =
            |accessor: &str| ResourceType::ContentInstance.attribute(first_segment(accessor)).is_some();
        self.wants_only_instances()
            || self.criteria.meta_data_only
            || self.criteria.attribute_accessor.as_deref().is_some_and(of_instances)
    }

    fn wants_only_instances(&self) -> bool {
        self.criteria.size_from.is_some()
            || self.criteria.size_until.is_some()
            || !self.criteria.content_type.is_empty()
            || self.container().is_some()
    }

    /// Returns the container if the prefix is its contentInstances or an instance in it.
    fn container(&self) -> Option<Path> {
        let segments = self.prefix.segments();
        let at = segments.iter().rposition(|segment| segment == "contentInstances")?;
        (at + 2 >= segments.len()).then(|| Path::from_segments(segments[..at].to_vec()))
    }

    fn stages(&self) -> Vec<Stage<'_>> {
        if let Some(filter) = &self.filter {
            return onem2m::stages(filter, &self.prefix);
        }
        let mut stages = Vec::new();
        let resources = !self.wants_only_instances();
        if let Some(text) = self.criteria.search_string.first() {
            if resources {
                stages.push(Stage::Index(Term::SearchString(text)));
            }
            if self.wants_instances() {
                stages.push(Stage::Index(Term::InstanceSearchString(text)));
            }
            return stages;
        }
        if resources {
            let accessor = self.criteria.attribute_accessor.as_deref();
            let has = |of: &ResourceType| {
                accessor.is_none_or(|accessor| of.attribute(first_segment(accessor)).is_some())
            };
            let types =
                TYPES.iter().map(|def| def.resource_type).filter(|of| index::is_indexed(*of)).filter(has);
            stages.extend(types.map(|of| Stage::Index(Term::Type(of))));
        }
        match self.container() {
            Some(container) => stages.push(Stage::Instances(container)),
            None if self.wants_instances() => {
                let types = TYPES.iter().map(|def| def.resource_type).filter(|of| holds_instances(*of));
                stages.extend(types.map(Stage::InstancesOf));
            }
            None => {}
        }
        stages
    }
}

/// A stage of a search: one source of candidates, either an index term or the instances of containers.
enum Stage<'a> {
    Index(Term<'a>),
    Instances(Path),
    InstancesOf(ResourceType),
}

/// Checks up to `visits` entries (at least one), starting where the last step ended.
///
/// # Errors
/// This replica cannot read its own state.
pub fn discover<V: TreeView>(
    view: &V,
    scl: &Scl,
    search: &Search,
    from: Option<Cursor>,
    visits: usize,
) -> Result<Page, V::Error> {
    discover_visible(view, scl, search, from, visits, &mut |_| Ok(false))
}

/// Like [`discover`], but omits the resources for whose governing accessRight `is_hidden` returns true.
///
/// # Errors
/// This replica cannot read its own state.
pub fn discover_visible<V: TreeView>(
    view: &V,
    scl: &Scl,
    search: &Search,
    from: Option<Cursor>,
    visits: usize,
    mut is_hidden: &mut dyn FnMut(&GoverningRight) -> Result<bool, V::Error>,
) -> Result<Page, V::Error> {
    discover_as(view, scl, search, from, visits, &mut is_hidden)
}

/// Like [`discover_visible`], but also skips the ranges that are hidden from the viewer.
///
/// # Errors
/// This replica cannot read its own state.
pub fn discover_as<V: TreeView>(
    view: &V,
    scl: &Scl,
    search: &Search,
    from: Option<Cursor>,
    visits: usize,
    viewer: &mut dyn Viewer<V::Error>,
) -> Result<Page, V::Error> {
    let mut step = Step::new(Tree::new(view, scl), search, viewer, visits.max(1));
    let from = from.unwrap_or_default();
    let first = usize::try_from(from.stage).unwrap_or(usize::MAX);
    let mut place = Place { after: (!from.after.is_empty()).then_some(from.after), instance: from.instance };
    for (number, stage) in search.stages().into_iter().enumerate().skip(first) {
        let next = match stage {
            Stage::Index(term) => step.index(term, place.after)?,
            Stage::Instances(container) => {
                let next = step.instances(&container, place.instance)?;
                next.map(|instance| Place { after: None, instance })
            }
            Stage::InstancesOf(of) => step.containers(of, place)?,
        };
        if let Some(next) = next {
            let stage = u32::try_from(number).unwrap_or(u32::MAX);
            let next = Cursor { stage, after: next.after.unwrap_or_default(), instance: next.instance };
            return Ok(Page { candidates: step.candidates, next: Some(next) });
        }
        place = Place::default();
    }
    Ok(Page { candidates: step.candidates, next: None })
}

/// An index key and the path that it refers to.
type Entry = (Vec<u8>, Path);

/// The position at which a stage continues.
#[derive(Default)]
struct Place {
    after: Option<Vec<u8>>,
    instance: u64,
}

struct Step<'a, V: TreeView> {
    tree: Tree<'a, V>,
    search: &'a Search,
    viewer: &'a mut dyn Viewer<V::Error>,
    /// Caches the last argument and result of `is_hidden`. Adjacent index entries usually share an accessRight.
    last_verdict: Option<(GoverningRight, bool)>,
    candidates: Vec<Candidate>,
    /// The sequence numbers of the candidates that are instances, unless the search has a oneM2M filter.
    sequences: Vec<u64>,
    visits_left: usize,
}

impl<'a, V: TreeView> Step<'a, V> {
    fn new(
        tree: Tree<'a, V>,
        search: &'a Search,
        viewer: &'a mut dyn Viewer<V::Error>,
        visits_left: usize,
    ) -> Step<'a, V> {
        Step {
            tree,
            search,
            viewer,
            last_verdict: None,
            candidates: Vec::new(),
            sequences: Vec::new(),
            visits_left,
        }
    }

    /// Returns `governing`, unless it hides its resources from the caller.
    fn unless_hidden(&mut self, governing: GoverningRight) -> Result<Option<GoverningRight>, V::Error> {
        self.viewer.count_examined();
        let is_hidden = match &self.last_verdict {
            Some((last, is_hidden)) if *last == governing => *is_hidden,
            _ => {
                let is_hidden = self.viewer.is_hidden(&governing)?;
                self.last_verdict = Some((governing.clone(), is_hidden));
                is_hidden
            }
        };
        Ok((!is_hidden).then_some(governing))
    }

    /// Moves a key past the hidden entries after it. Breaks with the stage's result if the step ends there.
    fn pass_hidden(
        &mut self,
        term: Term<'_>,
        after: &mut Option<Vec<u8>>,
    ) -> Result<ControlFlow<Option<Place>>, V::Error> {
        let path = after.as_deref().and_then(Key::indexed_path).filter(|path| !path.segments().is_empty());
        if self.visits_left == 0 || after.is_some() && path.is_none() {
            return Ok(ControlFlow::Continue(()));
        }
        let (skipped, visits_left) =
            self.skip_hidden(term, path.map(|path| Position::after(path, 0)), self.visits_left)?;
        // Each step must make progress.
        self.visits_left = visits_left.max(1);
        Ok(match skipped {
            Skipped::To(key) => {
                *after = key;
                ControlFlow::Continue(())
            }
            Skipped::Paused(path) => {
                ControlFlow::Break(Some(Place { after: Some(Key::index(term, &path).bytes), instance: 0 }))
            }
            Skipped::All => ControlFlow::Break(None),
        })
    }

    /// Checks the resources that are indexed under a term.
    fn index(&mut self, term: Term<'_>, mut after: Option<Vec<u8>>) -> Result<Option<Place>, V::Error> {
        if let ControlFlow::Break(next) = self.pass_hidden(term, &mut after)? {
            return Ok(next);
        }
        let (entries, is_all) = self.entries(term, after.as_deref(), self.visits_left)?;
        self.visits_left -= entries.len();
        let last = entries.last().map(|(key, _)| key.clone());
        for (_, path) in entries {
            match term {
                Term::InstanceSearchString(_) => self.check_instance(&path)?,
                Term::SearchString(_)
                | Term::Link(_)
                | Term::Within(_)
                | Term::Address(_)
                | Term::Type(_)
                | Term::Governs(_) => self.check_resource(&path)?,
            }
        }
        Ok((!is_all).then_some(Place { after: last, instance: 0 }))
    }

    /// Checks the instances of all containers of a type.
    fn containers(&mut self, of: ResourceType, place: Place) -> Result<Option<Place>, V::Error> {
        let Place { mut after, instance } = place;
        if let Some(container) = after.as_deref().and_then(Key::indexed_path)
            && instance > 0
            && let Some(instance) = self.instances(&container, instance)?
        {
            return Ok(Some(Place { after, instance }));
        }
        if let ControlFlow::Break(next) = self.pass_hidden(Term::Type(of), &mut after)? {
            return Ok(next);
        }
        while self.visits_left > 0 {
            let (entries, is_all) = self.entries(Term::Type(of), after.as_deref(), self.visits_left)?;
            for (key, container) in entries {
                if self.visits_left == 0 {
                    return Ok(Some(Place { after, instance: 0 }));
                }
                self.visits_left -= 1;
                after = Some(key);
                if container.is_below_or_at(&self.search.prefix)
                    && let Some(instance) = self.instances(&container, 1)?
                {
                    return Ok(Some(Place { after, instance }));
                }
            }
            if is_all {
                return Ok(None);
            }
        }
        Ok(Some(Place { after, instance: 0 }))
    }

    /// Checks a container's instances starting at sequence number `from`; returns the sequence number to continue with.
    fn instances(&mut self, container: &Path, from: u64) -> Result<Option<u64>, V::Error> {
        let Some(state) = self.tree.instances(container)?.filter(|state| state.count > 0) else {
            return Ok(None);
        };
        let Some(governing) = self.unless_hidden(admit::governing(&self.tree, container)?)? else {
            return Ok(None);
        };
        let criteria = &self.search.criteria;
        let mut from = from.max(state.oldest);
        let mut to = state.next;
        if let Some(filter) = &self.search.filter {
            if !self.is_within_depth(filter, container, 1) {
                return Ok(None);
            }
            if let Some(count) = filter.newest.filter(|count| *count < state.count && from == state.oldest) {
                from = self.first_of_newest(container, count, state.next)?;
            }
        }
        if let Some(after) = criteria.created_after {
            from = self.tree.first_instance_not(container, (from, to), |one| one.creation_time <= after)?;
        }
        if let Some(before) = criteria.created_before {
            to = self.tree.first_instance_not(container, (from, to), |one| one.creation_time < before)?;
        }
        if self.visits_left == 0 {
            return Ok((from < to).then_some(from));
        }
        let mut selected = Vec::new();
        let mut next = None;
        let mut corrupt = None;
        let mut visits_left = self.visits_left;
        self.tree.view.scan(&Range::instances(container, from, to), false, &mut |key, record| {
            let Record::Instance(instance) = record else {
                corrupt = Some(self.tree.view.corrupt(key));
                return ControlFlow::Break(());
            };
            if visits_left == 0 {
                next = Some(instance.sequence);
                return ControlFlow::Break(());
            }
            visits_left -= 1;
            if selects_instance(criteria, &instance) {
                selected.push(instance);
            }
            ControlFlow::Continue(())
        })?;
        if let Some(corrupt) = corrupt {
            return Err(corrupt);
        }
        self.visits_left = visits_left;
        for instance in selected {
            self.report_instance(container, &instance, governing.clone())?;
        }
        Ok(next)
    }

    /// Returns up to `entries_max` index entries, and true if they are the last ones.
    fn entries(
        &self,
        term: Term<'_>,
        after: Option<&[u8]>,
        entries_max: usize,
    ) -> Result<(Vec<Entry>, bool), V::Error> {
        let mut entries = Vec::new();
        let mut is_all = true;
        let mut corrupt = None;
        let range = Range::index(term, &self.search.prefix, after);
        self.tree.view.scan(&range, false, &mut |key, _| {
            if entries.len() >= entries_max {
                is_all = false;
                return ControlFlow::Break(());
            }
            match Key::indexed_path(key) {
                Some(path) => entries.push((key.to_vec(), path)),
                None => corrupt = Some(self.tree.view.corrupt(key)),
            }
            if corrupt.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        corrupt.map_or(Ok((entries, is_all)), Err)
    }

    fn check_resource(&mut self, path: &Path) -> Result<(), V::Error> {
        // If the prefix is a root collection, the index range covers the whole shard, so it includes resources outside
        // the prefix.
        if !path.is_below_or_at(&self.search.prefix) {
            return Ok(());
        }
        let tree = Tree::new(self.tree.view, self.tree.scl);
        // Every indexed resource exists, because both records are written by the same command.
        let missing = || tree.view.corrupt(&Key::resource(path).bytes);
        let resource = tree.resource(path)?.ok_or_else(missing)?;
        if self.search.filter.is_none() && !selects(&self.search.criteria, &resource) {
            return Ok(());
        }
        let Some(governing) = self.unless_hidden(admit::governing_of(&tree, path, &resource)?)? else {
            return Ok(());
        };
        if let Some(filter) = &self.search.filter {
            return self.consider(
                filter,
                &device::present(&tree, view::of_resource(&tree, resource)?)?,
                governing,
            );
        }
        self.candidates.push(Candidate { uri: reported_uri(tree.scl, &resource), governing });
        Ok(())
    }

    fn check_instance(&mut self, path: &Path) -> Result<(), V::Error> {
        let container = path.parent().and_then(|collection| collection.parent());
        let (Some(container), Some(id)) = (container, path.name()) else { return Ok(()) };
        if !path.is_below_or_at(&self.search.prefix) {
            return Ok(());
        }
        let sequence = match instance_sequence(id) {
            Some(sequence) => Some(sequence),
            None => self.tree.pointer(&Key::instance_id(&container, id))?,
        };
        let Some(sequence) = sequence else { return Ok(()) };
        let Some(governing) = self.unless_hidden(admit::governing(&self.tree, &container)?)? else {
            return Ok(());
        };
        match self.tree.instance(&container, sequence)? {
            Some(instance) if selects_instance(&self.search.criteria, &instance) => {
                self.report_instance(&container, &instance, governing)
            }
            _ => Ok(()),
        }
    }

    fn report_instance(
        &mut self,
        container: &Path,
        instance: &Instance,
        governing: GoverningRight,
    ) -> Result<(), V::Error> {
        if let Some(filter) = &self.search.filter {
            if view::hides_instances(&self.tree, container)? {
                return Ok(());
            }
            return self.consider(filter, &view::of_instance(self.tree.scl, container, instance), governing);
        }
        let path = container.child("contentInstances").child(instance.id.as_str());
        if path.is_below_or_at(&self.search.prefix) {
            self.candidates.push(Candidate { uri: self.tree.scl.address(&path), governing });
            self.sequences.push(instance.sequence);
        }
        Ok(())
    }
}

/// Returns the URI to report; for an announcement that of the original.
fn reported_uri(scl: &Scl, resource: &Resource) -> String {
    let representation = &resource.representation;
    let announced = representation.resource_type.name().ends_with("Annc");
    match representation.text("link").filter(|_| announced) {
        Some(link) => link.to_owned(),
        None => scl.address(&resource.path),
    }
}

/// Returns true if a resource matches the criteria. Dates compare strictly; a criterion about a missing attribute does
/// not match.
fn selects(criteria: &FilterCriteria, resource: &Resource) -> bool {
    let representation = &resource.representation;
    let created = representation.datetime("creationTime");
    let modified = representation.datetime("lastModifiedTime");
    let strings = index::search_strings(representation);
    !generic::is_onem2m_only(representation)
        && criteria.search_string.iter().all(|wanted| strings.contains(wanted))
        && criteria.created_after.is_none_or(|bound| created.is_some_and(|created| created > bound))
        && criteria.created_before.is_none_or(|bound| created.is_some_and(|created| created < bound))
        && criteria.if_modified_since.is_none_or(|bound| modified.is_some_and(|modified| modified > bound))
        && criteria.if_unmodified_since.is_none_or(|bound| modified.is_some_and(|modified| modified < bound))
        && is_none_of(&criteria.if_none_match, &represent::etag(resource))
        && criteria.attribute_accessor.as_deref().is_none_or(|accessor| has(representation, accessor))
}

fn selects_instance(criteria: &FilterCriteria, instance: &Instance) -> bool {
    let modified = instance.last_modified_time;
    criteria.selects(instance)
        && criteria.if_modified_since.is_none_or(|bound| modified > bound)
        && criteria.if_unmodified_since.is_none_or(|bound| modified < bound)
        && is_none_of(&criteria.if_none_match, &represent::instance_etag(instance))
        && criteria.attribute_accessor.as_deref().is_none_or(|accessor| match first_segment(accessor) {
            "delayTolerance" => instance.delay_tolerance.is_some(),
            "contentTypes" => !instance.content_types.is_empty(),
            name => ResourceType::ContentInstance.attribute(name).is_some(),
        })
}

fn is_none_of(known: &[String], etag: &str) -> bool {
    known.iter().all(|known| conditions::resource_tag(known) != etag)
}

/// Returns true if an accessor selects a part of the resource.
fn has(representation: &Representation, accessor: &str) -> bool {
    let mut segments = accessor.split('/').filter(|segment| !segment.is_empty());
    let Some(name) = segments.next() else { return true };
    let Some(mut value) = representation.get(name) else {
        return segments.next().is_none() && represent::is_computed(representation.resource_type, name);
    };
    for segment in segments {
        value = match value {
            Value::List(entries) if entries.iter().any(|entry| entry == segment) => &Value::Empty,
            Value::Struct(fields) => match fields.get(segment) {
                Some(field) => field,
                None => return false,
            },
            _ => return false,
        };
    }
    true
}

fn first_segment(accessor: &str) -> &str {
    accessor.split('/').find(|segment| !segment.is_empty()).unwrap_or_default()
}

fn holds_instances(of: ResourceType) -> bool {
    of.def().children.iter().any(|child| child.segment == "contentInstances")
}

#[cfg(test)]
mod tests;
