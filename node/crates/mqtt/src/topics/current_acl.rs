//! The ACL of a space, which follows its file, and the permissions that it gives one connection.

use super::{
    acl::{Acl, Permissions},
    invalid_setting,
};
use crate::config::TopicSpace;
use banyan_edge_core::{
    config::{ConfigError, FileStamp},
    guard::follow_file,
};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::watch;
use tracing::{info, warn};

#[derive(Debug)]
pub(super) struct SpaceAcl {
    current: watch::Sender<Arc<Acl>>,
    /// The file, and the version of it that was read first.
    file: Option<(PathBuf, Option<FileStamp>)>,
}

#[derive(Clone, Debug)]
pub(super) struct ClientAcl {
    changes: watch::Receiver<Arc<Acl>>,
    user: Box<str>,
    client_id: Box<str>,
    pub(super) will_topic: Option<Box<str>>,
    pub(super) permissions: Permissions,
}

impl SpaceAcl {
    /// Returns `None` for a space without an ACL.
    pub(super) fn new(settings: &TopicSpace) -> Result<Option<SpaceAcl>, ConfigError> {
        let invalid = |why: &str| invalid_setting("mqtt.spaces", &settings.root, why);
        // Taken first, so that a change during the read triggers a reload.
        let file = settings.acl_file.as_ref().map(|file| (file.clone(), FileStamp::of(file)));
        let acl = match (&settings.acl_file, &settings.acl) {
            (Some(_), Some(_)) => return Err(invalid("set either acl_file or acl, not both")),
            (Some(file), None) => read(file)?,
            (None, Some(text)) => Acl::parse(text).map_err(|why| invalid(&format!("acl, line {why}")))?,
            (None, None) => return Ok(None),
        };
        Ok(Some(SpaceAcl { current: watch::Sender::new(Arc::new(acl)), file }))
    }

    /// Reloads the file whenever it changes, until the future is dropped.
    pub(super) async fn follow(&self) {
        let Some(file) = self.file.clone() else { return };
        let current = self.current.clone();
        let reload = move |file: &Path| {
            current.send_replace(Arc::new(read(file)?));
            info!(file = %file.display(), "reloaded the ACL file");
            Ok(())
        };
        follow_file(file, reload, |error| {
            warn!(error, "failed to reload the ACL file; its previous contents stay in use")
        })
        .await;
    }

    pub(super) fn for_client(&self, user: &str, client_id: &str) -> Box<ClientAcl> {
        let mut changes = self.current.subscribe();
        let permissions = changes.borrow_and_update().permissions(user, client_id);
        Box::new(ClientAcl {
            changes,
            user: user.into(),
            client_id: client_id.into(),
            will_topic: None,
            permissions,
        })
    }
}

impl PartialEq for SpaceAcl {
    fn eq(&self, other: &SpaceAcl) -> bool {
        let own = Arc::clone(&self.current.borrow());
        own == *other.current.borrow()
    }
}

impl Eq for SpaceAcl {}

impl ClientAcl {
    /// Applies a new version of the ACL. Returns false if there is none.
    pub(super) fn refresh(&mut self) -> bool {
        let has_changed = self.changes.has_changed().is_ok_and(|has_changed| has_changed);
        if has_changed {
            self.permissions = self.changes.borrow_and_update().permissions(&self.user, &self.client_id);
        }
        has_changed
    }
}

fn read(file: &Path) -> Result<Acl, ConfigError> {
    let text =
        fs::read_to_string(file).map_err(|source| ConfigError::Read { file: file.to_owned(), source })?;
    Acl::parse(&text).map_err(|why| ConfigError::Parse { file: file.to_owned(), why })
}
