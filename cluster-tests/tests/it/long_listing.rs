//! Collections with more members than a page: every member appears exactly once, in both representations, even if the
//! leader changes, and a list is never truncated.

use std::collections::BTreeSet;
use std::time::Duration;

use banyan_testkit::schema;
use cluster_tests::body;
use cluster_tests::cluster::Config;

use crate::support::{busy, cluster, create_all, expect};

const MEMBERS: usize = 2_500;
const OWNER: &str = "/m2m/applications/owner";

#[test]
#[ignore = "extended: large-clusters"]
fn a_long_collection_is_listed_completely() {
    busy(Duration::from_secs(420), || async {
        let cluster =
            cluster(Config { shards: 8, nodes: banyan_testkit::form::size(1, 3), ..Config::default() }).await;
        let mut owner = cluster.device(OWNER);
        expect("register", 201, owner.create("/m2m/applications", &body::application("owner", None)).await);
        let containers = format!("{OWNER}/containers");
        let flags = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];
        let own = [body::permission("own", &flags, &[OWNER])];
        let right = body::access_right(Some("r"), &own, &own);
        expect("right", 201, owner.create(&format!("{OWNER}/accessRights"), &right).await);
        let right = format!("{OWNER}/accessRights/r");
        // The first collection's members are in one shard; the second collection's are spread across all shards.
        let bodies = (0..MEMBERS).map(|n| body::container(&format!("c{n:04}"), None, None));
        create_all(&cluster, OWNER, &containers, bodies).await;
        let bodies = (0..MEMBERS).map(|n| body::application(&format!("m{n:04}"), Some(&right)));
        create_all(&cluster, OWNER, "/m2m/applications", bodies).await;

        // The SCL itself may list sclBase's collections.
        let readers = [(OWNER, containers.as_str(), 'c', 0), ("/m2m", "/m2m/applications", 'm', 1)];
        for (reader, collection, first, and) in readers {
            let mut owner = cluster.device(reader);
            let xml = expect("XML", 200, owner.retrieve(collection).await);
            let json = [("accept", "application/json")];
            let json = expect("JSON", 200, owner.request("GET", collection, &json, b"").await);
            for reply in [&xml, &json] {
                assert_eq!(reply.header("transfer-encoding"), Some("chunked"));
                assert_eq!(reply.header("content-length"), None);
                assert!(reply.header("etag").is_some());
            }
            schema::assert_valid(collection, xml.text());
            let json: serde_json::Value = serde_json::from_slice(&json.body).expect("a whole document");
            let name = collection.rsplit('/').next().expect("a path");
            let list = format!("{}Collection", name.trim_end_matches('s'));
            let listed = json[name][&list]["namedReference"].as_array().expect("a list");
            let ids: Vec<&str> = listed.iter().filter_map(|entry| entry["id"].as_str()).collect();
            assert_eq!(ids.len(), MEMBERS + and, "{collection}");
            assert!(ids.is_sorted(), "{collection}: in the order of names");
            assert_eq!(ids.iter().copied().collect::<BTreeSet<_>>().len(), ids.len(), "each once");
            assert!(ids.iter().filter(|id| id.starts_with(first)).count() == MEMBERS);
            let in_xml = xml.text().matches("<m2m:namedReference id=").count();
            assert_eq!(in_xml, ids.len(), "{collection}: both representations list the same");

            // sclBase's collections are updated asynchronously, so the eTag may still change.
            let mut etag = xml.header("etag").expect("an eTag").to_owned();
            let same = loop {
                let same = owner.request("GET", collection, &[("if-none-match", &etag)], b"").await;
                match same {
                    Ok(reply) if reply.status == 200 && reply.header("etag") != Some(etag.as_str()) => {
                        etag = reply.header("etag").expect("an eTag").to_owned();
                    }
                    same => break same,
                }
            };
            expect("nothing new", 304, same);
            // Read only the member list, then a single attribute, which includes no members.
            let alone = owner.retrieve(&format!("{collection}?attributeAccessor={list}")).await;
            let alone = expect("one list", 200, alone);
            assert_eq!(alone.text().matches("<m2m:namedReference id=").count(), ids.len());
            let time = owner.retrieve(&format!("{collection}?attributeAccessor=creationTime")).await;
            assert!(expect("one attribute", 200, time).header("content-length").is_some());
        }
        let reply = owner.delete(&format!("{containers}/c0000")).await;
        expect("delete", 204, reply);
        let fewer = expect("again", 200, owner.retrieve(&containers).await);
        assert!(!fewer.text().contains("c0000") && fewer.text().contains("c2499"));
    });
}
