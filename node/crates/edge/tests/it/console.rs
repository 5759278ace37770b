//! The console on the admin port: sign-in, permissions and auditing.

use super::{Running, ask, node::Node, start_with, until_ready};
use banyan_testkit::http::status_of;
use std::fs;
use tempfile::TempDir;

const PEOPLE: &str = "[[people]]\nname = \"ada\"\npassword = \"a long way home\"\n\
    [[people]]\nname = \"bob\"\npassword = \"over the hills\"\nread_only = true\n";

/// Starts an edge that is not in open mode, with its console.
async fn start_with_console(node: &Node) -> (Running, TempDir) {
    node.publish_map();
    node.list(1, usize::MAX);
    let dir = tempfile::tempdir().expect("writable");
    let people = dir.path().join("people.toml");
    fs::write(&people, PEOPLE).expect("writable");
    let edge = start_with(node, |config| {
        config.open = false;
        config.plaintext_credentials = true;
        config.console.people = Some(people);
    })
    .await;
    until_ready(&edge).await;
    (edge, dir)
}

async fn sign_in(edge: &Running, name: &str, password: &str) -> String {
    let body = format!("{{\"name\":\"{name}\",\"password\":\"{password}\"}}");
    ask(edge.admin, "POST /console/api/session HTTP/1.1\nX-Console: 1", &body).await
}

/// Signs in and returns the header lines of a request with that session.
async fn signed_in_request(edge: &Running, name: &str, password: &str, line: &str) -> String {
    let response = sign_in(edge, name, password).await;
    let cookie = response.lines().find_map(|line| line.strip_prefix("set-cookie: ")).expect("a cookie");
    let (number, how) = cookie.split_once("; ").expect("attributes");
    assert_eq!(how, "Path=/console; Max-Age=28800; HttpOnly; SameSite=Strict");
    format!("{line} HTTP/1.1\nX-Console: 1\nCookie: other=1; {number}")
}

#[tokio::test]
async fn without_signing_in_only_the_page_is_served() {
    let node = Node::without_map().await;
    let (edge, _folder) = start_with_console(&node).await;
    let page = ask(edge.admin, "GET /console/ HTTP/1.1", "").await;
    assert_eq!(status_of(&page), 200);
    assert!(page.contains("script-src 'self'") && page.contains("frame-ancestors 'none'"), "{page}");
    for path in ["api/session", "api/cluster", "api/requests", "scl/m2m/containers"] {
        let line = format!("GET /console/{path} HTTP/1.1");
        assert_eq!(status_of(&ask(edge.admin, &line, "").await), 403, "{path}: a plain link is rejected");
        let response = ask(edge.admin, &format!("{line}\nX-Console: 1\nCookie: banyan-console=x"), "").await;
        assert!(status_of(&response) == 401 && response.contains("x-console: sign in"), "{response}");
    }
    assert!(node.requests().is_empty(), "{:?}", node.requests());
    for (name, password) in [("ada", "over the hills"), ("eve", "a long way home")] {
        let response = sign_in(&edge, name, password).await;
        assert!(status_of(&response) == 403 && !response.contains("set-cookie"), "{response}");
    }

    let session = signed_in_request(&edge, "ada", "a long way home", "DELETE /console/api/session").await;
    assert_eq!(status_of(&ask(edge.admin, &session, "").await), 204);
    assert_eq!(status_of(&ask(edge.admin, &session, "").await), 401, "she has signed out");
}

#[tokio::test]
async fn password_guessing_is_rate_limited() {
    let node = Node::without_map().await;
    let (edge, _folder) = start_with_console(&node).await;
    for _ in 0..5 {
        assert_eq!(status_of(&sign_in(&edge, "ada", "open sesame").await), 403);
    }
    let response = sign_in(&edge, "ada", "a long way home").await;
    assert!(status_of(&response) == 429 && response.contains("retry-after: "), "{response}");
}

#[tokio::test]
async fn a_request_is_audited_first_and_sent_as_the_entity_in_from() {
    let node = Node::without_map().await;
    let (edge, _folder) = start_with_console(&node).await;
    let path = "/console/scl/m2m/containers/c/contentInstances";
    let write = signed_in_request(&edge, "ada", "a long way home", &format!("POST {path}")).await;
    let write = format!("{write}\nFrom: /m2m/applications/a\nContent-Type: text/plain");
    let response = ask(edge.admin, &write, "21.5").await;
    assert_eq!(status_of(&response), 201, "{response}");
    assert!(response.contains("default-src 'none'; sandbox"), "{response}");
    assert_eq!(node.requests(), ["Create /containers/c/contentInstances by /m2m/applications/a"]);
    let audit_log = |node: &Node| {
        let keys = node.keys.lock().expect("no panic");
        let lines = keys.audit_events.iter().map(|event| {
            let name = event.source.split(" at ").next().unwrap_or_default();
            format!("{} {} by {name}: {}", event.what, event.result, event.detail)
        });
        lines.collect::<Vec<_>>()
    };
    let request = "POST /m2m/containers/c/contentInstances in the name of /m2m/applications/a";
    let expected = [
        format!("console requested by ada: {request}"),
        format!("console accepted by ada: 201 Created: {request}"),
    ];
    assert_eq!(audit_log(&node), expected);

    node.keys.lock().expect("no panic").is_full = true;
    let response = ask(edge.admin, &write, "21.5").await;
    assert!(status_of(&response) == 503 && response.contains("the disk is full"), "{response}");
    assert_eq!(node.requests().len(), 1, "a request that cannot be audited is not executed");
    let read = signed_in_request(&edge, "ada", "a long way home", "GET /console/scl/m2m/containers").await;
    assert_eq!(status_of(&ask(edge.admin, &format!("{read}\nFrom: /m2m"), "").await), 200);
}

#[tokio::test]
async fn a_read_only_user_changes_nothing() {
    let node = Node::without_map().await;
    let (edge, _folder) = start_with_console(&node).await;
    let poll = "GET /console/scl/m2m/applications/a/notificationChannels/c/poll";
    for (line, expected) in [
        ("GET /console/scl/m2m/containers", 200),
        ("POST /console/scl/m2m/containers", 403),
        ("DELETE /console/scl/m2m/containers/c", 403),
        (poll, 403),
    ] {
        let lines = signed_in_request(&edge, "bob", "over the hills", line).await;
        let response = ask(edge.admin, &format!("{lines}\nFrom: /m2m"), "").await;
        assert_eq!(status_of(&response), expected, "{line}: {response}");
    }
    assert_eq!(node.requests().len(), 1, "{:?}", node.requests());
}

#[tokio::test]
async fn requests_are_recorded_while_a_user_watches() {
    let node = Node::without_map().await;
    let (edge, _folder) = start_with_console(&node).await;
    let look =
        signed_in_request(&edge, "bob", "over the hills", "GET /console/api/requests?below=/m2m/containers")
            .await;
    assert!(ask(edge.admin, &look, "").await.ends_with("\r\n\r\n[]"), "no requests yet");
    let stranger = "POST /m2m/containers HTTP/1.1\nContent-Type: text/plain\nAuthorization: Bearer hush";
    assert_eq!(status_of(&ask(edge.http, stranger, "21.5").await), 401);
    let requests = ask(edge.admin, &look, "").await;
    assert!(
        requests.contains("\"uri\":\"/m2m/containers\"") && requests.contains("\"status\":401"),
        "{requests}"
    );
    assert!(!requests.contains("hush"), "{requests}");
}

#[tokio::test]
async fn without_people_there_is_no_console() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start_with(&node, |_| {}).await;
    until_ready(&edge).await;
    let response = ask(edge.admin, "GET /console/ HTTP/1.1", "").await;
    assert!(status_of(&response) == 404 && response.contains("console.people"), "{response}");
}
