//! openraft's own test suite, run on our log store and state machine.

use std::sync::Arc;
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_storage::{Batch, GroupId, Store};
use bytes::Bytes;
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tokio::sync::{Semaphore, mpsc};

use crate::log::Log;
use crate::machine::StateMachine;
use crate::shared::ReplicaContext;
use crate::snapshot::Source;
use crate::types::Types;
use crate::{Config, Replica, Stop};

const GROUP: GroupId = GroupId(3);

struct NullReplica;

impl Replica for NullReplica {
    fn apply(&self, commands: &[Bytes], _: &mut Batch) -> Result<Vec<Bytes>, Stop> {
        Ok(vec![Bytes::new(); commands.len()])
    }

    fn ranges(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        Vec::new()
    }
}

struct Builder;

impl StoreBuilder<Types, Log, StateMachine, (TempDir, Store)> for Builder {
    async fn build(&self) -> Result<((TempDir, Store), Log, StateMachine), StorageError<Types>> {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("data"), banyan_storage::Config::default()).unwrap();
        std::fs::create_dir_all(store.snapshot_dir()).unwrap();
        let permits = Arc::new(Semaphore::new(1));
        let shared = ReplicaContext::new(
            (NodeId(0), GROUP),
            &Config::default(),
            (store.snapshot_dir(), store.room()),
            permits,
            Duration::ZERO,
            0,
            false,
        );
        let (store_guard, _) = mpsc::channel(1);
        let log = Log::open(store.log(GROUP), store_guard.clone()).unwrap();
        let source = Source {
            group: GROUP,
            state: store.state(GROUP),
            replica: Arc::new(NullReplica),
            _store_guard: store_guard,
        };
        let mut machine = StateMachine::open(source, Arc::new(shared)).await.unwrap();
        machine.expects_all = false;
        Ok(((dir, store), log, machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn the_log_store_suite_of_openraft_passes() {
    Suite::test_all(Builder).await.unwrap();
}
