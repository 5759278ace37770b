//! The LwM2M CBOR format of version 1.2: nested maps whose keys, each an id or an array of ids, form absolute paths.

use super::{
    CodecError, Format, ResourcePath,
    cbor::{Item, Writer},
    data_type::excerpt,
    decode::Collector,
    encode::Field,
};
use ciborium_ll::Header;

pub(super) fn read(payload: &[u8], collector: &mut Collector<'_>) -> Result<(), CodecError> {
    match Item::read(Format::Lwm2mCbor, payload)? {
        Item::Map(pairs) => read_map(&ResourcePath::default(), pairs, collector),
        _ => Err(Format::Lwm2mCbor.malformed("expected a map")),
    }
}

fn read_map(
    parent: &ResourcePath,
    pairs: Vec<(Item, Item)>,
    collector: &mut Collector<'_>,
) -> Result<(), CodecError> {
    pairs.into_iter().try_for_each(|(key, item)| match (descend(parent, &key), item) {
        (Ok(path), Item::Map(pairs)) => read_map(&path, pairs, collector),
        (Ok(path), item) => collector.add_value(path, item.into_value()),
        (Err(why), _) => collector.add(Err(why)),
    })
}

fn descend(parent: &ResourcePath, key: &Item) -> Result<ResourcePath, String> {
    let ids = match key {
        Item::Array(ids) if !ids.is_empty() => ids,
        id => std::slice::from_ref(id),
    };
    ids.iter().try_fold(parent.clone(), |path, id| match id {
        _ if path.ids().len() == 4 => Err(format!("{path}/: the path has more than four ids")),
        Item::Integer(id @ 0..=0xffff) => Ok(path.child(*id as u16)),
        Item::Text(prefix) if path.ids().is_empty() => {
            Err(format!("{}: gateway prefixes are not supported", excerpt(prefix)))
        }
        _ => Err(format!("{path}/: a key is not a valid id")),
    })
}

pub(super) fn write(fields: &[Field<'_>]) -> Vec<u8> {
    let mut writer = Writer::default();
    write_map(fields, 0, &mut writer);
    writer.into_bytes()
}

fn write_map(fields: &[Field<'_>], level: usize, writer: &mut Writer) {
    let groups = || fields.chunk_by(|a, b| a.ids[level] == b.ids[level]);
    writer.header(Header::Map(Some(groups().count())));
    for group in groups() {
        writer.header(Header::Positive(group[0].ids[level].into()));
        match group {
            [field] if field.ids.len() == level + 1 => writer.scalar(field.value),
            _ => write_map(group, level + 1, writer),
        }
    }
}
