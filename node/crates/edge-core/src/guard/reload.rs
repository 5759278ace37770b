//! Reloads the `--credentials` file for all listeners, and other files that control access.
//!
//! A change takes effect once the file has stayed the same for one interval, because a file that is still being written would
//! close the connections of all its missing entries. If the new contents are invalid, the previous ones stay in use.

use super::Guard;
use crate::config::{ConfigError, FileStamp, FurtherCredentials, SharedConfig};
use banyan_model::Scl;
use std::{
    error::Error,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use tracing::{info, warn};

/// Interval at which the file's metadata is read.
const INTERVAL: Duration = Duration::from_millis(250);

/// The state of a file.
struct Reloader<R> {
    file: PathBuf,
    reload: R,
    /// Logs a failure.
    warn: fn(&(dyn Error + 'static)),
    /// The version that was last loaded or found invalid.
    handled: Option<FileStamp>,
    /// The version at the previous check.
    seen: Option<FileStamp>,
    /// True if the last attempt could not read the file, which has been logged.
    is_unreadable: bool,
}

/// Calls `reload` whenever a file changes, until the future is dropped. `stamp` is the version that was read first, and
/// `warn` logs a failure.
pub async fn follow_file(
    (file, stamp): (PathBuf, Option<FileStamp>),
    reload: impl Fn(&Path) -> Result<(), ConfigError> + Send + 'static,
    warn: fn(&(dyn Error + 'static)),
) {
    let mut reloader = Reloader { file, reload, warn, handled: stamp, seen: stamp, is_unreadable: false };
    loop {
        sleep(INTERVAL).await;
        // The file may be long, or on a slow volume.
        match spawn_blocking(move || reloader.check()).await {
            Ok(checked) => reloader = checked,
            Err(failure) => return warn(&failure),
        }
    }
}

impl Guard {
    /// Returns the settings with the current contents of the `--credentials` file, and their changes.
    pub fn credentials(&self) -> watch::Receiver<Arc<SharedConfig>> {
        self.reloaded.subscribe()
    }

    /// Reloads the file whenever it changes, until the future is dropped. The edge calls it after [`Guard::open`].
    pub async fn follow_credentials(self: Arc<Self>, scl: Scl) {
        let Some(further) = &self.config.further else { return };
        follow_file(
            (further.file().to_owned(), further.stamp()),
            move |file| self.reload(file, &scl),
            |error| {
                warn!(error, "failed to reload the credentials file; its previous contents stay in use");
            },
        )
        .await;
    }

    fn reload(&self, file: &Path, scl: &Scl) -> Result<(), ConfigError> {
        let further = FurtherCredentials::read(file)?;
        let entries = further.entries();
        let config = self.config.with_further(further)?;
        (self.reload_check)(&config)?;
        let removed = self.removed_devices.lock();
        if let Some(identity) = self.identity.get() {
            identity.listed.send_replace(Arc::new(self.listed(&config.without_devices(&removed, scl), scl)?));
        }
        self.reloaded.send_replace(Arc::new(config));
        info!(entries, "reloaded the credentials file");
        Ok(())
    }
}

impl<R: Fn(&Path) -> Result<(), ConfigError>> Reloader<R> {
    fn check(mut self) -> Reloader<R> {
        let stamp = FileStamp::of(&self.file);
        let is_settled = std::mem::replace(&mut self.seen, stamp) == stamp;
        if !is_settled || stamp == self.handled {
            return self;
        }
        let result = (self.reload)(&self.file);
        // The process may be out of file descriptors, and a deletion must not wait until the file changes again.
        let is_unreadable = matches!(result, Err(ConfigError::Read { .. }));
        if let Err(error) = &result
            && !(is_unreadable && self.is_unreadable)
        {
            (self.warn)(error);
        }
        self.is_unreadable = is_unreadable;
        if !is_unreadable {
            self.handled = stamp;
        }
        self
    }
}
