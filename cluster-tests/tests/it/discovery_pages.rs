//! A client pages through a discovery with `limit` and the `Link` header.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use cluster_tests::cluster::{Cluster, Config};
use serde_json::{Value, json};

use crate::fleet::{meter, ok, send};
use crate::support::{beside, cluster, waiting};

const LIMIT: Duration = Duration::from_secs(180);

/// Returns the addresses on a page, and the path of the next one.
pub(crate) async fn page(cluster: &Cluster, from: &str, path: &str) -> (Vec<String>, Option<String>) {
    let mut device = cluster.device(from).with_timeout(Duration::from_secs(60));
    let reply =
        device.request("GET", path, &[("accept", "application/json")], b"").await.expect("a response");
    assert_eq!(reply.status, 200, "{path}: {}", reply.text());
    let document: Value = serde_json::from_slice(&reply.body).expect("the response is JSON");
    let discovery = &document["discovery"];
    let addresses: Option<Vec<String>> =
        serde_json::from_value(discovery["discoveryURI"]["reference"].clone()).expect("a list of addresses");
    let next = reply.header("link").map(|link| {
        let address = link.strip_suffix(">; rel=\"next\"").expect("a link to the next page");
        address[address.find("/m2m/").expect("the link has a path")..].to_owned()
    });
    assert_eq!(discovery["truncated"] == true, next.is_some());
    (addresses.unwrap_or_default(), next)
}

#[test]
#[ignore = "gate"]
fn pages_have_each_match_once_although_shards_are_split_and_merged_between_them() {
    waiting(LIMIT, || async {
        let cluster = cluster(Config { shards: 2, ..Config::single() }).await;
        let mut expected = Vec::new();
        for number in 0..45 {
            meter(&cluster, &format!("m{number}"), &[if number % 3 == 0 { "east" } else { "west" }]).await;
            expected.extend((number % 3 != 0).then(|| format!("/m2m/applications/m{number}")));
        }
        expected.sort();

        let (mut addresses, mut sizes) = (Vec::new(), Vec::new());
        let mut next = Some("/m2m/discovery?searchString=west&limit=7".to_owned());
        while let Some(path) = next {
            let own;
            (own, next) = page(&cluster, "/m2m", &path).await;
            // Each change moves the boundary near the first matches.
            if let Some((change, index)) = [("split", 0), ("merge", 1)].get(sizes.len()) {
                let shard = cluster.directory().await.unwrap().shards[*index].shard.to_string();
                cluster.ctl(&["shard", change, &shard, "--wait-s", "60"], 0).await.unwrap();
            }
            sizes.push(own.len());
            addresses.extend(own);
        }
        addresses.sort();
        assert_eq!((addresses, sizes), (expected, vec![7, 7, 7, 7, 2]));
    });
}

#[test]
fn a_page_and_its_cursor_reveal_only_what_the_caller_may_discover() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { shards: 2, ..Config::single() }).await;
        for name in ["a", "b", "c"] {
            meter(&cluster, name, &[]).await;
            let container = json!({"container": {"id": "private"}}).to_string();
            ok(&cluster, "POST", &format!("/applications/{name}/containers"), &container).await;
        }
        let everything = page(&cluster, "b", "/m2m/discovery?searchPrefix=/m2m/applications").await.0;
        assert!(
            everything.len() >= 2
                && everything.iter().all(|address| address.starts_with("/m2m/applications/b"))
        );
        for prefix in ["/m2m/applications", "/m2m/applications/b"] {
            let mut addresses = Vec::new();
            let mut next = Some(format!("/m2m/discovery?searchPrefix={prefix}&limit=1"));
            while let Some(path) = next {
                let own;
                (own, next) = page(&cluster, "b", &path).await;
                if let Some((_, cursor)) = next.as_ref().and_then(|next| next.split_once("cursor=")) {
                    let position = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(cursor).unwrap()).unwrap();
                    assert_eq!(position, own[0].replacen("/m2m", "1", 1));
                }
                addresses.extend(own);
            }
            addresses.sort();
            assert_eq!(addresses, everything);
        }

        let foreign = BASE64_URL_SAFE_NO_PAD.encode("1/applications/a");
        for (query, reason) in [
            ("limit=0".to_owned(), "limit: invalid number"),
            ("limit=5&maxSize=5".to_owned(), "cannot be combined with maxSize"),
            (format!("cursor={foreign}"), "cursor: requires limit"),
            ("limit=5&cursor=!".to_owned(), "cursor: invalid cursor"),
            ("limit=5&cursor=YWJj".to_owned(), "does not belong to this search"),
            (
                format!("limit=5&searchPrefix=/m2m/applications/b&cursor={foreign}"),
                "does not belong to this search",
            ),
        ] {
            let reply = send(&cluster, "b", "GET", &format!("/discovery?{query}"), "").await;
            assert!(reply.status == 400 && reply.text().contains(reason), "{query}: {}", reply.text());
        }
    });
}
