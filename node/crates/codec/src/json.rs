//! JSON: `reader` turns text into a bounded tree, `decode` the tree into values, and `encode` values into text.
//!
//! The mapping follows OpenMTC (docs/standard/bindings.md 8b): one root member named after the type, XML attributes as
//! plain members, the text of an element with attributes under `$t`, and repeated elements as arrays. OpenMTC does not
//! define foreign XML (shape Any). Banyan writes it as plain text, or as an object with `@attribute`, `$t` and child
//! members; namespaced names are written as `{namespace}name`. Children whose order would be lost in an object are
//! written as an array `$c` of single-member objects.

pub(crate) mod decode;
pub(crate) mod encode;
pub(crate) mod reader;

/// Key for the text of an element that also has attributes.
const TEXT: &str = "$t";
/// Key for foreign children whose order matters.
const CHILDREN: &str = "$c";
