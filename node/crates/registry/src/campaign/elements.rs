//! The elements of management objects in which a campaign and its progress are stored.

use banyan_model::{Representation, ResourceType, Value, value::Element};

/// Namespace of the elements.
pub const NAMESPACE: &str = "urn:banyan:campaign";
/// Attribute of a management object that contains the elements.
pub const ATTRIBUTE: &str = "##other";

/// Returns an element with a name and a text.
pub fn element((name, text): (&str, String)) -> Element {
    Element { namespace: NAMESPACE.to_owned(), name: name.to_owned(), text, ..Element::default() }
}

/// Replaces the elements of a resource.
pub fn set(representation: &mut Representation, children: Vec<Element>) {
    representation.set(ATTRIBUTE, Value::Any(Element { children, ..Element::default() }));
}

/// Returns a resource of type parameters with these elements.
pub fn parameters<'a>(elements: impl Iterator<Item = (&'a str, String)>) -> Representation {
    let mut representation = Representation::new(ResourceType::Parameters);
    set(&mut representation, elements.map(element).collect());
    representation
}

/// Returns the text of the first element with this name, unless it is empty.
pub fn text<'a>(elements: &'a [Element], name: &str) -> Option<&'a str> {
    texts(elements, name).next().filter(|text| !text.is_empty())
}

/// Returns the texts of all elements with this name.
pub fn texts<'a>(elements: &'a [Element], name: &str) -> impl Iterator<Item = &'a str> {
    elements.iter().filter(move |element| element.name == name).map(|element| element.text.trim())
}
