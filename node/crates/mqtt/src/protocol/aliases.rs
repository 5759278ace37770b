//! The topic aliases that a client defines for its connection (3.3.2.3.4).

use super::{Fault, code};
use std::num::NonZeroU16;

/// The Topic Alias Maximum of the server.
pub(super) const ALIASES_MAX: u16 = 32;
/// Maximum total size of a client's aliased topics, in bytes.
const ALIAS_BYTES_MAX: usize = 16 << 10;

/// The topics of the aliases from 1. The topic of an undefined alias is empty.
#[derive(Debug, Default)]
pub(super) struct Aliases(Vec<Box<str>>);

impl Aliases {
    /// Returns the topic of `alias`, after defining it as `topic` unless that is empty.
    pub(super) fn resolve(&mut self, alias: NonZeroU16, topic: &str) -> Result<&str, Fault> {
        if alias.get() > ALIASES_MAX {
            let why = format!("topic alias {alias} exceeds the maximum of {ALIASES_MAX}");
            return Err(Fault::new(code::TOPIC_ALIAS_INVALID, why));
        }
        let position = usize::from(alias.get()) - 1;
        if self.0.len() <= position {
            self.0.resize_with(position + 1, Box::default);
        }
        if !topic.is_empty() && *self.0[position] != *topic {
            self.0[position] = topic.into();
            if self.0.iter().map(|topic| topic.len()).sum::<usize>() > ALIAS_BYTES_MAX {
                let why = format!("the aliased topics exceed {ALIAS_BYTES_MAX} bytes in total");
                return Err(Fault::new(code::QUOTA_EXCEEDED, why));
            }
        }
        match &*self.0[position] {
            "" => Err(Fault::protocol(format!("unknown topic alias {alias}"))),
            topic => Ok(topic),
        }
    }
}
