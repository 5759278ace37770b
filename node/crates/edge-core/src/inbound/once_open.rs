//! The part of a listener that needs the cluster.

use tokio::sync::SetOnce;
use tracing::error;

/// A value that [`Inbound::open`](super::Inbound::open) provides, after the listener has started to accept connections.
pub struct OnceOpen<T>(SetOnce<T>);

impl<T> OnceOpen<T> {
    /// Provides the value. A second call is a bug, and is logged.
    pub fn open(&self, value: T) {
        if self.0.set(value).is_err() {
            error!("listener initialized twice");
        }
    }

    /// Returns the value; `None` while the cluster is unknown.
    pub fn get(&self) -> Option<&T> {
        self.0.get()
    }

    /// Waits for the value.
    pub async fn wait(&self) -> &T {
        self.0.wait().await
    }
}

impl<T> Default for OnceOpen<T> {
    fn default() -> OnceOpen<T> {
        OnceOpen(SetOnce::new())
    }
}
