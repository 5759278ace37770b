//! Messages that the broker and the registry store as records of a shard.

use crate::convert;
use banyan_model::{
    TreeView,
    key::{Key, Range},
    record::Record,
};
use prost::Message;
use std::ops::ControlFlow;

/// Encodes a message as a record.
pub fn encode(message: &impl Message) -> Record {
    Record::Reply(message.encode_to_vec().into())
}

/// Decodes the record that `view` has at `key`.
///
/// # Errors
/// The record is not a message of this type.
pub fn decode<M: Message + Default, V: TreeView>(
    view: &V,
    key: &[u8],
    record: Record,
) -> Result<M, V::Error> {
    match record {
        Record::Reply(bytes) => convert::whole("record", bytes).map_err(|_| view.corrupt(key)),
        _ => Err(view.corrupt(key)),
    }
}

/// Returns the message at a key.
///
/// # Errors
/// The state cannot be read, or a record is not a message of this type.
pub fn get<M: Message + Default, V: TreeView>(view: &V, key: &Key) -> Result<Option<M>, V::Error> {
    view.get(key)?.map(|record| decode(view, &key.bytes, record)).transpose()
}

/// Visits the keys and messages of a range until `visit` breaks.
///
/// # Errors
/// The state cannot be read, or a record is not a message of this type.
pub fn scan<M: Message + Default, V: TreeView>(
    view: &V,
    range: &Range,
    is_reversed: bool,
    mut visit: impl FnMut(&[u8], M) -> ControlFlow<()>,
) -> Result<(), V::Error> {
    let mut result = Ok(());
    view.scan(range, is_reversed, &mut |key, record| match decode(view, key, record) {
        Ok(message) => visit(key, message),
        Err(error) => {
            result = Err(error);
            ControlFlow::Break(())
        }
    })?;
    result
}
