//! Collects the XML documents that cases receive, a few of each structure, and validates them with the official schemas
//! at the end.

use banyan_testkit::schema;
use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::node::{Form, Node};
use super::peer::ReceivedRequest;

/// Maximum number of stored documents; far more than the schemas have structures.
const DOCUMENTS_MAX: usize = 5_000;
/// Maximum number of documents with the same structure; more than one, because values have a format, too.
const PER_STRUCTURE_MAX: usize = 2;
/// Bodies that the SCL itself generates as a client. Forwarded bodies come from the case.
const OWN_BODIES: &[&str] = &["notify", "notifyCollection", "requestNotify", "responseNotify"];

/// Attributes of a resource's element that partial addressing returns separately (10.39): the schemas declare no
/// element for them, so such a document can never be valid.
const NO_ELEMENTS: &[&str] = &["id"];

/// The collected documents, by structure.
#[derive(Debug, Default)]
pub(crate) struct XmlSamples {
    documents: Mutex<BTreeMap<String, Vec<Vec<u8>>>>,
}

impl XmlSamples {
    /// Collects the body of a response.
    pub(crate) fn answered(&self, form: Form, body: &[u8]) {
        if form == Form::Xml
            && let Ok(node) = Form::Xml.read(&String::from_utf8_lossy(body))
            && !NO_ELEMENTS.contains(&node.name.as_str())
        {
            self.keep(&node, body);
        }
    }

    /// Collects the body of a request to a peer, and the representation in it.
    pub(crate) fn received(&self, received: &ReceivedRequest) {
        let header = received.headers.iter().find(|(name, _)| name == "content-type");
        if header.is_none_or(|(_, value)| Form::of(value) != Some(Form::Xml)) {
            return;
        }
        let Ok(node) = Form::Xml.read(&String::from_utf8_lossy(&received.body)) else { return };
        if OWN_BODIES.contains(&node.name.as_str()) {
            self.keep(&node, &received.body);
        }
        for inner in node.find("representation").into_iter().chain(node.find("notify/representation")) {
            let xml =
                inner.find("contentType").first().is_some_and(|t| Form::of(t.text()) == Some(Form::Xml));
            let packed: String = inner.text().split_whitespace().collect();
            if xml
                && node.name != "requestNotify"
                && let Ok(bytes) = base64::Engine::decode(&base64::engine::general_purpose::STANDARD, packed)
            {
                self.answered(Form::Xml, &bytes);
            }
        }
    }

    fn keep(&self, node: &Node, body: &[u8]) {
        let mut documents = self.documents.lock();
        if documents.len() < DOCUMENTS_MAX {
            let of_this = documents.entry(structure(node)).or_default();
            if of_this.len() < PER_STRUCTURE_MAX {
                of_this.push(body.to_vec());
            }
        }
    }

    /// Returns the validator's message for each invalid document.
    pub(crate) fn violations(&self) -> Vec<String> {
        let documents = self.documents.lock();
        let documents = documents.values().flatten().enumerate();
        schema::violations(schema::V2, documents.map(|(index, body)| (format!("{index:04}"), body.as_ref())))
    }
}

/// Returns the names in a document without values; repeated elements count once.
fn structure(node: &Node) -> String {
    let mut children: Vec<String> = node.children.iter().map(structure).collect();
    children.dedup();
    format!("{}({})", node.name, children.join(","))
}
