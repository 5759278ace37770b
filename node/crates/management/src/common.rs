//! The identities, commands and faults of devices, in all protocols.

/// The identity of a device, as it states it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct DeviceId {
    pub manufacturer: String,
    pub oui: String,
    pub product_class: String,
    pub serial_number: String,
}

/// A failure, in the words of the device.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Fault {
    /// The code of CWMP, not that of SOAP.
    pub code: String,
    /// Its text, with all parameters that it names.
    pub text: String,
}

/// A command of an application, as the tree stores it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Command {
    /// Its name, by which the device reports its end.
    pub key: String,
    /// The order to the device.
    pub kind: CommandKind,
    /// Names and values.
    pub arguments: Vec<(String, String)>,
    /// `None`: it waits to be sent.
    pub send_record: Option<SendRecord>,
    /// True if its issuer has cancelled it.
    pub is_cancelled: bool,
}

/// The record of a command that was sent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SendRecord {
    /// Seconds since 1970.
    pub at: u64,
    /// The device's software then.
    pub software: String,
}

/// An order to a device: `cmdType` of a mgmtCmd.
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

/// The end of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandEnd {
    /// Its name.
    pub key: String,
    /// `None` if it succeeded.
    pub fault: Option<Fault>,
    /// Further results by name.
    pub results: Vec<(&'static str, String)>,
}
