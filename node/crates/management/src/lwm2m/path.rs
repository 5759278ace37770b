//! Paths in a device's object tree.

use std::fmt;

/// A path of up to four ids: object, object instance, resource and resource instance.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ResourcePath(Vec<u16>);

impl ResourcePath {
    /// Returns the path with these ids.
    pub fn of(ids: &[u16]) -> ResourcePath {
        ResourcePath(ids.to_vec())
    }

    /// Parses `/3/0/9`, and also the tree's notation: `./3/0/r9`, or `./3/0/r7.1` for a resource instance.
    pub fn parse(text: &str) -> Option<ResourcePath> {
        let segments = text.trim().split(['/', '.']).filter(|segment| !segment.is_empty());
        let ids: Vec<u16> =
            segments.map(|segment| segment.trim_start_matches('r').parse().ok()).collect::<Option<_>>()?;
        (ids.len() <= 4).then_some(ResourcePath(ids))
    }

    /// Returns the ids.
    pub fn ids(&self) -> &[u16] {
        &self.0
    }

    /// Returns the path one level down.
    #[must_use]
    pub fn child(&self, id: u16) -> ResourcePath {
        ResourcePath([&self.0[..], &[id]].concat())
    }

    /// Returns the name of a resource in the management object of its object instance: `r9`, `r7.1`.
    pub fn parameter(&self) -> Option<String> {
        match self.0[..] {
            [_, _, resource] => Some(format!("r{resource}")),
            [_, _, resource, instance] => Some(format!("r{resource}.{instance}")),
            _ => None,
        }
    }
}

impl fmt::Display for ResourcePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|id| write!(f, "/{id}"))
    }
}
