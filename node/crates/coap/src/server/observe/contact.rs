//! The contact of an observer's subscription: `coap+observe://192.0.2.7:5683/?token=7a&path=m2m&path=..&accept=50&of=..`.
//!
//! Contacts are stored, so the parameter names must not change.

use crate::protocol::{Code, Link, Message, mapping::entity_tag, option};
use banyan_http::identity::CredentialRef;
use banyan_model::{Entity, Uri, contact::OBSERVER_SCHEME};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use std::{fmt, net::SocketAddr};

const DTLS: &str = "dtls.invalid";
const TCP: &str = "tcp.invalid";
/// Parameters that identify the requester or select how the response is delivered. They are not stored.
const NOT_STORED: [&str; 3] = ["requestingentity=", "authorization=", "x-etsi-"];

pub(super) struct Contact {
    pub(super) transport: Transport,
    segments: Vec<String>,
    query: Vec<String>,
    accept: Option<u32>,
    /// Distinguishes the observers of one target.
    owner: String,
    /// The access token of an observer over plain UDP, which the edge that resumes the observation has to check.
    pub(super) credential: CredentialRef,
}

#[derive(PartialEq, Eq)]
pub(super) enum Transport {
    Udp {
        address: SocketAddr,
        token: Bytes,
    },
    /// The key's owner finds the subscription again in its next session.
    Dtls,
    Tcp,
}

impl Contact {
    pub(super) fn new(request: &Message, link: &Link) -> Contact {
        let (transport, owner) = match (link.owner(), link.session()) {
            (Some(owner), _) => (Transport::Dtls, HEXLOWER.encode(&owner.identity)),
            (None, Some(connection)) => (Transport::Tcp, connection.to_string()),
            (None, None) => {
                (Transport::Udp { address: link.address(), token: request.token.clone() }, String::new())
            }
        };
        let mut query = request.texts(option::URI_QUERY);
        query.retain(|parameter| {
            !NOT_STORED.iter().any(|name| parameter.to_ascii_lowercase().starts_with(name))
        });
        Contact {
            transport,
            segments: request.texts(option::URI_PATH),
            query,
            accept: request.number(option::ACCEPT),
            owner,
            credential: CredentialRef::default(),
        }
    }

    /// Binds the contact to an entity, and to a credential that is safe to store.
    pub(super) fn of(self, entity: &Entity, credential: Option<&CredentialRef>) -> Contact {
        let is_resumable = matches!(self.transport, Transport::Udp { .. });
        let credential = credential.filter(|_| is_resumable).cloned().unwrap_or_default();
        Contact { owner: hash(&format!("{} {}", entity.0, self.owner)), credential, ..self }
    }

    pub(super) fn parse(text: &str) -> Option<Contact> {
        let pairs: Vec<_> = form_urlencoded::parse(text.split_once('?')?.1.as_bytes()).collect();
        let all = |wanted: &str| -> Vec<String> {
            pairs
                .iter()
                .filter(|(name, value)| name == wanted && value.len() <= 255)
                .map(|(_, value)| value.to_string())
                .collect()
        };
        let transport = match Uri::parse(text)?.authority {
            DTLS => Transport::Dtls,
            TCP => Transport::Tcp,
            address => {
                let token =
                    HEXLOWER.decode(all("token").pop()?.as_bytes()).ok().filter(|token| token.len() <= 8)?;
                Transport::Udp { address: address.parse().ok()?, token: token.into() }
            }
        };
        let accept = all("accept").pop().and_then(|format| format.parse().ok());
        Some(Contact {
            transport,
            segments: all("path"),
            query: all("query"),
            accept,
            owner: all("of").pop()?,
            credential: CredentialRef::parse(&all("credential").pop().unwrap_or_default())?,
        })
    }

    /// Returns the subscription's name, which stays the same if the observer renews its credential.
    pub(super) fn name(&self) -> String {
        format!("observer-{}", hash(&self.without_credential()))
    }

    /// Returns the path of the observed resource.
    pub(super) fn path(&self) -> String {
        let escape = |segment: &String| {
            form_urlencoded::byte_serialize(segment.as_bytes()).collect::<String>().replace('+', "%20")
        };
        self.segments.iter().map(|segment| format!("/{}", escape(segment))).collect()
    }

    /// Returns a GET for the observed resource, with `instance` substituted for `latest`.
    pub(super) fn request(&self, instance: Option<&str>) -> Message {
        let mut request = Message::new(Code::GET);
        let latest = self.segments.iter().rposition(|segment| segment == "latest");
        for (position, segment) in self.segments.iter().enumerate() {
            request.add(
                option::URI_PATH,
                instance.filter(|_| latest == Some(position)).unwrap_or(segment).to_owned(),
            );
        }
        self.query.iter().for_each(|parameter| request.add(option::URI_QUERY, parameter.clone()));
        self.accept.into_iter().for_each(|format| request.set_number(option::ACCEPT, format));
        request
    }

    fn without_credential(&self) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        let authority = match &self.transport {
            Transport::Udp { address, token } => {
                query.append_pair("token", &HEXLOWER.encode(token));
                address.to_string()
            }
            Transport::Dtls => DTLS.to_owned(),
            Transport::Tcp => TCP.to_owned(),
        };
        query.extend_pairs(self.segments.iter().map(|segment| ("path", segment)));
        query.extend_pairs(self.query.iter().map(|parameter| ("query", parameter)));
        query.extend_pairs(self.accept.map(|format| ("accept", format.to_string())));
        format!("{OBSERVER_SCHEME}://{authority}/?{}", query.append_pair("of", &self.owner).finish())
    }
}

impl fmt::Display for Contact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.without_credential())?;
        if self.credential == CredentialRef::default() {
            Ok(())
        } else {
            write!(f, "&credential={}", self.credential)
        }
    }
}

fn hash(text: &str) -> String {
    HEXLOWER.encode(&entity_tag(text.as_bytes()))
}
