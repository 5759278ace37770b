//! The mgmtCmds that the edge creates for a managed device.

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

/// Returns true if devices get a command with this name at their first contact.
pub fn is_built_in(name: &str) -> bool {
    COMMON.iter().chain(&LWM2M).any(|(known, _)| *known == name)
}
