//! The header `X-Banyan-Cluster`, from which a reader of the export feed learns that the history has forked (docs/export.md).

use crate::{binding::Binding, names};
use banyan_model::Timestamp;
use http::{HeaderMap, HeaderValue};
use std::fmt;

/// Returns the current history.
pub(crate) struct Source(pub(crate) Box<dyn Fn() -> ClusterHistory + Send + Sync>);

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0().fmt(f)
    }
}

/// A cluster and the origin of its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterHistory {
    /// The ID of the cluster.
    pub cluster: u64,
    /// The cluster from whose backup it was restored.
    pub parent: Option<u64>,
    /// The time to which it was restored; `None` for a full backup.
    pub fork: Option<Timestamp>,
    /// True while it is a read-only copy, which may be a rehearsal.
    pub is_unpromoted: bool,
}

/// Makes a binding name its cluster in the responses to fleet queries.
pub fn with_history<H, I>(
    mut binding: Binding<H, I>,
    source: impl Fn() -> ClusterHistory + Send + Sync + 'static,
) -> Binding<H, I> {
    binding.history = Some(Source(Box::new(source)));
    binding
}

impl ClusterHistory {
    /// Reads the header of a response; `None` if the edge's release sends none.
    pub fn of(headers: &HeaderMap) -> Option<ClusterHistory> {
        let mut parts = headers.get(names::CLUSTER)?.to_str().ok()?.split(';').map(str::trim);
        let id = |text| u64::from_str_radix(text, 16).ok();
        let cluster = id(parts.next()?)?;
        let value = |name| parts.clone().find_map(|part| part.strip_prefix(name));
        Some(ClusterHistory {
            cluster,
            parent: value("parent=").and_then(id),
            fork: value("fork=").and_then(Timestamp::parse),
            is_unpromoted: value("unpromoted").is_some(),
        })
    }

    pub(crate) fn header(&self) -> HeaderValue {
        let mut text = format!("{:016x}", self.cluster);
        text.extend(self.parent.map(|parent| format!("; parent={parent:016x}")));
        text.extend(self.fork.map(|fork| format!("; fork={fork}")));
        text.extend(self.is_unpromoted.then_some("; unpromoted"));
        HeaderValue::try_from(text).expect("IDs and times are ASCII")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_has_the_documented_form() {
        let new = ClusterHistory { cluster: 10, parent: None, fork: None, is_unpromoted: false };
        let copy =
            ClusterHistory { parent: Some(11), fork: Some(Timestamp(1_500)), is_unpromoted: true, ..new };
        for (history, text) in [
            (new, "000000000000000a"),
            (copy, "000000000000000a; parent=000000000000000b; fork=1970-01-01T00:00:01.5Z; unpromoted"),
        ] {
            assert_eq!(history.header(), text);
            assert_eq!(
                ClusterHistory::of(&HeaderMap::from_iter([(names::CLUSTER, history.header())])),
                Some(history)
            );
        }
    }
}
