//! A fake next release for tests. Binaries built with debug assertions act as this release if `BANYAN_RELEASE` is set.
//! It has one extra feature, `tomorrow`, which adds a field to every log command. An older release would silently drop
//! that field.
//!
//! With `BANYAN_RELEASE=next`, the field is written only once the group's log has enabled `tomorrow`. With `hasty`, it
//! is written immediately, as by a release that skips the check.

use super::{Release, known};
use crate::v1;
use bytes::{Bytes, BytesMut};
use std::sync::OnceLock;

/// Name of the additional feature.
pub const TOMORROW: &str = "tomorrow";
/// Version of the fake release.
pub const VERSION: &str = "999.0.0";

/// Field 2000, a varint of 1, which no message of this release has.
const FIELD: [u8; 3] = [0x80, 0x7d, 0x01];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FakeRelease {
    Next,
    Hasty,
}

fn pretence() -> Option<FakeRelease> {
    if !cfg!(debug_assertions) {
        return None;
    }
    static OF_PROCESS: OnceLock<Option<FakeRelease>> = OnceLock::new();
    *OF_PROCESS.get_or_init(|| {
        let pretence = match std::env::var("BANYAN_RELEASE").ok()?.as_str() {
            "next" => FakeRelease::Next,
            "hasty" => FakeRelease::Hasty,
            other => panic!("invalid BANYAN_RELEASE {other:?}; expected next or hasty"),
        };
        Some(pretence)
    })
}

pub(super) fn release() -> Option<Release> {
    pretence().map(|_| {
        let tomorrow = v1::Feature { name: TOMORROW.to_owned(), release: VERSION.to_owned() };
        let features = known().chain([tomorrow]);
        Release { version: VERSION.to_owned(), features: features.collect() }
    })
}

/// Returns a command as this process writes it to the log of a group with these features enabled. Commands for the
/// metadata group (group 0) are left unchanged: an older node would stop immediately, and the test could not observe
/// it.
pub fn written(group: u64, command: Bytes, used: &[v1::Feature]) -> Bytes {
    let writes = match pretence() {
        _ if group == 0 => false,
        None => false,
        Some(FakeRelease::Next) => used.iter().any(|feature| feature.name == TOMORROW),
        Some(FakeRelease::Hasty) => true,
    };
    if !writes {
        return command;
    }
    let mut longer = BytesMut::from(command);
    longer.extend_from_slice(&FIELD);
    longer.freeze()
}

/// Returns a command as this process reads it.
pub fn read(mut command: Bytes) -> Bytes {
    if pretence().is_some() && command.ends_with(&FIELD) {
        command.truncate(command.len() - FIELD.len());
    }
    command
}
