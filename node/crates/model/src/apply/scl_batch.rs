//! Creates the scls of many devices in one log entry (docs/decisions/0147).
//!
//! Invariant: every request gets the same response as after an ordinary CREATE of each scl by this SCL.

use super::{Transaction, announcement, collection, create, dependent};
use crate::{
    Entity, Path, Refusal, Representation, ResourceType, TreeView, Value, deletion, device_link, key::Key,
    onem2m::extra, primitive::NotifyMedia, record::Record,
};

/// The scls of one log entry.
pub struct SclBatch {
    template: Representation,
    names_members: bool,
    has_reported: bool,
}

impl SclBatch {
    /// `template` has the attributes that the leader has decided for one of the scls. Without `names_members`, sclBase's subtree
    /// only learns that the collection has changed.
    pub fn new(template: Representation, names_members: bool) -> SclBatch {
        SclBatch { template, names_members, has_reported: false }
    }

    /// Creates an scl at a path that has no resource. Its own attributes replace the template's, and it gets its own link, which no
    /// other SCL may have used. A rejection changes nothing.
    ///
    /// # Errors
    /// This replica cannot read its own state and must stop.
    pub fn create<V: TreeView>(
        &mut self,
        transaction: &mut Transaction<'_, V>,
        path: &Path,
        own: &Representation,
    ) -> Result<Result<(), Refusal>, V::Error> {
        let writer = &mut transaction.writer;
        if let Err(rejection) = deletion::check_vacant(&writer.staged, path)? {
            return Ok(Err(rejection));
        }
        let mut attributes = self.template.clone();
        attributes.patch(own);
        attributes.set("link", Value::Text(device_link::of_device(path.name().unwrap_or_default())));
        let creator = Entity(writer.scl.base.clone());
        let scl = create::prepare(writer, &creator, path, attributes, NotifyMedia::default());
        writer.put_device_scl(scl.clone());
        // A collection needs no record until it changes, unless it inherits an access right.
        if scl.representation.get("accessRightID").is_some()
            || extra::of(&scl.representation).next().is_some()
        {
            create::put_children(writer, &scl, path, ResourceType::Scl)?;
        }
        writer.staged.put(Key::resources(&path.subtree()), Record::Pointer(1));
        dependent::notify_all(writer, None, Some(&scl))?;
        announcement::handle_change(writer, None, &scl)?;
        writer.names_members = self.names_members;
        if std::mem::replace(&mut self.has_reported, true) && !self.names_members {
            collection::update_listing(writer, "scls", &scl, true);
        } else {
            collection::member_changed(writer, "scls", &scl, true)?;
        }
        Ok(Ok(()))
    }
}

#[cfg(test)]
mod tests;
