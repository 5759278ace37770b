//! The archive of a continuous backup, as an operator sees it through `banyan ctl verify`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use banyan_model::Timestamp;
use banyan_program::clock;
use banyan_testkit::wait::eventually;
use serde_json::Value;

use crate::binaries;
use crate::cluster::Config;

const SHIPPED_WITHIN: Duration = Duration::from_secs(60);

/// The location to which a cluster ships.
#[derive(Clone, Debug)]
pub struct Archive {
    /// A directory or `s3://bucket/prefix`.
    pub place: PathBuf,
    /// The environment variables for an object store.
    pub environment: Vec<(&'static str, String)>,
}

/// The output of `banyan ctl verify`.
#[derive(Debug)]
pub struct Verdict {
    /// The first and the last time of each span that can be restored.
    pub spans: Vec<(Timestamp, Timestamp)>,
    /// The missing and damaged objects.
    pub faults: Vec<String>,
    /// The error, if the command has failed.
    pub error: Option<String>,
}

/// Returns a time between everything that has happened before the call and everything after it.
pub async fn moment() -> Timestamp {
    const MARGIN: Duration = Duration::from_millis(10);
    tokio::time::sleep(MARGIN).await;
    let now = Timestamp(clock::now_ms());
    tokio::time::sleep(MARGIN).await;
    now
}

impl Archive {
    /// Returns the archive in a directory.
    pub fn in_directory(dir: &Path) -> Archive {
        Archive { place: dir.to_owned(), environment: Vec::new() }
    }

    /// Makes a cluster ship to this archive, with more lines for its `[backup]` section.
    pub fn shipping(&self, settings: &str, config: Config) -> Config {
        let backup = format!("log = {:?}\n{settings}", self.place);
        Config { backup, environment: self.environment.clone(), ..config }
    }

    /// Makes a cluster start from this archive.
    pub fn restoring(&self, until: Option<Timestamp>, config: Config) -> Config {
        Config {
            restore: Some(self.place.clone()),
            restore_until: until.map(|until| until.to_string()),
            // The product's default, which a restore replaces by the number in the archive.
            shards: 16,
            environment: self.environment.clone(),
            ..config
        }
    }

    /// Verifies the archive.
    ///
    /// # Panics
    /// The command cannot be run.
    pub async fn verify(&self) -> Verdict {
        let mut command = tokio::process::Command::from(binaries::banyan());
        command.args(["ctl", "verify", "-o", "json"]).arg(&self.place).envs(self.environment.clone());
        let output = command.kill_on_drop(true).output().await.expect("the binary runs");
        let json = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>().next();
        let json = json.and_then(Result::ok).unwrap_or_default();
        let list = |name: &str| json[name].as_array().cloned().unwrap_or_default();
        let time = |value: &Value| value.as_str().and_then(Timestamp::parse).expect("a time");
        Verdict {
            spans: list("restorable")
                .iter()
                .map(|span| (time(&span["from"]), time(&span["until"])))
                .collect(),
            faults: list("faults").iter().map(Value::to_string).collect(),
            error: (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    /// Waits until the archive has everything up to now, and returns a time from then on that can be restored.
    ///
    /// # Panics
    /// The archive is damaged, or does not get that far.
    pub async fn shipped(&self) -> Timestamp {
        let now = moment().await;
        eventually(SHIPPED_WITHIN, async || {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let verdict = self.verify().await;
            assert!(verdict.faults.is_empty(), "{verdict:?}");
            let span = verdict.spans.iter().find(|(_, until)| *until >= now);
            span.map(|(from, _)| now.max(*from)).ok_or_else(|| format!("{now} is not shipped: {verdict:?}"))
        })
        .await
    }
}
