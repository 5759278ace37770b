//! Records the messages of a session for `banyan ctl device trace`.
//!
//! Passwords are redacted, because the messages are printed to a terminal.

use banyan_management::edit;
use banyan_model::query::ParameterChange;
use banyan_registry::masking::{MASK, SecretMask};
use std::fmt::Write;

/// Maximum size of a trace, in bytes. Later messages are dropped.
const TRACE_BYTES_MAX: usize = 1 << 20;

/// The messages of a session, and the change numbers of the requests that wait for them.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub(crate) change_numbers: Vec<u64>,
    pub(crate) messages: String,
}

impl Trace {
    /// Removes the trace requests from `changes`, and returns a trace for them.
    pub(crate) fn take(changes: &mut Vec<ParameterChange>) -> Trace {
        let (traced, others) = std::mem::take(changes).into_iter().partition(|change| change.is_traced);
        *changes = others;
        let traced: Vec<ParameterChange> = traced;
        Trace { change_numbers: traced.iter().map(|change| change.number).collect(), messages: String::new() }
    }

    /// Masks the secret values in XML messages. A session learns them only after its first messages, and may fail to.
    pub(crate) fn without(self, secrets: Option<&SecretMask>) -> Trace {
        let messages = match secrets {
            Some(secrets) => secrets.apply(&without_passwords(&self.messages, |name| secrets.hides(name))),
            None => "(withheld, because the session did not learn which values are secret; trace the device again)\n".to_owned(),
        };
        Trace { messages, ..self }
    }

    pub(crate) fn add_received(&mut self, message: &str) {
        self.add("device", message);
    }

    pub(crate) fn add_sent(&mut self, message: &str) {
        self.add("edge", message);
    }

    fn add(&mut self, from: &str, message: &str) {
        if self.change_numbers.is_empty() || self.messages.len() > TRACE_BYTES_MAX {
            return;
        }
        let message = match message.trim() {
            "" => "(nothing)".to_owned(),
            message => without_passwords(message, edit::is_secret),
        };
        let _ = writeln!(self.messages, "--- {from}\n{message}");
    }
}

/// Redacts a message: hides the content of password elements and the values of the parameters that `has_secret` selects.
fn without_passwords(message: &str, has_secret: impl Fn(&str) -> bool) -> String {
    let mut output = String::with_capacity(message.len());
    let mut is_secret = false;
    // Each part is a tag and the text after it.
    for part in message.split_inclusive('<').flat_map(|part| part.split_inclusive('>')) {
        let is_tag = part.ends_with('>');
        let text = part.strip_suffix('<').unwrap_or(part);
        if is_tag {
            let name = text.trim_end_matches(['>', '/']).split(' ').next().unwrap_or_default();
            let local = name.rsplit([':', '/']).next().unwrap_or_default();
            is_secret = match (name.starts_with('/'), local) {
                (false, "Password" | "Cred") => true,
                // The value follows the name of a parameter or node.
                (false, "Value" | "Data") | (true, "Name" | "LocURI" | "Target" | "Source") => is_secret,
                (_, "Meta" | "Format" | "Type") => is_secret,
                _ => false,
            };
            output.push_str(part);
        } else if is_secret && !text.trim().is_empty() {
            output.push_str(MASK);
            output.push_str(&part[text.len()..]);
        } else {
            is_secret |= has_secret(text.trim());
            output.push_str(part);
        }
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_registry::{secret_values::explicit, values::value};

    #[test]
    fn a_trace_has_no_passwords() {
        let value = |name: &str, value: &str| {
            format!("<P><Name>Device.{name}</Name><Value xsi:type=\"xsd:string\">{value}</Value></P>")
        };
        let message = [
            value("ManagementServer.Password", "one"),
            value("WiFi.SSID", "home"),
            "<c:Download><Username>u</Username><Password>two</Password><FileSize>0</FileSize></c:Download>"
                .to_owned(),
            "<Cred><Meta><Type>syncml:auth-basic</Type></Meta><Data>three</Data></Cred><Data>1201</Data>"
                .to_owned(),
        ]
        .concat();
        let output = without_passwords(&message, edit::is_secret);
        for secret in ["one", "two", "three"] {
            assert!(!output.contains(&format!(">{secret}<")), "{output}");
        }
        for text in ["home", ">u<", ">0<", "Device.ManagementServer.Password", "xsd:string", ">1201<"] {
            assert!(output.contains(text), "{text}: {output}");
        }
        assert_eq!(output.matches(MASK).count(), 4, "{output}");
    }

    #[test]
    fn a_secret_value_is_masked_by_its_name_and_wherever_it_is_quoted() {
        let mut trace = Trace { change_numbers: vec![1], messages: String::new() };
        trace.add_received(
            "<Item><Source><LocURI>./APN/Code</LocURI></Source><Data>earlier</Data></Item><Data>200</Data>",
        );
        trace.add_received("<FaultString>bad r&amp;d-horse</FaultString>");
        let secrets = SecretMask::of([explicit(value("./APN/Code", "r&d-horse"))].iter());
        let expected = "--- device\n<Item><Source><LocURI>./APN/Code</LocURI></Source><Data>***</Data></Item><Data>200</Data>\n\
                        --- device\n<FaultString>bad ***</FaultString>\n";
        assert_eq!(trace.without(Some(&secrets)).messages, expected);
    }
}
