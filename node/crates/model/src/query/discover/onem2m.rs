//! Discovery with a oneM2M filter (docs/standard/onem2m/requests.md 6), over the same index.

use super::{Candidate, Stage, Step, holds_instances};
use crate::{
    Path, Representation, ResourceType, TreeView, Value,
    access::GoverningRight,
    index::{self, Term},
    key::{Key, Range},
    onem2m::{
        address, device, expiry, extra,
        filter::{Filter, Subject},
        generic,
        shown::ShownResource,
        types::{Type, number},
        view,
    },
    tables::TYPES,
};
use std::{fmt, ops::ControlFlow};

/// The types that have their own kind of record.
const NEVER_CONTAINERS: [u32; 7] = [
    number::POLICY,
    number::AE,
    number::INSTANCE,
    number::GROUP,
    number::POLLING_CHANNEL,
    number::REMOTE_CSE,
    number::SUBSCRIPTION,
];

/// The types that are stored as instances.
const INSTANCES: [u32; 5] = [
    number::INSTANCE,
    number::TIME_SERIES_INSTANCE,
    number::FLEX_CONTAINER_INSTANCE,
    number::ANNOUNCED + number::INSTANCE,
    number::ANNOUNCED + number::TIME_SERIES_INSTANCE,
];

/// A search result, which a [`Candidate`] carries as text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Match {
    /// The oneM2M type number.
    pub number: u32,
    /// The resource's path.
    pub path: Path,
    /// The name of the application at or above the resource, if it differs from the application's id.
    pub root_name: Option<String>,
}

impl fmt::Display for Match {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.number, self.path, self.root_name.as_deref().unwrap_or_default())
    }
}

impl Match {
    /// Reverses [`fmt::Display`].
    pub fn parse(text: &str) -> Option<Match> {
        let mut parts = text.splitn(3, ' ');
        let number = parts.next()?.parse().ok()?;
        let path = Path::parse(parts.next()?)?;
        Some(Match {
            number,
            path,
            root_name: parts.next().filter(|name| !name.is_empty()).map(str::to_owned),
        })
    }
}

/// Returns the stages that find all candidates. Parents come before their children, and instances oldest first.
pub(super) fn stages<'a>(filter: &'a Filter, prefix: &Path) -> Vec<Stage<'a>> {
    let types = filter.demanded("ty");
    let is_wanted = |number: u32| types.is_none_or(|types| types.contains(&number.to_string()));
    // Instances are never children of CSEBase.
    let has_instances =
        INSTANCES.into_iter().any(is_wanted) && (filter.levels_max != Some(1) || *prefix != Path::scl_base());
    let mut stages = Vec::new();
    if let Some(labels) = filter.demanded("lbl").filter(|_| filter.newest.is_none()) {
        stages.extend(labels.iter().map(|label| Stage::Index(Term::SearchString(label))));
        let of_instances = labels.iter().map(|label| Stage::Index(Term::InstanceSearchString(label)));
        stages.extend(of_instances.filter(|_| has_instances));
        return stages;
    }
    let all = || TYPES.iter().map(|def| def.resource_type);
    let may_match = |of: &ResourceType| match of {
        // The types that ETSI M2M does not have are stored as containers.
        ResourceType::Container => types.is_none_or(|types| {
            types.iter().any(|number| !number.parse().is_ok_and(|number| NEVER_CONTAINERS.contains(&number)))
        }),
        ResourceType::Scl if is_wanted(number::NODE) => true,
        of if device::is_list_entry(*of) => is_wanted(number::MGMT_OBJ),
        of => index::is_indexed(*of) && Type::standing_for(*of).is_some_and(|of| is_wanted(of.number)),
    };
    let mut indexed: Vec<ResourceType> = all().filter(may_match).collect();
    indexed.sort_by_key(|of| *of == ResourceType::Subscription);
    stages.extend(indexed.into_iter().map(|of| Stage::Index(Term::Type(of))));
    stages.extend(all().filter(|of| has_instances && holds_instances(*of)).map(Stage::InstancesOf));
    stages
}

impl<V: TreeView> Step<'_, V> {
    /// Reports a resource if it matches.
    pub(super) fn consider(
        &mut self,
        filter: &Filter,
        view: &Representation,
        governing: GoverningRight,
    ) -> Result<(), V::Error> {
        let inherited = filter.tests("et").then(|| expiry::inherit(&self.tree, view.clone())).transpose()?;
        let view = inherited.as_ref().unwrap_or(view);
        let Some(shown) = ShownResource::new(self.tree.scl, "", view) else { return Ok(()) };
        if !self.is_within_depth(filter, &shown.path, 0)
            || shown.path == self.search.prefix
            || !filter.matches(&shown, |subject| self.relatives(subject, &shown.path, view.resource_type))?
        {
            return Ok(());
        }
        let root_name = view::root_name(&self.tree, &shown.path)?;
        let number = generic::type_number(view).unwrap_or_default();
        let uri = Match { number, path: shown.path, root_name }.to_string();
        self.candidates.push(Candidate { uri, governing });
        Ok(())
    }

    /// Returns true if a resource `below` levels under `path` is addressable in oneM2M and within the filter's depth
    /// limit.
    pub(super) fn is_within_depth(&self, filter: &Filter, path: &Path, below: usize) -> bool {
        let depth = |path| address::steps(path).map(|steps| steps.len());
        let levels = depth(path)
            .zip(depth(&self.search.prefix))
            .map(|(own, target)| (own + below).saturating_sub(target));
        levels.is_some_and(|levels| filter.levels_max.is_none_or(|max| levels <= max))
    }

    /// Returns the sequence number of the first of a container's newest `count` instances.
    pub(super) fn first_of_newest(&self, container: &Path, count: u64, next: u64) -> Result<u64, V::Error> {
        let mut first = next;
        let mut rest = count;
        self.tree.view.scan(&Range::instances(container, 0, next), true, &mut |key, _| {
            if rest == 0 {
                return ControlFlow::Break(());
            }
            first = Key::number(key).unwrap_or(first);
            rest -= 1;
            ControlFlow::Continue(())
        })?;
        Ok(first)
    }

    /// Returns the parent or the children of a resource. Only the newest instance of a container counts as a child.
    fn relatives(
        &self,
        subject: Subject,
        path: &Path,
        of: ResourceType,
    ) -> Result<Vec<ShownResource>, V::Error> {
        let mut views = Vec::new();
        if subject == Subject::Parent {
            let parent = address::parent(path);
            // The stored CSEBase is in another subtree.
            let mut cse_base = Representation::new(ResourceType::SclBase);
            cse_base.set(extra::ADDRESS, Value::Text(self.tree.scl.base.clone()));
            views.extend(if parent == Path::scl_base() {
                Some(cse_base)
            } else {
                view::at(&self.tree, &parent)?
            });
        } else {
            for collection in address::collections(path, of).chain(device::lists(path, of)) {
                if collection.name() == Some("contentInstances") && !view::hides_instances(&self.tree, path)?
                {
                    views.extend(view::at(&self.tree, &collection.child("latest"))?);
                }
                for child in self.tree.children(&collection)? {
                    views.push(view::of_resource(&self.tree, child)?);
                }
            }
        }
        Ok(views
            .iter()
            .filter_map(|view| ShownResource::new(self.tree.scl, "", &device::retyped(view)))
            .collect())
    }
}
