//! Writes what devices have said into the tree, for a limited number of devices at once. When a whole region starts, the
//! others wait for their turn, and further devices are told to come later.

use super::{sessions::Sessions, stored::Tree};
use crate::metrics::DeviceMetrics;
use banyan_client::Client;
use banyan_management::{
    cwmp::{ObjectReport, TableReport},
    location::Position,
    mapping::Object,
};
use banyan_model::{Path, Scl, query::WantedObject};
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

/// Most devices that are written at once.
const WRITING_MAX: usize = 32;
/// Most devices that wait for that, before no further sessions begin.
const WAITING_MAX: usize = 2_000;
/// Time limit for a device whose turn has come.
const WITHIN: Duration = Duration::from_secs(300);

/// The news of a device from one session.
pub(crate) struct Statement {
    pub(crate) device: Path,
    /// The new address at which it can be asked for a session.
    pub(crate) trigger_address: Option<String>,
    pub(crate) objects: Vec<Object>,
    pub(crate) position: Option<Position>,
    /// Parameters for management objects that applications have made.
    pub(crate) parameters: Vec<(WantedObject, Vec<(String, String)>)>,
    /// The version of its software, if the device was asked what it is.
    pub(crate) described_software: Option<String>,
}

/// A statement with objects that the device was asked for, or the reasons why it does not show them.
pub(crate) struct News {
    pub(crate) statement: Statement,
    pub(crate) objects: Vec<ObjectNews>,
    /// Tables that the device has listed.
    pub(crate) tables: Vec<TableReport>,
}

/// A management object that applications have made, with what the device says of it.
pub(crate) struct ObjectNews {
    pub(crate) object: WantedObject,
    pub(crate) report: ObjectReport,
    /// Parameters that a request writes at the same moment. It comes first, because it would take the others away.
    pub(crate) changed_values: Vec<(String, String)>,
}

impl From<Statement> for News {
    fn from(statement: Statement) -> News {
        News { statement, objects: Vec::new(), tables: Vec::new() }
    }
}

/// Writes the statements of devices.
pub(crate) struct Writer {
    client: Client,
    sessions: Arc<Sessions>,
    metrics: Arc<DeviceMetrics>,
    permits: Semaphore,
    /// Number of the newest unwritten statement of each device.
    newest: Mutex<HashMap<Path, u64>>,
    count: AtomicU64,
}

impl Writer {
    pub(crate) fn new(client: Client, sessions: Arc<Sessions>, metrics: Arc<DeviceMetrics>) -> Arc<Writer> {
        let permits = Semaphore::new(WRITING_MAX);
        let newest = Mutex::default();
        let count = AtomicU64::default();
        Arc::new(Writer { client, sessions, metrics, permits, newest, count })
    }

    /// Returns true if no further session should begin now.
    pub(crate) fn is_full(&self) -> bool {
        self.newest.lock().len() >= WAITING_MAX
    }

    /// Writes a statement. Returns when that is done, or after `wait_max`; then it goes on alone, even if the device hangs up.
    pub(crate) async fn write(self: &Arc<Writer>, scl: Scl, news: impl Into<News>, wait_max: Duration) {
        let news = news.into();
        let statement = &news.statement;
        if news.is_empty() {
            return self.record_stored(statement);
        }
        if statement.described_software.is_some() {
            // The next session may replace this statement before its turn, so it has to describe the device as well.
            self.sessions.forget_description(&statement.device);
        }
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        self.newest.lock().insert(statement.device.clone(), number);
        let writer = Arc::clone(self);
        let task = tokio::spawn(async move { writer.write_in_turn(&scl, &news, number).await });
        // It has logged how it ended.
        let _ = timeout(wait_max, task).await;
    }

    async fn write_in_turn(&self, scl: &Scl, news: &News, number: u64) {
        // Nobody closes it.
        let _permit = self.permits.acquire().await;
        let statement = &news.statement;
        let device = &statement.device;
        let is_newest = || self.newest.lock().get(device) == Some(&number);
        if !is_newest() {
            // The device has said it all again meanwhile.
            return;
        }
        let tree = Tree { client: &self.client, scl, deadline: Instant::now() + WITHIN };
        let result = tree.write_all(news).await;
        if is_newest() {
            self.newest.lock().remove(device);
        }
        match result {
            Ok(()) => self.record_stored(statement),
            Err(why) => {
                self.metrics.sessions.unstored.inc();
                warn!(%device, why, "what a device says of itself was not stored");
            }
        }
    }

    fn record_stored(&self, statement: &Statement) {
        self.metrics.sessions.done.inc();
        if let Some(software) = &statement.described_software {
            self.sessions.record_description(&statement.device, software);
        }
    }
}

impl News {
    fn is_empty(&self) -> bool {
        let Statement { trigger_address, objects, position, parameters, .. } = &self.statement;
        trigger_address.is_none()
            && objects.is_empty()
            && position.is_none()
            && parameters.is_empty()
            && self.objects.is_empty()
    }
}

impl Tree<'_> {
    async fn write_all(&self, News { statement, objects, tables }: &News) -> Result<(), String> {
        let device = &statement.device;
        // First its address, so that whoever finds the device in the tree can wake it.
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
        for ObjectNews { object, report, changed_values } in objects {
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
    async fn a_device_whose_description_waits_is_asked_again_what_it_is() {
        let silent_node = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let nodes = vec![silent_node.local_addr().expect("bound").to_string()];
        let client =
            Client::new(banyan_client::Config { nodes, ..Default::default() }).expect("a valid address");
        let sessions = Arc::new(Sessions::new(false));
        let writer = Writer::new(client, Arc::clone(&sessions), Arc::default());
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
            let statement = Statement {
                device: device.clone(),
                trigger_address: Some("http://device.example/".to_owned()),
                objects: Vec::new(),
                position: None,
                parameters: Vec::new(),
                described_software,
            };
            writer.write(scl.clone(), statement, Duration::ZERO).await;
            assert_eq!(is_known(), known_after);
        }
        drop(all_permits);
    }
}
