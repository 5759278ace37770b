//! Where a container keeps the options for reading its messages, and how an edge learns them (docs/decisions/0140).

use crate::{
    Path, Refusal, ResponsePrimitive, TreeView, Value, primitive::Conditions, reason::Reason, tree::Tree,
};

/// The start of the searchString. The options follow as in a query, such as `zone=UTC&time-column=ts`.
const PREFIX: &str = "import-options:";
/// The start of an eTag in `if_none_match`, which no HTTP header can contain. The assumed options follow.
const ASSUMED: &str = "\noptions";

/// Returns the options in a searchString.
pub fn of_search_string(text: &str) -> Option<&str> {
    text.strip_prefix(PREFIX)
}

/// Returns the options of a container, or else those of the nearest resource above it.
///
/// # Errors
/// The state cannot be read.
pub fn inherited<V: TreeView>(tree: &Tree<'_, V>, container: &Path) -> Result<Option<String>, V::Error> {
    let mut next = Some(container.clone());
    while let Some(path) = next.filter(|path| !path.holds_subtrees()) {
        let own = tree.inspect(&path, |resource| match resource.representation.get("searchStrings") {
            Some(Value::List(texts)) => {
                texts.iter().find_map(|text| of_search_string(text)).map(str::to_owned)
            }
            _ => None,
        })?;
        if let Some(options) = own.flatten() {
            return Ok(Some(options));
        }
        // Every second segment is a collection.
        next = path.parent().and_then(|collection| collection.parent());
    }
    Ok(None)
}

/// Makes a request fail with a [`correction`] unless its container has these options. Nodes before 0.5.0 ignore it.
pub fn assume(conditions: &mut Conditions, options: Option<&str>) {
    take_assumed(conditions);
    conditions.if_none_match.push([ASSUMED, &encode(options)].concat());
}

/// Removes and returns what [`assume`] has added.
pub fn take_assumed(conditions: &mut Conditions) -> Option<Option<String>> {
    let index = conditions.if_none_match.iter().position(|tag| tag.starts_with(ASSUMED))?;
    Some(decode(&conditions.if_none_match.remove(index)[ASSUMED.len()..]))
}

/// Returns the response that tells an edge the options of a container.
pub fn correction(options: Option<&str>) -> Refusal {
    Reason::OtherImportOptions.with(encode(options))
}

/// Returns the options in a [`correction`], or `None` for any other response.
pub fn corrected(response: &ResponsePrimitive) -> Option<Option<String>> {
    let reason = Reason::OtherImportOptions;
    reason
        .detail(&response.info)
        .filter(|_| Reason::of(response.status, &response.info) == Some(reason))
        .map(decode)
}

fn encode(options: Option<&str>) -> String {
    options.map_or_else(|| "none".to_owned(), |options| format!("?{options}"))
}

fn decode(text: &str) -> Option<String> {
    text.strip_prefix('?').map(str::to_owned)
}
