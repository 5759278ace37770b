//! Claims of a request, as text borrowed from its message. Each protocol fills them from its own fields.

use banyan_model::{Refusal, StatusCode};
use http::HeaderMap;

/// Claims of a request. A protocol omits the fields that it does not have: `..Claims::default()`.
#[derive(Clone, Debug, Default)]
pub struct Claims<'a> {
    /// Authority at which the client reached this SCL.
    pub host: Field<'a>,
    /// Entity that the client claims to be.
    pub from: Field<'a>,
    /// Scheme and credentials, as in HTTP's Authorization header.
    pub authorization: Field<'a>,
    /// SCLs that forwarded the request, as in HTTP's Via header.
    pub via: Texts<'a>,
    /// Entity tags, as in the HTTP header of that name.
    pub if_match: Texts<'a>,
    /// Entity tags, as in the HTTP header of that name.
    pub if_none_match: Texts<'a>,
    /// An HTTP-date or xsd:dateTime.
    pub if_modified_since: Option<&'a str>,
    /// An HTTP-date or xsd:dateTime.
    pub if_unmodified_since: Option<&'a str>,
    /// Headers of an HTTP request, for implementations of `Identity` that were written for release 0.1.0.
    #[doc(hidden)]
    pub headers: Option<&'a HeaderMap>,
}

/// Field that may occur once. An invalid field is rejected only when its text is needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Field<'a> {
    /// The request does not have the field.
    #[default]
    Absent,
    /// The field's text.
    Text(&'a str),
    /// The field contains bytes that are not visible ASCII.
    NotText,
    /// The request has the field several times, which is ambiguous.
    Repeated,
}

impl<'a> Field<'a> {
    /// Returns the trimmed text. `name` is used in the error message.
    pub(crate) fn text(self, name: &str) -> Result<Option<&'a str>, Refusal> {
        let fault = match self {
            Field::Absent => return Ok(None),
            Field::Text(text) => return Ok(Some(text.trim())),
            Field::NotText => "not visible ASCII",
            Field::Repeated => "given twice",
        };
        Err(Refusal::new(StatusCode::BadRequest, format!("{name}: {fault}")))
    }
}

/// Texts of a field that may occur several times, in their order. One text needs no allocation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Texts<'a> {
    first: Option<&'a str>,
    others: Vec<&'a str>,
}

impl<'a> Texts<'a> {
    pub(super) fn iter(&self) -> impl Iterator<Item = &'a str> {
        self.first.into_iter().chain(self.others.iter().copied())
    }
}

impl<'a> FromIterator<&'a str> for Texts<'a> {
    fn from_iter<I: IntoIterator<Item = &'a str>>(texts: I) -> Texts<'a> {
        let mut texts = texts.into_iter();
        Texts { first: texts.next(), others: texts.collect() }
    }
}
