//! A gateway as a managed device, which maintains its own management objects below `scls/mgmtObjs` (docs/gateway-operations.md).
//!
//! The objects describe the gateway. If `management_program` is set, they also include commands, which that executable
//! runs with the cmdType and the command's arguments on its command line. A command is marked STARTED in the tree
//! before the process starts, and is never started twice. If the gateway stops in between, the outcome is inferred from
//! the restart or from the new version.

use banyan_member::{clock, request::RequestRouter};
use banyan_model::{
    Body, Entity, Method, Operation, Path, Representation, RequestPrimitive, ResourceType, StatusCode,
    Timestamp, Value, command_values,
    primitive::Conditions,
    query::{DEVICE_INFO, OpenCommand},
    value::Struct,
};
use banyan_program::machine;
use std::{
    fs,
    path::PathBuf,
    process::{Output, Stdio},
    time::{Duration, Instant},
};
use tokio::{process::Command, time::sleep};

/// Polling interval for commands.
const COMMAND_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the description is rewritten if it has changed.
const DESCRIBE_INTERVAL: Duration = Duration::from_secs(3_600);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of characters in a result that quotes the last line of the executable's standard error.
const LINE_MAX: usize = 256;
/// The name of the management objects' accessRight, and of the group that holds it.
const RIGHT: &str = "management";
/// Names and cmdTypes of the predefined commands.
const COMMANDS: [(&str, &str); 3] = [("reboot", "REBOOT"), ("reset", "RESET"), ("download", "DOWNLOAD")];
const SENT_TIME: &str = "sentTime";
const SOFTWARE: &str = "softwareVersion";

/// The device management task of a gateway.
pub struct ManagedGateway {
    /// The local tree.
    pub desk: RequestRouter,
    /// SCL-ID.
    pub scl_id: String,
    /// sclBase of the NSCL, which may manage the gateway.
    pub nscl_base: String,
    /// The executable that runs the commands. Without one, the gateway offers no commands.
    pub program: Option<PathBuf>,
}

impl ManagedGateway {
    /// Runs until the future is dropped.
    pub async fn run(self) {
        let mut described: Option<Instant> = None;
        loop {
            if described.is_none_or(|at| at.elapsed() >= DESCRIBE_INTERVAL) {
                match self.describe().await {
                    Ok(()) => described = Some(Instant::now()),
                    Err(why) => {
                        tracing::debug!(why, "failed to write the gateway's management objects; will retry")
                    }
                }
            }
            if described.is_some()
                && let Some(program) = &self.program
                && self.execute(program).await
            {
                // The command may have installed new software.
                described = None;
            }
            sleep(COMMAND_POLL_INTERVAL).await;
        }
    }

    /// Writes the management objects that describe this gateway.
    async fn describe(&self) -> Result<(), String> {
        let right = Path::scl_base().child("accessRights").child(RIGHT);
        if self.ask(Method::Retrieve, &right, Body::None).await? == Body::None {
            self.create(&right, access_right(&self.create_managers().await?)).await?;
        }
        let mut objects = vec![
            (DEVICE_INFO, described(ResourceType::EtsiDeviceInfo, &facts(&self.scl_id))),
            ("memory", memory()),
        ];
        if self.program.is_some() {
            objects.extend(COMMANDS.map(|(name, cmd_type)| {
                let command = described(
                    ResourceType::MgmtCmd,
                    &[("cmdType", cmd_type.to_owned()), ("execEnable", "execEnable".to_owned())],
                );
                (name, command)
            }));
        }
        for (name, mut object) in objects {
            let path = mgmt_objs().child(name);
            if object.resource_type != ResourceType::MgmtCmd {
                object.set("moID", Value::Text(format!("urn:banyan:{name}")));
            }
            object.set("accessRightID", Value::Text(self.address(&right)?));
            self.create(&path, object).await?;
        }
        Ok(())
    }

    /// Creates the group of the entities that may manage the gateway, and returns its address. As a group's member, the
    /// NSCL stands only for itself. As a holder, it would include every application and device that is registered there.
    async fn create_managers(&self) -> Result<String, String> {
        let path = Path::scl_base().child("groups").child(RIGHT);
        let mut group = Representation::new(ResourceType::Group);
        group.set("memberType", Value::Text("MIXED".to_owned()));
        group.set("members", Value::List(Vec::new()));
        self.create(&path, group).await?;
        // A request would look the member up at the NSCL, which may be unreachable.
        let members = Operation::UpdateAttribute {
            path: path.clone(),
            attribute: "members",
            value: Value::List(vec![self.nscl_base.clone()]),
            conditions: Conditions::default(),
        };
        match self.desk.operate_own(&path, members).await.map(|response| response.status) {
            Some(StatusCode::Ok) => self.address(&path),
            status => Err(format!("{path}: failed to set the members: {status:?}")),
        }
    }

    /// Creates a resource, or updates a description that has changed.
    async fn create(&self, path: &Path, mut stated: Representation) -> Result<(), String> {
        let current = self.ask(Method::Retrieve, path, Body::None).await?;
        let (method, target) = match current {
            Body::Representation(current) => {
                let is_same = |(name, value): &(&'static str, Value)| current.get(name) == Some(value);
                let is_object = ResourceType::MgmtObj.name() == current.resource_type.def().specialises;
                if !is_object || stated.attributes.iter().all(is_same) {
                    return Ok(());
                }
                stated.remove("moID");
                if let Some(right) = current.get("accessRightID") {
                    stated.set("accessRightID", right.clone());
                }
                (Method::Update, path.clone())
            }
            _ => {
                stated.set("id", Value::Text(path.name().unwrap_or_default().to_owned()));
                (Method::Create, path.parent().unwrap_or_default())
            }
        };
        self.ask(method, &target, Body::Representation(stated)).await.map(drop)
    }

    async fn ask(&self, method: Method, target: &Path, body: Body) -> Result<Body, String> {
        let entity = Entity(self.desk.scl().ok_or("the local resource tree is not ready")?.base);
        let request = RequestPrimitive { body, ..RequestPrimitive::new(method, target.clone(), entity) };
        let response =
            self.desk.call(&self.address(target)?, request, Instant::now() + REQUEST_TIMEOUT).await;
        match response.status {
            StatusCode::Ok | StatusCode::Created => Ok(response.body),
            StatusCode::NotFound if method == Method::Retrieve => Ok(Body::None),
            status => Err(format!("{target}: {status:?} {}", response.info)),
        }
    }

    fn address(&self, path: &Path) -> Result<String, String> {
        Ok(self.desk.scl().ok_or("the local resource tree is not ready")?.address(path))
    }

    /// Executes the oldest pending command. Returns true if there was one.
    async fn execute(&self, program: &PathBuf) -> bool {
        let Some(state) = self.desk.own_commands(&mgmt_objs()) else { return false };
        let Some(mut command) = state.commands.into_iter().next() else { return false };
        let results: Vec<(String, String)> = command_values::pairs(command.representation.get("execResult"))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let result = |name: &str| results.iter().find(|(known, _)| known == name).map(|(_, value)| value);
        let end = match result(SENT_TIME) {
            // The gateway has restarted since the command was started.
            Some(_) => end_after_restart(&command.cmd_type, result(SOFTWARE).map_or("", String::as_str)),
            None if command.representation.text("execStatus") == Some("CANCELLING") => {
                Err(("9001".to_owned(), "cancelled before execution started".to_owned()))
            }
            None => {
                let now = Timestamp(clock::now().0 / 1_000 * 1_000).to_string();
                let started = vec![(SENT_TIME, now), (SOFTWARE, version().to_owned())];
                if !self.write(&mut command, "STARTED", started).await {
                    return false;
                }
                tracing::info!(command = %command.path, "executing management command");
                let mut words = vec![command.cmd_type.clone()];
                let arguments = command_values::pairs(command.representation.get("execReqArgs"));
                words.extend(arguments.map(|(name, value)| format!("{name}={}", value.trim())));
                // The process gets no input, and may outlive the gateway that it updates.
                let output = Command::new(program).args(words).stdin(Stdio::null()).output().await;
                end_of(output)
            }
        };
        let (code, text) = end.err().unwrap_or_else(|| ("0".to_owned(), String::new()));
        tracing::info!(command = %command.path, code, text, "management command finished");
        self.write(&mut command, "FINISHED", vec![("faultCode", code), ("faultString", text)]).await
    }

    /// Writes the status of a command. Returns false if the write fails, for example because the command changed before
    /// it was started.
    async fn write(&self, command: &mut OpenCommand, status: &str, results: Vec<(&str, String)>) -> bool {
        let results = results.into_iter().map(|(name, value)| (name.to_owned(), value));
        let mut representation = Representation::new(ResourceType::ExecInstance);
        representation.set("execStatus", Value::Text(status.to_owned()));
        representation.set("execResult", command_values::results(results));
        let path = command.path.clone();
        // Only the STARTED write is conditional, because a command that was canceled after it started still finishes.
        let if_match = if status == "STARTED" { vec![command.etag.clone()] } else { Vec::new() };
        let conditions = Conditions { if_match, ..Conditions::default() };
        let operation = Operation::Update { path: path.clone(), representation, conditions };
        let response = self.desk.operate_own(&path, operation).await;
        response.is_some_and(|response| response.status == StatusCode::Ok)
    }
}

fn mgmt_objs() -> Path {
    Path::scl_base().child("scls").child("mgmtObjs")
}

fn version() -> &'static str {
    env!("CARGO_PKG_VERSION")
}

/// Returns the outcome of a command that was running when the gateway stopped. The error is a fault code and a message.
fn end_after_restart(cmd_type: &str, version_before: &str) -> Result<(), (String, String)> {
    let has_restarted = matches!(cmd_type, "REBOOT" | "RESET");
    if has_restarted || version_before != version() {
        return Ok(());
    }
    Err(("9002".to_owned(), "outcome unknown: the gateway stopped during execution".to_owned()))
}

/// Returns the outcome that the process reports: its exit status, and the last line that it wrote to standard error.
fn end_of(output: std::io::Result<Output>) -> Result<(), (String, String)> {
    match output {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => {
            let text = String::from_utf8_lossy(&output.stderr);
            let line = text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
            Err(("9002".to_owned(), format!("{}: {line}", output.status).chars().take(LINE_MAX).collect()))
        }
        Err(error) => Err(("9002".to_owned(), format!("failed to start the program: {error}"))),
    }
}

fn described(resource_type: ResourceType, attributes: &[(&'static str, String)]) -> Representation {
    let mut representation = Representation::new(resource_type);
    for (name, value) in attributes.iter().filter(|(_, value)| !value.is_empty()) {
        representation.set(name, Value::Text(value.clone()));
    }
    representation
}

/// Returns the machine's device information. A board without a BIOS reports its model in the device tree.
fn facts(scl_id: &str) -> [(&'static str, String); 6] {
    let read = |file: &str| {
        let text = fs::read_to_string(file).unwrap_or_default();
        text.trim_matches(['\0', '\n', ' ']).to_owned()
    };
    let system = read("/etc/os-release");
    let system = system.lines().find_map(|line| line.strip_prefix("PRETTY_NAME=")).unwrap_or_default();
    let model = Some(read("/sys/class/dmi/id/product_name")).filter(|model| !model.is_empty());
    [
        ("deviceLabel", scl_id.to_owned()),
        ("manufacturer", read("/sys/class/dmi/id/sys_vendor")),
        ("model", model.unwrap_or_else(|| read("/sys/firmware/devicetree/base/model"))),
        ("deviceType", "gateway".to_owned()),
        ("firmwareVersion", system.trim_matches('"').to_owned()),
        ("softwareVersion", version().to_owned()),
    ]
}

/// Returns the machine's total memory in kilobytes. Free memory changes constantly, so it is omitted.
fn memory() -> Representation {
    let mut memory = Representation::new(ResourceType::EtsiMemory);
    if let Ok(total) = i64::try_from(machine::memory_bytes() >> 10) {
        memory.set("ramTotal", Value::Long(total));
    }
    memory
}

/// Returns an accessRight that grants its holder all permissions.
fn access_right(holder: &str) -> Representation {
    let list = |name, field: &'static str, texts: &[&str]| {
        let fields = texts.iter().map(|text| (field, Value::Text((*text).to_owned()))).collect();
        Value::Struct(Struct { name, fields })
    };
    let permissions = || {
        let flags = ["READ", "WRITE", "DELETE", "CREATE", "DISCOVER"];
        let holders = vec![("holderRefs", list("HolderRefListType", "holderRef", &[holder]))];
        let permission = vec![
            ("id", Value::Text("nscl".to_owned())),
            ("permissionFlags", list("PermissionFlagListType", "flag", &flags)),
            ("permissionHolders", Value::Struct(Struct { name: "PermissionHolderType", fields: holders })),
        ];
        let permission = Value::Struct(Struct { name: "PermissionType", fields: permission });
        Value::Struct(Struct { name: "PermissionListType", fields: vec![("permission", permission)] })
    };
    let mut right = Representation::new(ResourceType::AccessRight);
    right.set("permissions", permissions());
    right.set("selfPermissions", permissions());
    right
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_completes_the_command_that_caused_it() {
        assert_eq!(end_after_restart("REBOOT", version()), Ok(()));
        assert_eq!(end_after_restart("DOWNLOAD", "0.0.1"), Ok(()), "the version has changed");
        assert!(end_after_restart("DOWNLOAD", version()).is_err());
    }

    #[test]
    fn total_memory_is_reported() {
        assert!(memory().long("ramTotal").is_some_and(|kilobytes| kilobytes > 0));
    }
}
