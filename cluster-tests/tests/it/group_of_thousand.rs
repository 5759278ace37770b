//! Fan-out to a group with 1,000 members across all shards and one unreachable member. One aggregated response arrives
//! within the request's deadline, with a separate status for the unreachable member, in both representations.

use std::time::{Duration, Instant};

use banyan_testkit::schema;
use cluster_tests::body;
use cluster_tests::cluster::Config;

use crate::support::{alone, cluster, create_all, expect};

const MEMBERS: usize = 1_000;
/// The edge's deadline for one request.
const DEADLINE: Duration = Duration::from_secs(10);
const OWNER: &str = "/m2m/applications/owner";
/// An application at another SCL. There is no listener at this address.
const GONE: &str = "http://127.0.0.1:9/gone/applications/pump";

#[test]
#[ignore = "gate"]
fn a_thousand_members_and_an_unreachable_one_yield_one_response() {
    alone(Duration::from_secs(420), || async {
        // Three unoptimized replicas that share two slow cores would need the whole deadline.
        let cluster = cluster(Config { shards: 16, ..Config::single() }).await;
        let mut owner = cluster.device(OWNER);
        expect("register", 201, owner.create("/m2m/applications", &body::application("owner", None)).await);
        let flags = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];
        let own = [body::permission("own", &flags, &[OWNER])];
        let right = body::access_right(Some("r"), &own, &own);
        expect("right", 201, owner.create(&format!("{OWNER}/accessRights"), &right).await);
        let right = format!("{OWNER}/accessRights/r");
        let bodies = (0..MEMBERS).map(|n| body::application(&format!("meter{n}"), Some(&right)));
        create_all(&cluster, OWNER, "/m2m/applications", bodies).await;
        let mut members: Vec<String> = (0..MEMBERS).map(|n| format!("/m2m/applications/meter{n}")).collect();
        members.insert(MEMBERS / 2, GONE.to_owned());

        let start = Instant::now();
        let created =
            owner.create(&format!("{OWNER}/groups"), &body::group("all", "APPLICATION", &members)).await;
        let created = expect("the group", 201, created);
        eprintln!("group of {} members checked and created in {:?}", members.len(), start.elapsed());
        schema::assert_valid("group", created.text());
        assert_eq!(body::element(created.text(), "currentNrOfMembers"), Some("1001"));
        assert_eq!(body::element(created.text(), "memberTypeValidated"), Some("false"));

        let content = format!("{OWNER}/groups/all/membersContent");
        for (what, created) in [("CREATE of a container", true), ("RETRIEVE of searchStrings", false)] {
            let start = Instant::now();
            let reply = if created {
                let container = body::container("data", Some(&right), None);
                owner.create(&format!("{content}/containers"), &container).await
            } else {
                owner.retrieve(&format!("{content}/searchStrings")).await
            };
            let took = start.elapsed();
            let reply = expect(what, 200, reply);
            eprintln!(
                "{what} at {} members: one response of {} bytes after {took:?}",
                members.len(),
                reply.body.len()
            );
            assert!(took < DEADLINE, "{what} took {took:?}");
            schema::assert_valid(what, reply.text());
            let codes: Vec<&str> = body::elements(reply.text(), "statusCode").collect();
            assert_eq!(codes.len(), members.len());
            let expected = if created { "STATUS_CREATED" } else { "STATUS_OK" };
            for (at, code) in codes.into_iter().enumerate() {
                let expected = if at == MEMBERS / 2 { "STATUS_BAD_GATEWAY" } else { expected };
                assert_eq!(code, expected, "{what}: {}", members[at]);
            }
        }
        let last = format!("/m2m/applications/meter{}/containers/data", MEMBERS - 1);
        expect("what was created through the group", 200, owner.retrieve(&last).await);

        let json = [("accept", "application/json")];
        let reply = owner.request("GET", &format!("{content}/expirationTime"), &json, b"").await;
        let reply = expect("JSON", 200, reply);
        assert!(
            reply.text().starts_with(r#"{"membersContentResponses":{"status":["#),
            "{}",
            &reply.text()[..200]
        );
    });
}
