//! The media type parameter `metrics`, which is stored with instances and must therefore remain readable.
//!
//! The value is a sequence of definitions in base64url without padding. Numbers are varints, and text has a length prefix:
//!
//! 1. Twice the datatype, plus 1 if an alias follows.
//! 2. The alias, if there is one.
//! 3. The number of leading bytes that the name shares with the previous name. Names are paths, so this is most of them.
//! 4. The rest of the name.
//! 5. The unit, which is empty if there is none.

use super::{
    MEDIA_TYPE,
    definitions::{self, Definition, Definitions},
    metric::Datatype,
    wire::{Malformed, Reader, write_bytes, write_varint},
};
use crate::readings::builder::NAME_MAX;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

const NAME: &str = "metrics";

/// The size, before Base64, at which further definitions are omitted. Without a limit, a few bytes with an alias could
/// add hundreds of bytes to an instance.
pub(super) const BYTES_MAX: usize = 256 << 10;

/// Returns the media type with these definitions.
pub(super) fn encode(definitions: &[&Definition]) -> String {
    if definitions.is_empty() {
        return MEDIA_TYPE.to_owned();
    }
    let mut out = Vec::new();
    let mut previous: &[u8] = &[];
    for Definition { name, alias, datatype, unit } in definitions {
        if out.len() >= BYTES_MAX {
            break;
        }
        write_varint(&mut out, u64::from(datatype.0) << 1 | u64::from(alias.is_some()));
        if let Some(alias) = alias {
            write_varint(&mut out, *alias);
        }
        let name = name.as_bytes();
        let shared = name.iter().zip(previous).take_while(|(one, other)| one == other).count();
        write_varint(&mut out, shared as u64);
        write_bytes(&mut out, &name[shared..]);
        write_bytes(&mut out, unit.as_deref().unwrap_or_default().as_bytes());
        previous = name;
    }
    let mut media_type = [MEDIA_TYPE, "; ", NAME, "="].concat();
    URL_SAFE_NO_PAD.encode_string(out, &mut media_type);
    media_type
}

/// Returns the definitions in a media type, which are empty if it lacks the parameter.
pub(super) fn decode(media_type: &str) -> Result<Definitions, Malformed> {
    let mut parameters = media_type.split(';').filter_map(|parameter| parameter.split_once('='));
    let Some((_, value)) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case(NAME)) else {
        return Ok(Definitions::default());
    };
    let bytes = URL_SAFE_NO_PAD.decode(value.trim().trim_matches('"')).map_err(|_| Malformed)?;
    let mut reader = Reader(&bytes);
    let mut metrics: Vec<Definition> = Vec::new();
    let mut memory_bytes = 0;
    while !reader.0.is_empty() {
        // The definitions of a birth message cannot be larger.
        if memory_bytes > definitions::BYTES_MAX {
            return Err(Malformed);
        }
        let definition = definition(&mut reader, metrics.last().map_or("", |previous| &previous.name))?;
        memory_bytes += definition.memory_bytes();
        metrics.push(definition);
    }
    Ok(Definitions::new(metrics))
}

fn definition(reader: &mut Reader<'_>, previous_name: &str) -> Result<Definition, Malformed> {
    let header = reader.varint()?;
    let datatype = Datatype(u8::try_from(header >> 1).map_err(|_| Malformed)?);
    let alias = if header & 1 == 1 { Some(reader.varint()?) } else { None };
    let shared = usize::try_from(reader.varint()?).map_err(|_| Malformed)?;
    let shared = previous_name.as_bytes().get(..shared).ok_or(Malformed)?;
    let name = text([shared, reader.bytes()?].concat())?.ok_or(Malformed)?;
    let unit = text(reader.bytes()?.to_vec())?;
    Ok(Definition { name, alias, datatype, unit })
}

fn text(bytes: Vec<u8>) -> Result<Option<Box<str>>, Malformed> {
    let text = String::from_utf8(bytes).ok().filter(|text| text.len() <= NAME_MAX).ok_or(Malformed)?;
    Ok((!text.is_empty()).then(|| text.into()))
}
