//! Routing to resources of other SCLs: finds the registered scl that a URI belongs to, and the URI at which to reach it
//! (docs/standard/procedures.md 13, 15.1).
//!
//! An scl is found by its `link`, its `pocs` and the contactURI of its m2mPocs. All of these are indexed in normalized
//! form, so the cost of a search depends on the length of the URI, not on the number of registered SCLs.
//!
//! Invariant: a later registration cannot take over an address. A link equal to, below or above another SCL's link is
//! rejected before the command is logged (`validate::registration`). If two shards accept such links concurrently, the
//! scl that was created first gets the resources and the permissions; ties are broken by name. A link has priority over
//! every point of contact.

pub use crate::renamed::route::*;

use crate::{
    Path, Representation, ResourceType, Timestamp, TreeView, Uri, Value,
    announce::scl_path,
    channel, device_link,
    entity::normal,
    key::{Key, Range, Term},
    tree::Tree,
    value::NamedReference,
};
use std::{cmp::Ordering, ops::ControlFlow, sync::Arc};

/// Maximum number of SCLs with the same address that are considered.
const SHARED_MAX: usize = 100;
/// Maximum number of points of contact that are tried for one request.
const CONTACTS_MAX: usize = 8;

/// The route to a URI, as far as one shard knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    /// The reason why the URI belongs to this SCL.
    pub claim: Claim,
    /// The next hop; `None` if the SCL has points of contact but none is online.
    pub next: Option<NextHop>,
}

/// A reason why a URI belongs to an SCL. The greatest claim of all shards wins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    /// True if the `link` matches, false if only a point of contact does.
    pub by_link: bool,
    /// Length in bytes of the URI prefix that the address matches.
    pub matched: u64,
    /// Creation time of the scl.
    pub since: Timestamp,
    /// The id of the scl.
    pub scl: String,
}

impl Ord for Claim {
    fn cmp(&self, other: &Claim) -> Ordering {
        let older = || other.since.cmp(&self.since).then_with(|| other.scl.cmp(&self.scl));
        let longer = || self.matched.cmp(&other.matched);
        self.by_link
            .cmp(&other.by_link)
            .then_with(|| if self.by_link { older().then_with(longer) } else { longer().then_with(older) })
    }
}

impl PartialOrd for Claim {
    fn partial_cmp(&self, other: &Claim) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The next hop of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NextHop {
    /// An absolute URI at the point of contact, or the URI of the resource itself if a channel is used.
    pub uri: String,
    /// The communicationChannel that carries the request if the SCL polls and accepts no connections.
    pub channel: Option<Path>,
    /// The authority that the resource belongs to.
    pub host: String,
}

/// Passes the terms under which an scl or m2mPoc is found to `put`.
pub(crate) fn index(representation: &Representation, mut put: impl FnMut(Term<'_>)) {
    match representation.resource_type {
        ResourceType::Scl => {
            if let Some(link) = representation.text("link") {
                let link = normal(link);
                put(Term::Link(&link));
                prefixes(&link).skip(1).for_each(|above| put(Term::Within(above)));
            }
            if let Some(Value::List(pocs)) = representation.get("pocs") {
                pocs.iter().for_each(|poc| put(Term::Address(&normal(poc))));
            }
        }
        ResourceType::M2mPoc => {
            if let Some(contact) = contact(representation) {
                put(Term::Address(&normal(contact)));
            }
        }
        _ => {}
    }
}

/// Returns the SCL id with which `uri` starts, if `uri` is a path. Only that scl's shard knows the route.
pub fn id(uri: &str) -> Option<String> {
    parse_path(uri)?.segments().first().cloned()
}

fn parse_path(uri: &str) -> Option<Path> {
    Path::parse(uri).filter(|_| uri.starts_with('/'))
}

/// Returns the route to `uri`: an absolute URI without a query, or a path that starts with the id of an SCL in this
/// shard. Returns `None` if the URI belongs to no scl in this shard.
pub fn find<V: TreeView>(tree: &Tree<'_, V>, uri: &str) -> Result<Option<Route>, V::Error> {
    if let Some(path) = parse_path(uri) {
        let Some((id, below)) = path.segments().split_first() else { return Ok(None) };
        let scl = scl_path(id);
        let Some(link) = link(tree, &scl)? else { return Ok(None) };
        let target = format!("{link}{}", Path::from_segments(below.to_vec()));
        let Some(claim) = claim(tree, &scl, true, id)? else { return Ok(None) };
        return Ok(next(tree, &scl, &target)?.map(|next| Route { claim, next }));
    }
    let uri = normal(uri);
    let mut best: Option<(Claim, Path)> = None;
    for by_link in [true, false] {
        for prefix in prefixes(&uri) {
            let term = if by_link { Term::Link(prefix) } else { Term::Address(prefix) };
            for scl in scls(tree, term, SHARED_MAX)? {
                let Some(claim) = claim(tree, &scl, by_link, prefix)? else { continue };
                if best.as_ref().is_none_or(|(best_claim, _)| claim > *best_claim) {
                    best = Some((claim, scl));
                }
            }
        }
        if best.is_some() {
            break;
        }
    }
    let Some((claim, scl)) = best else { return Ok(None) };
    Ok(next(tree, &scl, &uri)?.map(|next| Route { claim, next }))
}

/// [`Claim::matched`] of a default route through another SCL: shorter than any address match.
pub const MATCHED_BY_WAY_OF: u64 = 1;

/// Returns the default route to `uri` through a registered scl that does not own it: a GSCL forwards all URIs that it
/// cannot resolve to its NSCL (docs/standard/procedures.md 13, 6). `None` if that scl is not registered. Any other
/// claim has priority.
pub fn by_way_of<V: TreeView>(tree: &Tree<'_, V>, scl: &str, uri: &str) -> Result<Option<Route>, V::Error> {
    let path = scl_path(scl);
    let Some(link) = link(tree, &path)? else { return Ok(None) };
    let target = match (parse_path(uri), with_host(&link)) {
        (Some(named), Some(Uri { origin, .. })) => format!("{origin}{named}"),
        _ => normal(uri).into_owned(),
    };
    let Some(next) = next(tree, &path, &target)? else { return Ok(None) };
    let since = Timestamp::default();
    let claim = Claim { by_link: false, matched: MATCHED_BY_WAY_OF, since, scl: scl.to_owned() };
    Ok(Some(Route { claim, next }))
}

/// Returns the fallback URIs for a route whose next hop is unreachable: the target at the SCL's other online m2mPocs,
/// then at the `pocs` that no m2mPoc reports as offline.
pub fn alternatives<V: TreeView>(tree: &Tree<'_, V>, route: &Route) -> Result<Vec<String>, V::Error> {
    let scl = scl_path(&route.claim.scl);
    let called = route.next.as_ref().filter(|next| next.channel.is_none());
    let Some(first) = called.and_then(|next| with_host(&next.uri)) else { return Ok(Vec::new()) };
    let Some(resource) = tree.resource(&scl)? else { return Ok(Vec::new()) };
    let pocs = tree.children(&scl.child("m2mPocs"))?;
    let contacts = |online: bool| {
        let pocs = pocs.iter().map(|poc| &poc.representation);
        pocs.filter(move |poc| is_online(poc) == online).filter_map(contact)
    };
    let origin = |uri| with_host(uri).map(|uri| uri.origin);
    let offline: Vec<_> = contacts(false).filter_map(origin).map(normal).collect();
    let listed = listed_pocs(&resource.representation)
        .filter(|uri| origin(uri).is_some_and(|origin| !offline.contains(&normal(origin))));
    let callable = contacts(true).chain(listed).filter(|uri| is_callable(uri) && !is_polled(tree, uri));
    let mut origins = vec![normal(first.origin)];
    for origin in callable.filter_map(origin).map(normal) {
        if origins.len() < CONTACTS_MAX && !origins.contains(&origin) {
            origins.push(origin);
        }
    }
    Ok(origins.iter().skip(1).map(|origin| format!("{origin}{}", first.path)).collect())
}

/// Returns the SCLs of this shard that are registered with this `link`, each with its id, at most `max`.
pub fn linked<V: TreeView>(
    tree: &Tree<'_, V>,
    uri: &str,
    max: usize,
) -> Result<Vec<NamedReference>, V::Error> {
    let uri = normal(uri);
    let mut scls = registered_with(tree, Term::Link(&uri), max)?;
    // Other links may share the hash of the term.
    scls.retain(|scl| scl.uri == uri);
    Ok(scls)
}

/// Returns the SCLs of this shard whose `link` is equal to, above or below this URI, at most `max` of each.
pub fn overlapping<V: TreeView>(
    tree: &Tree<'_, V>,
    uri: &str,
    max: usize,
) -> Result<Vec<NamedReference>, V::Error> {
    let uri = normal(uri);
    let mut scls = registered_with(tree, Term::Within(&uri), max)?;
    for prefix in prefixes(&uri) {
        scls.extend(registered_with(tree, Term::Link(prefix), max)?);
    }
    scls.retain(|scl| is_at_or_below(&scl.uri, &uri) || is_at_or_below(&uri, &scl.uri));
    Ok(scls)
}

/// Returns true if `uri` is equal to or below `above`, both in their normal form.
pub fn is_at_or_below(uri: &str, above: &str) -> bool {
    uri.strip_prefix(above).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the id of the oldest SCL among those with the same `link`, which owns the link's resources and permissions.
/// `look_up` returns the scl at a path, in any shard; it is not called for a single SCL.
///
/// # Errors
/// Propagates errors from `look_up`.
pub fn first<E>(
    scls: &[NamedReference],
    mut look_up: impl FnMut(&Path) -> Result<Option<Arc<Representation>>, E>,
) -> Result<Option<String>, E> {
    if let [only] = scls {
        return Ok(Some(only.id.clone()));
    }
    let mut first: Option<(Timestamp, &String)> = None;
    for scl in scls {
        let resource = look_up(&scl_path(&scl.id))?;
        let Some(since) = resource.and_then(|resource| resource.datetime("creationTime")) else { continue };
        if first.is_none_or(|first| (since, &scl.id) < first) {
            first = Some((since, &scl.id));
        }
    }
    Ok(first.map(|(_, id)| id.clone()))
}

/// Returns the scls that are indexed under a term, directly or through a resource below them.
fn scls<V: TreeView>(tree: &Tree<'_, V>, term: Term<'_>, max: usize) -> Result<Vec<Path>, V::Error> {
    let mut scls = Vec::new();
    let mut corrupt = None;
    let range = Range::index(term, &Path::scl_base(), None);
    tree.view.scan(&range, false, &mut |key, _| {
        match Key::indexed_path(key) {
            Some(path) => scls.push(Path::from_segments(path.segments().iter().take(2).cloned().collect())),
            None => corrupt = Some(tree.view.corrupt(key)),
        }
        if corrupt.is_some() || scls.len() >= max {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    })?;
    if let Some(corrupt) = corrupt {
        return Err(corrupt);
    }
    if let Some(named) = named_by(tree, term)?.filter(|named| !scls.contains(named)) {
        scls.insert(0, named);
        scls.truncate(max);
    }
    Ok(scls)
}

/// Returns the scl that has a term and whose name the term's host encodes. An import writes no entry for such a term.
fn named_by<V: TreeView>(tree: &Tree<'_, V>, term: Term<'_>) -> Result<Option<Path>, V::Error> {
    let (Term::Link(uri) | Term::Within(uri)) = term else { return Ok(None) };
    let Some(path) = device_link::named_scl(uri) else { return Ok(None) };
    let Some(scl) = tree.resource(&path)? else { return Ok(None) };
    let mut has_term = false;
    index(&scl.representation, |own| has_term |= own == term);
    Ok(has_term.then_some(path))
}

fn registered_with<V: TreeView>(
    tree: &Tree<'_, V>,
    term: Term<'_>,
    max: usize,
) -> Result<Vec<NamedReference>, V::Error> {
    let mut references = Vec::new();
    for path in scls(tree, term, max)? {
        if let Some(id) = path.name()
            && let Some(uri) = link(tree, &path)?
        {
            references.push(NamedReference { id: id.to_owned(), uri });
        }
    }
    Ok(references)
}

fn claim<V: TreeView>(
    tree: &Tree<'_, V>,
    scl: &Path,
    by_link: bool,
    matched: &str,
) -> Result<Option<Claim>, V::Error> {
    let Some(resource) = tree.resource(scl)? else { return Ok(None) };
    Ok(Some(Claim {
        by_link,
        matched: matched.len() as u64,
        since: resource.representation.datetime("creationTime").unwrap_or_default(),
        scl: scl.name().unwrap_or_default().to_owned(),
    }))
}

/// Returns the next hop for `target` at an scl: an online m2mPoc; if there are no m2mPocs, a poc, else the link itself.
/// The outer `None` means that there is no such scl.
fn next<V: TreeView>(
    tree: &Tree<'_, V>,
    scl: &Path,
    target: &str,
) -> Result<Option<Option<NextHop>>, V::Error> {
    let Some(resource) = tree.resource(scl)? else { return Ok(None) };
    let pocs = tree.children(&scl.child("m2mPocs"))?;
    let contacts: Vec<&str> =
        pocs.iter().map(|poc| &poc.representation).filter(|poc| is_online(poc)).filter_map(contact).collect();
    if let Some(channel) = contacts.iter().find_map(|contact| channel_of(tree, scl, contact)) {
        let host = with_host(target).map(|uri| uri.authority.to_owned()).unwrap_or_default();
        return Ok(Some(Some(NextHop { uri: target.to_owned(), channel: Some(channel), host })));
    }
    let online = contacts.into_iter().find(|uri| is_callable(uri) && !is_polled(tree, uri));
    let listed = listed_pocs(&resource.representation).find(|uri| is_callable(uri));
    let called = match online {
        Some(online) => online,
        None if !pocs.is_empty() => return Ok(Some(None)),
        None => listed.or(resource.representation.text("link")).unwrap_or_default(),
    };
    let (Some(target), Some(called)) = (with_host(target), with_host(called)) else {
        return Ok(Some(None));
    };
    Ok(Some(Some(NextHop {
        uri: format!("{}{}", called.origin, target.path),
        channel: None,
        host: target.authority.to_owned(),
    })))
}

fn is_online(poc: &Representation) -> bool {
    poc.text("onlineStatus") == Some("ONLINE")
}

fn listed_pocs(scl: &Representation) -> impl Iterator<Item = &str> {
    let listed = match scl.get("pocs") {
        Some(Value::List(listed)) => listed.as_slice(),
        _ => &[],
    };
    listed.iter().map(String::as_str)
}

/// Returns the scl's communicationChannel with this contact.
fn channel_of<V: TreeView>(tree: &Tree<'_, V>, scl: &Path, contact: &str) -> Option<Path> {
    let channel = channel::contacted_at(&tree.scl.local_path(contact)?)?;
    (channel::carries_requests(&channel) && channel.is_below_or_at(scl)).then_some(channel)
}

fn link<V: TreeView>(tree: &Tree<'_, V>, scl: &Path) -> Result<Option<String>, V::Error> {
    let resource = tree.resource(scl)?;
    let link = resource.as_ref().and_then(|scl| scl.representation.text("link"));
    Ok(link.map(|link| normal(link).into_owned()))
}

/// Returns true if a request can be sent to the contactURI of an m2mPoc. An m2mPoc without contactURI is assumed to be
/// usable.
pub(crate) fn is_usable(poc: &Representation) -> bool {
    contact(poc).is_none_or(|uri| is_callable(uri) || uri.starts_with('/'))
}

pub(crate) fn contact(poc: &Representation) -> Option<&str> {
    let Some(Value::Struct(info)) = poc.get("contactInfo") else { return None };
    info.text("contactURI")
}

/// Returns true for a local channel, whose owner polls and accepts no connections.
fn is_polled<V: TreeView>(tree: &Tree<'_, V>, uri: &str) -> bool {
    tree.scl.local_path(uri).is_some_and(|path| channel::contacted_at(&path).is_some())
}

fn is_callable(uri: &str) -> bool {
    Uri::parse(uri).is_some_and(|uri| uri.is_http() || uri.scheme == "coap")
}

/// Returns the URI and its prefixes down to scheme and authority, the longest first.
pub(crate) fn prefixes(uri: &str) -> impl Iterator<Item = &str> {
    let uri = uri.trim_end_matches('/');
    let least = with_host(uri).map_or(usize::MAX, |uri| uri.origin.len());
    let borders = uri.char_indices().rev().filter(|(_, c)| *c == '/').map(|(at, _)| at);
    std::iter::once(uri.len()).chain(borders).filter(move |end| *end >= least).map(|end| &uri[..end])
}

/// Returns the parts of an absolute URI that names a host.
fn with_host(uri: &str) -> Option<Uri<'_>> {
    Uri::parse(uri).filter(|uri| !uri.authority.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        fixture::{self, put, text},
        index,
        memory::Memory,
        record::Record,
        value::Struct,
    };

    fn scl(memory: &mut Memory, id: &str, attributes: &[(&'static str, Value)]) {
        put(memory, &format!("scls/{id}"), ResourceType::Scl, attributes);
    }

    fn poc(memory: &mut Memory, scl: &str, id: &str, contact: &str, status: &str) {
        let info = Struct { name: "ContactInfo", fields: vec![("contactURI", text(contact))] };
        let attributes = [("contactInfo", Value::Struct(info)), ("onlineStatus", text(status))];
        put(memory, &format!("scls/{scl}/m2mPocs/{id}"), ResourceType::M2mPoc, &attributes);
    }

    /// Writes the index entries, as `apply` does.
    fn indexed(mut memory: Memory) -> Memory {
        let entries: Vec<Key> = memory
            .records
            .values()
            .filter_map(|record| match record {
                Record::Resource(resource) => Some(index::of_resource(resource)),
                _ => None,
            })
            .flatten()
            .collect();
        memory.records.extend(entries.into_iter().map(|key| (key, Record::Pointer(0))));
        memory
    }

    #[track_caller]
    fn check(memory: &Memory, uri: &str, expected: &str) {
        let scl = fixture::scl();
        let found = find(&Tree::new(memory, &scl), uri).expect("memory reads");
        let said = match found {
            None => "unknown".to_owned(),
            Some(Route { next: None, .. }) => "unreachable".to_owned(),
            Some(Route { next: Some(NextHop { uri, channel: Some(channel), .. }), .. }) => {
                format!("{uri} by {channel}")
            }
            Some(Route { next: Some(NextHop { uri, host, channel: None }), .. }) => {
                format!("{uri} for {host}")
            }
        };
        assert_eq!(said, expected, "{uri}");
    }

    #[test]
    fn a_request_goes_to_the_contact_with_the_host_of_the_resource() {
        let mut memory = Memory::default();
        scl(&mut memory, "a", &[("link", text("http://gw.example.org/m2m"))]);
        scl(&mut memory, "b", &[("link", text("HTTP://B.example.org:80/m2m/"))]);
        poc(&mut memory, "b", "p", "http://10.0.0.2:9000", "ONLINE");
        let memory = indexed(memory);
        check(
            &memory,
            "http://GW.example.org:80/m2m/applications/x",
            "http://gw.example.org/m2m/applications/x for gw.example.org",
        );
        check(&memory, "http://b.example.org/m2m/x", "http://10.0.0.2:9000/m2m/x for b.example.org");
        check(&memory, "http://10.0.0.2:9000/m2m/inner", "http://10.0.0.2:9000/m2m/inner for 10.0.0.2:9000");
        check(&memory, "http://gw.example.org/m2mother", "unknown");
        check(&memory, "http://other.example.org/m2m", "unknown");
        check(&memory, "/a/applications/x", "http://gw.example.org/m2m/applications/x for gw.example.org");
        check(&memory, "/nobody/applications/x", "unknown");
        check(&memory, "rubbish", "unknown");
    }

    #[test]
    fn the_other_online_contacts_and_then_the_pocs_are_alternatives() {
        let mut memory = Memory::default();
        let pocs = |uris: &[&str]| ("pocs", Value::List(uris.iter().map(|&uri| uri.to_owned()).collect()));
        let listed = pocs(&["http://away:80", "http://fixed", "mailto:gw@example.org", "http://listed/m2m"]);
        scl(&mut memory, "a", &[("link", text("http://a.example.org/m2m")), listed]);
        poc(&mut memory, "a", "1", "http://fixed", "ONLINE");
        poc(&mut memory, "a", "2", "http://away", "NOT_REACHABLE");
        poc(&mut memory, "a", "3", "https://cellular:8443/m2m", "ONLINE");
        scl(
            &mut memory,
            "b",
            &[("link", text("http://b.example.org/m2m")), pocs(&["http://one", "http://two"])],
        );
        scl(&mut memory, "c", &[("link", text("http://c.example.org/m2m")), pocs(&["http://one"])]);
        poc(&mut memory, "c", "1", "/m2m/scls/c/communicationChannels/cc/contact", "ONLINE");
        scl(&mut memory, "d", &[("link", text("http://d.example.org/m2m"))]);
        let memory = indexed(memory);
        let own = fixture::scl();
        let tree = Tree::new(&memory, &own);
        let of = |uri: &str| {
            let route = find(&tree, uri).expect("memory reads").expect("a route");
            alternatives(&tree, &route).expect("memory reads")
        };
        assert_eq!(of("/a/x"), ["https://cellular:8443/m2m/x", "http://listed/m2m/x"]);
        assert_eq!(of("http://b.example.org/m2m/x"), ["http://two/m2m/x"]);
        assert!(of("/c/x").is_empty(), "a channel has no alternative");
        assert!(of("/d/x").is_empty());
    }

    #[test]
    fn unknown_uris_use_the_default_route() {
        let mut memory = Memory::default();
        scl(&mut memory, "nscl", &[("link", text("https://nscl.example.org/m2m"))]);
        let memory = indexed(memory);
        let own = fixture::scl();
        let by = |scl: &str, uri: &str| {
            let route = by_way_of(&Tree::new(&memory, &own), scl, uri).expect("memory reads");
            route.and_then(|route| route.next).map(|next| format!("{} for {}", next.uri, next.host))
        };
        for (uri, expected) in [
            ("http://GW.example.org:80/m2m/x", "https://nscl.example.org/m2m/x for gw.example.org"),
            ("/gw/applications/x", "https://nscl.example.org/gw/applications/x for nscl.example.org"),
        ] {
            assert_eq!(by("nscl", uri).as_deref(), Some(expected));
        }
        assert_eq!(by("other", "/gw/applications/x"), None, "it is not registered");
        assert_eq!(by("nscl", "rubbish"), None);
    }

    #[test]
    fn a_later_registration_cannot_take_over_an_address() {
        let created = |at: i64| ("creationTime", Value::Datetime(Timestamp(at)));
        let link = |uri: &str| ("link", text(uri));
        let mut memory = Memory::default();
        let pocs = |uri: &str| ("pocs", Value::List(vec![uri.to_owned()]));
        scl(&mut memory, "victim", &[link("http://v.example.org/m2m"), created(5)]);
        // An equal link, a lower one, and points of contact. The names are chosen so that the index returns these scls
        // first.
        for (id, uri, at) in
            [("a", "http://v.example.org/m2m", 6), ("b", "http://v.example.org/m2m/applications", 7)]
        {
            scl(&mut memory, id, &[link(uri), created(at), pocs("http://evil.example.org")]);
        }
        let contact = "http://v.example.org/m2m/applications/x";
        scl(&mut memory, "c", &[link("http://c.example.org/m2m"), created(1), pocs(contact)]);
        poc(&mut memory, "c", "p", contact, "ONLINE");
        let memory = indexed(memory);
        check(&memory, contact, "http://v.example.org/m2m/applications/x for v.example.org");
        let own = fixture::scl();
        let overlapping = |uri: &str| -> Vec<String> {
            let found = overlapping(&Tree::new(&memory, &own), uri, 10).expect("memory reads");
            let mut ids: Vec<String> = found.into_iter().map(|scl| scl.id).collect();
            ids.sort();
            ids
        };
        assert_eq!(overlapping("http://V.example.org:80/m2m/"), ["a", "b", "victim"]);
        assert_eq!(overlapping("http://v.example.org/m2m/x"), ["a", "victim"]);
        assert_eq!(overlapping("http://v.example.org"), ["a", "b", "victim"]);
        assert!(overlapping("http://v.example.org/m2").is_empty());
    }

    #[test]
    fn the_oldest_link_wins_then_the_longest_contact() {
        let claim = |by_link, matched, since, scl: &str| Claim {
            by_link,
            matched,
            since: Timestamp(since),
            scl: scl.to_owned(),
        };
        assert!(claim(true, 1, 9, "z") > claim(false, 9, 1, "a"));
        assert!(claim(true, 1, 1, "z") > claim(true, 9, 2, "a"));
        assert!(claim(true, 1, 1, "a") > claim(true, 1, 1, "b"));
        assert!(claim(false, 2, 9, "z") > claim(false, 1, 1, "a"));
        assert!(claim(false, 1, 1, "z") > claim(false, 1, 2, "a"));
    }

    #[test]
    fn an_scl_is_found_by_its_link_and_by_no_other_address() {
        let mut memory = Memory::default();
        let pocs = ("pocs", Value::List(vec!["http://a.example.org/m2m".to_owned()]));
        scl(&mut memory, "a", &[("link", text("http://a.example.org/m2m/"))]);
        scl(&mut memory, "b", &[("link", text("http://b.example.org/m2m")), pocs]);
        poc(&mut memory, "b", "p", "http://a.example.org/m2m", "ONLINE");
        let memory = indexed(memory);
        let own = fixture::scl();
        let linked = |uri: &str| -> Vec<String> {
            let found = linked(&Tree::new(&memory, &own), uri, 10).expect("memory reads");
            found.into_iter().map(|scl| scl.id).collect()
        };
        assert_eq!(linked("http://a.example.org/m2m"), ["a"]);
        assert_eq!(linked("http://b.example.org/m2m"), ["b"]);
        assert!(linked("http://b.example.org").is_empty());
    }

    #[test]
    fn an_scl_that_polls_is_reached_by_its_own_channel() {
        let mut memory = Memory::default();
        scl(&mut memory, "a", &[("link", text("http://a.example.org/m2m"))]);
        poc(&mut memory, "a", "p", "/m2m/scls/a/communicationChannels/cc/contact", "ONLINE");
        scl(&mut memory, "b", &[("link", text("http://b.example.org/m2m"))]);
        poc(&mut memory, "b", "p", "/m2m/scls/a/communicationChannels/cc/contact", "ONLINE");
        scl(&mut memory, "c", &[("link", text("http://c.example.org/m2m"))]);
        poc(&mut memory, "c", "p", "/m2m/scls/c/notificationChannels/nc/contact", "ONLINE");
        let memory = indexed(memory);
        let by_channel = "http://a.example.org/m2m/x by /scls/a/communicationChannels/cc";
        check(&memory, "http://a.example.org/m2m/x", by_channel);
        check(&memory, "/a/x", by_channel);
        check(&memory, "http://b.example.org/m2m/x", "unreachable");
        check(&memory, "http://c.example.org/m2m/x", "unreachable");
    }

    #[test]
    fn an_scl_with_only_offline_contacts_is_unreachable_and_one_without_contacts_uses_a_poc() {
        let mut memory = Memory::default();
        let pocs = ("pocs", Value::List(vec!["http://10.0.0.3:80".to_owned()]));
        scl(&mut memory, "a", &[("link", text("http://a.example.org/m2m")), pocs]);
        scl(&mut memory, "b", &[("link", text("http://b.example.org/m2m"))]);
        poc(&mut memory, "b", "p", "http://10.0.0.2:9000", "NOT_REACHABLE");
        scl(&mut memory, "c", &[("link", text("http://c.example.org/m2m"))]);
        let channel = "http://nscl.example.net/m2m/scls/c/communicationChannels/cc/contact";
        poc(&mut memory, "c", "p", channel, "ONLINE");
        let memory = indexed(memory);
        check(
            &memory,
            "http://c.example.org/m2m",
            "http://c.example.org/m2m by /scls/c/communicationChannels/cc",
        );
        check(&memory, "http://a.example.org/m2m", "http://10.0.0.3:80/m2m for a.example.org");
        check(&memory, "http://b.example.org/m2m", "unreachable");
    }
}
