//! Commands for managed devices, as the sessions with devices and the wake-up need them.

use crate::subtree::{ShardError, ShardHandle, handle::Inner};
use banyan_model::{
    Operation, Path, Refusal, Representation, RequestId, RequestPrimitive, ResourceType,
    admit::Admission,
    execute,
    index::Term,
    primitive::Conditions,
    query::{self, DeviceAction, DeviceState, ParameterChange},
    record::Resource,
    tree::Tree,
    validate,
};
use std::{collections::BTreeSet, mem};
use tokio::sync::watch;

/// Maximum number of individually remembered commands; beyond it all commands are checked.
const COMMANDS_MAX: usize = 16_384;

/// Commands that an applied entry has left to their devices.
#[derive(Default)]
pub(crate) struct WaitingCommands {
    paths: BTreeSet<Path>,
    /// True if any command may wait.
    all: bool,
}

impl WaitingCommands {
    pub(crate) fn add(&mut self, command: Path) {
        if !self.all {
            self.paths.insert(command);
        }
        if self.paths.len() > COMMANDS_MAX {
            self.add_all();
        }
    }

    pub(crate) fn add_all(&mut self) {
        *self = WaitingCommands { paths: BTreeSet::new(), all: true };
    }
}

/// The commands to check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PendingCommands {
    /// These execInstances.
    Some(Vec<Path>),
    /// Every execInstance of the shard.
    All,
}

impl ShardHandle {
    /// Returns the tree's part of a session with the device that has this collection of management objects.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn device(&self, mgmt_objs: &Path) -> Result<DeviceState, ShardError> {
        let scl = &self.inner.scl;
        self.inner.read_at(mgmt_objs, |view| query::device(&Tree::new(view, scl), mgmt_objs))
    }

    /// Returns the change that an authorised request causes in a managed device, or the refusal that the request would meet in
    /// the tree.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn parameter_changes(
        &self,
        request: &RequestPrimitive,
        admission: &Admission,
        stored: &Resource,
    ) -> Result<Result<Option<ParameterChange>, Refusal>, ShardError> {
        let Inner { scl, config, .. } = &*self.inner;
        self.inner.read_at(&stored.path, |view| {
            let change = query::parameter_changes(&Tree::new(view, scl), stored, request)?;
            if change.is_none() {
                return Ok(Ok(None));
            }
            let at = self.inner.signals.stamp();
            let id = RequestId::default();
            let command = validate::command(view, scl, &config.policy, at, id, request.clone(), admission)?;
            Ok(command.map(|_| change))
        })
    }

    /// Returns the refusal that an authorised write would meet in the tree now.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub(crate) fn refusal_of(
        &self,
        request: &RequestPrimitive,
        admission: &Admission,
    ) -> Result<Option<Refusal>, ShardError> {
        let Inner { scl, config, signals, .. } = &*self.inner;
        self.inner.read_at(&request.target, |view| {
            let at = signals.stamp();
            let id = RequestId::default();
            Ok(validate::command(view, scl, &config.policy, at, id, request.clone(), admission)?.err())
        })
    }

    /// Returns true if a resource that is created in this collection has values that its managed device would not get.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub(crate) fn would_ignore_values(
        &self,
        collection: &Path,
        new: &Representation,
    ) -> Result<bool, ShardError> {
        let scl = &self.inner.scl;
        self.inner.read_at(collection, |view| Tree::new(view, scl).would_ignore_values(collection, new))
    }

    /// Returns the resources of a managed device whose accessRightID repeats that of the device.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub(crate) fn copies_of_device_right(&self, device: &Path) -> Result<Vec<Resource>, ShardError> {
        let scl = &self.inner.scl;
        self.inner.read_at(device, |view| Tree::new(view, scl).copies_of_device_right(device))
    }

    /// Returns what a managed device has to do for an action; `None` if there is no such device.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn device_action(&self, action: &Path) -> Result<Option<DeviceAction>, ShardError> {
        let scl = &self.inner.scl;
        self.inner.read_at(action, |view| query::device_action(&Tree::new(view, scl), action))
    }

    /// Writes the end of an action into the resource that reports it, unless that reports another one by now.
    ///
    /// # Errors
    /// [`ShardError`].
    pub async fn report_action(
        &self,
        reporting: &Path,
        action: &str,
        is_success: bool,
    ) -> Result<(), ShardError> {
        let Some(stored) = self.resource(reporting)? else { return Ok(()) };
        let ended = execute::action_ended(&stored.representation, action, is_success);
        let Some(representation) = ended else { return Ok(()) };
        let path = reporting.clone();
        let conditions = Conditions::default();
        self.operate(Operation::Update { path, representation, conditions }).await.map(drop)
    }

    /// Has the device woken to which this management object or command belongs.
    pub fn wake_device(&self, below: &Path) {
        self.inner.signals.command_waits(below.clone());
    }

    /// Changes when a command may wait for its device; simultaneous changes are combined.
    pub fn command_changes(&self) -> watch::Receiver<u64> {
        self.inner.signals.command_changes()
    }

    /// Returns the commands signalled since the last call; after a new leadership, all.
    pub fn take_commands(&self) -> PendingCommands {
        let WaitingCommands { paths, all } = mem::take(&mut *self.inner.signals.commands().lock());
        if all { PendingCommands::All } else { PendingCommands::Some(paths.into_iter().collect()) }
    }

    /// Returns resources of a type in this shard, at most `max`, and the start of the next page if there are more. Does not
    /// wake the shard.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn resources_of(
        &self,
        resource_type: ResourceType,
        after: Option<&[u8]>,
        max: usize,
    ) -> Result<(Vec<Path>, Option<Vec<u8>>), ShardError> {
        self.indexed(Term::Type(resource_type), after, max)
    }

    /// Returns the resources of this shard with a searchString, at most `max`. Does not wake the shard.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn found(&self, search_string: &str, max: usize) -> Result<Vec<Path>, ShardError> {
        Ok(self.indexed(Term::SearchString(search_string), None, max)?.0)
    }
}
