//! oneM2M: the transcripts in `onem2m/cases`, and tests that need fault injection or authentication.

mod approval;
mod audit;
mod bindings;
mod contacts;
mod definitions;
mod faults;
mod gateway_credentials;
mod isolation;
mod operations;
mod polling;
mod proof;
mod settings;
mod spelling;
mod timers;
pub(crate) mod transcript;

use std::path::Path;
use std::time::Duration;

use cluster_tests::cluster::Config;
use futures_util::{StreamExt, stream};

use crate::support::{busy, cluster};

/// Number of transcripts that run at a time. With more, a registration can time out on a machine that other tests keep busy.
const CONCURRENT: usize = 3;

#[test]
fn every_onem2m_transcript_passes() {
    busy(Duration::from_secs(240), || async {
        let cluster = cluster(Config { onem2m: true, ..Config::default() }).await;
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/onem2m/cases");
        let files = std::fs::read_dir(&dir).expect("the directory is there");
        let files: Vec<_> = files.map(|file| file.expect("readable").path()).collect();
        assert!(!files.is_empty());
        let edges = cluster.edges();
        // This transcript subscribes to CSEBase, so it would be notified of what the others create there.
        let first = dir.join("subscriptions.txt");
        let mut results = vec![transcript::play(&first, &edges).await];
        let others = files.iter().filter(|file| **file != first).map(|file| transcript::play(file, &edges));
        results.extend(stream::iter(others).buffer_unordered(CONCURRENT).collect::<Vec<_>>().await);
        let faults: Vec<_> = results.into_iter().filter_map(Result::err).collect();
        assert!(faults.is_empty(), "{} transcripts failed:\n{}", faults.len(), faults.join("\n"));
    });
}
