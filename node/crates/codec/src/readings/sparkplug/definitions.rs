//! The names, aliases, datatypes and units that a birth message defines for later data messages.

use super::{metric::Datatype, parameter, payload, wire::Malformed};
use crate::readings::builder::NAME_MAX;

/// Maximum memory for the definitions of one birth message. Further metrics remain undefined.
pub(super) const BYTES_MAX: usize = 4 << 20;

/// The metrics of an edge node or a device. The default value defines no metrics.
#[derive(Default, Debug)]
pub struct Definitions {
    /// Sorted by name. Names and aliases are unique, so a subset never resolves a metric differently.
    metrics: Box<[Definition]>,
    /// The aliases in ascending order, each with its index in `metrics`.
    aliases: Box<[(u64, usize)]>,
}

/// The definition of one metric.
#[derive(Debug)]
pub(super) struct Definition {
    /// The full name, which includes the names of the enclosing templates.
    pub(super) name: Box<str>,
    pub(super) alias: Option<u64>,
    pub(super) datatype: Datatype,
    pub(super) unit: Option<Box<str>>,
}

impl Definitions {
    /// Reads the payload of an NBIRTH or DBIRTH message. Returns `None` if it is not a Sparkplug B payload.
    pub fn of_birth(birth: &[u8]) -> Option<Definitions> {
        let mut metrics = Vec::new();
        let mut bytes = 0;
        let result = payload::visit::<Malformed>(birth, &Definitions::default(), &mut |metric| {
            if metric.sent.name.is_none() || bytes > BYTES_MAX {
                return Ok(());
            }
            let definition = Definition {
                name: metric.name.into(),
                alias: metric.sent.alias,
                datatype: metric.sent.datatype,
                unit: metric.unit().filter(|unit| unit.len() <= NAME_MAX).map(Box::from),
            };
            bytes += definition.memory_bytes();
            metrics.push(definition);
            Ok(())
        });
        result.ok().map(|()| Definitions::new(metrics))
    }

    /// Returns the media type that makes the payload of an NDATA or DDATA message self-contained, or `None` if it is not
    /// a Sparkplug B payload. The media type contains only the definitions that this payload needs, and has at most
    /// about 350 KB.
    pub fn media_type_for(&self, data: &[u8]) -> Option<String> {
        let mut needed = Vec::new();
        let result = payload::visit::<Malformed>(data, self, &mut |metric| {
            needed.extend(metric.definition.filter(|_| metric.needs_definition()));
            Ok(())
        });
        result.ok()?;
        // All references point into `metrics`, so their addresses are in the order of the names.
        needed.sort_unstable_by_key(|definition| std::ptr::from_ref(*definition));
        needed.dedup_by_key(|definition| std::ptr::from_ref(*definition));
        Some(parameter::encode(&needed))
    }

    /// Returns the approximate heap memory of the definitions.
    pub fn memory_bytes(&self) -> usize {
        self.metrics.iter().map(Definition::memory_bytes).sum()
    }

    /// Indexes definitions. The first definition of a name applies, and an alias of several names identifies none.
    pub(super) fn new(mut metrics: Vec<Definition>) -> Definitions {
        for users in aliases(&metrics).chunk_by(|one, other| one.0 == other.0) {
            if users.windows(2).any(|pair| metrics[pair[0].1].name != metrics[pair[1].1].name) {
                users.iter().for_each(|(_, at)| metrics[*at].alias = None);
            }
        }
        metrics.sort_by(|one, other| one.name.cmp(&other.name));
        metrics.dedup_by(|later, first| later.name == first.name);
        Definitions { aliases: aliases(&metrics).into(), metrics: metrics.into() }
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&Definition> {
        let at = self.metrics.binary_search_by(|definition| (*definition.name).cmp(name)).ok()?;
        Some(&self.metrics[at])
    }

    pub(super) fn by_alias(&self, alias: u64) -> Option<&Definition> {
        let at = self.aliases.binary_search_by_key(&alias, |(alias, _)| *alias).ok()?;
        Some(&self.metrics[self.aliases[at].1])
    }
}

impl Definition {
    pub(super) fn memory_bytes(&self) -> usize {
        let text = self.name.len() + self.unit.as_deref().map_or(0, str::len);
        size_of::<Definition>() + size_of::<(u64, usize)>() + text
    }
}

fn aliases(metrics: &[Definition]) -> Vec<(u64, usize)> {
    let aliases = metrics.iter().enumerate().filter_map(|(at, metric)| Some((metric.alias?, at)));
    let mut aliases: Vec<_> = aliases.collect();
    aliases.sort_unstable();
    aliases
}
