//! A mock device with a small management tree. It computes its credentials independently of the server code.

use super::{Reply, Scheme};
use crate::dm::{element::Element, message::write, wbxml};
use base64::{Engine, prelude::BASE64_STANDARD};
use md5::{Digest, Md5};
use std::collections::BTreeMap;

pub(super) const XML: &str = "application/vnd.syncml.dm+xml";

pub(super) struct Device {
    pub(super) media_type: &'static str,
    /// The device's authentication scheme, its password, and the server's nonce.
    pub(super) scheme: Option<Scheme>,
    pub(super) password: &'static str,
    pub(super) nonce: String,
    /// The scheme that the device requires of the server.
    pub(super) demand: Scheme,
    pub(super) is_served: bool,
    /// Size limits for a message and for a value.
    pub(super) message_max: usize,
    pub(super) object_max: usize,
    /// True if the device aborts the session instead of running commands.
    pub(super) aborts: bool,
    /// Result of an earlier command, reported at the start of the session.
    pub(super) result: Option<&'static str>,
    pub(super) tree: BTreeMap<String, String>,
    pub(super) executed: Vec<String>,
    /// Chunks that are still to be sent, and the chunks received so far.
    pub(super) rest: Vec<Element>,
    pub(super) value: String,
    pub(super) message: u32,
    pub(super) logins: u32,
}

impl Default for Device {
    fn default() -> Device {
        let tree = [("./DevInfo/Man", "ACME"), ("./DevInfo/Mod", "M5")];
        Device {
            media_type: XML,
            scheme: None,
            password: "sesame",
            nonce: String::new(),
            demand: Scheme::Md5,
            is_served: false,
            message_max: 60_000,
            object_max: 1_000_000,
            aborts: false,
            result: None,
            tree: tree.map(|(uri, value)| (uri.to_owned(), value.to_owned())).into(),
            executed: Vec::new(),
            rest: Vec::new(),
            value: String::new(),
            message: 0,
            logins: 0,
        }
    }
}

fn md5(text: &str) -> String {
    BASE64_STANDARD.encode(Md5::digest(text))
}

/// Returns the digest of a password. A non-empty `body` must start with a colon.
fn proof(user: &str, nonce: &str, body: &str) -> String {
    md5(&format!("{}:{nonce}{body}", md5(user)))
}

fn meta(fields: &[(&str, &str)]) -> Element {
    Element::branch("Meta", fields.iter().map(|(name, text)| Element::leaf(name, text)).collect::<Vec<_>>())
}

fn value(uri: &str, data: &str) -> Element {
    let source = Element::branch("Source", [Element::leaf("LocURI", uri)]);
    Element::branch("Item", [source, Element::leaf("Data", data)])
}

fn scheme_name(scheme: Scheme) -> &'static str {
    match scheme {
        Scheme::Basic => "syncml:auth-basic",
        Scheme::Md5 => "syncml:auth-md5",
        Scheme::Hmac => "syncml:auth-MAC",
    }
}

/// Parses a message from the server.
pub(super) fn read(reply: &Reply) -> Element {
    if reply.media_type.ends_with("wbxml") {
        return wbxml::read(&reply.body).unwrap();
    }
    Element::read_xml(std::str::from_utf8(&reply.body).unwrap()).unwrap()
}

/// Returns the command names in a reply, with the code of each status.
pub(super) fn summary(reply: &Reply) -> String {
    let part = |part: &Element| match part.name.as_str() {
        "Status" => format!("{}={}", part.text("Cmd"), part.text("Data")),
        name => name.to_owned(),
    };
    let message = read(reply);
    message.at("SyncBody").unwrap().children.iter().map(part).collect::<Vec<_>>().join(" ")
}

impl Device {
    /// Returns the content of the first message.
    pub(super) fn begin(&mut self) -> Vec<Element> {
        self.logins += 1;
        let info = self.tree.iter().filter(|(uri, _)| uri.starts_with("./DevInfo"));
        let info = info.map(|(uri, data)| value(uri, data)).collect::<Vec<_>>();
        let mut parts =
            vec![Element::branch("Alert", [Element::leaf("Data", "1201")]), Element::branch("Replace", info)];
        parts.extend(self.result.map(|result| {
            let mut item = value("./FwUpdate", result);
            item.children.push(meta(&[("Type", "urn:oma:mo:oma-fumo:1.0")]));
            Element::branch("Alert", [Element::leaf("Data", "1226"), Element::leaf("Correlator", "c7"), item])
        }));
        parts.push(Element::leaf("Final", ""));
        parts
    }

    /// Returns true if the device has given up.
    pub(super) fn is_done(&self) -> bool {
        self.logins > 2
    }

    /// Returns a message and its HMAC.
    pub(super) fn write(&mut self, mut parts: Vec<Element>) -> (Vec<u8>, Option<String>) {
        self.message += 1;
        for (number, part) in parts.iter_mut().enumerate().filter(|(_, part)| part.name != "Final") {
            part.children.insert(0, Element::leaf("CmdID", (number + 1).to_string()));
        }
        let user = format!("gw1:{}", self.password);
        let place = |name, uri| Element::branch(name, [Element::leaf("LocURI", uri)]);
        let mut header = vec![
            Element::leaf("VerProto", "DM/1.2"),
            Element::leaf("SessionID", "1"),
            Element::leaf("MsgID", self.message.to_string()),
            place("Target", "http://banyan/dm"),
            place("Source", "gw1"),
            meta(&[
                ("MaxMsgSize", &self.message_max.to_string()),
                ("MaxObjSize", &self.object_max.to_string()),
            ]),
        ];
        let data = match self.scheme {
            Some(Scheme::Basic) => Some(BASE64_STANDARD.encode(&user)),
            Some(Scheme::Md5) => Some(proof(&user, &self.nonce, "")),
            _ => None,
        };
        header.extend(data.map(|data| {
            let scheme = meta(&[("Type", scheme_name(self.scheme.unwrap()))]);
            Element::branch("Cred", [scheme, Element::leaf("Data", data)])
        }));
        let parts = [Element::branch("SyncHdr", header), Element::branch("SyncBody", parts)];
        let body = write(self.media_type, &Element::branch("SyncML", parts));
        let hmac = (self.scheme == Some(Scheme::Hmac)).then(|| {
            let hash = BASE64_STANDARD.encode(Md5::digest(&body));
            format!("algorithm=MD5, username=\"gw1\", mac={}", proof(&user, &self.nonce, &format!(":{hash}")))
        });
        (body, hmac)
    }

    /// Returns true if the server's credentials are valid.
    fn is_proved(&self, reply: &Reply, header: &Element) -> bool {
        let nonce = format!("nonce {}", self.message - 1);
        let user = "banyan:letmein";
        let given = header.text("Cred/Data");
        match self.demand {
            Scheme::Basic => given == BASE64_STANDARD.encode(user),
            Scheme::Md5 => given == proof(user, &nonce, ""),
            Scheme::Hmac => {
                let hash = BASE64_STANDARD.encode(Md5::digest(&reply.body));
                let mac = proof(user, &nonce, &format!(":{hash}"));
                reply.hmac.as_ref().is_some_and(|hmac| hmac.ends_with(&format!(", mac={mac}")))
            }
        }
    }

    /// Runs the server's commands and returns the content of the next message.
    pub(super) fn answer(&mut self, reply: &Reply) -> Vec<Element> {
        let message = read(reply);
        let header = message.at("SyncHdr").unwrap();
        let body = message.at("SyncBody").unwrap();
        let login = &body.children[0];
        if let Some(nonce) = login.at("Chal/Meta/NextNonce") {
            self.nonce = String::from_utf8(BASE64_STANDARD.decode(&nonce.content).unwrap()).unwrap();
            assert_eq!(self.nonce.len(), 24);
        }
        let status = |part: &Element, code: &str, more: Vec<Element>| {
            let reference = [
                Element::leaf("MsgRef", header.text("MsgID")),
                Element::leaf(
                    "CmdRef",
                    if part.name == "SyncHdr" { "0".to_owned() } else { part.text("CmdID") },
                ),
                Element::leaf("Cmd", &part.name),
            ];
            Element::branch("Status", [&reference[..], &more, &[Element::leaf("Data", code)]].concat())
        };
        if matches!(login.text("Data").as_str(), "401" | "407") {
            let name = login.text("Chal/Meta/Type");
            self.scheme = [Scheme::Md5, Scheme::Hmac].into_iter().find(|scheme| scheme_name(*scheme) == name);
            // The server has not been challenged yet, so it has not failed to authenticate either.
            return [vec![status(header, "407", Vec::new())], self.begin()].concat();
        }
        let is_checked = !self.is_served || self.demand == Scheme::Hmac;
        assert!(is_checked || header.at("Cred").is_none(), "once is enough");
        let is_accepted = !is_checked || self.is_proved(reply, header);
        self.is_served |= is_accepted;

        let code = match self.demand {
            _ if !is_accepted => "401",
            Scheme::Hmac => "200",
            _ => "212",
        };
        let nonce = BASE64_STANDARD.encode(format!("nonce {}", self.message));
        let challenge = meta(&[("Type", scheme_name(self.demand)), ("NextNonce", &nonce)]);
        let challenge = is_checked.then(|| Element::branch("Chal", [challenge]));
        let mut parts = vec![status(header, code, challenge.into_iter().collect())];
        if self.aborts && is_accepted {
            let abort = Element::branch("Alert", [Element::leaf("Data", "1223")]);
            return [parts, vec![abort, Element::leaf("Final", "")]].concat();
        }
        for part in body.children.iter().filter(|part| !matches!(part.name.as_str(), "Status" | "Final")) {
            let code = if is_accepted { self.run(part, &header.text("MsgID")) } else { "401" };
            parts.push(status(part, code, Vec::new()));
        }
        // A large value is sent in separate messages.
        parts.extend((!self.rest.is_empty()).then(|| self.rest.remove(0)));
        if self.rest.is_empty() && self.value.is_empty() {
            parts.push(Element::leaf("Final", ""));
        }
        parts
    }

    fn run(&mut self, part: &Element, message: &str) -> &'static str {
        let uri = part.text("Item/Target/LocURI");
        let data = part.at("Item/Data");
        let has_more = part.at("Item/MoreData").is_some();
        match part.name.as_str() {
            "Get" => {
                let Some(found) = self.tree.get(&uri) else { return "404" };
                let all: Vec<char> = found.chars().collect();
                let chunks: Vec<String> = all.chunks(5_000).map(|chunk| chunk.iter().collect()).collect();
                for (number, chunk) in chunks.iter().enumerate() {
                    let mut item = value(&uri, chunk);
                    if number == 0 && chunks.len() > 1 {
                        item.children.push(meta(&[("Size", &found.len().to_string())]));
                    }
                    item.children.extend((number + 1 < chunks.len()).then(|| Element::leaf("MoreData", "")));
                    let reference =
                        [Element::leaf("MsgRef", message), Element::leaf("CmdRef", part.text("CmdID")), item];
                    self.rest.push(Element::branch("Results", reference));
                }
                "200"
            }
            "Replace" => {
                let Some(old) = self.tree.get_mut(&uri) else { return "404" };
                self.value.push_str(std::str::from_utf8(&data.unwrap().content).unwrap());
                if has_more {
                    return "213";
                }
                *old = std::mem::take(&mut self.value);
                "200"
            }
            "Exec" if uri == "./Locked" => "425",
            "Exec" => {
                self.executed.push(format!("{uri} {}", part.text("Correlator")));
                "202"
            }
            _ => "200",
        }
    }
}
