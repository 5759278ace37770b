//! Firmware updates through object 5. Each step is stored with the command before it is taken, so that any edge can
//! continue the update. Every step but the Execute may be repeated.

mod package;
mod progress;

pub(super) use package::Packages;

use super::{
    commands::{Results, argument, is_overdue},
    requester::{Reply, SessionError, accepted, has_code, invalid, unknown_outcome},
    session::Lwm2mSession,
};
use crate::common::{commands, now};
use banyan_coap::protocol::{Code, OCTETS, option};
use banyan_management::{
    common::{Command, CommandKind, Fault},
    lwm2m::{
        Entry, Format, ResourcePath, Value,
        firmware::needs_push,
        objects::{self, integer},
    },
};
use banyan_model::Timestamp;
use banyan_program::clock;
use package::Package;
use progress::{DOWNLOADING, IDLE, RESULT, STATE, Stage, Step, Update};
use tracing::{info, warn};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The resources that are observed during an update: State and Update Result.
pub(super) const OBSERVED: [&str; 2] = ["/5/0/3", "/5/0/5"];
/// Resources of the Firmware Update object.
const PACKAGE: u16 = 0;
const PACKAGE_URI: u16 = 1;
const UPDATE: u16 = 2;
/// Maximum number of times that a delivery starts from the beginning.
const ATTEMPTS_MAX: u32 = 5;

impl Lwm2mSession<'_> {
    /// Takes the next steps of a `download` command. Returns `None` while the update is running.
    pub(super) async fn update_firmware(&mut self, command: &Command) -> Reply<Option<Results>> {
        if command.is_cancelled {
            let entries = accepted!(self.read_update().await?);
            return Ok(self.clear_update(entries).await?.and(Err(invalid("cancelled"))));
        }
        let mut has_registered = self.has_registered && command.send_record.is_some();
        let mut update = match &command.send_record {
            Some(sent) => Update::read(self.open_command(command)?, sent),
            None => {
                let entries = accepted!(self.read_update().await?);
                let mut update = Update::new(self.firmware_version().await?);
                accepted!(self.deliver(command, &mut update, entries).await?);
                update
            }
        };
        loop {
            // A device may reject reads while it is installing.
            let entries = self.read_update().await?.unwrap_or_else(|Fault { code, text }| {
                warn!(device = %self.device.path, code, why = text, "failed to read the state of a firmware update");
                Vec::new()
            });
            let version = self.firmware_version().await?;
            if update.stale_result != 0
                && integer(&entries, RESULT).is_some_and(|result| result != update.stale_result)
            {
                update.stale_result = 0;
                self.save_update(command, &mut update).await?;
            }
            match update.next_step(&entries, &version, argument(command, "version"), has_registered) {
                Step::Deliver => accepted!(self.deliver(command, &mut update, entries).await?),
                Step::Install => return Ok(self.install(command, &mut update).await?.map(|()| None)),
                Step::Succeed => {
                    // The next session reads the description, which has the new version.
                    self.setup.is_described &= self.has_registered;
                    self.device.contact.lock().has_tasks = true;
                    return Ok(Ok(Some(vec![("firmwareVersion", version)])));
                }
                Step::Fail(fault) => return Ok(Err(fault)),
                Step::Wait if is_overdue(command, update.changed_at) => {
                    return Ok(Err(unknown_outcome("the device did not report it in time")));
                }
                Step::Wait => return Ok(Ok(None)),
            }
            has_registered = false;
        }
    }

    /// Continues an interrupted push with its first unacknowledged block, if the device is still waiting for that block.
    /// Otherwise, [`Self::update_firmware`] starts the push again.
    pub(super) async fn resume_push(&mut self) -> Result<(), SessionError> {
        for command in commands::of_session(&self.state.commands) {
            let Some(sent) = command.send_record.as_ref().filter(|_| command.kind == CommandKind::Download)
            else {
                continue;
            };
            let mut update = Update::read(self.open_command(&command)?, sent);
            if update.offset > 0
                && !command.is_cancelled
                && !self.has_registered
                && let Err(fault) = Box::pin(self.resume(&command, &mut update)).await?
            {
                info!(device = %self.device.path, why = fault.text, "restarting a firmware push that cannot be resumed");
            }
        }
        Ok(())
    }

    async fn resume(&mut self, command: &Command, update: &mut Update) -> Reply<()> {
        let path = resource(STATE);
        let is_waiting =
            match self.requester.send_once(self.requester.message(Code::GET, &path), None).await? {
                Ok(response) => {
                    integer(&accepted!(self.requester.decode(&[path], &response)).entries, STATE)
                        == Some(DOWNLOADING)
                }
                // Anjay is busy for as long as it waits for the next block.
                Err(fault) => has_code(&fault, &[Code::SERVICE_UNAVAILABLE]),
            };
        if !is_waiting {
            return Ok(Err(invalid("the device has abandoned the transfer")));
        }
        let package =
            accepted!(self.server.fetch_package(argument(command, "url").unwrap_or_default()).await?);
        if package.digest != update.digest || update.offset >= package.bytes.len() {
            return Ok(Err(invalid("the package has changed")));
        }
        self.push(command, update, &package).await
    }

    /// Resets the device's update, and gives it the package or its URI. `entries` are the values of `/5/0`.
    async fn deliver(&mut self, command: &Command, update: &mut Update, entries: Vec<Entry>) -> Reply<()> {
        let url = accepted!(argument(command, "url").ok_or_else(|| invalid("url: missing")));
        let is_push = match argument(command, "method") {
            None => needs_push(&entries, url),
            Some(method @ ("push" | "pull")) => method == "push",
            Some(_) => return Ok(Err(invalid("method: expected push or pull"))),
        };
        if update.attempts >= ATTEMPTS_MAX {
            return Ok(Err(invalid(format!(
                "the delivery of the package was interrupted {ATTEMPTS_MAX} times"
            ))));
        }
        let package = if is_push { Some(accepted!(self.server.fetch_package(url).await?)) } else { None };
        update.stale_result = accepted!(self.clear_update(entries).await?);
        update.attempts += 1;
        update.offset = 0;
        let Some(package) = package else {
            self.enter(command, update, Stage::Requesting).await?;
            accepted!(
                self.requester
                    .write(&[Entry::new(resource(PACKAGE_URI), Value::Text(url.to_owned()))])
                    .await?
            );
            return self.enter(command, update, Stage::Delivered).await.map(Ok);
        };
        match self.push(command, update, &package).await? {
            // The stage remains, so the next step is another delivery.
            Err(fault) if has_code(&fault, &[Code::SERVICE_UNAVAILABLE, Code::INCOMPLETE]) => Ok(Ok(())),
            // The Update Result tells more than the response code.
            Err(fault) => Ok(Err(self
                .read_update()
                .await?
                .ok()
                .and_then(|entries| update.failure(&entries))
                .unwrap_or(fault))),
            Ok(()) => Ok(Ok(())),
        }
    }

    /// Pushes a package from the update's offset on.
    async fn push(&mut self, command: &Command, update: &mut Update, package: &Package) -> Reply<()> {
        // If this edge fails, no one knows the offset. Some devices would append repeated blocks to the package.
        let mut offset = std::mem::take(&mut update.offset);
        update.digest = package.digest;
        self.enter(command, update, Stage::Pushing).await?;
        self.setup.has_partial_package = true;
        self.save_setup().await?;
        let mut request = self.requester.message(Code::PUT, &resource(PACKAGE));
        request.set_number(option::CONTENT_FORMAT, OCTETS);
        // Zephyr needs one token for all blocks, also after an interruption.
        request.token =
            xxh3_64_with_seed(command.key.as_bytes(), self.record.tag ^ u64::from(update.attempts))
                .to_be_bytes()
                .to_vec()
                .into();
        request.payload = package.bytes.clone();
        let reply = self.requester.send_once(request, Some(&mut offset)).await;
        if reply.is_err() {
            update.offset = offset;
            self.save_update(command, update).await?;
        }
        accepted!(reply?);
        self.setup.has_partial_package = false;
        self.enter(command, update, Stage::Delivered).await.map(Ok)
    }

    async fn install(&mut self, command: &Command, update: &mut Update) -> Reply<()> {
        self.ensure_awake().await?;
        self.enter(command, update, Stage::Executing).await?;
        accepted!(self.requester.call(Code::POST, &resource(UPDATE)).await?);
        self.enter(command, update, Stage::Installing).await.map(Ok)
    }

    /// Discards the blocks and the result of an earlier update, and returns the Update Result that remains.
    ///
    /// Devices acknowledge some forms of the request without acting on them, so the state is read after each.
    async fn clear_update(&mut self, mut entries: Vec<Entry>) -> Reply<i64> {
        let empty_uri = |format| (format, Entry::new(resource(PACKAGE_URI), Value::Text(String::new())));
        let null_package = (Format::Opaque, Entry::new(resource(PACKAGE), Value::Opaque(vec![0])));
        let mut resets =
            vec![empty_uri(Format::Text), empty_uri(Format::Tlv), null_package, empty_uri(Format::Text)];
        // Anjay Lite keeps the blocks of an interrupted push, although it reports that it is idle. Zephyr may take the
        // null byte for a package, which the last request then discards.
        let mut is_partial = self.setup.has_partial_package;
        if is_partial {
            resets.drain(..2);
        }
        let mut outcome = None;
        for (format, entry) in resets {
            if !is_partial
                && [STATE, RESULT].iter().all(|id| integer(&entries, *id).is_none_or(|value| value == 0))
            {
                break;
            }
            let path = entry.path.clone();
            let request = accepted!(self.requester.with_values(
                self.requester.message(Code::PUT, &path),
                format,
                &path,
                &[entry]
            ));
            match self.requester.send(request).await? {
                Ok(_) => {
                    outcome = Some(Ok(()));
                    is_partial = false;
                    entries = accepted!(self.read_update().await?);
                }
                Err(fault) => outcome = outcome.or(Some(Err(fault))),
            }
        }
        let result = integer(&entries, RESULT).unwrap_or_default();
        let Fault { code, text } = match (outcome, integer(&entries, STATE).unwrap_or(IDLE)) {
            (Some(Err(fault)), state) if state != IDLE || result != 0 => fault,
            (_, IDLE) => {
                self.setup.has_partial_package = false;
                return Ok(Ok(result));
            }
            (_, state) => invalid(format!("the device remains in state {state}")),
        };
        Ok(Err(Fault { code, text: format!("failed to clear the previous firmware update: {text}") }))
    }

    /// Reads the Firmware Update object, falling back to single resources if the device rejects reading the whole
    /// instance.
    async fn read_update(&mut self) -> Reply<Vec<Entry>> {
        if let Ok(entries) = self.requester.read(&ResourcePath::of(&[5, 0])).await? {
            return Ok(Ok(entries));
        }
        let mut entries = Vec::new();
        for (id, is_needed) in [(STATE, true), (RESULT, true), (8, false), (9, false)] {
            match self.requester.read(&resource(id)).await? {
                Ok(values) => entries.extend(values),
                Err(fault) if is_needed => return Ok(Err(fault)),
                Err(_) => {}
            }
        }
        Ok(Ok(entries))
    }

    async fn firmware_version(&mut self) -> Result<String, SessionError> {
        let entries = self.requester.read(&ResourcePath::of(&[3, 0, 3])).await?.unwrap_or_default();
        Ok(objects::text(&entries, 3).unwrap_or_default().trim().to_owned())
    }

    async fn enter(
        &mut self,
        command: &Command,
        update: &mut Update,
        stage: Stage,
    ) -> Result<(), SessionError> {
        info!(device = %self.device.path, command = command.key, ?stage, "firmware update entered a stage");
        update.stage = stage;
        self.save_update(command, update).await
    }

    /// Stores the update. Aborts the session if another edge has continued it, or if it was canceled.
    async fn save_update(&mut self, command: &Command, update: &mut Update) -> Result<(), SessionError> {
        update.changed_at = now();
        let server = self.server;
        let time = Timestamp(clock::now_ms());
        let open = self.open_command(command)?;
        let write = commands::record_progress(
            &server.client,
            open,
            time,
            &update.version,
            update.results(time),
            server.results.deadline(),
        );
        let is_stored = Box::pin(write).await.map_err(|error| SessionError::Tree(error.to_string()))?;
        if is_stored { Ok(()) } else { Err(SessionError::Interrupted) }
    }
}

/// Returns the path of a resource of the Firmware Update object.
fn resource(id: u16) -> ResourcePath {
    ResourcePath::of(&[5, 0, id])
}
