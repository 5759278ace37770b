//! An in-memory store for simulations. Its disk loses unsynced data in a power cut, and [`StoreDriver`] does the work
//! of its threads when the simulation calls it.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::engine::StateEngine;
pub use crate::engine::double::SimulatedDisk;
use crate::header::Header;
use crate::log::LogWriter;
use crate::state;
use crate::store::StoreContext;
use crate::{Config, Fatal, OpenError, Store};

/// Identity of every simulated data directory.
const IDENTITY: u64 = 1;

/// Opens the data on `disk`, or creates a new store if there is none. `dir` is a real directory for snapshots that are
/// being transferred.
///
/// Nothing is written until [`StoreDriver`] is called; only [`crate::GroupState::make_durable`] writes by itself.
///
/// # Errors
/// [`OpenError`].
pub fn open(dir: &Path, disk: &SimulatedDisk, config: Config) -> Result<(Store, StoreDriver), OpenError> {
    let engine = Arc::new(disk.clone());
    let header = Header { ready: !disk.is_new(), identity: IDENTITY };
    let shared = Store::load(dir, None, header, engine.clone(), engine, config)?;
    let writer = Mutex::new(LogWriter::new(shared.config.log_cache_bytes_max));
    Ok((Store::without_threads(shared.clone()), StoreDriver { shared, writer }))
}

/// Does the work of a store's threads.
pub struct StoreDriver {
    shared: Arc<StoreContext>,
    writer: Mutex<LogWriter>,
}

impl StoreDriver {
    /// Returns when operations are waiting for the log.
    pub async fn log_waits(&self) {
        self.shared.log_queue.op_arrived().await;
    }

    /// Writes the waiting log operations as one batch, syncs, and runs the callbacks.
    pub fn write_log(&self) {
        if let Some(ops) = self.shared.log_queue.try_take() {
            let StoreContext { log_queue, log_engine, progress, .. } = &*self.shared;
            self.writer.lock().round(log_queue, &**log_engine, progress, ops);
        }
    }

    /// Writes and syncs the current state.
    ///
    /// # Errors
    /// [`Fatal`].
    pub fn write_state(&self) -> Result<(), Fatal> {
        write_state(&self.shared)
    }
}

pub(crate) fn write_state(shared: &StoreContext) -> Result<(), Fatal> {
    let engine = &*shared.state_engine as &dyn StateEngine;
    state::round(&shared.budget, engine, &shared.progress, &shared.overlays())
}
