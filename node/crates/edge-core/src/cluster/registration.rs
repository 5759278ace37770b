//! Requirements for an SCL's requests over mId, in addition to access rights: it may register only itself, with the
//! integrity results that the operator requires (docs/standard/security.md 5 and 6).

mod audit;
mod links;

use super::now;
use crate::metrics::Metrics;
use audit::Audit;
use banyan_client::Client;
use banyan_model::{
    Body, Method, Refusal, RequestPrimitive, ResourceType, Scl, StatusCode, Timestamp, Uri, Value,
    entity::normal,
    internal::{entity_path, is_ambiguous},
    validate,
    value::{Representation, Struct},
};
use banyan_net::{Peer, tls::certificate};
use links::Links;
use std::sync::Arc;

/// Requirements for `integrityValResults`. Default: none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct IvalPolicy {
    /// Rejects registrations that lack integrity results.
    pub require: bool,
    /// Maximum difference between `secureTimeStamp` and the current time, in milliseconds.
    pub fresh_ms: Option<i64>,
    /// Mask of the bits in `ivalResults` that must be 0.
    pub mask: u64,
}

/// SCL registrations over mId: their requirements, and the registered addresses.
#[derive(Debug)]
pub struct Registrations {
    pub(crate) policy: IvalPolicy,
    /// The links of registered SCLs.
    pub links: Links,
    /// Records rejections in the audit log.
    pub audit: Audit,
}

impl Registrations {
    /// Creates the rules with these requirements for integrity validation.
    pub fn new(policy: IvalPolicy, client: Client, metrics: Arc<Metrics>) -> Registrations {
        Registrations { policy, links: Links::default(), audit: Audit::new(client, metrics) }
    }
}

/// True if a request creates an scl.
pub(crate) fn is_registration(request: &RequestPrimitive) -> bool {
    let is_scls = matches!(request.target.segments(), [only] if only == "scls");
    request.method == Method::Create && is_scls
}

/// Checks whether a registration over mId may be passed to the tree.
///
/// # Errors
/// `PermissionDenied` if it is for another SCL; `Forbidden` if it lacks the required integrity results.
pub(crate) fn check_registration(
    own: &Scl,
    policy: IvalPolicy,
    request: &RequestPrimitive,
) -> Result<(), Refusal> {
    // The tree rejects malformed bodies with a more precise reason.
    let Body::Representation(scl) = &request.body else { return Ok(()) };
    if scl.resource_type != ResourceType::Scl {
        return Ok(());
    }
    // The requestingEntity is the session's SCL or something below it; only the SCL itself may register, and only
    // itself.
    let path = entity_path(own, &request.requesting_entity.0);
    let is_own = match (path.as_ref().map(|path| path.segments()), scl.text("sclId")) {
        (Some([collection, id]), Some(registered_id)) => collection == "scls" && id == registered_id,
        _ => false,
    };
    if !is_own {
        let why = "sclId: does not match the SCL whose key secures this connection";
        return Err(Refusal::new(StatusCode::PermissionDenied, why));
    }
    integrity(policy, scl, now())
}

/// Checks that the `link` that an SCL registers is its own, based on its name, network address or certificate.
///
/// # Errors
/// `Forbidden` if it may belong to another SCL.
pub(crate) fn check_link(request: &RequestPrimitive, peer: &Peer) -> Result<(), Refusal> {
    let Body::Representation(scl) = &request.body else { return Ok(()) };
    let (Some(id), Some(link)) = (scl.text("sclId"), scl.text("link")) else { return Ok(()) };
    // An unparsable certificate certifies no names.
    let certified_names =
        peer.certificates.first().map(|leaf| certificate::dns_names(leaf).unwrap_or_default());
    if validate::link_is_own(id, link, peer.address.ip(), &certified_names.unwrap_or_default()) {
        Ok(())
    } else {
        let why = "link: the host must be the sclId, the SCL's source address, or a name in its certificate";
        Err(Refusal::new(StatusCode::Forbidden, why))
    }
}

/// Checks that an SCL does not register the address under which this SCL is known. The nodes can check that only if
/// they have `authorities`.
///
/// # Errors
/// `Conflict`, as from a node.
pub(crate) fn check_link_is_remote(own: &Scl, request: &RequestPrimitive) -> Result<(), Refusal> {
    let Body::Representation(scl) = &request.body else { return Ok(()) };
    let link = scl.text("link").filter(|link| is_ambiguous(own, link)).and_then(Uri::parse);
    match link.zip(request.reached_at.as_deref()) {
        Some((link, origin)) if normal(link.origin) == normal(origin) => {
            Err(Refusal::new(StatusCode::Conflict, "link: refers to this SCL"))
        }
        _ => Ok(()),
    }
}

fn integrity(policy: IvalPolicy, scl: &Representation, now: Timestamp) -> Result<(), Refusal> {
    if policy == IvalPolicy::default() {
        return Ok(());
    }
    let refuse = |why: &str| Err(Refusal::new(StatusCode::Forbidden, format!("integrityValResults: {why}")));
    let Some(Value::Struct(results)) = scl.get("integrityValResults") else { return refuse("missing") };
    if let Some(fresh_ms) = policy.fresh_ms {
        match results.get("secureTimeStamp") {
            Some(Value::Datetime(at)) if at.0.abs_diff(now.0) <= fresh_ms.unsigned_abs() => {}
            _ => return refuse("secureTimeStamp is missing or too far from the current time"),
        }
    }
    match long(results, "ivalResults") {
        Some(results) if results & policy.mask == 0 => Ok(()),
        _ => refuse("ivalResults is missing or has bits set that this provider does not allow"),
    }
}

fn long(values: &Struct, field: &str) -> Option<u64> {
    match values.get(field) {
        Some(Value::Long(number)) => Some(number.cast_unsigned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::{Entity, Path};

    fn scl(results: Option<(i64, i64)>) -> Representation {
        let mut scl = Representation::new(ResourceType::Scl);
        scl.set("sclId", Value::Text("gw".to_owned()));
        if let Some((found, at)) = results {
            let fields = vec![
                ("ivalResults", Value::Long(found)),
                ("signedIvalResult", Value::Long(0)),
                ("secureTimeStamp", Value::Datetime(Timestamp(at))),
            ];
            scl.set("integrityValResults", Value::Struct(Struct { name: "IntegrityValResults", fields }));
        }
        scl
    }

    #[test]
    fn integrity_results_are_checked_against_the_policy() {
        let required = IvalPolicy { require: true, ..IvalPolicy::default() };
        let fresh = IvalPolicy { fresh_ms: Some(1_000), ..required };
        let masked = IvalPolicy { mask: 0b100, ..required };
        for (policy, results, is_ok) in [
            (IvalPolicy::default(), None, true),
            (required, None, false),
            (required, Some((0, 0)), true),
            (fresh, Some((0, 99_000)), true),
            (fresh, Some((0, 101_000)), true),
            (fresh, Some((0, 98_999)), false),
            (masked, Some((0b011, 0)), true),
            (masked, Some((0b110, 0)), false),
        ] {
            let result = integrity(policy, &scl(results), Timestamp(100_000));
            assert_eq!(result.is_ok(), is_ok, "{policy:?} {results:?}");
            assert!(result.is_ok() || result.unwrap_err().status == StatusCode::Forbidden);
        }
    }

    #[test]
    fn a_link_that_may_belong_to_another_scl_is_rejected() {
        let peer = Peer {
            address: ([10, 0, 0, 7], 4_000).into(),
            certificates: Vec::new(),
            secure: true,
            session: None,
        };
        let check = |link: &str| {
            let mut scl = scl(None);
            scl.set("link", Value::Text(link.to_owned()));
            let mut request = RequestPrimitive::new(
                Method::Create,
                Path::scl_base().child("scls"),
                Entity("/m2m/scls/gw".to_owned()),
            );
            request.body = Body::Representation(scl);
            check_link(&request, &peer).map_err(|refusal| refusal.status)
        };
        for own in ["http://gw.example.org/m2m", "http://10.0.0.7/m2m"] {
            assert_eq!(check(own), Ok(()), "{own}");
        }
        assert_eq!(check("http://victim.example.org/m2m"), Err(StatusCode::Forbidden));
    }

    #[test]
    fn an_scl_registers_itself_and_no_other() {
        let own = Scl {
            id: "nscl".to_owned(),
            base: "/m2m".to_owned(),
            authorities: Vec::new(),
            founded_at: Timestamp(0),
        };
        let check = |entity: &str| {
            let target = Path::scl_base().child("scls");
            let mut request = RequestPrimitive::new(Method::Create, target, Entity(entity.to_owned()));
            request.body = Body::Representation(scl(None));
            assert!(is_registration(&request));
            check_registration(&own, IvalPolicy::default(), &request).map_err(|refusal| refusal.status)
        };
        assert_eq!(check("/m2m/scls/gw"), Ok(()));
        for entity in ["/m2m/scls/other", "/m2m/scls/gw/applications/a", "gw/applications/a"] {
            assert_eq!(check(entity), Err(StatusCode::PermissionDenied), "{entity}");
        }
    }
}
