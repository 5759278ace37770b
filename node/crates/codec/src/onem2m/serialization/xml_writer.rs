//! Writes JSON as the XML document that has the same meaning.

use super::{Node, schema};
use crate::{lexical::is_ncname, onem2m::values::is_writable, xml::encode::escape};
use std::collections::BTreeSet;

/// The elements whose `val` is their text, and whose other members are XML attributes.
const REFERENCES: [&str; 3] = ["ch", "rrf", "cmlk"];

#[derive(Default)]
struct Writer {
    text: String,
    prefixes: BTreeSet<String>,
}

/// Returns `None` for a document with a name or a character that XML does not allow. `root` is the name of the root
/// element, unless that is the document's only member.
pub(super) fn write(document: &Node, root: Option<&str>) -> Option<String> {
    let (name, node) = match (root, document) {
        (Some(name), node) => (name, node),
        (None, Node::Map(members)) if members.len() == 1 => {
            members.first().map(|(name, node)| (name.as_str(), node))?
        }
        _ => return None,
    };
    let mut writer = Writer::default();
    writer.element(name, node)?;
    let (start, rest) = writer.text.split_at("<".len() + name.len());
    let declarations: Vec<String> = writer
        .prefixes
        .iter()
        .map(|prefix| format!(r#" xmlns:{prefix}="{}""#, schema::namespace(prefix)))
        .collect();
    Some([r#"<?xml version="1.0" encoding="UTF-8"?>"#, start, &declarations.concat(), rest].concat())
}

impl Writer {
    fn element(&mut self, name: &str, node: &Node) -> Option<()> {
        let (prefix, local) =
            name.split_once(':').map_or((None, name), |(prefix, local)| (Some(prefix), local));
        let is_prefix = |prefix: &str| is_ncname(prefix) && !prefix.starts_with("xml");
        (is_ncname(local) && prefix.is_none_or(is_prefix)).then_some(())?;
        self.prefixes.extend(prefix.map(str::to_owned));
        self.text.extend(["<", name]);
        match node {
            // The content of an instance is a simple value in XML, so a structure is written as JSON text.
            Node::List(_) | Node::Map(_) if name == "con" => self.content(&node.to_string())?,
            Node::Map(members) => self.members(name, members)?,
            Node::List(items) => self.content(&items.iter().map(text).collect::<Vec<_>>().join(" "))?,
            simple => self.content(&text(simple))?,
        }
        self.text.extend(["</", name, ">"]);
        Some(())
    }

    fn members(&mut self, parent: &str, members: &[(String, Node)]) -> Option<()> {
        let is_reference = REFERENCES.contains(&parent);
        let is_attribute =
            |name: &str| if is_reference { name != "val" } else { name == "rn" && parent.contains(':') };
        let (attributes, mut children): (Vec<_>, Vec<_>) =
            members.iter().partition(|(name, _)| is_attribute(name));
        for (name, value) in attributes {
            (is_ncname(name) && is_writable(&text(value))).then_some(())?;
            self.text.extend([" ", name, "=\""]);
            escape(&mut self.text, &text(value), true);
            self.text.push('"');
        }
        if is_reference {
            return self.content(&children.first().map(|(_, value)| text(value)).unwrap_or_default());
        }
        self.text.push('>');
        // References to children, and the children themselves, follow the attributes of a resource.
        let order = schema::order(parent);
        children.sort_by_key(|(name, _)| {
            (
                name == "ch" || name.contains(':'),
                order.iter().position(|known| known == name).unwrap_or(usize::MAX),
            )
        });
        for (name, value) in children {
            let is_repeated =
                || schema::members(parent).any(|member| member.name == *name && member.is_repeated);
            match value {
                Node::List(items)
                    if name != "con"
                        && (is_repeated()
                            || REFERENCES.contains(&name.as_str())
                            || items.iter().any(|item| matches!(item, Node::Map(_)))) =>
                {
                    items.iter().try_for_each(|item| self.element(name, item))?;
                }
                value => self.element(name, value)?,
            }
        }
        Some(())
    }

    /// Ends a start tag, and writes the element's text.
    fn content(&mut self, text: &str) -> Option<()> {
        self.text.push('>');
        is_writable(text).then(|| escape(&mut self.text, text, false))
    }
}

fn text(node: &Node) -> String {
    match node {
        Node::Null => String::new(),
        Node::Text(text) => text.clone(),
        other => other.to_string(),
    }
}
