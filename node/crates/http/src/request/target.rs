//! Resolves the target of a request from its address to a path below sclBase.

use super::claims::{Claims, Field};
use banyan_model::{Path, Refusal, ResourceType, Scl, StatusCode, Uri};
use banyan_net::percent;
use http::uri::Authority;

/// Address in a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Address<'a> {
    /// Scheme of the address, or that of the listener.
    pub(crate) scheme: &'a str,
    /// Authority in the address itself; it takes precedence over [`Claims::host`] (RFC 9112 3.2.2).
    pub(crate) authority: Option<&'a str>,
    /// True if the client may omit the authority.
    pub(crate) is_host_optional: bool,
    pub(crate) path: &'a str,
    pub(crate) query: &'a str,
}

/// Target of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Target {
    /// Authority that the client used; `None` only with HTTP/1.0.
    pub(crate) authority: Option<String>,
    /// True if the authority refers to this SCL.
    pub(crate) ours: bool,
    pub(crate) destination: Destination,
}

/// SCL to which the target belongs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Destination {
    /// This SCL, with the path of the resource.
    Local(Path),
    /// Another SCL, with the URI of the resource or a path that starts with an SCL id (docs/standard/sources.md D-20).
    Remote(String),
}

/// Reads the target. `Err` if the address is malformed.
pub(crate) fn read(scl: &Scl, address: Address<'_>, claims: &Claims<'_>) -> Result<Target, Refusal> {
    let Address { scheme, authority, is_host_optional, path, query } = address;
    let host = host(claims.host)?;
    if !matches!(scheme, "http" | "https") {
        return Err(bad("targetID: the scheme must be http or https"));
    }
    if path.contains('\\') {
        return Err(bad("targetID: must not contain a backslash"));
    }
    let authority = authority.or(host);
    if authority.is_none() && !is_host_optional {
        return Err(bad("Host: missing"));
    }
    if authority.is_some_and(|authority| authority.contains('@')) {
        return Err(bad("Host: must not contain user information"));
    }
    let ours = match authority {
        Some(authority) => scl.is_ours(scheme, authority),
        None => true,
    };
    let local = match scl.below_base(path) {
        Some(rest) if ours => {
            let local = Path::parse(rest);
            Some(local.ok_or_else(|| bad("targetID: a segment is empty, too long or not properly escaped"))?)
        }
        _ => None,
    };
    let destination = match (target_id(query)?, local) {
        (Some(uri), _) => match scl.local_path(&uri) {
            Some(path) => Destination::Local(path),
            None => Destination::Remote(uri),
        },
        (None, Some(path)) => Destination::Local(path),
        (None, None) => Destination::Remote(match authority {
            Some(authority) if !ours => format!("{scheme}://{authority}{path}"),
            _ => path.to_owned(),
        }),
    };
    Ok(Target { authority: authority.map(str::to_owned), ours, destination })
}

/// Returns the query without `targetID`, which the next hop does not need.
pub(crate) fn without_target_id(query: &str) -> String {
    let pairs: Vec<&str> = query.split('&').filter(|pair| !pair.starts_with(TARGET_ID)).collect();
    pairs.join("&")
}

/// Parameter that names the target in the query.
const TARGET_ID: &str = "targetID=";

/// Reads `?targetID=<uri>`, as the SCL implementation ONG sends it.
pub(crate) fn target_id(query: &str) -> Result<Option<String>, Refusal> {
    let mut uris = query.split('&').filter_map(|pair| pair.strip_prefix(TARGET_ID));
    match (uris.next(), uris.next()) {
        (None, _) => Ok(None),
        (Some(_), Some(_)) => Err(bad("targetID: given twice")),
        (Some(uri), None) => {
            let uri = percent::decode(uri, true).filter(|uri| !uri.is_empty());
            uri.map(Some).ok_or_else(|| bad("targetID: empty or not properly escaped"))
        }
    }
}

fn host(claim: Field<'_>) -> Result<Option<&str>, Refusal> {
    match claim {
        Field::Absent => Ok(None),
        Field::Text(host) if Authority::try_from(host).is_ok() => Ok(Some(host)),
        Field::Text(_) | Field::NotText => Err(bad("Host: invalid value; expected host[:port]")),
        Field::Repeated => Err(bad("Host: given twice")),
    }
}

fn bad(info: &str) -> Refusal {
    Refusal::new(StatusCode::BadRequest, info)
}

/// If a contact is a channel of its subscriber at another SCL, returns it with the authority of that SCL's `link`. A
/// contactURI has the authority through which the channel was created, and only the link leads over mId.
pub fn own_channel(contact: &str, subscriber: &str) -> Option<String> {
    let owner = Uri::parse(subscriber)?;
    let path = Uri::parse(contact)?.path;
    path.strip_prefix(owner.path)?
        .starts_with("/notificationChannels/")
        .then(|| [owner.origin, path].concat())
}

/// Returns true if the tree has no such resource or attribute below an application, so that only the application's aPoC
/// can serve the path.
pub fn is_for_apoc(target: &Path) -> bool {
    let [collection, _, below, ..] = target.segments() else { return false };
    let application = ResourceType::Application;
    collection == "applications"
        && application.def().child(below).is_none()
        && application.attribute(below).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Uri;

    fn check(authorities: &[&str], uri: &str, host: Option<&str>, expected: Result<Option<&str>, &str>) {
        let scl = Scl {
            id: "nscl".to_owned(),
            base: "/m2m".to_owned(),
            authorities: authorities.iter().map(|&a| a.to_owned()).collect(),
            founded_at: banyan_model::Timestamp(0),
        };
        let claims = Claims { host: host.map_or(Field::Absent, Field::Text), ..Claims::default() };
        let parsed: Uri = uri.parse().unwrap();
        let address = Address {
            scheme: parsed.scheme_str().unwrap_or("http"),
            authority: parsed.authority().map(Authority::as_str),
            is_host_optional: false,
            path: parsed.path(),
            query: parsed.query().unwrap_or_default(),
        };
        let target = read(&scl, address, &claims);
        let local_path = target.map_err(|refusal| refusal.info).map(|target| match target.destination {
            Destination::Local(path) => Some(path.to_string()),
            Destination::Remote(_) => None,
        });
        let outcome =
            local_path.as_ref().map(Option::as_deref).map_err(|info| info.split(':').next().unwrap());
        assert_eq!(outcome, expected, "{uri} {host:?}");
    }

    #[test]
    fn authority_and_base_decide_whether_an_address_is_local() {
        check(&[], "/m2m", Some("h"), Ok(Some("")));
        check(&[], "/m2m/", Some("h"), Ok(Some("")));
        check(&[], "/m2m/applications/a%20b/", Some("h"), Ok(Some("/applications/a%20b")));
        check(&[], "/m2mx", Some("h"), Ok(None));
        check(&[], "/", Some("h"), Ok(None));
        check(&["nscl:8080"], "/m2m/scls", Some("NSCL:8080"), Ok(Some("/scls")));
        check(&["nscl:8080"], "/m2m/scls", Some("gw42:8080"), Ok(None));
        check(&["nscl:8080"], "http://nscl:8080/m2m/scls", Some("gw42"), Ok(Some("/scls")));
        check(&["NSCL"], "/m2m/scls", Some("nscl:80"), Ok(Some("/scls")));
        check(&["nscl"], "HTTP://Nscl:80/%6d2m/scls", Some("gw42"), Ok(Some("/scls")));
        check(&["nscl:8080"], "http://gw42/m2m/scls", Some("nscl:8080"), Ok(None));
    }

    #[test]
    fn a_malformed_address_is_an_error_and_not_a_remote_target() {
        check(&[], "/m2m/scls", None, Err("Host"));
        check(&[], "ftp://h/m2m/scls", Some("h"), Err("targetID"));
        check(&[], "/m2m/scls", Some("a b"), Err("Host"));
        check(&[], "/m2m/scls", Some("user@h"), Err("Host"));
        check(&[], "/m2m/a\\..\\b", Some("h"), Err("targetID"));
        for path in ["/m2m/a/../b", "/m2m/./a", "/m2m//a", "/m2m/a%00", "/m2m/a%4", "/m2m/%ff", "/m2m/%zz"] {
            check(&[], path, Some("h"), Err("targetID"));
        }
    }

    #[test]
    fn target_id_is_removed_from_a_forwarded_query() {
        for (query, expected) in [
            ("targetID=http://gw/m2m", ""),
            ("a=1&targetID=x&b=2", "a=1&b=2"),
            ("searchString=targetID=", "searchString=targetID="),
        ] {
            assert_eq!(without_target_id(query), expected);
        }
    }
}
