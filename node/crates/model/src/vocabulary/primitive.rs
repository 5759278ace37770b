//! Request and response primitives, independent of the protocol that carried them.

pub use crate::tables::Method;

use crate::{
    Entity, Path, Refusal, Representation, StatusCode, SubtreeRoot, Timestamp, deferred_path,
    onem2m_request::{OneM2mRequest, Purpose},
    readings::{ReadingsPage, ReadingsQuery, ReadingsRequest},
    tables::Mode,
    time::XsdDuration,
    value::Struct,
};
use bytes::Bytes;

/// A request to this SCL.
#[derive(Clone, PartialEq, Debug)]
pub struct RequestPrimitive {
    /// The method.
    pub method: Method,
    /// targetID, below sclBase. It still contains partial addressing and `latest`.
    pub target: Path,
    /// Authenticated by the edge, normalised.
    pub requesting_entity: Entity,
    /// The body, decoded by the edge.
    pub body: Body,
    /// filterCriteria, or the refusal for a malformed query.
    pub filter: Result<FilterCriteria, Refusal>,
    /// Conditional headers.
    pub conditions: Conditions,
    /// Media type of representations in notifies, if this request creates a subscription.
    pub notify_media: NotifyMedia,
    /// The reference point over which the request came.
    pub reference_point: ReferencePoint,
    /// The SCLs that passed it on, by id, the first one first (`Via`).
    pub via: Vec<String>,
    /// Set if the answer is to be given asynchronously.
    pub correlation: Option<Correlation>,
    /// RCAT: its category for store and forward.
    pub rcat: Option<Rcat>,
    /// TRPDT: the delay tolerated for the delivery.
    pub trpdt: Option<Trpdt>,
    /// Scheme and authority at which the issuer reached this SCL, such as `http://nscl.example.com:8080`. `None` for a
    /// request from within.
    pub reached_at: Option<String>,
    /// groupRequestIdentifier: identifies a fan-out, so that a group within a group is not asked twice.
    pub group_request: Option<String>,
    /// The part of a collection's lists that the answer may contain.
    pub listing: Listing,
    /// What it says about readings, if the edge knows them.
    pub readings: Option<ReadingsRequest>,
    /// For a notify to a contact inside this SCL: length of the chain of notifies that led to it, itself included.
    pub hops: u32,
    /// Set for a request of oneM2M.
    pub onem2m: Option<Box<OneM2mRequest>>,
}

/// Identifies a request forever: the same id is applied once, however often it is sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct RequestId {
    /// Random, one for each client process.
    pub session: u64,
    /// Counts the session's requests from 1.
    pub sequence: u64,
    /// Every sequence below this has been answered to the client: its reply may be forgotten.
    pub acked_below: u64,
}

/// The criteria of a RETRIEVE, a discovery or a subscription. Default: everything matches.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct FilterCriteria {
    pub if_modified_since: Option<Timestamp>,
    pub if_unmodified_since: Option<Timestamp>,
    pub if_none_match: Vec<String>,
    pub attribute_accessor: Option<String>,
    pub search_string: Vec<String>,
    pub created_after: Option<Timestamp>,
    pub created_before: Option<Timestamp>,
    pub size_from: Option<i64>,
    pub size_until: Option<i64>,
    pub content_type: Vec<String>,
    pub meta_data_only: bool,
    /// Discovery: URI of the subtree to search.
    pub search_prefix: Option<String>,
    /// Discovery: most URIs in the answer.
    pub max_size: Option<i64>,
}

/// The reference point over which a request came.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReferencePoint {
    /// Network application to NSCL.
    #[default]
    Mia,
    /// Device or gateway application to its D/GSCL.
    Dia,
    /// SCL to SCL.
    Mid,
}

/// The request's wishes for an asynchronous answer (docs/standard/procedures.md 17).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Correlation {
    /// correlationID, chosen by the issuer.
    pub id: String,
    /// contactURI for the responseNotify. `None`: the issuer repeats the request until it is answered.
    pub contact: Option<String>,
}

/// A request category, 0 to 7; a higher one is more urgent (decision 26).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Rcat(u8);

impl Rcat {
    /// All categories.
    pub const ALL: [Rcat; 8] = [Rcat(0), Rcat(1), Rcat(2), Rcat(3), Rcat(4), Rcat(5), Rcat(6), Rcat(7)];

    /// Returns the category with this number, if it is valid.
    pub fn new(number: u8) -> Option<Rcat> {
        (number < 8).then_some(Rcat(number))
    }

    /// Parses a name such as `RCAT_3`.
    pub fn named(name: &str) -> Option<Rcat> {
        match name.strip_prefix("RCAT_")?.as_bytes() {
            [digit @ b'0'..=b'7'] => Rcat::new(digit - b'0'),
            _ => None,
        }
    }

    /// Returns its number.
    pub fn number(self) -> u8 {
        self.0
    }
}

/// The delay that an issuer tolerates (TRPDT).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trpdt {
    /// tolerableDelay: counted from the acceptance.
    After(XsdDuration),
    /// tolerableTime: milliseconds after midnight, UTC. A time within the last twelve hours counts as past.
    TimeOfDay(u32),
    /// A point in time.
    At(Timestamp),
}

/// The part of a collection's lists that the answer to a RETRIEVE may contain.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Listing {
    /// The complete lists, or a refusal if they are too long: the issuer cannot ask for further pages.
    #[default]
    Whole,
    /// The first page, with the position of the next one.
    First,
    /// The page at this position, as an attribute of its own.
    From(ListPlace),
}

/// A position in the lists of a collection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListPlace {
    /// The attribute to continue with (`containerCollection`).
    pub list: String,
    /// Name of the last member already listed.
    pub after: Option<String>,
}

impl RequestPrimitive {
    /// Creates a request without body, criteria or conditions.
    pub fn new(method: Method, target: Path, requesting_entity: Entity) -> RequestPrimitive {
        RequestPrimitive {
            method,
            target,
            requesting_entity,
            body: Body::None,
            filter: Ok(FilterCriteria::default()),
            conditions: Conditions::default(),
            notify_media: NotifyMedia::default(),
            reference_point: ReferencePoint::default(),
            via: Vec::new(),
            correlation: None,
            rcat: None,
            trpdt: None,
            reached_at: None,
            group_request: None,
            listing: Listing::default(),
            readings: None,
            hops: 0,
            onem2m: None,
        }
    }

    /// Returns the correlation if the request is to be answered asynchronously. The correlationID of a responseNotify
    /// does not count: it names the request that is being answered.
    pub fn later(&self) -> Option<&Correlation> {
        let answers = matches!(&self.body, Body::Message(message) if message.name == "ResponseNotify");
        self.correlation.as_ref().filter(|_| !answers)
    }

    /// Returns the question of a request of oneM2M; `None` for one of ETSI M2M.
    pub fn purpose(&self) -> Option<Purpose> {
        self.onem2m.as_ref().map(|onem2m| onem2m.purpose)
    }

    /// Returns the query of a RETRIEVE of readings.
    pub fn readings_query(&self) -> Option<&ReadingsQuery> {
        match &self.readings {
            Some(ReadingsRequest::Read(query)) if self.method == Method::Retrieve => Some(query),
            _ => None,
        }
    }

    /// Returns the subtree that decides about this request. A CREATE in a root collection belongs to the new child's
    /// subtree, a deferred request to the requestingEntity's. `None`: the new child has no name yet, and the SCL must
    /// choose one.
    pub fn subtree(&self) -> Option<SubtreeRoot> {
        if self.later().is_some() {
            return Some(deferred_path::home(&self.requesting_entity));
        }
        let target = &self.target;
        // All other requests are malformed or address the wrong resource; the target's own subtree refuses them.
        let child_id = match &self.body {
            Body::Representation(child)
                if self.method == Method::Create && target.root_collection().is_some() =>
            {
                child.resource_type.id_attribute().map(|id| (child, id))
            }
            _ => None,
        };
        let Some((child, id)) = child_id else { return Some(target.subtree()) };
        match (child.get(id.field.name), child.text(id.field.name)) {
            (_, Some(name)) => Some(target.child(name).subtree()),
            (Some(_), None) => Some(target.subtree()),
            // A missing name that only the issuer can know (sclId) is refused there.
            (None, None) if id.create == Mode::Mandatory => Some(target.subtree()),
            (None, None) => None,
        }
    }
}

/// A decoded body. Syntax errors are refused only after authorisation (docs/standard/procedures.md 1.2), so a malformed
/// body is passed on.
#[derive(Clone, PartialEq, Debug)]
pub enum Body {
    /// No body.
    None,
    /// A resource, or one attribute of it, identified by the root element.
    Representation(Representation),
    /// A single attribute element (partial addressing).
    Attribute {
        /// Its ETSI name.
        name: String,
        /// Its value, decoded like the first type that has this attribute.
        value: crate::Value,
    },
    /// A message body (`notify`, ...).
    Message(Struct),
    /// Any other media type: content of a contentInstance.
    Raw {
        /// Content-Type as sent.
        content_type: String,
        /// The octets.
        bytes: Bytes,
    },
    /// Instances with readings; only in an answer to the edge, which writes the readings.
    Readings(ReadingsPage),
    /// An unreadable body, with the refusal to send once the issuer is authorised.
    Malformed(Refusal),
}

/// Conditions such as If-Match.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct Conditions {
    /// eTags without quotes; `*` as itself.
    pub if_match: Vec<String>,
    pub if_none_match: Vec<String>,
    pub if_modified_since: Option<Timestamp>,
    pub if_unmodified_since: Option<Timestamp>,
}

/// The media type of representations inside notify.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub enum NotifyMedia {
    #[default]
    Xml,
    Json,
}

/// The answer to a request.
#[derive(Clone, PartialEq, Debug)]
pub struct ResponsePrimitive {
    /// The status.
    pub status: StatusCode,
    /// resourceURI of a create, as a local address (`/m2m/...`).
    pub resource_uri: Option<String>,
    /// The body.
    pub body: Body,
    /// Opaque, without quotes; a new one for each change of the representation.
    pub etag: Option<String>,
    /// lastModifiedTime.
    pub last_modified: Option<Timestamp>,
    /// The methods that exist, for METHOD_NOT_ALLOWED.
    pub allow: Vec<Method>,
    /// errorInfo/additionalInfo.
    pub info: String,
    /// For SERVICE_UNAVAILABLE: delay before the next attempt, in milliseconds.
    pub retry_after_ms: Option<u32>,
    /// Set if this is not an answer: the component that holds the request must send it on to this URI and relay the
    /// answer (docs/standard/procedures.md 11.6, 12, 13). The URI is absolute, or a path that begins with the id of a
    /// registered SCL (docs/standard/sources.md D-20).
    pub retarget: Option<String>,
    /// Position of the next page, if the lists in the body are incomplete.
    pub next: Option<ListPlace>,
}

impl ResponsePrimitive {
    /// Returns true if a repetition of the request can bring the real answer. That of an EXECUTE is a 202, too, but with the
    /// address of the command that it has started.
    pub fn is_pending(&self) -> bool {
        self.status == StatusCode::Accepted && self.resource_uri.is_none()
    }

    /// Creates an answer without body.
    pub fn status(status: StatusCode) -> ResponsePrimitive {
        ResponsePrimitive {
            status,
            resource_uri: None,
            body: Body::None,
            etag: None,
            last_modified: None,
            allow: Vec::new(),
            info: String::new(),
            retry_after_ms: None,
            retarget: None,
            next: None,
        }
    }
}

impl From<Refusal> for ResponsePrimitive {
    fn from(refusal: Refusal) -> ResponsePrimitive {
        ResponsePrimitive {
            allow: refusal.allow,
            info: refusal.info,
            ..ResponsePrimitive::status(refusal.status)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn categories_are_eight() {
        assert_eq!(Rcat::named("RCAT_7").map(Rcat::number), Some(7));
        for wrong in ["RCAT_8", "RCAT_", "RCAT_07", "7", ""] {
            assert_eq!(Rcat::named(wrong), None, "{wrong}");
        }
        assert_eq!(Rcat::new(8), None);
        assert!(Rcat::ALL.iter().enumerate().all(|(at, rcat)| usize::from(rcat.number()) == at));
    }
}
