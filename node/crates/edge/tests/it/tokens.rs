//! The cluster's bearer tokens: caching, revocation, and the response when a lookup fails.

use super::{Running, ask, node::Node, start_with, until_ready};
use banyan_testkit::http::status_of;
use std::time::Duration;
use tokio::time::{sleep, timeout};

async fn start_with_tokens(node: &Node) -> Running {
    node.publish_map();
    let edge = start_with(node, |config| {
        config.open = false;
        config.plaintext_credentials = true;
    })
    .await;
    until_ready(&edge).await;
    edge
}

fn token(letter: char) -> String {
    format!("bny_{}", letter.to_string().repeat(43))
}

/// Returns the status of a GET with this token.
async fn status(edge: &Running, token: &str) -> u16 {
    let lines = format!("GET /m2m/containers HTTP/1.1\nAuthorization: Bearer {token}");
    let response = ask(edge.http, &lines, "").await;
    let status = status_of(&response);
    assert_ne!(status, 0, "the response has no status: {response:?}");
    status
}

fn lookups(node: &Node) -> usize {
    node.requests().iter().filter(|line| *line == "token").count()
}

#[tokio::test]
async fn a_token_is_looked_up_once_and_a_revoked_one_is_evicted() {
    banyan_testkit::clock::use_stepped();
    let node = Node::without_map().await;
    node.list(1, usize::MAX);
    let edge = start_with_tokens(&node).await;
    node.token(&token('A'), "/m2m/applications/a");
    let following = async {
        while !node.is_followed() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(10), following).await.expect("the edge polls for revocations");

    // Several concurrent requests, and another one later.
    let token_a = token('A');
    let all = futures_util::future::join_all((0..8).map(|_| status(&edge, &token_a))).await;
    assert_eq!(all, [200; 8]);
    assert_eq!(status(&edge, &token_a).await, 200);
    assert_eq!(lookups(&node), 1);
    assert!(node.requests().iter().any(|line| line.ends_with("/containers by /m2m/applications/a")));

    // An unknown token is cached, too; text that cannot be a token is not looked up.
    assert_eq!([status(&edge, &token('B')).await, status(&edge, &token('B')).await], [401, 401]);
    assert_eq!(status(&edge, "something").await, 401);
    assert_eq!(lookups(&node), 2);

    node.revoke_token(&token_a);
    let refused = async {
        while status(&edge, &token_a).await != 401 {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(1), refused).await.expect("the revoked token is rejected");
}

#[tokio::test]
async fn a_failed_token_lookup_returns_503_and_is_not_cached() {
    let node = Node::without_map().await;
    node.list(1, usize::MAX);
    let edge = start_with_tokens(&node).await;
    node.token(&token('A'), "/m2m/applications/a");
    node.keys_fail(true);
    assert_eq!(status(&edge, &token('A')).await, 503);
    node.keys_fail(false);
    assert_eq!(status(&edge, &token('A')).await, 200);
    // Known tokens stay valid.
    node.keys_fail(true);
    assert_eq!(status(&edge, &token('A')).await, 200);
}
