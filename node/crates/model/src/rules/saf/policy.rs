//! Store-and-forward policies, read from the resources that hold them (docs/standard/resources.md 5): `safPolicySet`
//! below an `etsiSclMo`, an `anpPolicy` for each access network, an `m2mSpPolicy` with an `rcatParamList` for each
//! category.
//!
//! The policies for requests to an SCL are below the mgmtObjs of its scl; if there are none, those below the mgmtObjs
//! of the scls collection apply. A set applies to the applications listed in its policyScope; the set with `default`
//! applies to all others. Without a set every network may be used at any time.
//!
//! An incomplete policy restricts only what it names. One exception: a network whose schedules omit a category does not
//! carry that category.

pub use crate::renamed::saf::policy::*;

use super::{Rcat, Trpdt, schedule::Schedule};
use crate::{
    Entity, Path, Representation, ResourceType, Scl, Timestamp, TreeView, Value,
    record::QueueLimits,
    time::{XsdDuration, time_of_day},
    tree::Tree,
    value::Struct,
};
use std::collections::BTreeMap;

/// Maximum number of parameters read for one SCL; others are ignored.
const PARAMETERS_MAX: usize = 1_000;

/// All policy sets that apply to one SCL.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Policies {
    sets: Vec<Policy>,
}

/// One `safPolicySet`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Policy {
    scope: Vec<String>,
    networks: BTreeMap<String, Network>,
    default_rcat: Rcat,
    categories: BTreeMap<Rcat, Category>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Network {
    schedules: BTreeMap<Rcat, Schedule>,
    blocks: Vec<(u64, XsdDuration)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Category {
    trpdt: Option<Trpdt>,
    limits: QueueLimits,
    ranked: Vec<String>,
}

/// The network that carries a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NetworkChoice {
    /// This network, now. `None`: any network, because no policy restricts it.
    Now(Option<String>),
    /// No network before this time. `None`: no network at any time under the present policies.
    Later(Option<Timestamp>),
}

/// Returns the paths to search for policies; the first path that has any applies.
pub fn places(scl: &str) -> [Path; 2] {
    let scls = Path::scl_base().child("scls");
    [scls.child(scl).child("mgmtObjs"), scls.child("mgmtObjs")]
}

/// Returns the resources that make up the policies below a collection of management objects.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn resources<V: TreeView>(
    view: &V,
    scl: &Scl,
    mgmt_objs: &Path,
) -> Result<Vec<(Path, Representation)>, V::Error> {
    let tree = Tree::new(view, scl);
    let mut resources = Vec::new();
    let mut parents = vec![mgmt_objs.clone()];
    while let Some(parent) = parents.pop() {
        for child in tree.children(&parent)? {
            let of = child.representation.resource_type;
            let is_part = is_part(of);
            if resources.len() >= PARAMETERS_MAX || !(is_part || of == ResourceType::EtsiSclMo) {
                continue;
            }
            parents.push(child.path.clone());
            if is_part {
                resources.push((child.path, child.representation));
            }
        }
    }
    Ok(resources)
}

fn is_part(of: ResourceType) -> bool {
    use ResourceType::{AnpPolicy, M2mSpPolicy, RcatParamList, SafPolicySet};
    matches!(of, SafPolicySet | AnpPolicy | M2mSpPolicy | RcatParamList)
}

impl Policies {
    /// Builds the policies from these resources.
    pub fn read(resources: &[(Path, Representation)]) -> Policies {
        let of_type = |of| resources.iter().filter(move |(_, found)| found.resource_type == of);
        let below = |parent: &Path, of| {
            let parent = parent.clone();
            of_type(of).filter(move |(path, _)| path.parent().as_ref() == Some(&parent))
        };
        let mut sets: Vec<(&Path, Policy)> = Vec::new();
        for (path, set) in of_type(ResourceType::SafPolicySet) {
            let scope = match set.get("policyScope") {
                Some(Value::List(scope)) => scope.clone(),
                _ => Vec::new(),
            };
            let mut policy = Policy { scope, ..Policy::default() };
            for (_, anp) in below(path, ResourceType::AnpPolicy) {
                if let Some(name) = anp.text("anName") {
                    policy.networks.insert(name.to_owned(), network(anp));
                }
            }
            for (path, m2m_sp) in below(path, ResourceType::M2mSpPolicy) {
                policy.default_rcat =
                    m2m_sp.text("defaultRcatValue").and_then(Rcat::named).unwrap_or_default();
                for (_, list) in below(path, ResourceType::RcatParamList) {
                    if let Some(rcat) = list.text("rcatValue").and_then(Rcat::named) {
                        policy.categories.insert(rcat, category(list));
                    }
                }
            }
            sets.push((path, policy));
        }
        // If two sets list the same application, the first by name applies, on every node.
        sets.sort_by_key(|(path, _)| *path);
        Policies { sets: sets.into_iter().map(|(_, policy)| policy).collect() }
    }

    /// Returns the set for an entity's requests: the one that lists it, else the default one.
    pub fn of(&self, entity: &Entity, scl: &Scl) -> Option<&Policy> {
        self.sets
            .iter()
            .find(|policy| policy.scope.iter().any(|listed| is_listed(listed, entity, scl)))
            .or_else(|| self.sets.iter().find(|policy| policy.scope.iter().any(|listed| listed == "default")))
    }
}

/// Returns true if an entry of policyScope names the entity. An application is listed by its absolute or local address,
/// or by its id.
fn is_listed(listed: &str, entity: &Entity, scl: &Scl) -> bool {
    let path = crate::remote_entity::entity_path(scl, &entity.0);
    if listed == entity.0 || path.is_some() && scl.local_path(listed) == path {
        return true;
    }
    let is_id = !listed.contains('/') && listed != "default";
    is_id && entity.0.rsplit_once("/applications/").is_some_and(|(_, id)| id == listed)
}

impl Policy {
    /// Returns the category for requests that specify none.
    pub fn default_rcat(&self) -> Rcat {
        self.default_rcat
    }

    /// Returns the delay for requests in a category that specify none.
    pub fn trpdt(&self, rcat: Rcat) -> Option<Trpdt> {
        self.categories.get(&rcat)?.trpdt
    }

    /// Returns the limits for waiting requests of a category.
    pub fn limits(&self, rcat: Rcat) -> QueueLimits {
        self.categories.get(&rcat).map_or(UNLIMITED, |category| category.limits)
    }

    /// Chooses the network for requests of a category. `blocked` returns the time until which a network must not be
    /// used after failures.
    pub fn choose(
        &self,
        rcat: Rcat,
        now: Timestamp,
        blocked: impl Fn(&str) -> Option<Timestamp>,
    ) -> NetworkChoice {
        let mut opens: Option<Timestamp> = None;
        let ranked =
            self.categories.get(&rcat).map(|category| category.ranked.as_slice()).unwrap_or_default();
        // Without a ranking all networks are considered, by name.
        let all = self.networks.keys().filter(|_| ranked.is_empty());
        let mut any = false;
        for name in ranked.iter().chain(all) {
            any = true;
            let from = blocked(name).filter(|until| *until > now).unwrap_or(now);
            // A network without a policy is not restricted.
            let next = match self.networks.get(name) {
                Some(network) => network.schedules.get(&rcat).and_then(|schedule| schedule.opens(from)),
                None => Some(from),
            };
            match next {
                Some(next) if next <= now => return NetworkChoice::Now(Some(name.clone())),
                Some(next) => opens = Some(opens.map_or(next, |known| known.min(next))),
                None => {}
            }
        }
        if any { NetworkChoice::Later(opens) } else { NetworkChoice::Now(None) }
    }

    /// Returns the backoff of a network after this many consecutive failures, in milliseconds: the longest block period
    /// reached.
    pub fn rests(&self, network: &str, failures: u64) -> Option<i64> {
        let blocks = &self.networks.get(network)?.blocks;
        let reached = blocks.iter().filter(|(attempts, _)| failures >= *attempts).map(|(_, rest)| *rest);
        let epoch = Timestamp(0);
        reached.filter_map(|rest| epoch.checked_add(rest)).map(|end| end.0).filter(|ms| *ms > 0).max()
    }
}

/// No limit.
pub const UNLIMITED: QueueLimits = QueueLimits { entries_max: u64::MAX, octets_max: u64::MAX };

fn network(anp: &Representation) -> Network {
    let mut network = Network::default();
    if let Some(Value::Struct(list)) = anp.get("rcatSchedList") {
        for schedule in structs(list, "rcatSchedule") {
            let Some(rcat) = schedule.text("rcatValue").and_then(Rcat::named) else { continue };
            let times = network.schedules.entry(rcat).or_default();
            structs(schedule, "schedItem").for_each(|item| times.add(item));
        }
    }
    if let Some(Value::Struct(list)) = anp.get("blockPeriods") {
        for item in structs(list, "blockItem") {
            if let (Some(Value::Long(failures)), Some(Value::Duration(rest))) =
                (item.get("failedAttempts"), item.get("blockDuration"))
                && let Ok(failures @ 1..) = u64::try_from(*failures)
            {
                network.blocks.push((failures, *rest));
            }
        }
    }
    network
}

fn category(list: &Representation) -> Category {
    let trpdt = match list.get("defaultTrpdtValue") {
        Some(Value::Struct(trpdt)) => read_trpdt(trpdt),
        _ => None,
    };
    let ranked = match list.get("rankedAnList") {
        Some(Value::Struct(ranked)) => ranked
            .all("accessNetwork")
            .filter_map(|name| match name {
                Value::Text(name) => Some(name.clone()),
                _ => None,
            })
            .collect(),
        _ => Vec::new(),
    };
    let entries_max = list.long("maxPendReqs").and_then(|most| u64::try_from(most).ok());
    let octets_max = list.text("maxPendData").and_then(octets);
    let limits = QueueLimits {
        entries_max: entries_max.unwrap_or(u64::MAX),
        octets_max: octets_max.unwrap_or(u64::MAX),
    };
    Category { trpdt, limits, ranked }
}

/// Reads a `TrpdtType`.
pub fn read_trpdt(trpdt: &Struct) -> Option<Trpdt> {
    match (trpdt.get("tolerableDelay"), trpdt.text("tolerableTime")) {
        (Some(Value::Duration(delay)), _) => Some(Trpdt::After(*delay)),
        (_, Some(time)) => time_of_day(time).map(Trpdt::TimeOfDay),
        _ => None,
    }
}

fn structs<'a>(of: &'a Struct, field: &str) -> impl Iterator<Item = &'a Struct> {
    of.all(field).filter_map(|value| match value {
        Value::Struct(found) => Some(found),
        _ => None,
    })
}

/// Parses a size such as `10M`: digits and a unit, powers of 1024.
fn octets(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let power = ["B", "K", "M", "G", "T"].iter().position(|known| *known == unit)?;
    let number: u64 = digits.parse().ok()?;
    Some(number.saturating_mul(1024_u64.pow(u32::try_from(power).ok()?)))
}

#[cfg(test)]
mod tests;
