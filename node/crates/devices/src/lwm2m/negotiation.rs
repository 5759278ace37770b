//! The operations that carry values (LwM2M 1.2 Transport 6.4). Each tries one content format after another, until the
//! device accepts one.

use super::requester::{Reply, Requester, accepted, has_code, invalid, message, printable};
use banyan_coap::protocol::{Code, Message, option};
use banyan_management::{
    common::Fault,
    lwm2m::{self, Decoded, Entry, Format, ResourcePath, Value},
};
use bytes::Bytes;
use std::slice;

/// The codes with which devices reject a format.
const WRONG_FORMAT: [Code; 4] =
    [Code::NOT_ACCEPTABLE, Code::UNSUPPORTED_FORMAT, Code::BAD_OPTION, Code::new(5, 1)];
/// SenML comes first for reads, because only it has the times of buffered values.
const READ_FORMATS: [Option<Format>; 3] = [Some(Format::SenmlCbor), Some(Format::SenmlJson), None];
/// TLV comes first for writes, because nearly every device accepts it.
const WRITE_FORMATS: [Format; 5] =
    [Format::Tlv, Format::SenmlCbor, Format::SenmlJson, Format::Lwm2mCbor, Format::Json];

/// The token of an observation, and the value of the Observe option.
pub(super) type Observe = (Bytes, u32);

impl Requester<'_> {
    /// Reads a path, and returns the values that are valid.
    pub(super) async fn read(&mut self, path: &ResourcePath) -> Reply<Vec<Entry>> {
        Ok(self.read_all(slice::from_ref(path)).await?.map(|decoded| decoded.entries))
    }

    /// Sends a Read, or a Read-Composite for several paths.
    pub(super) async fn read_all(&mut self, paths: &[ResourcePath]) -> Reply<Decoded> {
        Ok(self.get(paths, None).await?.and_then(|response| self.decode(paths, &response)))
    }

    /// Sends a read, which may also start or cancel an observation.
    pub(super) async fn get(&mut self, paths: &[ResourcePath], observe: Option<Observe>) -> Reply<Message> {
        let usual: &[Option<Format>] = match paths {
            // The device then responds with text, which is readable without a definition.
            [path] if self.is_version_1_0 && path.ids().len() >= 3 => &[None],
            [_] if self.is_version_1_0 => &[Some(Format::Tlv), None],
            _ if self.is_version_1_0 => return Ok(Err(no_composite())),
            _ => &READ_FORMATS,
        };
        let learns = paths.len() == 1 && !self.is_version_1_0;
        let known = self.traits.accepted_format.filter(|_| learns);
        let mut rejection = None;
        for format in
            distinct(self.preferred_format().map(Some).into_iter().chain(known).chain(usual.iter().copied()))
        {
            let mut request = accepted!(read_request(&self.root, paths, format));
            if let Some((token, action)) = &observe {
                request.token = token.clone();
                request.set_number(option::OBSERVE, *action);
            }
            let reply = self.send(request).await?;
            if reply.is_ok() && learns {
                self.traits.accepted_format.get_or_insert(format);
            }
            if !is_wrong_format(&reply) {
                return Ok(reply);
            }
            rejection = reply.err();
        }
        Ok(Err(rejection.expect("the usual formats were tried")))
    }

    pub(super) fn decode(&self, paths: &[ResourcePath], response: &Message) -> Result<Decoded, Fault> {
        let path = if let [path] = paths { path.clone() } else { ResourcePath::default() };
        lwm2m::decode(
            response.number(option::CONTENT_FORMAT),
            &self.root,
            &path,
            &response.payload,
            &self.resources,
        )
        .map_err(|error| invalid(format!("the response for {} is invalid: {error}", joined(paths))))
    }

    /// Sends a Discover, and returns the links.
    pub(super) async fn discover(&mut self, path: &ResourcePath, depth: Option<u8>) -> Reply<String> {
        let mut request = self.message(Code::GET, path);
        request.set_number(option::ACCEPT, Format::Link.number());
        if let Some(depth) = depth {
            request.add(option::URI_QUERY, format!("depth={depth}"));
        }
        Ok(self.send(request).await?.map(|response| printable(&String::from_utf8_lossy(&response.payload))))
    }

    pub(super) async fn write_attributes(&mut self, path: &ResourcePath, query: &str) -> Reply<()> {
        let mut request = self.message(Code::PUT, path);
        query.split('&').for_each(|parameter| request.add(option::URI_QUERY, parameter.to_owned()));
        Ok(self.send(request).await?.map(drop))
    }

    /// Converts a user's text to the value of a resource.
    pub(super) fn entry(&self, name: &str, text: &str) -> Result<Entry, Fault> {
        let path = ResourcePath::parse(name).filter(|path| path.ids().len() >= 3);
        let path = path.ok_or_else(|| {
            invalid(format!("{name:?} is not the path of a resource, such as /3303/0/5750"))
        })?;
        let value = self.resources.parse_value(&path, text).map_err(invalid)?;
        Ok(Entry::new(path, value))
    }

    /// Writes values in one message: a Write, a partial update of one object instance, or a Write-Composite.
    pub(super) async fn write(&mut self, entries: &[Entry]) -> Reply<()> {
        let reply = match entries {
            [] => return Ok(Ok(())),
            // Version 1.0 cannot address a resource instance.
            [entry] if entry.path.ids().len() == 3 || !self.is_version_1_0 => {
                self.send_values(Code::PUT, &entry.path, entries).await?
            }
            [first, ..] if entries.iter().all(|entry| is_same_instance(first, entry)) => {
                self.send_values(Code::POST, &instance_of(first), entries).await?
            }
            _ if self.is_version_1_0 => Err(no_composite()),
            _ => self.send_values(Code::IPATCH, &ResourcePath::default(), entries).await?,
        };
        Ok(reply.map(drop))
    }

    /// Writes values with one message per object instance, or per value if only plain text can carry them.
    pub(super) async fn write_by_instance(&mut self, entries: &mut [Entry]) -> Reply<()> {
        entries.sort_by(|a, b| a.path.cmp(&b.path));
        for instance in entries.chunk_by(is_same_instance) {
            if instance.len() > 1 && self.check_types(instance).is_ok() {
                let reply = self.write(instance).await?;
                if !is_wrong_format(&reply) {
                    accepted!(reply);
                    continue;
                }
            }
            for entry in instance.chunks(1) {
                accepted!(self.write(entry).await?);
            }
        }
        Ok(Ok(()))
    }

    /// Sends values to a path.
    pub(super) async fn send_values(
        &mut self,
        code: Code,
        path: &ResourcePath,
        entries: &[Entry],
    ) -> Reply<Message> {
        let plain = match entries {
            [Entry { path: own, value, .. }] if own == path => {
                Some(if matches!(value, Value::Opaque(_)) { Format::Opaque } else { Format::Text })
            }
            _ => None,
        };
        let formats = match self.check_types(entries) {
            Ok(()) => distinct(self.preferred_format().into_iter().chain(plain).chain(WRITE_FORMATS)),
            Err(fault) => vec![accepted!(plain.ok_or(fault))],
        };
        let mut rejection = None;
        let mut encoding_fault = None;
        for format in formats {
            // Wakaama takes a format that it does not know for plain text.
            if format == Format::Lwm2mCbor && !self.is_version_1_2 && self.preferred_format() != Some(format)
            {
                continue;
            }
            let reply = match self.with_values(self.message(code, path), format, path, entries) {
                Ok(request) => self.send(request).await?,
                Err(fault) => {
                    encoding_fault.get_or_insert(fault);
                    continue;
                }
            };
            // Anjay Lite rejects TLV with more than a few values as a bad request.
            let may_be_format = format == Format::Tlv
                && !self.is_version_1_0
                && reply.as_ref().is_err_and(|fault| has_code(fault, &[Code::BAD_REQUEST]));
            if !may_be_format && !is_wrong_format(&reply) {
                return Ok(reply);
            }
            rejection = rejection.or(reply.err());
        }
        Ok(Err(rejection.or(encoding_fault).expect("plain text or TLV was tried")))
    }

    /// Adds the values at or below a path to a request.
    pub(super) fn with_values(
        &self,
        mut request: Message,
        format: Format,
        path: &ResourcePath,
        entries: &[Entry],
    ) -> Result<Message, Fault> {
        let payload = lwm2m::encode(format, &self.root, path, entries, &self.resources);
        request.payload = payload.map_err(|error| invalid(error.to_string()))?.into();
        request.set_number(option::CONTENT_FORMAT, format.number());
        Ok(request)
    }

    /// Fails if a value has no known type, so that it can be sent only alone, as plain text.
    pub(super) fn check_types(&self, entries: &[Entry]) -> Result<(), Fault> {
        match entries.iter().find(|entry| self.resources.kind(&entry.path).is_none()) {
            Some(entry) => {
                Err(invalid(format!("{}: the type is unknown; add the definition of its object", entry.path)))
            }
            None => Ok(()),
        }
    }

    fn preferred_format(&self) -> Option<Format> {
        self.profile.format.and_then(Format::of)
    }
}

/// Returns a Read, or a Read-Composite for several paths.
pub(super) fn read_request(
    root: &str,
    paths: &[ResourcePath],
    accept: Option<Format>,
) -> Result<Message, Fault> {
    let mut request = if let [path] = paths {
        message(Code::GET, root, path)
    } else {
        let format = accept.filter(|format| *format == Format::SenmlJson).unwrap_or(Format::SenmlCbor);
        let mut request = message(Code::FETCH, root, &ResourcePath::default());
        request.set_number(option::CONTENT_FORMAT, format.number());
        request.payload =
            lwm2m::encode_paths(format, root, paths).map_err(|error| invalid(error.to_string()))?.into();
        request
    };
    if let Some(format) = accept {
        request.set_number(option::ACCEPT, format.number());
    }
    Ok(request)
}

/// Returns the paths in the response to a Discover, each with its attributes.
pub(super) fn links<'a>(root: &'a str, text: &'a str) -> impl Iterator<Item = (ResourcePath, &'a str)> {
    let links = text.split('<').skip(1).filter_map(|link| link.split_once('>'));
    links.filter_map(move |(target, attributes)| {
        Some((ResourcePath::parse(target.strip_prefix(root).unwrap_or(target))?, attributes))
    })
}

/// Returns paths with commas between them.
pub(super) fn joined(paths: &[ResourcePath]) -> String {
    paths.iter().map(ResourcePath::to_string).collect::<Vec<_>>().join(",")
}

pub(super) fn is_same_instance(a: &Entry, b: &Entry) -> bool {
    a.path.ids()[..2] == b.path.ids()[..2]
}

pub(super) fn instance_of(entry: &Entry) -> ResourcePath {
    ResourcePath::of(&entry.path.ids()[..2])
}

fn is_wrong_format<T>(reply: &Result<T, Fault>) -> bool {
    reply.as_ref().is_err_and(|fault| has_code(fault, &WRONG_FORMAT))
}

fn no_composite() -> Fault {
    invalid("an LwM2M 1.0 device has no composite operations; use one object instance at a time")
}

fn distinct<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut distinct = Vec::new();
    for item in items {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
    }
    distinct
}
