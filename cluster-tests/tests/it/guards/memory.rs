//! Measures the resident memory of an edge while one tenant's clients request several times its budget.

use std::time::Duration;

use banyan_testkit::form::size;
use cluster_tests::http::Connection;
use futures_util::future::{join_all, try_join_all};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::client::{Client, Endpoint, Reason, Target, Value};
use super::columns::{AccessMethod, Column, Role};
use super::site::{Account, Options, Site};
use super::wait::eventually;
use crate::support::{early, peak_mib};

/// The size of the budget. The long form has that of the chart.
fn budget_mib() -> usize {
    size(32, 128)
}

/// The number of clients, each of which handles a [`large_value`].
fn client_count() -> usize {
    4 * budget_mib()
}

fn large_value() -> String {
    "a".repeat(900_000)
}

#[test]
#[ignore = "extended: year"]
fn idle_websockets_keep_no_buffers() {
    check(AccessMethod::OneM2mWebSocket, async |site, bob| {
        // The node rejects the values, which keeps its disk small.
        let missing = Target { name: "missing".to_owned(), ..bob.container.clone() };
        let mut clients = Vec::new();
        for _ in 0..client_count() {
            let mut client = Client::connect(&site.edge().endpoint(bob)).await.unwrap();
            let failure = client.write(&missing, &Value::text(&large_value())).await.unwrap_err();
            assert_eq!(failure.reason, Reason::NotFound, "{failure}");
            clients.push(client);
        }
    });
}

#[test]
#[ignore = "extended: year"]
fn unread_responses_reject_only_further_reads_of_their_tenant() {
    check(AccessMethod::Http, async |site, bob| {
        let alice = site.account(bob.column).await.unwrap();
        for account in [bob, &alice] {
            site.edge().store(&account.container, &large_value()).await.unwrap();
        }
        let requests = [
            (format!("GET {}/contentInstances/latest/content", bob.container.path()), "\r\n".to_owned()),
            (
                format!("GET /cse-in/{}/c/la", bob.name()),
                format!("X-M2M-Origin: {}\r\nX-M2M-RI: 1\r\nX-M2M-RVI: 3\r\n\r\n", bob.name()),
            ),
        ];
        let mut sockets = Vec::new();
        let mut statuses = Vec::new();
        for (line, rest) in requests.iter().cycle().take(client_count()) {
            let mut socket = slow_endpoint(site, bob).start_request(line, rest).await.unwrap();
            let mut start = [0; 12];
            socket.read_exact(&mut start).await.unwrap();
            statuses.push(String::from_utf8_lossy(&start[9..]).into_owned());
            sockets.push(socket);
        }
        assert_eq!([&statuses[..2], &statuses[client_count() - 2..]].concat(), ["200", "200", "503", "503"]);
        let read = async |account| {
            Client::connect(&site.edge().endpoint(account)).await?.read(&account.container).await
        };
        assert!(read(&alice).await.unwrap() == large_value().as_bytes());
        drop(sockets);
        eventually(async || read(bob).await).await.unwrap();
    });
}

#[test]
#[ignore = "extended: year"]
fn slow_mqtt_subscribers_take_turns_and_miss_nothing() {
    check(AccessMethod::MqttSubscribe, async |site, bob| {
        let retained = large_value();
        // Only a value of the container's own application is retained.
        let mut writer = bob.clone();
        writer.column = Column::first(Role::Edge, AccessMethod::Http);
        let line = format!("POST {}/contentInstances", bob.container.path());
        let rest =
            format!("Content-Type: text/plain\r\nContent-Length: {}\r\n\r\n{retained}", retained.len());
        let socket = site.edge().endpoint(&writer).start_request(&line, &rest).await.unwrap();
        assert_eq!(Connection::over(socket).send(b"", false).await.unwrap().status, 201);
        let mut clients = Vec::new();
        for _ in 0..client_count() {
            clients.push(Client::attempt(&slow_endpoint(site, bob), &bob.container).await.unwrap());
        }
        try_join_all(clients.iter_mut().map(|client| client.receive(retained.as_bytes()))).await.unwrap();
        let live = large_value() + "b";
        site.edge().store(&bob.container, &live).await.unwrap();
        try_join_all(clients.iter_mut().map(|client| client.receive(live.as_bytes()))).await.unwrap();
    });
}

#[test]
#[ignore = "extended: year"]
fn live_streams_take_turns_and_miss_nothing() {
    check(AccessMethod::Events, async |site, bob| {
        let request = format!("GET {}/contentInstances", bob.container.path());
        let endpoint = slow_endpoint(site, bob);
        let mut sockets = Vec::new();
        for _ in 0..client_count() {
            let socket = endpoint.start_request(&request, "Accept: text/event-stream\r\n\r\n").await.unwrap();
            let mut lines = BufReader::new(socket).lines();
            assert_eq!(lines.next_line().await.unwrap().unwrap(), "HTTP/1.1 200 OK");
            sockets.push(lines);
        }
        let mut client = Client::attempt(&site.edge().endpoint(bob), &bob.container).await.unwrap();
        let values = [large_value(), "small".to_owned()];
        for value in &values {
            site.edge().store(&bob.container, value).await.unwrap();
        }
        // Decoding is slow, so only one client compares the values. The others count events and bytes.
        let received = sockets.iter_mut().map(async |lines| {
            let mut events = 0;
            let mut bytes = 0;
            while events < values.len() {
                let line = lines.next_line().await.unwrap().expect("the stream stays open");
                assert!(!line.starts_with("event:"), "{line}");
                events += usize::from(line.starts_with("data:"));
                bytes += line.len();
            }
            assert!(bytes > values[0].len(), "{bytes} bytes");
        });
        join_all(received).await;
        for value in &values {
            client.receive(value.as_bytes()).await.unwrap();
        }
    });
}

#[test]
#[ignore = "extended: year"]
fn concurrent_fleet_queries_are_complete_or_rejected() {
    check(AccessMethod::Fleet, async |site, bob| {
        let rows = size(50_000, 190_000);
        store_readings(site, bob, rows).await;
        let line = format!(
            "GET {}/readings?since=2020-01-01&every=1s&combine=sum&format=jsonl",
            bob.container.owner
        );
        query_concurrently(site, bob, &line, rows, 8).await;
    });
}

#[test]
#[ignore = "extended: year"]
fn concurrent_queries_for_one_large_page_are_complete_or_rejected() {
    // A larger budget would need more concurrent requests than an edge admits.
    check_with_budget(32, AccessMethod::Http, async |site, bob| {
        store_readings(site, bob, 10_000).await;
        let line = format!("GET {}/readings?since=2020-01-01&format=jsonl", bob.container.path());
        query_concurrently(site, bob, &line, 10_000, 128).await;
    });
}

#[test]
#[ignore = "extended: year"]
fn large_responses_of_a_slow_application_take_turns() {
    const LINES: usize = 2_000;
    check(AccessMethod::Http, async |site, bob| {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}", listener.local_addr().unwrap());
        let log = bytes::Bytes::from(("a".repeat(999) + "\n").repeat(LINES));
        tokio::spawn(async move {
            for is_chunked in [false, true].into_iter().cycle() {
                tokio::spawn(respond_slowly(listener.accept().await.unwrap().0, log.clone(), is_chunked));
            }
        });
        let contact =
            serde_json::json!({"application": {"aPoC": uri, "aPoCPaths": {"aPoCPath": [{"path": "log"}]}}});
        let owner = &bob.container.owner;
        site.edge()
            .request("PUT", owner, "application/json", &contact.to_string(), &[200, 204])
            .await
            .unwrap();
        query_concurrently(site, bob, &format!("GET {owner}/log"), LINES, client_count() / 2).await;
    });
}

/// Responds to one request, and pauses before the last byte of the body.
async fn respond_slowly(mut socket: TcpStream, body: bytes::Bytes, is_chunked: bool) -> std::io::Result<()> {
    let mut head = BufReader::new(&mut socket).lines();
    while head.next_line().await?.is_some_and(|line| !line.is_empty()) {}
    let (framing, end) = if is_chunked {
        (format!("Transfer-Encoding: chunked\r\n\r\n{:x}", body.len()), "\r\n0\r\n\r\n")
    } else {
        (format!("Content-Length: {}\r\n", body.len()), "")
    };
    socket.write_all(format!("HTTP/1.1 200 OK\r\nConnection: close\r\n{framing}\r\n").as_bytes()).await?;
    let (first, last) = body.split_at(body.len() - 1);
    socket.write_all(first).await?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    socket.write_all(&[last, end.as_bytes()].concat()).await
}

async fn store_readings(site: &Site, account: &Account, rows: usize) {
    for start in (0..rows).step_by(10_000) {
        let lines: String =
            (start..start + 10_000).map(|second| format!("{},1\n", 1_700_000_000 + second)).collect();
        let path = account.container.path() + "/readings";
        site.edge()
            .request("POST", &path, "text/csv", &format!("time,power\n{lines}"), &[201])
            .await
            .expect("the readings are stored");
    }
}

/// Checks that each query returns all rows or is rejected for lack of memory, and that some are complete.
async fn query_concurrently(site: &Site, account: &Account, line: &str, rows: usize, count: usize) {
    let is_complete = async || {
        let mut connection = Connection::over(
            site.edge().endpoint(account).start_request(line, "\r\n").await.expect("a connection"),
        );
        let response = connection.send(b"", false).await.expect("a response");
        let body = String::from_utf8_lossy(response.body);
        match response.status {
            200 => assert_eq!(body.lines().count(), rows),
            status => {
                assert!(status == 503 && body.contains("limits.bodies_bytes_max"), "{status} {body}")
            }
        }
        response.status == 200
    };
    assert!(join_all((0..count).map(|_| is_complete())).await.contains(&true));
}

fn slow_endpoint(site: &Site, account: &Account) -> Endpoint {
    Endpoint { has_small_buffers: true, ..site.edge().endpoint(account) }
}

fn check(way: AccessMethod, load: impl AsyncFnOnce(&Site, &Account)) {
    check_with_budget(budget_mib(), way, load);
}

/// Runs a load, during which the edge may grow by twice its budget: the allocator keeps freed memory for a while.
fn check_with_budget(budget_mib: usize, way: AccessMethod, load: impl AsyncFnOnce(&Site, &Account)) {
    early(Duration::from_secs(900), || async {
        // Only the budget may bound the memory. On a slow machine, the edge would otherwise close the first clients during the load.
        let edge_settings =
            format!("limits.bodies_bytes_max = {}\nlimits.answer_rate_min = 0", budget_mib << 20);
        let site = Site::start(Options { edge_settings, ..Options::default() }).await;
        let bob = site.account(Column::first(Role::Edge, way)).await.expect("an account");
        let before = peak_mib(site.edge_id());
        Box::pin(load(&site, &bob)).await;
        let peak = peak_mib(site.edge_id());
        println!("{way:?}: the edge has grown from {before} to {peak} MiB");
        assert!(peak <= before + 2 * budget_mib, "the budget is {budget_mib} MiB");
    });
}
