//! Writes the representation of an instance that has only content, without building a tree of values. Most responses are of
//! this kind.

use super::{Dialect, verbatim};
use banyan_model::{
    Path, Representation, ResourceType, Value,
    onem2m::{
        address, extra,
        id::resource_id,
        shown::{NEVER, content_info},
        types::number,
    },
    record::instance_sequence,
};
use serde::Serialize;
use serde_json::Value as Json;

/// The attributes that the view of a plain instance may have, besides an empty list of labels.
const PLAIN: [&str; 9] = [
    "id",
    extra::ADDRESS,
    "creationTime",
    "lastModifiedTime",
    "expirationTime",
    "contentTypes",
    "contentSize",
    "content",
    extra::STATE_TAG,
];

#[derive(Serialize)]
struct Document<'a> {
    #[serde(rename = "m2m:cin")]
    instance: Instance<'a>,
}

#[derive(Serialize)]
struct Instance<'a> {
    cnf: String,
    con: &'a str,
    cs: i64,
    ct: &'a str,
    et: String,
    lt: &'a str,
    pi: &'a str,
    ri: &'a str,
    rn: &'a str,
    st: i64,
    ty: u32,
}

impl Dialect<'_> {
    /// Returns the path of an instance with text content, and its document as a placeholder for [`verbatim::to_text`]. Returns
    /// `None` for any other view, which needs [`Dialect::verbatim_representation`].
    pub fn plain_instance(&self, view: &Representation) -> Option<(Path, Json)> {
        let is_plain = |(name, value): &(&str, Value)| {
            PLAIN.contains(name) || matches!(value, Value::List(texts) if texts.is_empty())
        };
        if view.resource_type != ResourceType::ContentInstance || !view.attributes.iter().all(is_plain) {
            return None;
        }
        let Some(Value::Content(stored)) = view.get("content") else { return None };
        let created =
            view.datetime("creationTime").filter(|time| view.datetime("lastModifiedTime") == Some(*time))?;
        let path = self.scl.local_path(view.text(extra::ADDRESS)?)?;
        let (ri, ct) = (resource_id(&path), self.time(created));
        let instance = Instance {
            cnf: content_info(stored),
            con: str::from_utf8(&stored.bytes).ok()?,
            cs: view.long("contentSize")?,
            ct: &ct,
            et: self.settable_time(view.datetime("expirationTime").map_or(NEVER, |time| time.min(NEVER))),
            lt: &ct,
            // The ID of an instance is that of its container and two more parts.
            pi: ri.rsplitn(3, '.').nth(2)?,
            ri: &ri,
            rn: address::name(&path, view),
            st: view.long(extra::STATE_TAG).or_else(|| instance_sequence(path.name()?)?.try_into().ok())?,
            ty: number::INSTANCE,
        };
        let mut text = Vec::with_capacity(stored.bytes.len() + 2 * ri.len() + 256);
        serde_json::to_writer(&mut text, &Document { instance }).ok()?;
        Some((path, verbatim::placeholder(String::from_utf8(text).ok()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::with, *};
    use banyan_model::{
        Timestamp,
        value::{Content, ContentForm},
    };
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_text_equals_that_of_the_general_representation(
            is_old: bool,
            content: String,
            container in "(applications/[A-Za-z.]{1,3}x/)?containers/[a-z.]{1,3}x(/subcontainers/la)?",
            name in "ci-00000000000000[0-9a-f]{2}|_la|a\\.b",
            media_type in prop::option::of("text/plain|application/json; charset=utf-8"),
            state_tag in 0..9_i64,
            expiry in prop::option::of(0..i64::MAX),
        ) {
            with(is_old, |dialect| {
                let path = Path::parse(&format!("{container}/contentInstances/{name}")).unwrap();
                let mut view = Representation::new(ResourceType::ContentInstance);
                view.attributes = vec![
                    (extra::ADDRESS, Value::Text(dialect.scl.address(&path))),
                    ("creationTime", Value::Datetime(Timestamp(1_800_000_000_120))),
                    ("lastModifiedTime", Value::Datetime(Timestamp(1_800_000_000_120))),
                    ("searchStrings", Value::List(Vec::new())),
                    ("contentTypes", Value::List(vec!["text/plain".to_owned()])),
                    ("contentSize", Value::Long(7)),
                    ("content", Value::Content(Content { content_type: media_type, bytes: content.into(), form: ContentForm::Text })),
                ];
                if state_tag > 0 || !name.starts_with("ci-") {
                    view.set(extra::STATE_TAG, Value::Long(state_tag));
                }
                view.attributes.extend(expiry.map(|time| ("expirationTime", Value::Datetime(Timestamp(time)))));
                let (_, element, attributes) = dialect.verbatim_representation(&view).unwrap();
                let general = verbatim::to_text(&serde_json::json!({ element: attributes }));
                assert_eq!(verbatim::to_text(&dialect.plain_instance(&view).unwrap().1), general);
                view.set("cr", Value::Text("Cme".to_owned()));
                assert!(dialect.plain_instance(&view).is_none());
            });
        }
    }
}
