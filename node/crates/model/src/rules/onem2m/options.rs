//! The options of a request that an edge passes to the nodes (docs/decisions/0109).
//!
//! [`OneM2mRequest`] is a released type and cannot gain fields, so the options are entries of its `filter`. Their names start
//! with `$`, which no filter criterion does.

use crate::{RequestPrimitive, Timestamp, onem2m_request::OneM2mRequest};

const ATTRIBUTES: &str = "$attributes";
const TIMES: [&str; 3] = ["$start", "$expiry", "$resultExpiry"];
const RELAY_TARGET: &str = "$relay";
/// Turns the DELETE of an instance into one of the reads that its `dcnt` allows.
pub(crate) const COUNTED_READ: &str = "$read";

/// The times of a non-blocking request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Schedule {
    /// The request is not executed before this time.
    pub start: Option<Timestamp>,
    /// The request is not executed after this time.
    pub expiry: Option<Timestamp>,
    /// The result is deleted at this time, unless the operator's limit is earlier.
    pub result_expiry: Option<Timestamp>,
}

impl Schedule {
    /// Returns the schedule of a request.
    pub fn of(request: &RequestPrimitive) -> Schedule {
        let [start, expiry, result_expiry] =
            TIMES.map(|name| find(request, name)?.parse().ok().map(Timestamp));
        Schedule { start, expiry, result_expiry }
    }

    /// Replaces the schedule of a request.
    pub fn write(self, request: &mut OneM2mRequest) {
        request.filter.retain(|(name, _)| !TIMES.contains(&name.as_str()));
        let times = TIMES.into_iter().zip([self.start, self.expiry, self.result_expiry]);
        request.filter.extend(times.filter_map(|(name, time)| Some((name.to_owned(), time?.0.to_string()))));
    }
}

/// Declares that a request reads or writes only these attributes, so that a rule with `aca` can allow it.
pub fn declare_attributes(request: &mut OneM2mRequest, names: &[String]) {
    request.filter.extend(names.iter().map(|name| (ATTRIBUTES.to_owned(), name.clone())));
}

/// Returns the attributes that a request has declared.
pub fn attributes(request: &RequestPrimitive) -> Vec<&str> {
    entries(request).filter(|(name, _)| name == ATTRIBUTES).map(|(_, value)| value.as_str()).collect()
}

/// Makes the DELETE of an instance count one read of it. Only the last read deletes it.
pub fn count_read(request: &mut OneM2mRequest) {
    request.filter.push((COUNTED_READ.to_owned(), String::new()));
}

/// Makes a node pass a request to the edge that holds a connection of this notification target, instead of executing it.
pub fn relay_to(request: &mut OneM2mRequest, target: &str) {
    request.filter.push((RELAY_TARGET.to_owned(), target.to_owned()));
}

/// Reverses [`relay_to`], and returns the target.
pub fn take_relay_target(request: &mut RequestPrimitive) -> Option<String> {
    let entries = &mut request.onem2m.as_mut()?.filter;
    let position = entries.iter().position(|(name, _)| name == RELAY_TARGET)?;
    Some(entries.remove(position).1)
}

/// Returns the entries that the state machine evaluates together with a write.
pub(crate) fn conditions(request: &OneM2mRequest) -> Vec<(String, String)> {
    request.filter.iter().filter(|(name, _)| name != ATTRIBUTES).cloned().collect()
}

fn entries(request: &RequestPrimitive) -> impl Iterator<Item = &(String, String)> {
    request.onem2m.iter().flat_map(|onem2m| &onem2m.filter)
}

fn find<'a>(request: &'a RequestPrimitive, wanted: &str) -> Option<&'a str> {
    entries(request).find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
}
