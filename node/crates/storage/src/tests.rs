//! Behavior of the whole crate, with the real engines and with a test double that simulates power cuts.

mod damage;
mod folder;
mod log;
mod power_cut;
mod snapshot;
mod state;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::engine::double::SimulatedDisk;
use crate::header::{self, Header};
use crate::{Config, Fatal, GroupId, GroupLog, KeyRange, OpenError, ReadView, Store};

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// Small limits, so that the tests reach all of them.
fn small() -> Config {
    Config {
        write_behind: Duration::from_millis(2),
        log_cache_bytes_max: 2 << 10,
        log_file_bytes: 1 << 20,
        log_bytes_max: 4 << 20,
        log_reclaim_interval: Duration::from_millis(20),
        export_dirty_keys_max: 1_024,
        ..Config::default()
    }
}

/// Like [`Store::open`], with the double.
fn open_double(dir: &Path, disk: &SimulatedDisk, config: Config) -> Result<Store, OpenError> {
    let lock = header::lock(dir)?;
    let header = match Header::read(dir)? {
        Some(header) if header.ready => header,
        _ => {
            disk.wipe();
            let header = Header { ready: false, identity: rand::random() };
            header.write(dir)?;
            header
        }
    };
    Store::start(dir, lock, header, Arc::new(disk.clone()), Arc::new(disk.clone()), config)
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(work)
}

/// Appends entries and waits until they are on disk.
fn append(log: &GroupLog, entries: Vec<(u64, Bytes)>) -> Result<(), Fatal> {
    let (response, answered) = std::sync::mpsc::channel();
    log.append(entries, move |written| response.send(written).unwrap());
    answered.recv().unwrap()
}

/// Returns the rows of a view, at most `rows_max`.
fn rows(
    view: &ReadView<'_>,
    (from, to): &KeyRange,
    reverse: bool,
    rows_max: usize,
) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    view.scan(from, to, reverse, &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        if rows.len() < rows_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })
    .unwrap();
    rows
}
