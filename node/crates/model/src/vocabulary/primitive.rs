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
    /// The targetID, relative to sclBase. Partial addressing and `latest` are not yet resolved.
    pub target: Path,
    /// The requestingEntity, authenticated by the edge and normalized.
    pub requesting_entity: Entity,
    /// The body, decoded by the edge.
    pub body: Body,
    /// filterCriteria, or the error for a malformed query.
    pub filter: Result<FilterCriteria, Refusal>,
    /// Conditional headers.
    pub conditions: Conditions,
    /// Media type of representations in notifications, if this request creates a subscription.
    pub notify_media: NotifyMedia,
    /// The reference point on which the request arrived.
    pub reference_point: ReferencePoint,
    /// The ids of the SCLs that forwarded the request, in order (`Via`).
    pub via: Vec<String>,
    /// Set for an asynchronous request.
    pub correlation: Option<Correlation>,
    /// RCAT: the request category for store-and-forward.
    pub rcat: Option<Rcat>,
    /// TRPDT: the tolerable delivery delay.
    pub trpdt: Option<Trpdt>,
    /// Scheme and authority at which the issuer reached this SCL, such as `http://nscl.example.com:8080`. `None` for an
    /// internal request.
    pub reached_at: Option<String>,
    /// groupRequestIdentifier: identifies a fan-out, so that a nested group does not process the request twice.
    pub group_request: Option<String>,
    /// The part of a collection's lists that the response may contain.
    pub listing: Listing,
    /// Parameters for readings, if the edge supports them.
    pub readings: Option<ReadingsRequest>,
    /// For a notification to a contact inside this SCL: the length of the notification chain, including this
    /// notification.
    pub hops: u32,
    /// Set for a oneM2M request.
    pub onem2m: Option<Box<OneM2mRequest>>,
}

/// Uniquely identifies a request. A request is applied only once, however often it is sent with the same id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct RequestId {
    /// A random number that identifies the client process.
    pub session: u64,
    /// The request's number within the session, starting at 1.
    pub sequence: u64,
    /// The client has received the responses to all lower sequences, so they can be deleted from the reply table.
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
    /// Discovery: maximum number of URIs in the response.
    pub max_size: Option<i64>,
}

/// The reference point on which a request arrived.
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

/// The parameters of an asynchronous request (docs/standard/procedures.md 17).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Correlation {
    /// correlationID, chosen by the issuer.
    pub id: String,
    /// contactURI for the responseNotify. If `None`, the issuer polls by repeating the request.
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

    /// Returns the category's number.
    pub fn number(self) -> u8 {
        self.0
    }
}

/// The delay that an issuer tolerates (TRPDT).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trpdt {
    /// tolerableDelay, counted from when the request is accepted.
    After(XsdDuration),
    /// tolerableTime: milliseconds after midnight, UTC. A time within the last twelve hours counts as past.
    TimeOfDay(u32),
    /// A point in time.
    At(Timestamp),
}

/// The part of a collection's lists that the response to a RETRIEVE may contain.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Listing {
    /// The complete lists, or an error if they are too long, because the issuer cannot request further pages.
    #[default]
    Whole,
    /// The first page, with the position of the next one.
    First,
    /// The page at this position, returned as a standalone attribute.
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

    /// Returns the correlation of an asynchronous request. The correlationID of a responseNotify is ignored, because it
    /// identifies the request that the notification responds to.
    pub fn later(&self) -> Option<&Correlation> {
        let responses = matches!(&self.body, Body::Message(message) if message.name == "ResponseNotify");
        self.correlation.as_ref().filter(|_| !responses)
    }

    /// Returns the kind of a oneM2M request; `None` for an ETSI M2M request.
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

    /// Returns the subtree that handles this request. A CREATE in a root collection belongs to the new child's subtree,
    /// and an asynchronous request to the requestingEntity's. Returns `None` if the new child has no name yet and the
    /// SCL must generate one.
    pub fn subtree(&self) -> Option<SubtreeRoot> {
        if self.later().is_some() {
            return Some(deferred_path::home(&self.requesting_entity));
        }
        let target = &self.target;
        // Any other request is handled, or rejected, by the target's own subtree.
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
            // Only the issuer can supply a mandatory name (sclId), so the target's subtree rejects the request.
            (None, None) if id.create == Mode::Mandatory => Some(target.subtree()),
            (None, None) => None,
        }
    }
}

/// A decoded body. Syntax errors are reported only after authorization (docs/standard/procedures.md 1.2), so a
/// malformed body is passed along with the request.
#[derive(Clone, PartialEq, Debug)]
pub enum Body {
    /// No body.
    None,
    /// A resource, or one attribute of it, identified by the root element.
    Representation(Representation),
    /// A single attribute element (partial addressing).
    Attribute {
        /// The attribute's ETSI name.
        name: String,
        /// The value, decoded according to the first resource type that has this attribute.
        value: crate::Value,
    },
    /// A message body (`notify`, ...).
    Message(Struct),
    /// Any other media type: content of a contentInstance.
    Raw {
        /// Content-Type as sent.
        content_type: String,
        /// The raw bytes.
        bytes: Bytes,
    },
    /// Instances with readings. Occurs only in responses to the edge, which serializes the readings.
    Readings(ReadingsPage),
    /// A malformed body, with the error to return once the issuer is authorized.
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

/// The media type of representations inside a notification.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub enum NotifyMedia {
    #[default]
    Xml,
    Json,
}

/// The response to a request.
#[derive(Clone, PartialEq, Debug)]
pub struct ResponsePrimitive {
    /// The status.
    pub status: StatusCode,
    /// resourceURI of a create, as a local address (`/m2m/...`).
    pub resource_uri: Option<String>,
    /// The body.
    pub body: Body,
    /// An opaque eTag, without quotes. It changes whenever the representation changes.
    pub etag: Option<String>,
    /// lastModifiedTime.
    pub last_modified: Option<Timestamp>,
    /// The supported methods, for METHOD_NOT_ALLOWED.
    pub allow: Vec<Method>,
    /// errorInfo/additionalInfo.
    pub info: String,
    /// For SERVICE_UNAVAILABLE: delay before the next attempt, in milliseconds.
    pub retry_after_ms: Option<u32>,
    /// Set if this is not the final response: the component that holds the request must forward it to this URI and
    /// relay the response (docs/standard/procedures.md 11.6, 12, 13). The URI is absolute, or a path that starts with
    /// the id of a registered SCL (docs/standard/sources.md D-20).
    pub retarget: Option<String>,
    /// Position of the next page, if the lists in the body are incomplete.
    pub next: Option<ListPlace>,
}

impl ResponsePrimitive {
    /// Returns true for the 202 to an asynchronous request, whose final response the issuer gets by repeating the
    /// request. An EXECUTE also returns 202, but includes the address of the execution that it started.
    pub fn is_pending(&self) -> bool {
        self.status == StatusCode::Accepted && self.resource_uri.is_none()
    }

    /// Creates a response without a body.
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
    fn there_are_eight_categories() {
        assert_eq!(Rcat::named("RCAT_7").map(Rcat::number), Some(7));
        for wrong in ["RCAT_8", "RCAT_", "RCAT_07", "7", ""] {
            assert_eq!(Rcat::named(wrong), None, "{wrong}");
        }
        assert_eq!(Rcat::new(8), None);
        assert!(Rcat::ALL.iter().enumerate().all(|(at, rcat)| usize::from(rcat.number()) == at));
    }
}
