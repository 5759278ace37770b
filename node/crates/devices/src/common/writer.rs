//! Writes device reports to the tree with limited concurrency. When a whole region powers up, the remaining reports are
//! queued, and further devices are told to retry later.

use super::{plain, sessions::Sessions, stored::TreeClient, try_later};
use crate::metrics::DeviceMetrics;
use banyan_client::Client;
use banyan_http::Response;
use banyan_management::{
    cwmp::{ObjectReport, TableReport},
    location::Position,
    mapping::Object,
};
use banyan_model::{Path, Scl, query::WantedObject};
use http::StatusCode;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};
use tracing::warn;

/// Maximum number of reports that are written concurrently.
const WRITING_MAX: usize = 32;
/// Number of devices with a pending report at which new sessions are rejected.
const WAITING_MAX: usize = 2_000;
/// Timeout for writing one report, excluding the time in the queue.
const WRITE_TIMEOUT: Duration = Duration::from_secs(300);

/// The data that a device reported in one session.
pub(crate) struct DeviceReport {
    pub(crate) device: Path,
    /// The new connection request address.
    pub(crate) trigger_address: Option<String>,
    pub(crate) objects: Vec<Object>,
    pub(crate) position: Option<Position>,
    /// Parameters for the management objects that applications created.
    pub(crate) parameters: Vec<(WantedObject, Vec<(String, String)>)>,
    /// The software version, if the session queried the device's description.
    pub(crate) described_software: Option<String>,
}

/// A `DeviceReport` together with the objects that were read from the device, or the faults that prevented reading them.
pub(crate) struct SessionReport {
    pub(crate) statement: DeviceReport,
    pub(crate) objects: Vec<ObjectUpdate>,
    /// Tables that the device has listed.
    pub(crate) tables: Vec<TableReport>,
}

/// A management object that an application created, with the device's report for it.
pub(crate) struct ObjectUpdate {
    pub(crate) object: WantedObject,
    pub(crate) report: ObjectReport,
    /// Parameters that an application's request is writing to the tree concurrently. That write must precede the
    /// report, because it would otherwise remove the other reported parameters.
    pub(crate) changed_values: Vec<(String, String)>,
}

impl From<DeviceReport> for SessionReport {
    fn from(statement: DeviceReport) -> SessionReport {
        SessionReport { statement, objects: Vec::new(), tables: Vec::new() }
    }
}

/// The reason why a report is not in the tree.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unstored {
    /// The report, or a newer one that has replaced it, is still in this edge.
    Queued,
    /// The write may succeed later.
    Failed(String),
    /// The tree does not accept the report, for example because the device has no scl.
    Rejected(String),
}

impl Unstored {
    /// Returns the response that fails a session, so that the device repeats its report.
    pub(crate) fn response(&self) -> Response {
        match self {
            Unstored::Queued | Unstored::Failed(_) => try_later("failed to store the report"),
            Unstored::Rejected(why) => {
                plain(StatusCode::INTERNAL_SERVER_ERROR, &format!("cannot store the report: {why}"))
            }
        }
    }
}

/// Queues device reports and writes them to the tree.
pub(crate) struct ReportWriter {
    client: Client,
    sessions: Arc<Sessions>,
    metrics: Arc<DeviceMetrics>,
    permits: Semaphore,
    /// Sequence number of each device's newest unwritten report.
    newest: Mutex<HashMap<Path, u64>>,
    count: AtomicU64,
}

impl ReportWriter {
    pub(crate) fn new(
        client: Client,
        sessions: Arc<Sessions>,
        metrics: Arc<DeviceMetrics>,
    ) -> Arc<ReportWriter> {
        let permits = Semaphore::new(WRITING_MAX);
        let newest = Mutex::default();
        let count = AtomicU64::default();
        Arc::new(ReportWriter { client, sessions, metrics, permits, newest, count })
    }

    /// Returns true if new sessions should be rejected.
    pub(crate) fn is_full(&self) -> bool {
        self.newest.lock().len() >= WAITING_MAX
    }

    /// Writes a report. After `wait_max`, the write continues in the background, even if the device disconnects, so that
    /// the repeated session has less to store.
    ///
    /// # Errors
    /// The report is not stored, so it must not be acknowledged.
    pub(crate) async fn write(
        self: &Arc<ReportWriter>,
        scl: Scl,
        news: impl Into<SessionReport>,
        wait_max: Duration,
    ) -> Result<(), Unstored> {
        let news = news.into();
        let statement = &news.statement;
        if news.is_empty() {
            self.record_stored(statement);
            return Ok(());
        }
        if statement.described_software.is_some() {
            // The next session may replace this report while it is queued, so that session must describe the device
            // too.
            self.sessions.forget_description(&statement.device);
        }
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        self.newest.lock().insert(statement.device.clone(), number);
        let writer = Arc::clone(self);
        let task = tokio::spawn(async move { writer.write_in_turn(&scl, &news, number).await });
        match timeout(wait_max, task).await {
            Ok(Ok(result)) => result,
            Ok(Err(error)) => Err(Unstored::Failed(error.to_string())),
            Err(_) => Err(Unstored::Queued),
        }
    }

    async fn write_in_turn(&self, scl: &Scl, news: &SessionReport, number: u64) -> Result<(), Unstored> {
        // The semaphore is never closed.
        let _permit = self.permits.acquire().await;
        let statement = &news.statement;
        let device = &statement.device;
        let is_newest = || self.newest.lock().get(device) == Some(&number);
        if !is_newest() {
            // A newer report has superseded this one.
            return Err(Unstored::Queued);
        }
        let tree = TreeClient::new(&self.client, scl, Instant::now() + WRITE_TIMEOUT);
        let result = tree.write_all(news).await;
        if is_newest() {
            self.newest.lock().remove(device);
        }
        result.map(|()| self.record_stored(statement)).map_err(|why| {
            self.metrics.sessions.unstored.inc();
            warn!(%device, why, "failed to store a device report");
            if tree.has_temporary_failure() { Unstored::Failed(why) } else { Unstored::Rejected(why) }
        })
    }

    fn record_stored(&self, statement: &DeviceReport) {
        self.metrics.sessions.done.inc();
        if let Some(software) = &statement.described_software {
            self.sessions.record_description(&statement.device, software);
        }
    }
}

impl SessionReport {
    fn is_empty(&self) -> bool {
        let DeviceReport { trigger_address, objects, position, parameters, .. } = &self.statement;
        trigger_address.is_none()
            && objects.is_empty()
            && position.is_none()
            && parameters.is_empty()
            && self.objects.is_empty()
    }
}

impl TreeClient<'_> {
    async fn write_all(
        &self,
        SessionReport { statement, objects, tables }: &SessionReport,
    ) -> Result<(), String> {
        let device = &statement.device;
        // Write the address first, so that the device can be woken as soon as it appears in the tree.
        if let Some(address) = &statement.trigger_address {
            self.write_trigger_address(device, address).await?;
        }
        self.write(device, &statement.objects, tables).await?;
        if let Some(position) = &statement.position {
            self.write_position(device, position, "device").await?;
        }
        for (object, values) in &statement.parameters {
            let report = ObjectReport { parameters: values.clone(), fault: None };
            self.write_parameters(object, &report).await?;
        }
        for ObjectUpdate { object, report, changed_values } in objects {
            self.wait_for(&object.path, changed_values).await?;
            self.write_parameters(object, report).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_device_is_described_again_while_its_description_is_queued() {
        let silent_node = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let nodes = vec![silent_node.local_addr().expect("bound").to_string()];
        let client =
            Client::new(banyan_client::Config { nodes, ..Default::default() }).expect("a valid address");
        let sessions = Arc::new(Sessions::new(false));
        let writer = ReportWriter::new(client, Arc::clone(&sessions), Arc::default());
        let device = Path::scl_base().child("scls").child("a");
        let is_known = || sessions.supersede(&device).1.expect("remembered").is_fresh(None);
        let scl = Scl {
            id: "nscl".to_owned(),
            base: "/m2m".to_owned(),
            authorities: Vec::new(),
            founded_at: banyan_model::Timestamp(0),
        };
        sessions.record_description(&device, "1.0");
        let all_permits = writer.permits.acquire_many(WRITING_MAX as u32).await.expect("open");

        for (described_software, known_after) in [(None, true), (Some("1.1".to_owned()), false)] {
            let statement = DeviceReport {
                device: device.clone(),
                trigger_address: Some("http://device.example/".to_owned()),
                objects: Vec::new(),
                position: None,
                parameters: Vec::new(),
                described_software,
            };
            assert_eq!(writer.write(scl.clone(), statement, Duration::ZERO).await, Err(Unstored::Queued));
            assert_eq!(is_known(), known_after);
        }
        drop(all_permits);
    }
}
