//! The introductory ETSI M2M scenario: a network application and a gateway register, permissions are set, measurements
//! are stored in containers, and the application subscribes and is notified. A second application is rejected, gets
//! READ permission, and reads. Every body is validated against the official schema.

mod newer_values;

use std::time::Duration;

use banyan_testkit::schema;
use cluster_tests::body;
use cluster_tests::cluster::Config;
use cluster_tests::subscriber::Subscriber;

use crate::support::{beside, cluster, expect, refusal};

const GATEWAY: &str = "/m2m/scls/gateway";
const OPERATOR: &str = "/m2m/applications/operator";
const MANUFACTURER: &str = "/m2m/applications/manufacturer";

#[test]
fn the_introductory_scenario_works_through_both_edges() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config::default()).await;
        let subscriber = Subscriber::start().await;
        let mut gateway = cluster.device(GATEWAY);
        let mut operator = cluster.device(OPERATOR);
        let mut manufacturer = cluster.device(MANUFACTURER);
        manufacturer.switch_edge();

        let reply = expect(
            "the network application registers",
            201,
            operator.create("/m2m/applications", &body::application("operator", None)).await,
        );
        schema::assert_valid("application", reply.text());
        let location = reply.header("location").expect("a Location header").to_owned();
        assert!(
            location.starts_with("http://") && location.ends_with(OPERATOR),
            "Location {location} is absolute"
        );

        let reply = expect(
            "the gateway registers",
            201,
            gateway.create("/m2m/scls", &body::scl("gateway", "http://gateway.example.net:8181/m2m")).await,
        );
        schema::assert_valid("scl", reply.text());

        let owner = [body::permission("owner", &["READ", "WRITE", "DELETE"], &[GATEWAY])];
        let own = body::permission("own", &["CREATE", "READ", "WRITE", "DELETE", "DISCOVER"], &[GATEWAY]);
        let reader = |holders: &[&str]| body::permission("readers", &["READ", "DISCOVER"], holders);
        let rights = format!("{GATEWAY}/accessRights");
        let reply = expect(
            "the gateway sets rights",
            201,
            gateway
                .create(
                    &rights,
                    &body::access_right(Some("metering"), &[own.clone(), reader(&[OPERATOR])], &owner),
                )
                .await,
        );
        schema::assert_valid("accessRight", reply.text());
        let metering = format!("{rights}/metering");

        for device in ["heating", "meter"] {
            let xml = body::container(device, Some(&metering), Some(100));
            let reply = expect(device, 201, gateway.create(&format!("{GATEWAY}/containers"), &xml).await);
            schema::assert_valid("container", reply.text());
        }
        let meter = format!("{GATEWAY}/containers/meter/contentInstances");
        let subscription = body::subscription("watch", &subscriber.contact("/meter"));
        let reply = expect(
            "the network application subscribes",
            201,
            operator.create(&format!("{meter}/subscriptions"), &subscription).await,
        );
        schema::assert_valid("subscription", reply.text());

        for value in ["12.1", "12.4", "12.9"] {
            let reply = expect(
                "a measurement",
                201,
                gateway.create(&meter, &body::content_instance(None, value)).await,
            );
            schema::assert_valid("contentInstance", reply.text());
        }
        let received = subscriber
            .wait("/meter", Duration::from_secs(10), |all| {
                all.iter().flat_map(|notification| notification.contents()).any(|content| content == "12.9")
            })
            .await
            .unwrap_or_else(|got| panic!("the last measurement was not notified: {got:#?}"));
        let contents: Vec<String> =
            received.iter().flat_map(|notification| notification.contents()).collect();
        assert_eq!(contents, ["12.1", "12.4", "12.9"], "no duplicates without faults");
        for notification in &received {
            assert_eq!(notification.status_code, "STATUS_OK");
            assert!(notification.subscription.ends_with(&format!("{meter}/subscriptions/watch")));
            schema::assert_valid("notify", &notification.body);
            if !notification.representation.is_empty() {
                schema::assert_valid("the representation in a notify", &notification.representation);
            }
        }

        expect(
            "the manufacturer registers",
            201,
            manufacturer.create("/m2m/applications", &body::application("manufacturer", None)).await,
        );
        let latest = format!("{meter}/latest");
        // The accessRight does not list this application, so it may not even learn that the container exists.
        let reply = expect("the manufacturer is refused", 404, manufacturer.retrieve(&latest).await);
        refusal("refused manufacturer", "STATUS_NOT_FOUND", &reply);
        // A permission holder without the flag may know that the resource exists, so it gets an explicit error.
        let reply = expect(
            "the operator may not write",
            401,
            operator.create(&meter, &body::content_instance(None, "forged")).await,
        );
        refusal("refused operator", "STATUS_PERMISSION_DENIED", &reply);

        let update = body::access_right(None, &[own, reader(&[OPERATOR, MANUFACTURER])], &owner);
        let reply = gateway.update(&metering, &update).await.expect("a response");
        assert!(matches!(reply.status, 200 | 204), "the right is updated: {} {}", reply.status, reply.text());

        // A guarantee of the architecture: the change takes effect everywhere within a second.
        let until = std::time::Instant::now() + Duration::from_secs(3);
        let reply = loop {
            let reply = manufacturer.retrieve(&latest).await.expect("a response");
            if reply.status == 200 || std::time::Instant::now() > until {
                break reply;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        assert_eq!(reply.status, 200, "the manufacturer reads: {}", reply.text());
        schema::assert_valid("contentInstance", reply.text());
        assert_eq!(cluster_tests::subscriber::contents(reply.text()), ["12.9"]);
        let content = format!("{latest}/content");
        let raw = manufacturer.request("GET", &content, &[("accept", "text/plain")], b"").await;
        let raw = expect("the raw content", 200, raw);
        assert_eq!((raw.text(), raw.header("content-type")), ("12.9", Some("text/plain; charset=utf-8")));

        for (path, device) in [("/m2m/scls/gateway", &mut gateway), (OPERATOR, &mut operator)] {
            let reply = expect(path, 200, device.retrieve(path).await);
            schema::assert_valid(path, reply.text());
        }
        let all = expect("the collection", 200, operator.retrieve(&meter).await);
        schema::assert_valid("contentInstances", all.text());
        assert_eq!(body::element(all.text(), "currentNrOfInstances"), Some("3"));
    });
}
