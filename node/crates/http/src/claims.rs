//! Claims of an HTTP request: its headers Host, From, Authorization, Via, and the conditional ones.

use crate::request::claims::{Claims, Field, Texts};
use http::{HeaderMap, HeaderName, header};

impl<'a> From<&'a HeaderMap> for Claims<'a> {
    fn from(headers: &'a HeaderMap) -> Claims<'a> {
        Claims {
            host: field(headers, header::HOST),
            from: field(headers, header::FROM),
            authorization: field(headers, header::AUTHORIZATION),
            via: texts(headers, header::VIA),
            if_match: texts(headers, header::IF_MATCH),
            if_none_match: texts(headers, header::IF_NONE_MATCH),
            if_modified_since: first(headers, header::IF_MODIFIED_SINCE),
            if_unmodified_since: first(headers, header::IF_UNMODIFIED_SINCE),
            headers: Some(headers),
        }
    }
}

fn field(headers: &HeaderMap, name: HeaderName) -> Field<'_> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (None, _) => Field::Absent,
        (Some(value), None) => value.to_str().map_or(Field::NotText, Field::Text),
        (Some(_), Some(_)) => Field::Repeated,
    }
}

fn texts(headers: &HeaderMap, name: HeaderName) -> Texts<'_> {
    headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect()
}

fn first(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}
