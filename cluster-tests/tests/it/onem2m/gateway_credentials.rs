//! The credentials in a gateway's `poa` authenticate the requests that Banyan sends to it.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::support::{beside, cluster};

/// Responds to one request, and returns its head.
async fn respond(listener: &TcpListener) -> String {
    let (mut stream, _) = listener.accept().await.expect("a connection");
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.expect("a request").into());
    }
    let response = "HTTP/1.1 200 OK\r\nX-M2M-RSC: 2000\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    stream.write_all(response.as_bytes()).await.expect("the connection is open");
    head
}

#[test]
fn the_credentials_in_a_point_of_access_are_sent_to_the_gateway() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { onem2m: true, edges: 1, ..Config::default() }).await;
        let [mut gateway, mut client] =
            ["/id-mn", "Capp"].map(|id| Application::new(&cluster.edges()[0], id));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let poa = |credentials: &str| json!([format!("http://{credentials}@{address}")]);
        let registration =
            json!({ "m2m:csr": { "cb": "/id-mn/mn", "rr": true, "srv": ["3"], "poa": poa("user:p%40ss") } });
        gateway.create("cse-in", 16, &registration).await.expect("a response").expect(2001);
        let (response, head) = tokio::join!(client.retrieve("~/id-mn/mn"), respond(&listener));
        response.expect("a response").expect(2000);
        assert!(head.contains(": Basic dXNlcjpwQHNz\r\n") && !head.contains("user"), "{head}");

        let changes = json!({ "m2m:csr": { "poa": poa("token") } }).to_string();
        gateway.send("PUT", "cse-in/id-mn", "", &changes).await.expect("a response").expect(2004);
        let (response, head) = tokio::join!(client.retrieve("~/id-mn/mn"), respond(&listener));
        response.expect("a response").expect(2000);
        assert!(head.contains(": Bearer token\r\n"), "{head}");

        // An application learns the credentials neither from the registration nor from an error.
        client.retrieve("cse-in/id-mn").await.expect("a response").expect(4103);
        drop(listener);
        let error = client.retrieve("~/id-mn/mn").await.expect("a response").expect(5103);
        assert!(!error.to_string().contains("token"), "{error}");
    });
}
