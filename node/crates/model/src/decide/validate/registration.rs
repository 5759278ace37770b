//! Registration rules that depend on existing registrations, which may be in any subtree
//! (docs/standard/procedures.md 2.1, 3.1).
//!
//! The `link` identifies an SCL and determines its permissions, so it belongs to the SCL that registered it first. An
//! application registers with its own SCL, so a registration whose issuer is another SCL came over mId and is rejected.

use crate::{
    Body, Method, Refusal, Representation, RequestPrimitive, ResourceType, Scl, StatusCode, Uri,
    admit::{Admission, Target},
    announce::{self, SubtreeLookup},
    entity::normal,
    primitive::ReferencePoint,
    remote_entity::{entity_path, normalized_entity},
    route,
};
use std::{net::IpAddr, sync::Arc};

/// Maximum number of path segments in a link; each segment is an index term.
const LINK_SEGMENTS_MAX: usize = 16;

/// Validates the CREATE of an scl or an application; other requests are accepted. `lookup` must return `None` only if
/// there certainly is no match. The outer error comes from `lookup`.
///
/// # Errors
/// Returns any error from `lookup`.
pub fn registration<E>(
    scl: &Scl,
    request: &RequestPrimitive,
    admission: &Admission,
    lookup: impl FnMut(SubtreeLookup<'_>) -> Result<Option<Arc<Representation>>, E>,
) -> Result<Result<(), Refusal>, E> {
    let (Method::Create, Target::Resource { resource_type, .. }, Body::Representation(child)) =
        (request.method, &admission.target, &request.body)
    else {
        return Ok(Ok(()));
    };
    match (resource_type, child.resource_type) {
        (ResourceType::Scls, ResourceType::Scl) => of_scl(scl, child, lookup),
        (ResourceType::Applications, ResourceType::Application) => of_application(scl, request, lookup),
        _ => Ok(Ok(())),
    }
}

/// Checks that an authenticated issuer registers an application or an SCL only under its own name. The SCL itself may
/// register any name. If the request has no name, the SCL generates one that belongs to no other entity.
///
/// # Errors
/// `Forbidden`: the name belongs to another entity.
pub fn names_itself(scl: &Scl, request: &RequestPrimitive) -> Result<(), Refusal> {
    let (Method::Create, Body::Representation(child), [collection]) =
        (request.method, &request.body, request.target.segments())
    else {
        return Ok(());
    };
    let attribute = match (collection.as_str(), child.resource_type) {
        ("applications", ResourceType::Application) => "appId",
        ("scls", ResourceType::Scl) => "sclId",
        _ => return Ok(()),
    };
    let Some(name) = child.text(attribute) else { return Ok(()) };
    let issuer = entity_path(scl, &normalized_entity(scl, &request.requesting_entity.0).0);
    match issuer.as_ref().map(|issuer| issuer.segments()) {
        Some([]) => Ok(()),
        Some([of, id]) if of == collection && id == name => Ok(()),
        _ => {
            let own = scl.address(&request.target.child(name));
            let why = format!("{attribute}: registering {own} requires authentication as {own}");
            Err(Refusal::new(StatusCode::Forbidden, why))
        }
    }
}

/// Returns true if the host in an SCL's `link` belongs to that SCL: the host is the sclId (optionally followed by a
/// domain), the address from which the SCL connects, or a name in its certificate.
pub fn link_is_own(scl_id: &str, link: &str, comes_from: IpAddr, certified: &[String]) -> bool {
    let link = normal(link);
    let Some(uri) = Uri::parse(&link) else { return false };
    let authority = uri.authority.split(['?', '#']).next().unwrap_or_default();
    let host = match authority.strip_prefix('[') {
        Some(v6) => v6.split(']').next().unwrap_or_default(),
        None => authority.split(':').next().unwrap_or_default(),
    };
    let id = scl_id.to_ascii_lowercase();
    let is_named =
        host.strip_prefix(id.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    (is_named && !id.is_empty())
        || host.parse() == Ok(comes_from.to_canonical())
        || certified.iter().any(|name| name.eq_ignore_ascii_case(host))
}

fn of_scl<E>(
    scl: &Scl,
    child: &Representation,
    mut lookup: impl FnMut(SubtreeLookup<'_>) -> Result<Option<Arc<Representation>>, E>,
) -> Result<Result<(), Refusal>, E> {
    // The mode and rule checks reject missing or invalid values.
    let (Some(id), Some(link)) = (child.text("sclId"), child.text("link")) else { return Ok(Ok(())) };
    let link = normal(link);
    if link.split('/').count() > LINK_SEGMENTS_MAX + 3 {
        let why = format_args!("has more than {LINK_SEGMENTS_MAX} segments");
        return Ok(Err(Refusal::attribute("link", why)));
    }
    if overlaps_this_scl(scl, &link) {
        return Ok(Err(link_refusal("refers to this SCL")));
    }
    let listing = lookup(SubtreeLookup::Overlapping(&link))?;
    let others = listing.iter().flat_map(|listing| announce::registered_in(listing));
    Ok(match others.into_iter().find(|other| other.id != id) {
        Some(other) if other.uri == link => Err(link_refusal("is already used by another registered SCL")),
        Some(_) => Err(link_refusal("overlaps the link of another registered SCL")),
        None => Ok(()),
    })
}

/// Returns true if a link is equal to, below or above this SCL's own. Always false in open mode, where every authority
/// denotes this SCL and the two cannot be distinguished.
fn overlaps_this_scl(scl: &Scl, link: &str) -> bool {
    let Some(Uri { scheme, authority, path, .. }) = Uri::parse(link) else { return false };
    !scl.authorities.is_empty()
        && scl.is_ours(scheme, authority)
        && (scl.below_base(path).is_some() || route::is_at_or_below(&scl.base, path))
}

fn link_refusal(why: &str) -> Refusal {
    Refusal::new(StatusCode::Conflict, format!("link: {why}"))
}

fn of_application<E>(
    scl: &Scl,
    request: &RequestPrimitive,
    mut lookup: impl FnMut(SubtreeLookup<'_>) -> Result<Option<Arc<Representation>>, E>,
) -> Result<Result<(), Refusal>, E> {
    let issuer = &request.requesting_entity.0;
    let over_mid = request.reference_point == ReferencePoint::Mid
        || match entity_path(scl, issuer) {
            Some(path) => path.segments().first().is_some_and(|first| first == "scls"),
            None if Uri::parse(issuer).is_some() => {
                let issuer = normal(issuer);
                let listing = lookup(SubtreeLookup::Overlapping(&issuer))?;
                let mut scls = listing.iter().flat_map(|listing| announce::registered_in(listing));
                scls.any(|other| route::is_at_or_below(&issuer, &other.uri))
            }
            None => false,
        };
    Ok(if over_mid {
        let why = "application: must register with its own SCL, not over mId";
        Err(Refusal::new(StatusCode::Forbidden, why))
    } else {
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entity, admit, fixture, memory::Memory, value::NamedReference};
    use std::convert::Infallible;

    #[test]
    fn only_the_scl_may_register_another_entitys_name() {
        let scl = fixture::scl();
        let create = |issuer: &str, collection: &str, name: Option<&str>| {
            let (of, attribute) = match collection {
                "scls" => (ResourceType::Scl, "sclId"),
                _ => (ResourceType::Application, "appId"),
            };
            let mut child = Representation::new(of);
            if let Some(name) = name {
                child.set(attribute, crate::Value::Text(name.to_owned()));
            }
            let mut request = fixture::request(Method::Create, collection, Body::Representation(child));
            request.requesting_entity = Entity(issuer.to_owned());
            names_itself(&scl, &request).is_ok()
        };
        for (issuer, collection, name, may) in [
            ("/m2m/applications/meter7", "applications", Some("meter7"), true),
            ("meter7", "applications", Some("meter7"), true),
            ("/m2m/applications/stranger", "applications", Some("meter7"), false),
            ("/m2m/applications/stranger", "applications", None, true),
            ("/m2m/applications/meter7", "scls", Some("meter7"), false),
            ("/m2m/scls/gw", "scls", Some("gw"), true),
            ("/m2m/scls/gw", "scls", Some("other"), false),
            ("/m2m/scls/gw", "applications", Some("gw"), false),
            ("https://crm.example.com/m2m", "applications", Some("meter7"), false),
            ("/m2m", "applications", Some("meter7"), true),
            ("/m2m", "scls", Some("gw"), true),
        ] {
            assert_eq!(create(issuer, collection, name), may, "{issuer} {collection} {name:?}");
        }
    }

    #[test]
    fn link_ownership_is_established_by_name_address_or_certificate() {
        let from: IpAddr = "10.0.0.7".parse().unwrap();
        let certified = ["gw.site-a.example.com".to_owned()];
        for (link, is_own) in [
            ("http://gw42/m2m", true),
            ("http://GW42.example.net:8080/m2m", true),
            ("http://10.0.0.7:8080/m2m", true),
            ("https://gw.site-a.example.com/m2m", true),
            ("http://gw43.example.net/m2m", false),
            ("http://gw421.example.net/m2m", false),
            ("http://10.0.0.8/m2m", false),
            ("http://victim.example.net/gw42", false),
            ("http://gw42@victim.example.net/m2m", false),
            ("gw42/m2m", false),
        ] {
            assert_eq!(link_is_own("gw42", link, from, &certified), is_own, "{link}");
        }
        assert!(!link_is_own("", "http://victim.example.net/m2m", from, &[]));
        assert!(link_is_own("gw", "http://[2001:db8::7]:80/m2m", "2001:db8::7".parse().unwrap(), &[]));
    }

    /// Returns the result of a CREATE while SCL `s` is registered with this link.
    fn send(registered: &str, request: &RequestPrimitive) -> Result<(), Refusal> {
        let memory = Memory::default();
        let scl = fixture::scl();
        let resource_type = match request.target.name() {
            Some("scls") => ResourceType::Scls,
            _ => ResourceType::Applications,
        };
        let target = Target::Resource { path: request.target.clone(), resource_type };
        let governing = admit::governing(&crate::tree::Tree::new(&memory, &scl), &request.target);
        let admission = Admission {
            target,
            governing: governing.expect("memory reads"),
            flag: crate::access::Flag::Create,
        };
        let lookup = |sought: SubtreeLookup<'_>| {
            let SubtreeLookup::Overlapping(uri) = sought else { panic!("{sought:?}") };
            let overlaps = route::is_at_or_below(uri, registered) || route::is_at_or_below(registered, uri);
            let known = NamedReference { id: "s".to_owned(), uri: registered.to_owned() };
            let known = if overlaps { vec![known] } else { Vec::new() };
            Ok::<_, Infallible>(Some(Arc::new(announce::registered(known))))
        };
        match registration(&scl, request, &admission, lookup) {
            Ok(said) => said,
            Err(never) => match never {},
        }
    }

    #[test]
    fn a_link_belongs_to_the_scl_that_registered_it_first() {
        let create = |id: &str, link: &str| {
            let attributes = [("sclId", fixture::text(id)), ("link", fixture::text(link))];
            let body = Body::Representation(fixture::representation(ResourceType::Scl, &attributes));
            let said = send("http://v.example.org/m2m", &fixture::request(Method::Create, "scls", body));
            said.map_err(|refusal| {
                assert!(refusal.info.starts_with("link: "), "{}", refusal.info);
                refusal.status
            })
        };
        for link in [
            "http://v.example.org/m2m",
            "HTTP://V.example.org:80/m2m/",
            "http://v.example.org/m2m/applications",
            "http://v.example.org",
            "http://nscl.example.net/m2m",
            "http://NSCL.example.net:80/%6d2m/scls/x",
            "http://nscl.example.net/",
        ] {
            assert_eq!(create("attk", link), Err(StatusCode::Conflict), "{link}");
        }
        for link in ["http://v.example.org/m2", "http://w.example.org/m2m", "http://nscl.example.net/other"] {
            assert_eq!(create("attk", link), Ok(()), "{link}");
        }
        // `apply` rejects the duplicate name.
        assert_eq!(create("s", "http://v.example.org/m2m"), Ok(()));
        let deep = format!("http://w.example.org{}", "/x".repeat(17));
        assert_eq!(create("deep", &deep), Err(StatusCode::BadRequest));
    }

    #[test]
    fn an_application_registers_with_its_own_scl() {
        let create = |issuer: &str, via: &[&str], point: ReferencePoint| {
            let body = Body::Representation(Representation::new(ResourceType::Application));
            let mut request = fixture::request(Method::Create, "applications", body);
            request.requesting_entity = Entity(issuer.to_owned());
            request.via = via.iter().map(|&hop| hop.to_owned()).collect();
            request.reference_point = point;
            send("http://gw.example.org/m2m", &request).map_err(|refusal| refusal.status)
        };
        for issuer in [
            "/m2m/scls/s",
            "http://nscl.example.net/m2m/scls/s",
            "http://gw.example.org/m2m",
            "http://GW.example.org:80/m2m/applications/x",
        ] {
            assert_eq!(create(issuer, &[], ReferencePoint::Mia), Err(StatusCode::Forbidden), "{issuer}");
        }
        for issuer in ["/m2m/applications/a", "http://elsewhere.example.org/m2m", "somebody", "/m2m"] {
            assert_eq!(create(issuer, &["squid"], ReferencePoint::Mia), Ok(()), "{issuer}");
            assert_eq!(create(issuer, &[], ReferencePoint::Mid), Err(StatusCode::Forbidden), "{issuer}");
        }
    }
}
