//! SOAP messages: parses the edge's messages, and writes the device's messages with its quirks.

use std::fmt::Write;

use roxmltree::{Document, Node};

use super::data_model::{Kind, Parameter};
use super::quirks::Quirks;

const SOAP: &str = "http://schemas.xmlsoap.org/soap/envelope/";
const SCHEMA: &str = "http://www.w3.org/2001/XMLSchema";
const CWMP: &str = "urn:dslforum-org:cwmp-1-";

/// Fault codes.
pub(super) mod code {
    pub(in super::super) const UNKNOWN_METHOD: u16 = 9000;
    pub(in super::super) const TOO_MANY: u16 = 9002;
    pub(in super::super) const INVALID_ARGUMENTS: u16 = 9003;
    pub(in super::super) const INVALID_NAME: u16 = 9005;
    pub(in super::super) const INVALID_TYPE: u16 = 9006;
    pub(in super::super) const INVALID_VALUE: u16 = 9007;
    pub(in super::super) const NOT_WRITABLE: u16 = 9008;
    pub(in super::super) const DOWNLOAD_FAILED: u16 = 9010;
    pub(in super::super) const UPLOAD_FAILED: u16 = 9011;
    pub(in super::super) const WRONG_LOGIN: u16 = 9012;
    pub(in super::super) const UNKNOWN_PROTOCOL: u16 = 9013;
    pub(in super::super) const NO_FILE_SERVER: u16 = 9015;
    pub(in super::super) const NO_FILE: u16 = 9016;
    pub(in super::super) const NO_SUCH_TRANSFER: u16 = 9021;
    pub(in super::super) const UNKNOWN_UNIT: u16 = 9028;
}

fn fault_text(code: u16) -> &'static str {
    match code {
        0 => "",
        code::UNKNOWN_METHOD => "method not supported",
        code::INVALID_ARGUMENTS => "invalid arguments",
        code::INVALID_NAME => "invalid parameter name",
        code::INVALID_TYPE => "invalid parameter type",
        code::INVALID_VALUE => "invalid parameter value",
        code::NOT_WRITABLE => "parameter is not writable",
        code::NO_SUCH_TRANSFER => "transfer cannot be cancelled",
        code::DOWNLOAD_FAILED..=code::NO_FILE => "transfer failed",
        _ => "request failed",
    }
}

/// A message from the edge.
pub(super) struct Message<'a> {
    pub(super) id: &'a str,
    pub(super) name: &'a str,
    /// The element in the body, with the arguments as its children.
    pub(super) element: Node<'a, 'a>,
}

impl<'a> Message<'a> {
    /// Reads a message as strictly as the schemas allow.
    ///
    /// # Errors
    /// A description of the invalid part.
    pub(super) fn read(document: &'a Document<'a>) -> Result<Message<'a>, &'static str> {
        let envelope = document.root_element();
        if !envelope.has_tag_name((SOAP, "Envelope")) {
            return Err("the root element is not a SOAP envelope");
        }
        let part = |name: &str| envelope.children().find(|child| child.has_tag_name((SOAP, name)));
        let body = part("Body").ok_or("there is no SOAP body")?;
        let element = body.first_element_child().ok_or("the SOAP body is empty")?;
        let namespace = element.tag_name().namespace().unwrap_or_default();
        if namespace != SOAP && !namespace.starts_with(CWMP) {
            return Err("the message is not in a CWMP namespace");
        }
        let id = part("Header").map_or("", |header| text(header, "ID"));
        Ok(Message { id, name: element.tag_name().name(), element })
    }
}

/// Returns the first child with this local name.
pub(super) fn child<'a>(element: Node<'a, 'a>, name: &str) -> Option<Node<'a, 'a>> {
    element.children().find(|child| child.is_element() && child.tag_name().name() == name)
}

/// Returns the text of the first child with this local name; empty if there is none.
pub(super) fn text<'a>(element: Node<'a, 'a>, name: &str) -> &'a str {
    child(element, name).and_then(|child| child.text()).unwrap_or_default()
}

/// Returns the local name of an element's declared type; empty for a type that XML Schema does not define.
pub(super) fn kind<'a>(element: Node<'a, 'a>) -> &'a str {
    let name = element.attributes().find(|attribute| attribute.name() == "type");
    let name = name.map_or("", |name| name.value());
    let (prefix, name) = name.split_once(':').unwrap_or(("", name));
    let is_of_schema = element.lookup_namespace_uri(Some(prefix)) == Some(SCHEMA);
    // Only SOAP encoding has a type named `base64`; XML Schema calls it `base64Binary`.
    if is_of_schema && name == "base64" { "" } else { name }
}

/// Escapes the characters that XML reserves.
pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// A fault response to an RPC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Fault {
    pub(super) code: u16,
    /// The parameters that cannot be set, each with its own code.
    pub(super) parameters: Vec<(String, u16)>,
}

impl Quirks {
    /// Writes a message.
    pub(super) fn message(self, id: &str, name: &str, content: &str) -> String {
        let (soap, cwmp) = self.prefixes();
        let namespaces = if self.no_namespaces {
            String::new()
        } else {
            format!(
                " xmlns:{soap}=\"{SOAP}\" xmlns:soap-enc=\"http://schemas.xmlsoap.org/soap/encoding/\" \
                 xmlns:xsd=\"http://www.w3.org/2001/XMLSchema\" \
                 xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xmlns:{cwmp}=\"{CWMP}2\""
            )
        };
        let header = if self.no_id {
            String::new()
        } else {
            let id = self.key(id);
            format!("<{soap}:Header><{cwmp}:ID {soap}:mustUnderstand=\"1\">{id}</{cwmp}:ID></{soap}:Header>")
        };
        let prefix = if name == "Fault" { soap } else { cwmp };
        format!(
            "<{soap}:Envelope{namespaces}>{header}<{soap}:Body><{prefix}:{name}>{content}</{prefix}:{name}>\
             </{soap}:Body></{soap}:Envelope>"
        )
    }

    fn prefixes(self) -> (&'static str, &'static str) {
        if self.odd_prefixes { ("SOAP-ENV.1", "c_w-mp") } else { ("soap-env", "cwmp") }
    }

    /// Writes a name, key or id.
    pub(super) fn key(self, text: &str) -> String {
        if self.spaces_in_keys { format!(" {} ", escape(text)) } else { escape(text) }
    }

    /// Writes a ParameterValueStruct.
    pub(super) fn value(self, name: &str, parameter: &Parameter) -> String {
        let Parameter { value, kind, .. } = parameter;
        let value = match (kind, value.as_str()) {
            // The server may set it, but never read it.
            _ if name.ends_with("Password") => String::new(),
            (Kind::Boolean, value) => self.boolean(matches!(value, "1" | "true")).to_owned(),
            (Kind::Text, value) if self.control_characters => format!("{}\u{1}", escape(value)),
            (_, value) => escape(value),
        };
        let kind = if self.nameless_types { "" } else { kind.name() };
        let value = match value.is_empty() && self.no_empty_values {
            true => String::new(),
            false if kind == "base64" => format!("<Value xsi:type=\"soap-enc:base64\">{value}</Value>"),
            false => format!("<Value xsi:type=\"xsd:{kind}\">{value}</Value>"),
        };
        format!("<ParameterValueStruct><Name>{}</Name>{value}</ParameterValueStruct>", self.key(name))
    }

    /// Writes a boolean.
    pub(super) fn boolean(self, value: bool) -> &'static str {
        match (self.numeric_booleans, value) {
            (true, true) => "1",
            (true, false) => "0",
            (false, true) => "true",
            (false, false) => "false",
        }
    }

    /// Writes the content of a SOAP fault.
    pub(super) fn fault(self, fault: &Fault) -> String {
        let (_, cwmp) = self.prefixes();
        let mut parameters = String::new();
        for (name, code) in &fault.parameters {
            let _ = write!(
                parameters,
                "<SetParameterValuesFault><ParameterName>{}</ParameterName>{}</SetParameterValuesFault>",
                self.key(name),
                fault_fields(*code)
            );
        }
        format!(
            "<faultcode>Client</faultcode><faultstring>CWMP fault</faultstring><detail><{cwmp}:Fault>{}{parameters}\
             </{cwmp}:Fault></detail>",
            fault_fields(fault.code)
        )
    }
}

/// Writes the code and text of a fault; code 0: no fault.
pub(super) fn fault_fields(code: u16) -> String {
    format!("<FaultCode>{code}</FaultCode><FaultString>{}</FaultString>", fault_text(code))
}

/// Writes an array.
pub(super) fn array(name: &str, kind: &str, items: &[String]) -> String {
    format!("<{name} soap-enc:arrayType=\"{kind}[{}]\">{}</{name}>", items.len(), items.concat())
}
