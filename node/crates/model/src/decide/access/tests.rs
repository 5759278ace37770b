use super::*;
use crate::fixture;

const A: &str = "/m2m/applications/a";

/// Checks whether an accessRight with these permissions grants READ to an entity.
fn check(permissions: &[(&str, &str)], entity: &str, expected: Result<(), StatusCode>) {
    let scl = fixture::scl();
    let right = fixture::representation(
        ResourceType::AccessRight,
        &[("permissions", fixture::permissions(permissions))],
    );
    let governing = GoverningRight::AccessRight {
        uri: "/m2m/accessRights/r".into(),
        otherwise: DefaultRight { owners: vec![Entity(A.into())], announcer: None },
    };
    let found = decide(&scl, &governing, Some(&right), &Entity(entity.into()), Flag::Read);
    if found.as_ref().is_err_and(|refusal| refusal.status == StatusCode::NotFound) {
        assert_eq!(found, Err(Refusal::not_found()), "a hidden resource must look like a missing one");
    }
    assert_eq!(found.map_err(|refusal| refusal.status), expected, "{permissions:?} for {entity}");
}

#[test]
fn permissions_decide_by_holder_and_flag() {
    let denied = Err(StatusCode::PermissionDenied);
    let hidden = Err(StatusCode::NotFound);
    let remote = "http://gw.example.org/m2m/applications/x";
    for (permissions, entity, expected) in [
        (&[("READ", "all")][..], A, Ok(())),
        (&[("WRITE CREATE", "all")], A, denied),
        (&[("", "all")], A, hidden),
        (&[], A, hidden),
        (&[("READ", "ref:/m2m/applications/a")], A, Ok(())),
        (&[("READ", "ref:http://nscl.example.net/m2m/applications/%61/")], A, Ok(())),
        (&[("READ", "ref:http://elsewhere.net/m2m/applications/a")], A, hidden),
        (&[("READ", "ref:/m2m/applications/ab")], A, hidden),
        (&[("READ", "app:a")], A, Ok(())),
        // Only ids of this SCL count: another SCL could give the same id to anybody.
        (&[("READ", "app:x")], remote, hidden),
        (&[("READ", "app:display")], "gwy/applications/display", hidden),
        (&[("READ", "app:display")], "/m2m/scls/gwy/applications/display", hidden),
        (&[("READ", "scl:victim")], "gwy/scls/victim", hidden),
        (&[("READ", "scl:victim")], "http://gw.example.org/m2m/scls/victim", hidden),
        (&[("READ", "app:a")], "/m2m/applications/a/containers/a", hidden),
        (&[("READ", "scl:s")], "/m2m/scls/s", Ok(())),
        (&[("READ", "scl:s")], "/m2m/scls/t", hidden),
        (&[("READ", "domain:example.org")], remote, Ok(())),
        (&[("READ", "domain:ample.org")], remote, hidden),
        (&[("READ", "domain:http://gw.example.org/m2m")], remote, Ok(())),
        (&[("READ", "domain:http://gw.example.org/m2")], remote, hidden),
        (&[("READ", "domain:example.net")], A, Ok(())),
        (&[("READ", "domain:example.net")], "urn:some:body", hidden),
        // A bare name always denotes an application.
        (&[("READ", "ref:/m2m/applications/a")], "a", Ok(())),
        (&[("READ", "ref:a")], A, Ok(())),
        (&[("READ", "ref:http://GW.example.org:80/m2m/applications/x")], remote, Ok(())),
        // A permission without the flag does not hide a later one that has it.
        (&[("WRITE", "all"), ("READ", "app:a")], A, Ok(())),
        (&[("DISCOVER", "app:a"), ("READ", "app:b")], A, denied),
        // The SCL itself, under any of its names.
        (&[], "/m2m", Ok(())),
        (&[], "http://nscl.example.net/m2m/", Ok(())),
    ] {
        check(permissions, entity, expected);
    }
}

#[test]
fn an_unavailable_access_right_falls_back_to_the_default() {
    let scl = fixture::scl();
    let governing = GoverningRight::AccessRight {
        uri: "/m2m/accessRights/gone".into(),
        otherwise: DefaultRight { owners: vec![Entity(A.into())], announcer: None },
    };
    assert_eq!(decide(&scl, &governing, None, &Entity(A.into()), Flag::Delete), Ok(()));
    let other = decide(&scl, &governing, None, &Entity("/m2m/applications/b".into()), Flag::Read);
    assert_eq!(other, Err(Refusal::not_found()));
    // Another resource at this address is not an accessRight, whatever its attributes.
    let all = fixture::permissions(&[("READ", "all")]);
    let found = fixture::representation(ResourceType::Container, &[("permissions", all)]);
    assert_eq!(decide(&scl, &governing, Some(&found), &Entity(A.into()), Flag::Delete), Ok(()));
    let other = decide(&scl, &governing, Some(&found), &Entity("/m2m/applications/b".into()), Flag::Read);
    assert_eq!(other, Err(Refusal::not_found()));
}

#[test]
fn applications_of_the_announcing_scl_have_access() {
    let scl = fixture::scl();
    let announcer = Some(Entity("http://gw.example.org/m2m".into()));
    let right = GoverningRight::Default(DefaultRight { announcer, ..DefaultRight::nobody() });
    for (entity, may) in [
        ("http://gw.example.org/m2m", true),
        ("http://gw.example.org/m2m/applications/x", true),
        ("http://gw.example.org/m2m/applications/x/containers/c", false),
        ("http://gw.example.org/m2m/scls/other", false),
        ("http://gw.example.org/m2mother/applications/x", false),
        ("http://other.example.org/m2m/applications/x", false),
        (A, false),
    ] {
        let expected = if may { Ok(()) } else { Err(Refusal::not_found()) };
        for flag in [Flag::Create, Flag::Write, Flag::Delete, Flag::Read] {
            assert_eq!(decide(&scl, &right, None, &Entity(entity.into()), flag), expected, "{entity}");
        }
    }
}

#[test]
fn a_subscription_belongs_to_its_creator_and_is_readable_with_the_delete_flag() {
    let scl = fixture::scl();
    let owner = DefaultRight { owners: vec![Entity(A.into())], announcer: None };
    let governing = GoverningRight::Creator {
        creator: Entity("/m2m/applications/b".into()),
        otherwise: Box::new(GoverningRight::Default(owner)),
    };
    for (entity, flag, expected) in [
        ("/m2m/applications/b", Flag::Write, Ok(())),
        (A, Flag::Read, Ok(())),
        (A, Flag::Delete, Err(StatusCode::PermissionDenied)),
        ("/m2m/applications/c", Flag::Read, Err(StatusCode::NotFound)),
    ] {
        let found = decide(&scl, &governing, None, &Entity(entity.into()), flag);
        assert_eq!(found.map_err(|refusal| refusal.status), expected, "{entity} {flag:?}");
    }
}

/// The resources that can be looked up: two groups, one of them of another SCL, and registered SCLs.
fn elsewhere(uri: &str) -> Option<Arc<Representation>> {
    let members = |list: &[&str]| Value::List(list.iter().map(|member| (*member).to_owned()).collect());
    let found = match uri {
        "/m2m/groups/g" => fixture::representation(
            ResourceType::Group,
            &[("members", members(&["http://nscl.example.net/m2m/applications/a/", "/m2m/groups/h"]))],
        ),
        "http://other.example.org/m2m/groups/h" => {
            let listed = members(&["/m2m/applications/a", "http://nscl.example.net/m2m/applications/b"]);
            fixture::representation(ResourceType::Group, &[("members", listed)])
        }
        "/m2m/scls/s" | "/m2m/scls/attk" => fixture::representation(
            ResourceType::Scl,
            &[
                ("link", fixture::text("http://gw.example.org/m2m")),
                ("creationTime", Value::Datetime(crate::Timestamp(if uri.ends_with('s') { 1 } else { 2 }))),
            ],
        ),
        "/m2m/scls/alone" => fixture::representation(
            ResourceType::Scl,
            &[("link", fixture::text("http://alone.example.org/m2m"))],
        ),
        _ => return None,
    };
    Some(Arc::new(found))
}

/// The SCLs registered with a link; two share the same one.
fn linked(link: &str) -> Option<Arc<Representation>> {
    let ids: &[&str] = match link {
        "http://gw.example.org/m2m" => &["attk", "s"],
        "http://alone.example.org/m2m" => &["alone"],
        _ => &[],
    };
    let named = |id: &&str| crate::value::NamedReference { id: (*id).to_owned(), uri: link.to_owned() };
    Some(Arc::new(announce::registered(ids.iter().map(named).collect())))
}

/// Like `check`, for holders that need lookups; also checks which lookups are made.
fn check_with(permissions: &[(&str, &str)], entity: &str, expected: Result<(), StatusCode>, asked: &[&str]) {
    check_at(&fixture::scl(), permissions, entity, expected, asked);
}

fn check_at(
    scl: &Scl,
    permissions: &[(&str, &str)],
    entity: &str,
    expected: Result<(), StatusCode>,
    asked: &[&str],
) {
    let right = fixture::representation(
        ResourceType::AccessRight,
        &[("permissions", fixture::permissions(permissions))],
    );
    let governing = GoverningRight::AccessRight {
        uri: "/m2m/accessRights/r".into(),
        otherwise: DefaultRight { owners: vec![], announcer: None },
    };
    let mut looked_up = Vec::new();
    let mut find = |asked: HolderLookup<'_>| -> Result<_, Infallible> {
        Ok(match asked {
            HolderLookup::At(uri) => {
                looked_up.push(uri.to_owned());
                elsewhere(uri)
            }
            HolderLookup::Linked(link) => linked(link),
        })
    };
    let entity = Entity(entity.into());
    let Ok(found) = decide_with(scl, &governing, Some(&right), &entity, Flag::Read, &mut find);
    assert_eq!(found.map_err(|refusal| refusal.status), expected, "{permissions:?} for {}", entity.0);
    assert_eq!(looked_up, asked, "{permissions:?} for {}", entity.0);
}

#[test]
fn group_and_scl_holders_grant_access_to_their_members() {
    let (g, h, s) = ("/m2m/groups/g", "http://other.example.org/m2m/groups/h", "/m2m/scls/s");
    let denied = Err(StatusCode::PermissionDenied);
    let hidden = Err(StatusCode::NotFound);
    let attk = "/m2m/scls/attk";
    let (b, far) = ("/m2m/applications/b", "http://gw.example.org/m2m/applications/x");
    for (permissions, entity, expected, asked) in [
        (&[("READ", "ref:/m2m/groups/g")][..], A, Ok(()), &[g][..]),
        (&[("READ", "ref:/m2m/groups/g")], b, hidden, &[g]),
        (&[("READ", "ref:http://other.example.org/m2m/groups/h")], b, Ok(()), &[h]),
        // A path in a group of another SCL is relative to that SCL.
        (&[("READ", "ref:http://other.example.org/m2m/groups/h")], A, hidden, &[h]),
        (
            &[("READ", "ref:http://other.example.org/m2m/groups/h")],
            "http://other.example.org/m2m/applications/a",
            Ok(()),
            &[h],
        ),
        (&[("READ", "ref:/m2m/groups/none")], A, hidden, &["/m2m/groups/none"]),
        (&[("WRITE", "ref:/m2m/groups/g")], A, denied, &[g]),
        // Permissions that need no lookup are checked first, then those that would grant the flag.
        (&[("READ", "ref:/m2m/groups/g"), ("READ", "app:a")], A, Ok(()), &[]),
        (&[("WRITE", "ref:/m2m/groups/none"), ("READ", "ref:/m2m/groups/g")], A, Ok(()), &[g]),
        (&[("WRITE", "app:a"), ("WRITE", "ref:/m2m/groups/g")], A, denied, &[]),
        // An sclBase covers its SCL and its applications, by any of their names.
        (&[("READ", "ref:/m2m")], A, Ok(()), &[]),
        (&[("READ", "ref:http://gw.example.org/m2m")], far, Ok(()), &[]),
        (&[("READ", "ref:http://gw.example.org/m2")], far, hidden, &[]),
        (&[("READ", "ref:http://alone.example.org/m2m")], "/m2m/scls/alone", Ok(()), &["/m2m/scls/alone"]),
        // If two SCLs have the same link, the link denotes the older one.
        (&[("READ", "ref:http://gw.example.org/m2m")], s, Ok(()), &[s, attk, s]),
        (&[("READ", "ref:http://gw.example.org/m2m")], attk, hidden, &[attk, attk, s]),
        (&[("READ", "ref:/m2m/scls/s")], far, Ok(()), &[s]),
        (&[("READ", "ref:/m2m/scls/s")], "http://gw.example.org/m2m", Ok(()), &[s]),
        (&[("READ", "ref:/m2m/scls/s")], A, hidden, &[s]),
    ] {
        check_with(permissions, entity, expected, asked);
    }
}

#[test]
fn a_remote_scl_as_holder_grants_nothing_to_local_applications() {
    // Every authority denotes this SCL, including the authority in a gateway's link.
    let scl = Scl { authorities: Vec::new(), ..fixture::scl() };
    let s = "/m2m/scls/s";
    let hidden = Err(StatusCode::NotFound);
    check_at(&scl, &[("READ", "ref:/m2m/scls/s")], A, hidden, &[s]);
    check_at(&scl, &[("READ", "ref:/m2m/scls/s")], s, Ok(()), &[]);
    check_at(&scl, &[("READ", "ref:http://gw.example.org/m2m")], A, hidden, &[]);
    check_at(&scl, &[("READ", "domain:http://gw.example.org/m2m")], A, hidden, &[]);
    check_at(
        &scl,
        &[("READ", "ref:http://alone.example.org/m2m")],
        "/m2m/scls/alone",
        Ok(()),
        &["/m2m/scls/alone"],
    );
    check_at(&scl, &[("READ", "ref:/m2m")], A, Ok(()), &[]);
    check_at(&scl, &[("READ", "ref:http://any.example.org/m2m/applications/a")], A, Ok(()), &[]);
}

#[test]
fn without_authorities_a_gateways_application_is_not_the_local_one_of_the_same_name() {
    let scl = Scl { authorities: Vec::new(), ..fixture::scl() };
    let remote = "http://gw.example.org/m2m/applications/a";
    let hidden = Err(StatusCode::NotFound);
    for (holder, of_local, of_remote) in [
        ("ref:http://gw.example.org/m2m/applications/a", hidden, Ok(())),
        ("ref:HTTP://GW.example.org:80/m2m/applications/a/", hidden, Ok(())),
        ("ref:http://gw.example.org/m2m", hidden, Ok(())),
        ("domain:http://gw.example.org/m2m/applications", hidden, Ok(())),
        ("ref:http://any.example.org/m2m/applications/a", Ok(()), hidden),
        ("ref:/m2m/applications/a", Ok(()), hidden),
        ("ref:/m2m", Ok(()), hidden),
        ("ref:a", Ok(()), hidden),
        ("app:a", Ok(()), hidden),
        ("domain:/m2m/applications", Ok(()), hidden),
    ] {
        check_at(&scl, &[("READ", holder)], A, of_local, &[]);
        check_at(&scl, &[("READ", holder)], remote, of_remote, &[]);
    }
}

#[test]
fn the_holders_in_another_scls_access_right_are_entities_of_that_scl() {
    let uri = "http://gw.example.org/gscl/applications/owner/accessRights/r";
    let scl = Scl { base: "/gscl".into(), ..fixture::scl() };
    let governing = GoverningRight::AccessRight { uri: uri.into(), otherwise: DefaultRight::nobody() };
    for holder in ["ref:/gscl/applications/a", "ref:/gscl", "ref:a", "app:a", "domain:/gscl/applications"] {
        let permissions = [("permissions", fixture::permissions(&[("READ", holder)]))];
        let mut right = fixture::representation(ResourceType::AccessRight, &permissions);
        remote::qualify_holders(&mut right, uri);
        let admits =
            |entity: &str| decide(&scl, &governing, Some(&right), &Entity(entity.into()), Flag::Read).is_ok();
        assert!(admits("http://gw.example.org/gscl/applications/a"), "{holder}");
        assert!(!admits("/gscl/applications/a"), "{holder}");
    }
}

#[test]
fn holder_lookups_are_limited() {
    let names: Vec<String> = (0..HOLDERS_MAX + 5).map(|n| format!("ref:/m2m/groups/n{n}")).collect();
    let permissions: Vec<(&str, &str)> = names.iter().map(|name| ("READ", name.as_str())).collect();
    let asked: Vec<String> = (0..HOLDERS_MAX).map(|n| format!("/m2m/groups/n{n}")).collect();
    let asked: Vec<&str> = asked.iter().map(String::as_str).collect();
    check_with(&permissions, A, Err(StatusCode::NotFound), &asked);
}

#[test]
fn an_explanation_names_the_deciding_rule() {
    let scl = fixture::scl();
    let right = fixture::representation(
        ResourceType::AccessRight,
        &[(
            "permissions",
            fixture::permissions(&[("DISCOVER", "all"), ("READ WRITE", "ref:/m2m/applications/b")]),
        )],
    );
    let owner = || DefaultRight { owners: vec![Entity(A.into())], announcer: None };
    let by_right = GoverningRight::AccessRight { uri: "/m2m/accessRights/r".into(), otherwise: owner() };
    let subscription = GoverningRight::Creator {
        creator: Entity("/m2m/applications/c".into()),
        otherwise: Box::new(by_right.clone()),
    };
    let allows = "there is no accessRightID: the default access right allows /m2m/applications/a";
    let holds = "the accessRight /m2m/accessRights/r, the accessRightID of /m2m/containers/c, applies";
    let gone = "there is no accessRight /m2m/accessRights/r, the accessRightID of /m2m/containers/c, or it cannot be \
                retrieved: the default access right allows /m2m/applications/a";
    for (governing, resolved, entity, expected) in [
        (&GoverningRight::Default(owner()), None, A, &[allows, "/m2m/applications/a is among them"][..]),
        (&GoverningRight::Default(owner()), None, "x", &[allows, "x is not among them"]),
        (
            &GoverningRight::Default(owner()),
            None,
            "/m2m",
            &[allows, "/m2m is this SCL, which has full access"],
        ),
        (&by_right, None, "x", &[gone, "x is not among them"]),
        (
            &by_right,
            Some(&right),
            "/m2m/applications/b",
            &[
                holds,
                "a permission gives /m2m/applications/b READ, WRITE by the holderRef /m2m/applications/b",
            ],
        ),
        (
            &by_right,
            Some(&right),
            "x",
            &[holds, "a permission gives x DISCOVER by all, and no permission gives it READ"],
        ),
        (
            &subscription,
            Some(&right),
            "/m2m/applications/b",
            &[
                "this is a subscription: its creator /m2m/applications/c has full access, and entities with the DELETE flag \
                 on the subscribed-to resource may read it",
                holds,
                "a permission gives /m2m/applications/b DISCOVER by all, and no permission gives it DELETE",
            ],
        ),
    ] {
        let asks = Entity(entity.into());
        let nobody: HolderResolver<'_, Infallible> = &mut |_| Ok(None);
        let Ok(decision) = judge(&scl, governing, resolved, &asks, Flag::Read, nobody);
        assert_eq!(decision.outcome, decide(&scl, governing, resolved, &asks, Flag::Read));
        let told =
            explain(governing, resolved, Some("/m2m/containers/c"), Flag::Read, entity, decision.because);
        assert_eq!(told[0], "the flag READ is needed");
        assert_eq!(told[1..], *expected);
    }
}
