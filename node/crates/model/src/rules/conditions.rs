//! Conditional requests (docs/standard/procedures.md 1.2 step 7): If-Match, If-None-Match, If-Modified-Since,
//! If-Unmodified-Since.
//!
//! A condition given in whole seconds is compared in whole seconds. HTTP dates have no finer resolution, and a client
//! that sends back a time that it received must not be treated as stale. Clients that need more precision use the eTag.

use crate::{Refusal, StatusCode, Timestamp, primitive::Conditions};

/// Checks the conditions of a RETRIEVE: Ok if the full response is to be sent, else `NotModified` or
/// `PreconditionFailed`.
pub fn for_read(
    conditions: &Conditions,
    etag: &str,
    last_modified: Option<Timestamp>,
) -> Result<(), Refusal> {
    check_unchanged(conditions, etag, last_modified)?;
    // As in HTTP, an eTag takes precedence over the date.
    let modified = match (conditions.if_none_match.as_slice(), conditions.if_modified_since, last_modified) {
        ([], Some(since), Some(at)) => in_units_of(since, at) > since,
        (etags, _, _) => !matches(etags, etag),
    };
    if modified { Ok(()) } else { Err(Refusal::new(StatusCode::NotModified, "")) }
}

/// Checks the conditions of a write: Ok if it may proceed, else `PreconditionFailed`.
pub fn for_write(
    conditions: &Conditions,
    etag: &str,
    last_modified: Option<Timestamp>,
) -> Result<(), Refusal> {
    check_unchanged(conditions, etag, last_modified)?;
    if matches(&conditions.if_none_match, etag) {
        return Err(failed_condition("If-None-Match"));
    }
    match (conditions.if_modified_since, last_modified) {
        (Some(since), Some(at)) if in_units_of(since, at) <= since => {
            Err(failed_condition("If-Modified-Since"))
        }
        _ => Ok(()),
    }
}

/// Checks If-Match and If-Unmodified-Since, which mean the same for reads and writes.
fn check_unchanged(
    conditions: &Conditions,
    etag: &str,
    last_modified: Option<Timestamp>,
) -> Result<(), Refusal> {
    if !conditions.if_match.is_empty() && !matches(&conditions.if_match, etag) {
        return Err(failed_condition("If-Match"));
    }
    match (conditions.if_unmodified_since, last_modified) {
        (Some(since), Some(at)) if in_units_of(since, at) > since => {
            Err(failed_condition("If-Unmodified-Since"))
        }
        _ => Ok(()),
    }
}

fn matches(etags: &[String], etag: &str) -> bool {
    etags.iter().any(|tag| tag == "*" || resource_tag(tag) == etag)
}

/// Returns the resource's eTag from an entity tag in the form that a binding shows: with quotes, possibly weak, and
/// with a dot before the part that names the representation. Our own eTags contain no dot.
pub fn resource_tag(tag: &str) -> &str {
    let opaque = tag.trim();
    let opaque = opaque.strip_prefix("W/").unwrap_or(opaque).trim_matches('"');
    opaque.split('.').next().unwrap_or_default()
}

fn in_units_of(since: Timestamp, at: Timestamp) -> Timestamp {
    if since.0.rem_euclid(1000) == 0 { Timestamp(at.0 - at.0.rem_euclid(1000)) } else { at }
}

fn failed_condition(condition: &str) -> Refusal {
    Refusal::new(StatusCode::PreconditionFailed, format!("{condition}: precondition failed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks `conditions` against a resource with eTag `e1`, last modified at 10.5 s.
    fn check(conditions: &Conditions, read: StatusCode, write: StatusCode) {
        let status = |result: Result<(), Refusal>| result.err().map_or(StatusCode::Ok, |r| r.status);
        let at = Some(Timestamp(10_500));
        assert_eq!(status(for_read(conditions, "e1", at)), read, "read, {conditions:?}");
        assert_eq!(status(for_write(conditions, "e1", at)), write, "write, {conditions:?}");
    }

    #[test]
    fn conditions_stop_reads_and_writes() {
        use StatusCode::{NotModified, Ok, PreconditionFailed as Failed};
        for given in ["e1", "\"e1\"", "W/\"e1\"", "e1.xml", "\"e1.json\""] {
            let conditions = Conditions { if_match: vec![given.to_owned()], ..Conditions::default() };
            check(&conditions, Ok, Ok);
        }
        let tags = |tags: &[&str]| tags.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>();
        let time = |ms| Some(Timestamp(ms));
        for (given, read, write) in [(&[][..], Ok, Ok), (&["e1"], Ok, Ok), (&["x", "*"], Ok, Ok)] {
            check(&Conditions { if_match: tags(given), ..Conditions::default() }, read, write);
        }
        check(&Conditions { if_match: tags(&["e0"]), ..Conditions::default() }, Failed, Failed);
        for (given, read, write) in [(&["e0"][..], Ok, Ok), (&["e0", "e1"], NotModified, Failed)] {
            check(&Conditions { if_none_match: tags(given), ..Conditions::default() }, read, write);
        }
        check(&Conditions { if_none_match: tags(&["*"]), ..Conditions::default() }, NotModified, Failed);
        for (ms, read, write) in [
            (9_000, Ok, Ok),
            (10_000, NotModified, Failed),
            (10_400, Ok, Ok),
            (10_500, NotModified, Failed),
            (11_000, NotModified, Failed),
        ] {
            check(&Conditions { if_modified_since: time(ms), ..Conditions::default() }, read, write);
        }
        for (ms, both) in [(9_000, Failed), (10_000, Ok), (10_400, Failed), (10_500, Ok), (11_000, Ok)] {
            check(&Conditions { if_unmodified_since: time(ms), ..Conditions::default() }, both, both);
        }
    }

    #[test]
    fn the_etag_takes_precedence_over_the_date() {
        let conditions = Conditions {
            if_none_match: vec!["e0".into()],
            if_modified_since: Some(Timestamp(11_000)),
            ..Conditions::default()
        };
        assert_eq!(for_read(&conditions, "e1", Some(Timestamp(10_500))), Ok(()));
    }
}
