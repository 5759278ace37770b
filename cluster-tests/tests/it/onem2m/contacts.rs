//! An SCL or an AE with several points of contact is reached at the one that accepts connections.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use cluster_tests::subscriber::Subscriber;
use serde_json::{Value as Json, json};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::mpsc;

use crate::support::{beside, cluster};

const JSON: &str = "Content-Type: application/json\r\n";
const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns a socket that refuses connections, and its URL.
fn refusing() -> (TcpSocket, String) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let url = format!("http://{}", socket.local_addr().expect("it is bound"));
    (socket, url)
}

/// Returns the URL of a server that closes each connection once a request has arrived, and a message for each request.
async fn closing() -> (String, mpsc::Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    let (sender, requests) = mpsc::channel(16);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            if stream.read_u8().await.is_ok() && sender.send(()).await.is_err() {
                break;
            }
        }
    });
    (url, requests)
}

async fn create(operator: &mut Application, collection: &str, body: Json) {
    let response = operator.send("POST", collection, JSON, &body.to_string()).await.expect("a response");
    assert_eq!(response.status, 201, "{}", response.text);
}

async fn register(operator: &mut Application, id: &str, pocs: &[&str], m2m_pocs: &[&str]) {
    let link = format!("http://{id}.invalid/m2m");
    let scl = json!({ "sclId": id, "link": link, "mgmtProtocolType": "OMA_DM", "sclType": "GSCL", "pocs": { "reference": pocs } });
    create(operator, "m2m/scls", json!({ "scl": scl })).await;
    for (at, uri) in m2m_pocs.iter().enumerate() {
        let poc =
            json!({ "id": format!("p{at}"), "contactInfo": { "contactURI": uri }, "onlineStatus": "ONLINE" });
        create(operator, &format!("m2m/scls/{id}/m2mPocs"), json!({ "m2mPoc": poc })).await;
    }
}

#[test]
fn a_request_moves_on_to_the_next_point_of_contact_unless_it_may_have_arrived() {
    beside(Duration::from_secs(240), || async {
        let cluster = cluster(Config { onem2m: true, edges: 1, ..Config::default() }).await;
        let edge = &cluster.edges()[0];
        let mut operator = Application::with_headers(edge, "From: /m2m\r\n".to_owned());

        // Each case has its own addresses, so that none benefits from what the edge learned in another.
        let stored = "X-etsi-trpdt: PT20S\r\n";
        for (id, is_listed, headers) in
            [("direct", false, ""), ("listed", true, ""), ("stored", false, stored)]
        {
            let ((_socket, dead), gateway) = (refusing(), Subscriber::start().await);
            let contacts = [dead.as_str(), &gateway.contact("")];
            let (pocs, m2m_pocs) =
                if is_listed { (&contacts[..], &[][..]) } else { (&[][..], &contacts[..]) };
            register(&mut operator, id, pocs, m2m_pocs).await;
            let headers = format!("{JSON}{headers}");
            let response =
                operator.send("POST", &format!("{id}/x"), &headers, "{}").await.expect("a response");
            assert!((200..300).contains(&response.status), "{id}: {} {}", response.status, response.text);
            let arrived = gateway.wait("/m2m/x", TIMEOUT, |all| !all.is_empty()).await.expect("it arrives");
            assert_eq!(arrived.len(), 1, "{id}");
        }

        // The first address accepts the request and closes the connection. Only later requests go to the second
        // address.
        let ((broken, mut requests), gateway) = (closing().await, Subscriber::start().await);
        register(&mut operator, "broken", &[], &[&broken, &gateway.contact("")]).await;
        let mut statuses = Vec::new();
        for _ in 0..3 {
            let response = operator.send("POST", "broken/x", JSON, "{}").await.expect("a response");
            statuses.push(if response.status < 300 { 200 } else { response.status });
        }
        assert_eq!(statuses, [502, 200, 200]);
        assert_eq!(
            gateway.wait("/m2m/x", TIMEOUT, |all| all.len() >= 2).await.expect("they arrive").len(),
            2
        );
        assert!(requests.try_recv().is_ok() && requests.try_recv().is_err(), "exactly one went to the first");

        // The same holds for the poa of an AE.
        let ((_socket, dead), (broken, _requests), receiver) =
            (refusing(), closing().await, Subscriber::start().await);
        let mut application = Application::new(edge, "Cpoa");
        let points = [dead, broken, receiver.contact("/n")];
        let ae = json!({ "m2m:ae": { "api": "Ntest", "rr": true, "srv": ["3"], "poa": points } });
        application.create("cse-in", 2, &ae).await.expect("a response").expect(2001);
        for code in [5103, 2000, 2000] {
            application.send("POST", "Cpoa", JSON, r#"{"on":1}"#).await.expect("a response").expect(code);
        }
        assert_eq!(receiver.wait("/n", TIMEOUT, |all| all.len() >= 2).await.expect("they arrive").len(), 2);
    });
}
