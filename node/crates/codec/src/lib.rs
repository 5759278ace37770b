//! Converts between XML or JSON bodies and model values. Both directions are driven by `model::tables`: no rule here
//! depends on a resource type, so a new table row needs no new code.
//!
//! Decoding is lenient about details that carry no meaning (prefixes, qualification, order, V1 spellings) and strict
//! about the rest (unknown names, duplicates, two alternatives of one choice). An invalid body becomes
//! `Body::Malformed`, with an error that names the element. No input can make this crate panic or use more memory than
//! [`Limits`] allows. DOCTYPE, processing instructions and entities other than the five predefined ones are rejected.
//! Encoding follows the V2.1.1 schemas exactly: order, qualification and `xsi:type`.
//!
//! Modes (mandatory, not permitted) are not checked here, because they depend on the method: see `model::validate`.
//! Standard: TS 102 921, representations (docs/standard/bindings.md 5, 6 and 8b); names, order and types: the tables.

pub use renamed::*;

pub mod onem2m;
pub mod readings;

#[doc(hidden)]
pub mod internal;

mod edition;
mod interface;
mod listing;
mod message;

mod json;
mod xml;

mod collect;
mod lexical;
mod renamed;
mod schema;
mod text_encoding;

pub use edition::Edition;
pub use interface::{
    Expect, Format, GZIP_MARK, Limits, Style, decode, decode_content, encode_attribute, encode_body,
    encode_message, encode_representation, entity_tag, is_of_other_format,
};
pub use lexical::{tolerated_delay, write_tolerated_delay};
pub use listing::OpenDocument;
pub use message::{
    NotifyContent, ResponseNotify, error_info, notify, notify_body, response_notify, response_notify_body,
    status_name, status_of,
};
