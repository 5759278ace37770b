//! Detects that the application of a connected client was deleted.
//!
//! The first message of a client creates its application. A connection that has used the application must not create it a second
//! time, because that would undo the deletion with the next message, the will or the session document.

use std::sync::atomic::{AtomicBool, Ordering};

/// What one connection knows about the application, or the scl, of its client.
#[derive(Default)]
pub(super) struct Registration {
    is_confirmed: AtomicBool,
    is_deleted: AtomicBool,
}

impl Registration {
    /// Records that the connection has stored something in the application.
    pub(super) fn confirm(&self) {
        self.is_confirmed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(Ordering::Relaxed)
    }

    pub(super) fn mark_deleted(&self) {
        self.is_deleted.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Relaxed)
    }
}
