//! A deletion is an instance that hides the earlier readings in its time span (docs/decisions/0091).

use banyan_model::{Timestamp, readings::MeasuredSpan};
use serde_json::json;

/// Hides readings that arrived before it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Deletion {
    /// The first and the last time that is deleted.
    pub span: MeasuredSpan,
    /// The names of the deleted readings. If there are none, all names are deleted.
    pub names: Vec<String>,
}

impl Deletion {
    /// The media type of a deletion's content.
    pub const MEDIA_TYPE: &str = "application/vnd.banyan.deletion+json";

    /// Creates a deletion of the readings with these names, or with any name if there are none.
    pub fn new(span: MeasuredSpan, names: Vec<String>) -> Deletion {
        Deletion { span, names }
    }

    /// Returns the deletion in a stored instance. Only a DELETE gives such content a span, so a client that may only
    /// create instances cannot forge one.
    pub fn stored(media_type: Option<&str>, bytes: &[u8], span: Option<MeasuredSpan>) -> Option<Deletion> {
        let span = span.filter(|_| media_type == Some(Deletion::MEDIA_TYPE))?;
        let content: serde_json::Value = serde_json::from_slice(bytes).ok()?;
        let deletion =
            Deletion { span, names: serde_json::from_value(content["deleted"]["names"].clone()).ok()? };
        // A forwarded copy has another span than its content names.
        Some(deletion).filter(|deletion| deletion.content().as_bytes() == bytes)
    }

    /// Returns the content of the deletion's instance.
    pub fn content(&self) -> String {
        let (since, until) = (self.span.first.to_string(), Timestamp(self.span.last.0 + 1).to_string());
        format!(r#"{{"deleted":{{"since":"{since}","until":"{until}","names":{}}}}}"#, json!(self.names))
    }

    /// Returns true if the deletion hides an earlier reading with this time and name.
    pub fn hides(&self, time: Timestamp, name: Option<&str>) -> bool {
        (self.span.first..=self.span.last).contains(&time)
            && (self.names.is_empty() || self.names.iter().any(|own| own == name.unwrap_or_default()))
    }
}
