//! Entities on mId. The channel has authenticated an SCL, which may act as itself and as the applications registered
//! below it, but as no other entity (docs/standard/security.md 5).
//!
//! | `From` | entity |
//! | --- | --- |
//! | none | the SCL: `<sclBase>/scls/<sclId>` |
//! | `<sclBase>/scls/<sclId>`, `<sclId>` | the SCL |
//! | `<sclBase>/scls/<sclId>/applications/...` | an application that it announced here |
//! | `<sclId>/...` | one of its own resources, by its id |
//! | at or below the `link` that it registered | one of its own resources, by its address |
//!
//! Any other `From` is FORBIDDEN.

use super::{Claims, Identification, Identity, claimed_entity};
use banyan_model::{
    Entity, Path, Refusal, Scl, StatusCode, Uri, entity::normal, internal::entity_path,
    primitive::ReferencePoint, route,
};
use banyan_net::Peer;

/// Provides the SCL at the other end of a channel and its registration.
pub trait SclRegistry: Send + Sync + 'static {
    /// Returns the sclId that the channel authenticated.
    ///
    /// # Errors
    /// The channel does not belong to an SCL.
    fn scl(&self, peer: &Peer) -> Result<String, Refusal>;

    /// Returns the `link` of a registered SCL, if it is known here.
    fn link(&self, scl: &str) -> Option<String>;

    /// Records that an SCL used a `From` that it may not use.
    fn refused(&self, peer: &Peer, scl: &str, from: &str);
}

/// Determines identities on mId.
#[derive(Debug)]
pub struct SclIdentity<R> {
    /// Names of this SCL.
    pub own: Scl,
    /// Registrations of the other SCLs.
    pub registered: R,
}

impl<R: SclRegistry> SclIdentity<R> {
    fn entity(&self, scl: &str, from: Option<&str>) -> Option<Entity> {
        let own = Path::scl_base().child("scls").child(scl);
        let Some(from) = from else { return Some(Entity(self.own.address(&own))) };
        let name = from.trim_end_matches('/');
        if name == scl {
            return Some(Entity(self.own.address(&own)));
        }
        if let Some(path) = path_here(&self.own, scl, name) {
            return Some(Entity(self.own.address(&path)));
        }
        if name.strip_prefix(scl).is_some_and(|rest| rest.starts_with('/')) {
            return is_plain(name).then(|| Entity(name.to_owned()));
        }
        let link = needs_link(&self.own, scl, name).then(|| self.registered.link(scl))??;
        let uri = normal(name);
        (route::is_at_or_below(&uri, &normal(&link)) && is_plain(&uri)).then(|| Entity(uri.into_owned()))
    }
}

/// Returns true if only its registered `link` can entitle an SCL to this `From`.
pub fn needs_link(own: &Scl, scl: &str, from: &str) -> bool {
    Uri::parse(from).is_some() && entity_path(own, from).is_none() && path_here(own, scl, from).is_none()
}

/// Returns the path in `from` if it is that of the SCL's scl, or of an application that it has announced.
fn path_here(own: &Scl, scl: &str, from: &str) -> Option<Path> {
    own.local_path(from).filter(|path| match path.segments() {
        [collection, id] => collection == "scls" && id == scl,
        [collection, id, below, _, ..] => collection == "scls" && id == scl && below == "applications",
        _ => false,
    })
}

/// True if a URI is in plain form: it has no segment that could resolve to a parent path.
fn is_plain(uri: &str) -> bool {
    let path = Uri::parse(uri).map_or(uri, |uri| uri.path);
    let path = path.split_once('/').map_or("", |(_, path)| path);
    !path.contains(['?', '#', '\\']) && (path.is_empty() || Path::parse(path).is_some())
}

impl<R: SclRegistry> Identity for SclIdentity<R> {
    fn requester(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        let scl = self.registered.scl(peer)?;
        let from = claimed_entity(claims)?;
        self.entity(&scl, from).map(Identification::Known).ok_or_else(|| {
            self.registered.refused(peer, &scl, from.unwrap_or_default());
            let why = "From: must be the SCL of this channel or an application that is registered below it";
            Refusal::new(StatusCode::Forbidden, why)
        })
    }

    fn reference_point(&self) -> ReferencePoint {
        ReferencePoint::Mid
    }

    /// Returns the SCL itself, because it can use any number of entity names.
    fn payer(&self, peer: &Peer, entity: &Entity) -> Entity {
        match self.registered.scl(peer) {
            Ok(scl) => Entity(self.own.address(&Path::scl_base().child("scls").child(scl))),
            Err(_) => entity.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::Timestamp;

    struct Gateway;

    impl SclRegistry for Gateway {
        fn scl(&self, _: &Peer) -> Result<String, Refusal> {
            Ok("gw".to_owned())
        }

        fn link(&self, scl: &str) -> Option<String> {
            (scl == "gw").then(|| "http://GW.example.org:80/m2m/".to_owned())
        }

        fn refused(&self, _: &Peer, _: &str, _: &str) {}
    }

    #[test]
    fn an_scl_may_act_only_as_itself_and_its_applications() {
        let own = Scl {
            id: "nscl".to_owned(),
            base: "/m2m".to_owned(),
            authorities: vec!["nscl.example.net".to_owned()],
            founded_at: Timestamp(0),
        };
        let identity = SclIdentity { own, registered: Gateway };
        let said = |from| identity.entity("gw", from).map(|entity| entity.0);
        for (from, entity) in [
            (None, "/m2m/scls/gw"),
            (Some("/m2m/scls/gw"), "/m2m/scls/gw"),
            (Some("gw"), "/m2m/scls/gw"),
            (Some("http://nscl.example.net/m2m/scls/gw/"), "/m2m/scls/gw"),
            (Some("/m2m/scls/gw/applications/meter"), "/m2m/scls/gw/applications/meter"),
            (Some("gw/applications/meter"), "gw/applications/meter"),
            (Some("http://gw.example.org/m2m"), "http://gw.example.org/m2m"),
            (Some("http://gw.example.org/m2m/applications/x"), "http://gw.example.org/m2m/applications/x"),
        ] {
            assert_eq!(said(from).as_deref(), Some(entity), "{from:?}");
        }
        let peer = Peer {
            address: ([127, 0, 0, 1], 1).into(),
            certificates: Vec::new(),
            secure: true,
            session: None,
        };
        for name in ["/m2m/scls/gw/applications/meter", "gw/applications/meter", "http://gw.example.org/m2m"]
        {
            let payer = identity.payer(&peer, &Entity(name.to_owned()));
            assert_eq!(payer.0, "/m2m/scls/gw", "{name} must share the rate limit of its SCL");
        }
        for from in [
            "/m2m",
            "nscl",
            "/m2m/scls",
            "/m2m/scls/other",
            "/m2m/scls/gw2",
            "/m2m/scls/gw/applications",
            "/m2m/scls/gw/containers/c",
            "/m2m/scls/gw/../other",
            "/m2m/scls/gw/applications/../../other",
            "/m2m/scls/gw/applications/%2e%2e",
            "/m2m/applications/a",
            "gw2/applications/a",
            "gw/../other",
            "http://gw.example.org/m2m/../other",
            "http://gw.example.org/m2m/%2e%2e/other",
            "http://gw.example.org/m2m2",
            "http://gw.example.org",
            "http://gw.example.org.evil.net/m2m",
            "http://me@gw.example.org/m2m",
            "",
        ] {
            assert_eq!(said(Some(from)), None, "{from}");
        }
    }
}
