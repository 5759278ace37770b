//! The mgmtCmds that the edge creates for a managed device.

use crate::campaign::attempt;
use banyan_model::{Representation, ResourceType, Scl, Value};

/// Commands that are created once for every device: name and `cmdType`.
pub const COMMON: [(&str, &str); 4] =
    [("reboot", "REBOOT"), ("reset", "RESET"), ("download", "DOWNLOAD"), ("changeSoftware", "CHANGEDUSTATE")];
/// The names and types of the commands that only LwM2M devices have. ETSI M2M has no types for them. Without a resource,
/// `execute` triggers a registration update. The others have a type that release 0.3.0 rejects for these devices.
pub const LWM2M: [(&str, &str); 9] = [
    ("execute", "SCHEDULEINFORM"),
    ("read", "UPLOAD"),
    ("discover", "UPLOAD"),
    ("observe", "UPLOAD"),
    ("cancel", "UPLOAD"),
    ("attributes", "UPLOAD"),
    ("write", "UPLOAD"),
    ("create", "UPLOAD"),
    ("delete", "UPLOAD"),
];
/// The commands that a TR-069 device gets when `banyan ctl` or a campaign first runs them, because most devices never need them.
pub const TR069: [(&str, &str); 2] = [("read", "UPLOAD"), ("upload", "UPLOAD")];

/// Maximum size of a command's result.
pub const RESULT_BYTES_MAX: usize = 48 << 10;

/// Returns true if devices get a command with this name without an operator's help.
pub fn is_built_in(name: &str) -> bool {
    COMMON.iter().chain(&LWM2M).chain(&TR069).any(|(known, _)| *known == name)
}

/// Returns the mgmtCmd with this name from a list of commands, for the device with this name.
pub fn resource(commands: &[(&str, &str)], name: &str, scl: &Scl, device: &str) -> Option<Representation> {
    let (_, cmd_type) = commands.iter().find(|(known, _)| *known == name)?;
    let mut command = Representation::new(ResourceType::MgmtCmd);
    command.set("id", Value::Text(name.to_owned()));
    command.set("cmdType", Value::Text((*cmd_type).to_owned()));
    command.set("execEnable", Value::Text(scl.address(&attempt::command(device, name).child("execEnable"))));
    Some(command)
}
