//! filterCriteria (docs/standard/procedures.md 7): those of a subscription, and the instances that criteria select.
//! Comparisons of dateTimes are strict.

pub use crate::primitive::FilterCriteria;

use crate::{Path, Refusal, Representation, Value, record::Instance, value::Struct};

impl FilterCriteria {
    /// Returns the criteria of a subscription.
    pub(crate) fn of_subscription(subscription: &Representation) -> FilterCriteria {
        match subscription.get("filterCriteria") {
            Some(Value::Struct(criteria)) => FilterCriteria::of(criteria),
            _ => FilterCriteria::default(),
        }
    }

    fn of(criteria: &Struct) -> FilterCriteria {
        let time = |name| match criteria.get(name) {
            Some(Value::Datetime(at)) => Some(*at),
            _ => None,
        };
        let long = |name| match criteria.get(name) {
            Some(Value::Long(n)) => Some(*n),
            _ => None,
        };
        let texts = |name| {
            let text = |value: &Value| match value {
                Value::Text(text) => Some(text.clone()),
                _ => None,
            };
            criteria.all(name).filter_map(text).collect::<Vec<String>>()
        };
        FilterCriteria {
            if_modified_since: time("ifModifiedSince"),
            if_unmodified_since: time("ifUnmodifiedSince"),
            if_none_match: texts("ifNoneMatch"),
            attribute_accessor: texts("attributeAccessor").pop(),
            search_string: texts("searchString"),
            created_after: time("createdAfter"),
            created_before: time("createdBefore"),
            size_from: long("sizeFrom"),
            size_until: long("sizeUntil"),
            content_type: texts("contentType"),
            search_prefix: None,
            max_size: None,
            meta_data_only: criteria.get("metaDataOnly") == Some(&Value::Bool(true)),
        }
    }

    /// Returns the decoded segments of attributeAccessor; empty if the whole resource is requested.
    ///
    /// # Errors
    /// BAD_REQUEST naming attributeAccessor.
    pub fn accessor(&self) -> Result<Vec<String>, Refusal> {
        let text = self.attribute_accessor.as_deref().unwrap_or_default().trim_matches('/');
        let path = Path::parse(text);
        let malformed =
            || Refusal::attribute("attributeAccessor", "is not a valid path relative to the resource");
        path.map(|path| path.segments().to_vec()).ok_or_else(malformed)
    }

    /// Returns true if an instance is selected. The conditional criteria apply to the addressed resource, not to its
    /// members.
    pub fn selects(&self, instance: &Instance) -> bool {
        let size = i64::try_from(instance.content_size).unwrap_or(i64::MAX);
        self.created_after.is_none_or(|bound| instance.creation_time > bound)
            && self.created_before.is_none_or(|bound| instance.creation_time < bound)
            && self.size_from.is_none_or(|bound| size > bound)
            && self.size_until.is_none_or(|bound| size < bound)
            && self.search_string.iter().all(|wanted| instance.search_strings.contains(wanted))
            && (self.content_type.is_empty()
                || self.content_type.iter().any(|range| {
                    instance.content_types.iter().any(|content_type| media_range_covers(range, content_type))
                }))
    }
}

/// Returns true if a media range covers a type: `image/*` covers `image/png`. Parameters are ignored.
fn media_range_covers(range: &str, content_type: &str) -> bool {
    let essence = |text: &str| text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let range = essence(range);
    let content_type = essence(content_type);
    match range.strip_suffix('*') {
        Some("" | "*/") => true,
        Some(kind) if kind.ends_with('/') => content_type.starts_with(kind),
        _ => range == content_type,
    }
}
