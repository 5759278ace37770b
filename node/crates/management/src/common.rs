//! Device identities, commands and faults, shared by all protocols.

/// The identity that a device claims.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct DeviceId {
    pub manufacturer: String,
    pub oui: String,
    pub product_class: String,
    pub serial_number: String,
}

/// A failure, as the device reports it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Fault {
    /// The CWMP fault code, not the SOAP one.
    pub code: String,
    /// The fault text, including all parameters that the fault names.
    pub text: String,
}

/// An application's command, as stored in the tree.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Command {
    /// The command's name, which the device cites when it reports completion.
    pub key: String,
    /// The operation to execute.
    pub kind: CommandKind,
    /// Names and values.
    pub arguments: Vec<(String, String)>,
    /// `None` if the command has not been sent yet.
    pub send_record: Option<SendRecord>,
    /// True if the issuer has canceled the command.
    pub is_cancelled: bool,
}

/// The record of a command that was sent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SendRecord {
    /// Unix time in seconds.
    pub at: u64,
    /// The device's software version at that time.
    pub software: String,
}

/// The operation of a command: the `cmdType` of a mgmtCmd.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum CommandKind {
    Reboot,
    Reset,
    Download,
    Upload,
    ScheduleDownload,
    ScheduleInform,
    ChangeSoftware,
}

/// The result of a finished command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandEnd {
    /// The command's name.
    pub key: String,
    /// `None` if the command succeeded.
    pub fault: Option<Fault>,
    /// Additional results, by name.
    pub results: Vec<(&'static str, String)>,
}
