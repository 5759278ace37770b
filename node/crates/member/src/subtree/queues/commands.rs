//! Access to the commands for managed devices, for device sessions and for waking devices.

use crate::subtree::{ShardError, ShardHandle, handle::Inner};
use banyan_model::{
    Body, Execution, Operation, Path, Refusal, Representation, RequestId, RequestPrimitive, ResourceType,
    StatusCode, Value,
    admit::Admission,
    execute,
    index::Term,
    primitive::Conditions,
    query::{self, DeviceAction, DeviceState, ParameterChange, REPORTS},
    record::Resource,
    tree::Tree,
    validate,
    value::Element,
};
use banyan_registry::values;
use std::{borrow::Cow, collections::BTreeSet, mem, time::Instant};
use tokio::sync::watch;

/// Maximum number of individually tracked commands. Above this limit, all commands are checked.
const COMMANDS_MAX: usize = 16_384;

/// Commands that applied entries have queued for their devices.
#[derive(Default)]
pub(crate) struct WaitingCommands {
    paths: BTreeSet<Path>,
    /// True if any command may be pending.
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
    /// Returns the state in the tree that a session needs for the device that owns this collection of management
    /// objects.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn device(&self, mgmt_objs: &Path) -> Result<DeviceState, ShardError> {
        let scl = &self.inner.scl;
        self.inner.read_at(mgmt_objs, |view| query::device(&Tree::new(view, scl), mgmt_objs))
    }

    /// Returns the change that an authorized request causes in a managed device, or the error with which the tree would
    /// reject the request.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn parameter_changes(
        &self,
        request: &RequestPrimitive,
        admission: &Admission,
        stored: &Resource,
    ) -> Result<Result<Option<ParameterChange>, Refusal>, ShardError> {
        let Inner { scl, config, .. } = &*self.inner;
        self.inner.read_at(&stored.path, |view| {
            let change = query::parameter_changes(&Tree::new(view, scl), &assumed(stored, request), request)?;
            if change.is_none() {
                return Ok(Ok(None));
            }
            let at = self.inner.signals.stamp();
            let id = RequestId::default();
            let command = validate::command(view, scl, &config.policy, at, id, request.clone(), admission)?;
            Ok(command.map(|_| change))
        })
    }

    /// Returns the error with which the tree would currently reject an authorized write.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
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

    /// Returns the execInstance that an EXECUTE of the SCL itself would create, or the error with which the tree would reject it.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub(crate) async fn new_instance(
        &self,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> Result<Result<Representation, Refusal>, ShardError> {
        let admission = match self.admit(&request, deadline).await? {
            Ok((admission, _)) => admission,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let Inner { scl, config, signals, .. } = &*self.inner;
        let command = self.inner.read_at(&request.target.clone(), |view| {
            validate::command(
                view,
                scl,
                &config.policy,
                signals.stamp(),
                RequestId::default(),
                request,
                &admission,
            )
        })?;
        Ok(command.and_then(|command| match command.operation {
            Operation::Execute(Execution::Command { representation, .. }) => Ok(representation),
            _ => Err(Refusal::new(StatusCode::MethodNotAllowed, "the resource is not a mgmtCmd")),
        }))
    }

    /// Returns true if a resource created in this collection has values that would not be sent to its managed device.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub(crate) fn would_ignore_values(
        &self,
        collection: &Path,
        new: &Representation,
    ) -> Result<bool, ShardError> {
        let scl = &self.inner.scl;
        self.inner.read_at(collection, |view| Tree::new(view, scl).would_ignore_values(collection, new))
    }

    /// Returns the resources of a managed device that have a copy of the device's accessRightID.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub(crate) fn copies_of_device_right(&self, device: &Path) -> Result<Vec<Resource>, ShardError> {
        let scl = &self.inner.scl;
        self.inner.read_at(device, |view| Tree::new(view, scl).copies_of_device_right(device))
    }

    /// Returns the work that a managed device must do for an action, or `None` if there is no such device.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn device_action(&self, action: &Path) -> Result<Option<DeviceAction>, ShardError> {
        let scl = &self.inner.scl;
        self.inner.read_at(action, |view| query::device_action(&Tree::new(view, scl), action))
    }

    /// Writes an action's outcome to the resource that reports it, unless that resource now reports another action.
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
        let Some(mut representation) = ended else { return Ok(()) };
        // A device does not report a change that the server has made.
        if is_success && representation.resource_type == ResourceType::CapabilityInstance {
            representation.set("attached", Value::Bool(action.ends_with("/devCapEnable")));
        }
        let path = reporting.clone();
        let conditions = Conditions::default();
        self.operate(Operation::Update { path, representation, conditions }).await.map(drop)
    }

    /// Requests a wake-up of the device that owns this management object or command.
    pub fn wake_device(&self, below: &Path) {
        self.inner.signals.command_waits(below.clone());
    }

    /// Returns a receiver that changes when a command may be pending for its device. Concurrent changes are coalesced.
    pub fn command_changes(&self) -> watch::Receiver<u64> {
        self.inner.signals.command_changes()
    }

    /// Returns the commands signaled since the last call, or all commands after this replica has become the leader.
    pub fn take_commands(&self) -> PendingCommands {
        let WaitingCommands { paths, all } = mem::take(&mut *self.inner.signals.commands().lock());
        if all { PendingCommands::All } else { PendingCommands::Some(paths.into_iter().collect()) }
    }

    /// Returns resources of a type in this shard, at most `max`, and the start of the next page if there are more. Does not
    /// wake the shard.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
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
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn found(&self, search_string: &str, max: usize) -> Result<Vec<Path>, ShardError> {
        Ok(self.indexed(Term::SearchString(search_string), None, max)?.0)
    }
}

/// Returns a mirror of a device's object with only the parameters that an update need not send if it repeats them.
///
/// The device may have changed a value since the mirror was read, so every parameter that a client has picked is sent. A client that
/// returns the whole resource has not picked its unchanged parameters, and some of them are usually read-only.
fn assumed<'a>(stored: &'a Resource, request: &RequestPrimitive) -> Cow<'a, Resource> {
    let Body::Representation(wanted) = &request.body else { return Cow::Borrowed(stored) };
    let shown = || stored.representation.elements().iter().filter(|element| element.namespace != REPORTS);
    let repeated = |shown: &Element| wanted.elements().iter().find(|element| element.name == shown.name);
    let is_whole = shown().all(|shown| repeated(shown).is_some());
    let has_other_purpose = wanted.attributes.len() > 1
        || shown().any(|shown| repeated(shown).is_some_and(|element| element.text != shown.text));
    if is_whole && has_other_purpose {
        return Cow::Borrowed(stored);
    }
    // A password is shown as empty, whatever its value.
    let children =
        shown().filter(|shown| shown.text.is_empty() && values::is_secret(&shown.name)).cloned().collect();
    let mut assumed = stored.clone();
    assumed.representation.set("##other", Value::Any(Element { children, ..Element::default() }));
    Cow::Owned(assumed)
}
