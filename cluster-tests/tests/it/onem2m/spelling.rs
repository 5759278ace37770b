//! The headers of oneM2M have the spelling of the standard, because many clients compare them case-sensitively.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{beside, cluster};

async fn assert_has_headers(stream: &mut TcpStream, names: &[&str]) {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.expect("a head").into());
    }
    for name in names {
        assert!(head.contains(&format!("\r\n{name}: ")), "{name} is not in {head}");
    }
}

#[test]
fn responses_and_notifications_spell_their_headers_as_the_standard_does() {
    beside(Duration::from_secs(60), || async {
        let cluster = cluster(Config { onem2m: true, ..Config::single() }).await;
        let edge = &cluster.edges()[0];
        let mut stream = TcpStream::connect(edge).await.expect("the edge listens");
        let request =
            format!("GET /cse-in HTTP/1.1\r\nhost: {edge}\r\nx-m2m-origin: Ca\r\nx-m2m-rvi: 3\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("the connection is open");
        assert_has_headers(&mut stream, &["X-M2M-RSC", "X-M2M-RI", "X-M2M-RVI", "Content-Length"]).await;

        let receiver = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", receiver.local_addr().expect("an address"));
        let subscription = json!({ "m2m:sub": { "nu": [url] } });
        let mut client = Application::new(edge, "CAdmin");
        let (response, ()) = tokio::join!(client.create("cse-in", 23, &subscription), async {
            let (mut stream, _) = receiver.accept().await.expect("a verification");
            assert_has_headers(&mut stream, &["X-M2M-Origin", "X-M2M-RI", "X-M2M-RVI", "Content-Type"]).await;
            stream
                .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
                .await
                .expect("the connection is open");
            // Closing with an unread body would reset the connection before the edge has read the response.
            stream.shutdown().await.expect("the connection is open");
            stream.read_to_end(&mut Vec::new()).await.expect("the body");
        });
        response.expect("a response").expect(2001);
    });
}
