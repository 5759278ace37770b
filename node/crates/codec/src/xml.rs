//! XML: `reader` turns text into checked tokens, `decode` tokens into values, and `encode` values into text.

pub(crate) mod decode;
pub(crate) mod encode;
pub(crate) mod reader;
