//! Conditions of a request: If-Match and similar. Malformed dates are ignored, as RFC 9110 13.1.3 requires.

use super::claims::Claims;
use banyan_codec::{Format, is_of_other_format};
use banyan_model::{Timestamp, primitive::Conditions};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(crate) fn read(claims: &Claims<'_>) -> Conditions {
    Conditions {
        if_match: claims.if_match.iter().flat_map(tags).collect(),
        if_none_match: claims.if_none_match.iter().flat_map(tags).collect(),
        if_modified_since: claims.if_modified_since.and_then(date),
        if_unmodified_since: claims.if_unmodified_since.and_then(date),
    }
}

/// Clears the tags in a GET's If-None-Match that belong to representations in other formats, because the client's copy
/// differs from what it would receive.
pub(crate) fn clear_other_formats(tags: &mut [String], format: Format) {
    for tag in tags.iter_mut().filter(|tag| is_of_other_format(tag, format)) {
        tag.clear();
    }
}

/// Returns an HTTP-date, in whole seconds. `None` outside 1970..9999.
pub(crate) fn http_date(at: Timestamp) -> Option<String> {
    let seconds = u64::try_from(at.0.div_euclid(1000)).ok()?;
    let time = UNIX_EPOCH.checked_add(Duration::from_secs(seconds))?;
    const LAST: u64 = 253_402_300_799;
    (seconds <= LAST).then(|| httpdate::fmt_http_date(time))
}

/// Reads an HTTP-date.
pub(crate) fn date(text: &str) -> Option<Timestamp> {
    let parsed = httpdate::parse_http_date(text).ok().and_then(|time: SystemTime| {
        let millis = time.duration_since(UNIX_EPOCH).ok()?.as_millis();
        i64::try_from(millis).ok().map(Timestamp)
    });
    // Some M2M clients send an xsd:dateTime.
    parsed.or_else(|| Timestamp::parse(text))
}

/// Returns the entity tags without quotes and weakness mark, which is meaningless for opaque eTags; `*` stays as it is.
pub(crate) fn tags(text: &str) -> Vec<String> {
    let mut tags = Vec::new();
    let mut rest = text;
    loop {
        rest = rest.trim_start_matches([' ', '\t', ',']);
        if rest.is_empty() {
            return tags;
        }
        let body = rest.strip_prefix("W/").unwrap_or(rest);
        let (tag, after) = match body.strip_prefix('"') {
            // A quoted tag may contain commas.
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => body.split_at(body.find(',').unwrap_or(body.len())),
        };
        tags.push(tag.trim().to_owned());
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entity_tags_lose_quotes_and_weakness() {
        for (text, expected) in [
            ("\"a\"", vec!["a"]),
            ("W/\"a\", \"b,c\" , d", vec!["a", "b,c", "d"]),
            ("*", vec!["*"]),
            ("", vec![]),
            ("\"open", vec!["open"]),
        ] {
            assert_eq!(tags(text), expected, "{text}");
        }
    }

    #[test]
    fn dates_round_trip_and_invalid_ones_are_ignored() {
        let at = Timestamp(1_370_001_720_123);
        assert_eq!(http_date(at).as_deref(), Some("Fri, 31 May 2013 12:02:00 GMT"));
        assert_eq!(http_date(Timestamp(-1)), None);
        assert_eq!(http_date(Timestamp(i64::MAX)), None);
        for (text, expected) in [
            ("Fri, 31 May 2013 12:02:00 GMT", Some(Timestamp(1_370_001_720_000))),
            ("2013-05-31T12:02:00.123Z", Some(at)),
            ("yesterday", None),
        ] {
            let claims = Claims { if_modified_since: Some(text), ..Claims::default() };
            assert_eq!(read(&claims).if_modified_since, expected, "{text}");
        }
    }
}
