//! Messages from a device, and the responses to them.
//!
//! A response has the same version and ID as the device's message.

use super::request::envelope;
use crate::{
    common::{DeviceId, Fault},
    document::{DocumentError, Element},
};

/// A device's message, with the header fields that the response echoes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Envelope {
    /// The header element `ID`; may be empty.
    pub id: String,
    /// The protocol version, as the last digit of its namespace.
    pub version: char,
    /// The message.
    pub message: Message,
}

/// A message from a device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// Starts a session.
    Inform(Inform),
    /// GetParameterNamesResponse: the names.
    Names(Vec<String>),
    /// GetParameterValuesResponse.
    Values(Vec<Parameter>),
    /// The response to a command or a change.
    Done(DeviceResponse),
    /// The device failed to execute a request.
    Fault(Fault),
    /// The completion of a command that outlasted its session.
    Complete(Completion),
    /// Any other message, by its name.
    Other(String),
}

/// The first message of a session.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Inform {
    /// The device.
    pub device: DeviceId,
    /// Reasons for the session.
    pub events: Vec<Event>,
    /// Parameters that the device reports unsolicited.
    pub parameters: Vec<Parameter>,
}

/// A reason for a session.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Event {
    /// The event code, such as `0 BOOTSTRAP` or `M Reboot`.
    pub code: String,
    /// The key of the command that caused the event; may be empty.
    pub key: String,
}

/// A parameter of the device's data model.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Parameter {
    /// The full name.
    pub name: String,
    /// The value, as the device formats it.
    pub value: String,
    /// The XML Schema type that the device reports; may be empty.
    pub kind: String,
}

/// The response to a command or a change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeviceResponse {
    /// True if the device has only started the command; a [`Completion`] or a reboot follows.
    pub is_begun: bool,
    /// The start time, as the device formats it.
    pub start: String,
    /// The completion time.
    pub complete: String,
    /// Instance number of the added object.
    pub instance: String,
    /// Keys of the commands whose transfers are in progress.
    pub transfers: Vec<String>,
}

/// The completion of a command that outlasted its session.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Completion {
    /// The message name, which the response echoes.
    pub name: String,
    /// The command's key; may be empty.
    pub key: String,
    /// `None` if the command succeeded.
    pub fault: Option<Fault>,
    /// The start time, as the device formats it.
    pub start: String,
    /// The completion time.
    pub complete: String,
}

/// Error from parsing a message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReadError {
    /// The XML document is invalid.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The document is not a CWMP message.
    #[error("expected a SOAP envelope with a message in its body")]
    Envelope,
}

impl Envelope {
    /// Reads a message.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn read(text: &str) -> Result<Envelope, ReadError> {
        let envelope = Element::read(text)?;
        let body =
            envelope.child("Body").filter(|_| envelope.name == "Envelope").ok_or(ReadError::Envelope)?;
        let message = body.children.first().ok_or(ReadError::Envelope)?;
        let id = envelope.child("Header").map_or("", |header| header.text_of("ID")).to_owned();
        Ok(Envelope { id, version: version(text), message: Message::read(message) })
    }
}

/// Returns the protocol version. Versions 1.3 and 1.4 use the namespace of 1.2.
fn version(text: &str) -> char {
    let digit = text.split_once("dslforum-org:cwmp-1-").and_then(|(_, rest)| rest.chars().next());
    match digit {
        Some(digit @ ('0' | '1')) => digit,
        Some(_) => '2',
        None => '0',
    }
}

/// Returns true if a message is an Inform whose `RetryCount` says that the previous session has failed.
pub(super) fn is_retry(text: &str) -> bool {
    let count = |envelope: Element| {
        envelope.child("Body")?.child("Inform")?.text_of("RetryCount").parse::<u32>().ok()
    };
    Element::read(text).ok().and_then(count).is_some_and(|count| count > 0)
}

impl Message {
    fn read(message: &Element) -> Message {
        let structs = |list: &'static str, entry: &'static str| {
            let list = message.child(list).into_iter();
            list.flat_map(move |list| list.children_named(entry))
        };
        let field = |name: &str| message.text_of(name).to_owned();
        let values = || {
            let list = structs("ParameterList", "ParameterValueStruct");
            let parameter = |entry: &Element| Parameter {
                name: entry.text_of("Name").to_owned(),
                value: entry.text_of("Value").to_owned(),
                kind: entry.child("Value").map_or(String::new(), |value| value.kind.clone()),
            };
            list.map(parameter).collect()
        };
        match message.name.as_str() {
            "Inform" => {
                let device = message.child("DeviceId").cloned().unwrap_or_default();
                let of_device = |name: &str| device.text_of(name).to_owned();
                let event = |event: &Element| Event {
                    code: event.text_of("EventCode").to_owned(),
                    key: event.text_of("CommandKey").to_owned(),
                };
                Message::Inform(Inform {
                    device: DeviceId {
                        manufacturer: of_device("Manufacturer"),
                        oui: of_device("OUI"),
                        product_class: of_device("ProductClass"),
                        serial_number: of_device("SerialNumber"),
                    },
                    events: structs("Event", "EventStruct").map(event).collect(),
                    parameters: values(),
                })
            }
            "GetParameterNamesResponse" => {
                let names = structs("ParameterList", "ParameterInfoStruct");
                Message::Names(names.map(|entry| entry.text_of("Name").to_owned()).collect())
            }
            "GetParameterValuesResponse" => Message::Values(values()),
            "Fault" => Message::Fault(Fault::of_soap(message)),
            "TransferComplete" => Message::Complete(Completion {
                name: message.name.clone(),
                key: field("CommandKey"),
                fault: message.child("FaultStruct").and_then(Fault::of_result),
                start: field("StartTime"),
                complete: field("CompleteTime"),
            }),
            "DUStateChangeComplete" => Message::Complete(Completion::of_software(message)),
            name if name.ends_with("Response") => Message::Done(DeviceResponse {
                is_begun: field("Status") != "0",
                start: field("StartTime"),
                complete: field("CompleteTime"),
                instance: field("InstanceNumber"),
                transfers: structs("TransferList", "AllQueuedTransferStruct")
                    .map(|transfer| transfer.text_of("CommandKey").to_owned())
                    .collect(),
            }),
            other => Message::Other(other.to_owned()),
        }
    }
}

impl Completion {
    /// Parses a DUStateChangeComplete. The command has failed if any of its operations failed.
    fn of_software(message: &Element) -> Completion {
        // Some devices wrap each result in its own element.
        let results: Vec<&Element> = message
            .children_named("Results")
            .flat_map(|result| match result.child("OpResultStruct") {
                Some(_) => result.children_named("OpResultStruct").collect(),
                None => vec![result],
            })
            .collect();
        let last = results.last().copied().cloned().unwrap_or_default();
        Completion {
            name: message.name.clone(),
            key: message.text_of("CommandKey").to_owned(),
            fault: results.iter().find_map(|result| Fault::of_result(result.child("Fault")?)),
            start: last.text_of("StartTime").to_owned(),
            complete: last.text_of("CompleteTime").to_owned(),
        }
    }
}

impl Fault {
    /// Parses the fault in a result; `None` if its code indicates success.
    fn of_result(fault: &Element) -> Option<Fault> {
        let code = fault.text_of("FaultCode");
        let text = fault.text_of("FaultString").to_owned();
        (!matches!(code, "" | "0")).then(|| Fault { code: code.to_owned(), text })
    }

    fn of_soap(message: &Element) -> Fault {
        let fault = message.child("detail").and_then(|detail| detail.child("Fault"));
        let fault = fault.cloned().unwrap_or_default();
        let mut text = fault.text_of("FaultString").to_owned();
        for wrong in fault.children_named("SetParameterValuesFault") {
            let [name, code, why] =
                ["ParameterName", "FaultCode", "FaultString"].map(|part| wrong.text_of(part));
            text.push_str(&format!("; {name}: {code} {why}"));
        }
        Fault { code: fault.text_of("FaultCode").to_owned(), text }
    }
}

impl Envelope {
    /// Returns the response to a device's request. An unknown request also gets a response named after it, because the
    /// device waits for one.
    pub(super) fn answer(&self) -> String {
        let (name, content) = match &self.message {
            Message::Inform(_) => ("Inform", "<MaxEnvelopes>1</MaxEnvelopes>"),
            Message::Other(name) if name == "GetRPCMethods" => (
                "GetRPCMethods",
                "<MethodList soap-enc:arrayType=\"xsd:string[4]\"><string>Inform</string><string>GetRPCMethods</string>\
                 <string>TransferComplete</string><string>DUStateChangeComplete</string></MethodList>",
            ),
            Message::Other(name) if name == "Kicked" => ("Kicked", "<NextURL></NextURL>"),
            Message::Other(name) | Message::Complete(Completion { name, .. }) => (name.as_str(), ""),
            _ => ("", ""),
        };
        envelope(&self.id, self.version, &format!("{name}Response"), content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_whatever_its_prefixes() {
        // As CwmpClient writes it, with fewer parameters.
        let text = "<?xml version='1.0' encoding='UTF-8'?>\n<soap-env:Envelope xmlns:cwmp=\"urn:dslforum-org:cwmp-1-2\">\
            <soap-env:Header><cwmp:ID> 7 </cwmp:ID></soap-env:Header><soap-env:Body><cwmp:Inform><DeviceId>\
            <Manufacturer>ACME</Manufacturer><OUI>00D09E</OUI><ProductClass>Box</ProductClass><SerialNumber>S1</SerialNumber>\
            </DeviceId><Event><EventStruct><EventCode>0 BOOTSTRAP</EventCode><CommandKey/></EventStruct></Event><ParameterList>\
            <ParameterValueStruct><Name> Device.DeviceInfo.SoftwareVersion </Name><Value xsi:type=\"xsd:string\">1.2</Value>\
            </ParameterValueStruct><ParameterValueStruct><Name>Device.RootDataModelVersion</Name></ParameterValueStruct>\
            </ParameterList></cwmp:Inform></soap-env:Body></soap-env:Envelope>";
        let Envelope { id, version, message } = Envelope::read(text).unwrap();
        assert_eq!((id.as_str(), version), ("7", '2'));
        let Message::Inform(Inform { device, events, parameters }) = message else { panic!("{message:?}") };
        assert_eq!((device.manufacturer.as_str(), device.serial_number.as_str()), ("ACME", "S1"));
        assert_eq!(events, [Event { code: "0 BOOTSTRAP".to_owned(), key: String::new() }]);
        let parameter = |name: &str, value: &str, kind: &str| Parameter {
            name: format!("Device.{name}"),
            value: value.to_owned(),
            kind: kind.to_owned(),
        };
        let software = parameter("DeviceInfo.SoftwareVersion", "1.2", "string");
        assert_eq!(parameters, [software, parameter("RootDataModelVersion", "", "")]);
    }

    #[test]
    fn a_fault_names_every_parameter_that_was_wrong() {
        let wrong = |name: &str, code: &str| {
            format!(
                "<SetParameterValuesFault><ParameterName>{name}</ParameterName><FaultCode>{code}</FaultCode>\
                 <FaultString>no</FaultString></SetParameterValuesFault>"
            )
        };
        let text = format!(
            "<Envelope><Body><Fault><faultcode>Client</faultcode><detail><Fault><FaultCode>9003</FaultCode>\
             <FaultString>Invalid arguments</FaultString>{}{}</Fault></detail></Fault></Body></Envelope>",
            wrong("Device.A", "9008"),
            wrong("Device.B", "9007")
        );
        let fault = Fault {
            code: "9003".to_owned(),
            text: "Invalid arguments; Device.A: 9008 no; Device.B: 9007 no".to_owned(),
        };
        assert_eq!(Envelope::read(&text).unwrap().message, Message::Fault(fault));
    }

    #[test]
    fn a_software_change_reports_the_first_fault_of_its_operations() {
        let result = |code: &str| {
            format!(
                "<UUID>u</UUID><Fault><FaultCode>{code}</FaultCode><FaultString>full</FaultString></Fault>"
            )
        };
        let bare = format!("<Results>{}</Results><Results>{}</Results>", result("0"), result("9027"));
        let wrapped = format!("<Results><OpResultStruct>{}</OpResultStruct></Results>", result("9027"));
        for results in [bare, wrapped] {
            let text = format!(
                "<Envelope><Body><DUStateChangeComplete>{results}<CommandKey>k</CommandKey></DUStateChangeComplete>\
                 </Body></Envelope>"
            );
            let Message::Complete(completion) = Envelope::read(&text).unwrap().message else {
                panic!("{text}")
            };
            assert_eq!((completion.key.as_str(), completion.fault.unwrap().code.as_str()), ("k", "9027"));
        }
    }

    #[test]
    fn a_response_has_the_name_the_id_and_the_version_of_the_message() {
        for (name, answer) in [("TransferComplete", "TransferCompleteResponse"), ("Kicked", "KickedResponse")]
        {
            let text = format!(
                "<e:Envelope xmlns:c=\"urn:dslforum-org:cwmp-1-0\"><e:Header><c:ID>a&amp;b</c:ID></e:Header>\
                <e:Body><c:{name}/></e:Body></e:Envelope>"
            );
            let answered = Envelope::read(&text).unwrap().answer();
            assert!(answered.starts_with("<soap-env:Envelope"), "no XML declaration: {answered}");
            assert!(answered.contains("cwmp-1-0") && answered.contains(">a&amp;b</cwmp:ID>"), "{answered}");
            assert_eq!(Element::read(&answered).unwrap().child("Body").unwrap().children[0].name, answer);
        }
        for wrong in ["<a/>", "<Envelope/>", "<Envelope><Body/></Envelope>", "no XML"] {
            assert!(Envelope::read(wrong).is_err(), "{wrong}");
        }
    }
}
