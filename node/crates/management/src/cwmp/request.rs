//! The server's messages. They never start with an XML declaration, which makes some devices abort the session.

use super::message::Parameter;
use crate::common::{Command, CommandKind};
use quick_xml::escape::partial_escape;
use std::fmt::Write;

/// Writes a message with `content` in its element.
pub(super) fn envelope(id: &str, version: char, name: &str, content: &str) -> String {
    let mut text = format!(
        "<soap-env:Envelope xmlns:soap-env=\"http://schemas.xmlsoap.org/soap/envelope/\" \
         xmlns:soap-enc=\"http://schemas.xmlsoap.org/soap/encoding/\" xmlns:xsd=\"http://www.w3.org/2001/XMLSchema\" \
         xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xmlns:cwmp=\"urn:dslforum-org:cwmp-1-{version}\">"
    );
    if !id.is_empty() {
        let id = partial_escape(id);
        let _ = write!(
            text,
            "<soap-env:Header><cwmp:ID soap-env:mustUnderstand=\"1\">{id}</cwmp:ID></soap-env:Header>"
        );
    }
    let _ = write!(
        text,
        "<soap-env:Body><cwmp:{name}>{content}</cwmp:{name}></soap-env:Body></soap-env:Envelope>"
    );
    text
}

/// A sequence of text elements.
#[derive(Default)]
struct Content(String);

impl Content {
    fn with(mut self, name: &str, value: &str) -> Content {
        let _ = write!(self.0, "<{name}>{}</{name}>", partial_escape(value));
        self
    }

    /// Adds one element per argument, named after the capitalized argument. A missing argument becomes an empty
    /// element.
    fn with_arguments(self, command: &Command, names: &[&str]) -> Content {
        names.iter().fold(self, |content, name| content.with(&element(name), command.argument(name)))
    }

    /// Like `with_arguments`, but omits missing arguments, for elements that the schema allows to be absent but not
    /// empty.
    fn with_nonempty_arguments(self, command: &Command, names: &[&str]) -> Content {
        let nonempty_names: Vec<&str> =
            names.iter().copied().filter(|name| !command.argument(name).is_empty()).collect();
        self.with_arguments(command, &nonempty_names)
    }
}

/// Returns the element name for an argument: `fileType` becomes `FileType`, and `url` becomes `URL`.
fn element(argument: &str) -> String {
    match argument {
        "url" | "uuid" => argument.to_uppercase(),
        _ => argument[..1].to_uppercase() + &argument[1..],
    }
}

/// Requests the names directly below a path, which ends with a dot.
pub(super) fn get_names(version: char, path: &str) -> String {
    let content = Content::default().with("ParameterPath", path).with("NextLevel", "1");
    envelope("names", version, "GetParameterNames", &content.0)
}

/// Requests parameter values.
pub(super) fn get_values(version: char, names: &[String]) -> String {
    let all = names.iter().fold(Content::default(), |all, name| all.with("string", name)).0;
    let content =
        format!("<ParameterNames soap-enc:arrayType=\"xsd:string[{}]\">{all}</ParameterNames>", names.len());
    envelope("values", version, "GetParameterValues", &content)
}

/// Sets values atomically.
pub(super) fn set_values(version: char, parameters: &[Parameter]) -> String {
    let mut content =
        format!("<ParameterList soap-enc:arrayType=\"cwmp:ParameterValueStruct[{}]\">", parameters.len());
    for Parameter { name, value, kind } in parameters {
        let name = partial_escape(name);
        let value = partial_escape(value);
        let kind = type_name(kind);
        let _ = write!(
            content,
            "<ParameterValueStruct><Name>{name}</Name><Value xsi:type=\"{kind}\">{value}</Value></ParameterValueStruct>"
        );
    }
    content.push_str("</ParameterList><ParameterKey></ParameterKey>");
    envelope("set", version, "SetParameterValues", &content)
}

/// Returns a type name with its prefix. `base64` is a SOAP type; XML Schema calls it `base64Binary`.
fn type_name(kind: &str) -> String {
    let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    match kind {
        "base64" => "soap-enc:base64".to_owned(),
        kind if kind.starts_with(|c: char| c.is_ascii_alphabetic()) && kind.chars().all(is_name) => {
            format!("xsd:{kind}")
        }
        _ => "xsd:string".to_owned(),
    }
}

/// Enables active notification, so that the device opens a session as soon as one of these parameters changes.
pub(super) fn notify(version: char, names: &[String]) -> String {
    let mut content =
        format!("<ParameterList soap-enc:arrayType=\"cwmp:SetParameterAttributesStruct[{}]\">", names.len());
    for name in names {
        let name = partial_escape(name);
        let _ = write!(
            content,
            "<SetParameterAttributesStruct><Name>{name}</Name><NotificationChange>1</NotificationChange><Notification>2</Notification>\
             <AccessListChange>0</AccessListChange><AccessList soap-enc:arrayType=\"xsd:string[0]\"></AccessList>\
             </SetParameterAttributesStruct>"
        );
    }
    content.push_str("</ParameterList>");
    envelope("attributes", version, "SetParameterAttributes", &content)
}

/// Adds an object to a table, whose path ends with a dot.
pub(super) fn add_object(version: char, place: &str) -> String {
    edit(version, "AddObject", place)
}

/// Deletes an object.
pub(super) fn delete_object(version: char, object: &str) -> String {
    edit(version, "DeleteObject", object)
}

fn edit(version: char, name: &str, object: &str) -> String {
    let content = Content::default().with("ObjectName", object).with("ParameterKey", "");
    envelope("edit", version, name, &content.0)
}

/// Requests the list of transfers in progress.
pub(super) fn get_transfers(version: char) -> String {
    envelope("transfers", version, "GetAllQueuedTransfers", "")
}

/// Cancels a transfer.
pub(super) fn cancel(version: char, command: &Command) -> String {
    let content = Content::default().with("CommandKey", &command.key);
    envelope(&command.key, version, "CancelTransfer", &content.0)
}

/// Returns the RPC that executes a command.
pub(super) fn order(version: char, command: &Command) -> String {
    let keyed = || Content::default().with("CommandKey", &command.key);
    let file = ["fileType", "url", "username", "password"];
    let (name, content) = match command.kind {
        CommandKind::Reboot => ("Reboot", keyed()),
        CommandKind::Reset => ("FactoryReset", Content::default()),
        CommandKind::Download => {
            let more = ["fileSize", "targetFileName", "delaySeconds", "successURL", "failureURL"];
            ("Download", keyed().with_arguments(command, &file).with_arguments(command, &more))
        }
        CommandKind::Upload => {
            ("Upload", keyed().with_arguments(command, &file).with_arguments(command, &["delaySeconds"]))
        }
        CommandKind::ScheduleDownload => {
            let more = ["fileSize", "targetFileName"];
            let mut content = keyed().with_arguments(command, &file).with_arguments(command, &more);
            content.0.push_str(&windows(command));
            ("ScheduleDownload", content)
        }
        CommandKind::ScheduleInform => {
            let content = Content::default().with_arguments(command, &["delaySeconds"]);
            ("ScheduleInform", content.with("CommandKey", &command.key))
        }
        CommandKind::ChangeSoftware => {
            let mut content = Content(operation(command));
            content = content.with("CommandKey", &command.key);
            ("ChangeDUState", content)
        }
    };
    envelope(&command.key, version, name, &content.0)
}

/// Returns a list with a single time window, in seconds from now.
fn windows(command: &Command) -> String {
    let window = Content::default().with_arguments(command, &["windowStart", "windowEnd", "windowMode"]);
    let window = window.with("UserMessage", "").with("MaxRetries", "0").0;
    format!(
        "<TimeWindowList soap-enc:arrayType=\"cwmp:TimeWindowStruct[1]\"><TimeWindowStruct>{window}</TimeWindowStruct>\
         </TimeWindowList>"
    )
}

/// Returns a single software operation, with the elements of its type in schema order.
fn operation(command: &Command) -> String {
    let (kind, arguments): (_, &[&str]) = match command.argument("operation") {
        "Install" => ("InstallOpStruct", &["url", "uuid", "username", "password", "executionEnvRef"]),
        "Update" => ("UpdateOpStruct", &["uuid", "version", "url", "username", "password"]),
        _ => ("UninstallOpStruct", &["uuid", "version", "executionEnvRef"]),
    };
    let operation = Content::default().with_nonempty_arguments(command, arguments).0;
    format!("<Operations xsi:type=\"cwmp:{kind}\">{operation}</Operations>")
}
