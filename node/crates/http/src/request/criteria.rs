//! filterCriteria in the query of a RETRIEVE (docs/standard/procedures.md 7). Unknown parameters are ignored, since a
//! query may have other purposes. The following are rejected after authorization: a misspelled or unsupported
//! criterion, a repeated single-valued criterion, and a malformed value.

use super::conditions;
use banyan_model::{Refusal, Timestamp, filter::FilterCriteria};
use banyan_net::percent;

/// Names of all criteria.
const NAMES: [&str; 16] = [
    "ifModifiedSince",
    "ifUnmodifiedSince",
    "createdAfter",
    "createdSince",
    "createdBefore",
    "createdUntil",
    "sizeFrom",
    "sizeUntil",
    "metaDataOnly",
    "attributeAccessor",
    "searchPrefix",
    "maxSize",
    "ifNoneMatch",
    "ifMatch",
    "searchString",
    "contentType",
];

/// Returns the criteria, and the tags of V1.1.1's ifMatch, which means the same as the header of that name.
pub(crate) fn read(query: &str) -> Result<(FilterCriteria, Vec<String>), Refusal> {
    let mut criteria = FilterCriteria::default();
    let mut if_match = Vec::new();
    let mut meta_data_only = None;
    for pair in pairs(query) {
        let (name, value) = pair?;
        let name = &*name;
        match name {
            "ifModifiedSince" => once(&mut criteria.if_modified_since, name, time(name, &value)?)?,
            "ifUnmodifiedSince" => once(&mut criteria.if_unmodified_since, name, time(name, &value)?)?,
            // V1.1.1 has the names createdSince and createdUntil.
            "createdAfter" | "createdSince" => once(&mut criteria.created_after, name, time(name, &value)?)?,
            "createdBefore" | "createdUntil" => {
                once(&mut criteria.created_before, name, time(name, &value)?)?
            }
            "sizeFrom" => once(&mut criteria.size_from, name, long(name, &value)?)?,
            "sizeUntil" => once(&mut criteria.size_until, name, long(name, &value)?)?,
            "metaDataOnly" => once(&mut meta_data_only, name, boolean(name, &value)?)?,
            "attributeAccessor" => once(&mut criteria.attribute_accessor, name, value)?,
            "searchPrefix" => once(&mut criteria.search_prefix, name, value)?,
            "maxSize" => once(&mut criteria.max_size, name, long(name, &value)?)?,
            "ifNoneMatch" => criteria.if_none_match.extend(tags(value)),
            "ifMatch" => if_match.extend(tags(value)),
            // A criterion of V1.1.1 only: instances do not record their creator.
            "creator" => return Err(refuse(name, "this V1.1.1 filter criterion is not supported")),
            "searchString" => criteria.search_string.push(value),
            "contentType" => criteria.content_type.push(value),
            // Ignoring a misspelled criterion would return more than the client requested.
            _ => {
                if let Some(criterion) = misspelt(name) {
                    return Err(refuse(name, &format!("unknown criterion; did you mean {criterion}?")));
                }
            }
        }
    }
    criteria.meta_data_only = meta_data_only.unwrap_or(false);
    // The schema requires the element but allows it to be empty, which means no accessor.
    criteria.attribute_accessor = criteria.attribute_accessor.filter(|accessor| !accessor.is_empty());
    Ok((criteria, if_match))
}

/// Returns the parameters of a query, decoded.
pub(crate) fn pairs(query: &str) -> impl Iterator<Item = Result<(String, String), Refusal>> {
    query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let decoded =
            |text| percent::decode(text, true).ok_or_else(|| refuse(name, "invalid percent-encoding"));
        Ok((decoded(name)?, decoded(value)?))
    })
}

/// Returns true if [`read`] interprets the parameter.
pub(crate) fn is_criterion(name: &str) -> bool {
    NAMES.contains(&name)
}

/// Returns a query without the parameters whose decoded names match. The others stay as they were written.
pub(crate) fn without(query: &str, matches: impl Fn(&str) -> bool) -> String {
    let is_kept = |pair: &&str| !pair.is_empty() && !pairs(pair).flatten().any(|(name, _)| matches(&name));
    query.split('&').filter(is_kept).collect::<Vec<_>>().join("&")
}

/// Joins two queries, each of which may be empty.
pub(crate) fn join(queries: [&str; 2]) -> String {
    queries.join(if queries.contains(&"") { "" } else { "&" })
}

/// Returns the criterion that a name differs from by case, by punctuation (`searchString[]`) or by one letter.
fn misspelt(name: &str) -> Option<&'static str> {
    let folded = |text: &str| -> String {
        text.chars().filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
    };
    let name = folded(name);
    let distance = |known: &str| strsim::damerau_levenshtein(&name, &folded(known));
    // Longer names cannot resemble a criterion.
    let is_short = name.len() <= 32;
    NAMES
        .into_iter()
        .filter(|_| is_short)
        .min_by_key(|known| distance(known))
        .filter(|known| distance(known) <= 1)
}

/// Reads a tag in plain form, or in that of the ETag header.
fn tags(value: String) -> Vec<String> {
    if value.starts_with('"') || value.starts_with("W/") { conditions::tags(&value) } else { vec![value] }
}

/// Returns the query that `read` parses to these criteria; empty if there are none.
pub(crate) fn write(criteria: &FilterCriteria) -> String {
    let FilterCriteria {
        if_modified_since,
        if_unmodified_since,
        if_none_match,
        attribute_accessor,
        search_string,
        created_after,
        created_before,
        size_from,
        size_until,
        content_type,
        meta_data_only,
        search_prefix,
        max_size,
    } = criteria;
    let mut pairs: Vec<(&str, String)> = Vec::new();
    for (name, at) in [
        ("ifModifiedSince", if_modified_since),
        ("ifUnmodifiedSince", if_unmodified_since),
        ("createdAfter", created_after),
        ("createdBefore", created_before),
    ] {
        pairs.extend(at.map(|at| (name, at.to_string())));
    }
    for (name, number) in [("sizeFrom", size_from), ("sizeUntil", size_until), ("maxSize", max_size)] {
        pairs.extend(number.map(|number| (name, number.to_string())));
    }
    for (name, text) in [("attributeAccessor", attribute_accessor), ("searchPrefix", search_prefix)] {
        pairs.extend(text.iter().map(|text| (name, text.clone())));
    }
    for (name, texts) in
        [("ifNoneMatch", if_none_match), ("searchString", search_string), ("contentType", content_type)]
    {
        pairs.extend(texts.iter().map(|text| (name, text.clone())));
    }
    if *meta_data_only {
        pairs.push(("metaDataOnly", "true".to_owned()));
    }
    let pairs = pairs.into_iter().map(|(name, value)| format!("{name}={}", percent::encode(&value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Sets a value that may be given once.
pub(crate) fn once<T>(slot: &mut Option<T>, name: &str, value: T) -> Result<(), Refusal> {
    match slot.replace(value) {
        Some(_) => Err(refuse(name, "given twice")),
        None => Ok(()),
    }
}

fn time(name: &str, text: &str) -> Result<Timestamp, Refusal> {
    // A space can only come from an unescaped `+` in the offset.
    Timestamp::parse(&text.trim().replace(' ', "+"))
        .ok_or_else(|| invalid(name, "time", text, "an xsd:dateTime such as 2026-12-23T12:00:00Z"))
}

fn long(name: &str, text: &str) -> Result<i64, Refusal> {
    text.trim().parse().map_err(|_| invalid(name, "number", text, "an xsd:long"))
}

fn boolean(name: &str, text: &str) -> Result<bool, Refusal> {
    match text.trim() {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(invalid(name, "boolean", text, "true or false")),
    }
}

/// Returns the error for a parameter whose value cannot be parsed as `kind`.
pub(crate) fn invalid(name: &str, kind: &str, value: &str, expected: &str) -> Refusal {
    // The value comes from the client and may be long.
    let value: String = value.chars().take(64).collect();
    refuse(name, &format!("invalid {kind} {value:?}; expected {expected}"))
}

/// Returns the error for a parameter.
pub(crate) fn refuse(name: &str, why: &str) -> Refusal {
    // An unknown name comes from the client and may be long.
    Refusal::attribute(&name.chars().take(64).collect::<String>(), why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(query: &str) -> Result<FilterCriteria, Refusal> {
        super::read(query).map(|(criteria, _)| criteria)
    }

    #[test]
    fn every_criterion_is_read() {
        let criteria = read(
            "ifModifiedSince=2013-05-31T12:00:00Z&ifUnmodifiedSince=2013-05-31T14:00:00%2B02:00&ifNoneMatch=a&\
             ifNoneMatch=b&attributeAccessor=searchStrings&searchString=unit%2Fcelsius&searchString=a+b&\
             createdAfter=2013-05-31T12:00:00.5Z&createdUntil=2013-05-31T14:00:00+02:00&sizeFrom=-1&sizeUntil=9&\
             contentType=image/*&metaDataOnly=true&searchPrefix=/m2m/a%20b&maxSize=7&unknown=%41&&",
        );
        let noon = Timestamp(1_370_001_600_000);
        let expected = FilterCriteria {
            if_modified_since: Some(noon),
            if_unmodified_since: Some(noon),
            if_none_match: vec!["a".to_owned(), "b".to_owned()],
            attribute_accessor: Some("searchStrings".to_owned()),
            search_string: vec!["unit/celsius".to_owned(), "a b".to_owned()],
            created_after: Some(Timestamp(noon.0 + 500)),
            created_before: Some(noon),
            size_from: Some(-1),
            size_until: Some(9),
            content_type: vec!["image/*".to_owned()],
            meta_data_only: true,
            search_prefix: Some("/m2m/a b".to_owned()),
            max_size: Some(7),
        };
        assert_eq!(read(&write(&expected)).as_ref(), Ok(&expected), "{}", write(&expected));
        assert_eq!(criteria, Ok(expected));
        assert_eq!(read(""), Ok(FilterCriteria::default()));
        assert_eq!(write(&FilterCriteria::default()), "");
    }

    #[test]
    fn tags_are_read_with_and_without_their_quotes() {
        let (criteria, if_match) =
            super::read("ifNoneMatch=%22a.xml%22&ifNoneMatch=b&ifMatch=W/%22c%22,%22d%22").unwrap();
        assert_eq!(criteria.if_none_match, ["a.xml", "b"]);
        assert_eq!(if_match, ["c", "d"]);
    }

    #[test]
    fn an_error_names_the_parameter() {
        for (query, info) in [
            ("metaDataOnly=yes", "metaDataOnly: invalid boolean \"yes\"; expected true or false"),
            ("metaDataOnly=true&metaDataOnly=true", "metaDataOnly: given twice"),
            (
                "createdAfter=2013-05-31T12:00:00Z&createdSince=2013-05-31T12:00:00Z",
                "createdSince: given twice",
            ),
            (
                "createdBefore=noon",
                "createdBefore: invalid time \"noon\"; expected an xsd:dateTime such as 2026-12-23T12:00:00Z",
            ),
            ("sizeFrom=", "sizeFrom: invalid number \"\"; expected an xsd:long"),
            (
                "sizeUntil=99999999999999999999",
                "sizeUntil: invalid number \"99999999999999999999\"; expected an xsd:long",
            ),
            ("maxSize=many", "maxSize: invalid number \"many\"; expected an xsd:long"),
            ("maxSize=1&maxSize=2", "maxSize: given twice"),
            ("searchPrefix=/a&searchPrefix=/b", "searchPrefix: given twice"),
            ("searchString=%ff", "searchString: invalid percent-encoding"),
            ("x%=1", "x%: invalid percent-encoding"),
            ("creator=/m2m/applications/a", "creator: this V1.1.1 filter criterion is not supported"),
            ("searchstring=a", "searchstring: unknown criterion; did you mean searchString?"),
            ("searchString[]=a", "searchString[]: unknown criterion; did you mean searchString?"),
            ("searchStrings=a", "searchStrings: unknown criterion; did you mean searchString?"),
            (
                "created-after=2013-05-31T12:00:00Z",
                "created-after: unknown criterion; did you mean createdAfter?",
            ),
        ] {
            assert_eq!(read(query).map_err(|refusal| refusal.info), Err(info.to_owned()), "{query}");
        }
    }
}
