//! Identity claims in requests (docs/security.md): each is tried by the entity that it belongs to, by another application,
//! by a gateway, and by an unauthenticated client.

use std::time::Duration;

use cluster_tests::body;
use cluster_tests::cluster::Config;
use cluster_tests::device::{Device, Reply};

use super::tokens::ctl;
use crate::support::{beside, cluster, expect};

const FLAGS: [&str; 5] = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];

/// A client, with or without credentials.
struct Client {
    /// Address of the listener that the client connects to.
    at: String,
    /// Path prefix with which the client addresses the SCL.
    scl: &'static str,
    token: Option<String>,
    /// Default `From` value for requests that do not specify one.
    name: &'static str,
}

impl Client {
    async fn ask(&self, method: &str, path: &str, from: Option<&str>, xml: &str) -> Reply {
        let bearer = self.token.as_ref().map(|token| format!("Bearer {token}"));
        let mut headers = vec![("content-type", "application/xml")];
        headers.extend(bearer.as_deref().map(|bearer| ("authorization", bearer)));
        let mut device = Device::new([self.at.as_str()], from.unwrap_or(self.name));
        let uri = format!("{}{path}", self.scl);
        let reply = device.request(method, &uri, &headers, xml.as_bytes()).await;
        reply.unwrap_or_else(|failure| panic!("{method} {path}: no response: {failure}"))
    }
}

/// An identity claim, the request that makes it (method, path, `From`, body), and the expected status for each client,
/// in order.
type Row<'a> = (&'a str, &'a str, &'a str, Option<&'a str>, &'a str, [(&'a Client, u16); 4]);

#[test]
fn an_identity_claim_is_accepted_only_from_its_authenticated_owner() {
    beside(Duration::from_secs(120), || async {
        let config = Config {
            tokens: true,
            trusted_gateway: Some("gwy"),
            edges: 1,
            refused_give_up_after_ms: Some(100),
            ..Config::default()
        };
        let cluster = cluster(config).await;
        let edge = cluster.edges().remove(0);
        let application = |name: &'static str| Client {
            at: edge.clone(),
            scl: "",
            token: Some(ctl(&cluster, &["create", "--for", name, "--label", name]).trim().to_owned()),
            name: "",
        };
        let meter = application("meter");
        let stranger = application("stranger");
        let display = application("display");
        let gateway =
            Client { at: cluster.mid(0).psk.clone(), scl: "http://nscl", token: None, name: "/m2m/scls/gwy" };
        let nobody = Client { at: edge.clone(), scl: "", token: None, name: "/m2m/applications/meter" };

        // The owner comes last, so that the name is still free for the other clients.
        let (applications, scls, own) = ("/m2m/applications", "/m2m/scls", "/m2m/applications/meter");
        let as_meter = body::application("meter", None);
        let victim = body::scl("victim", "http://victim.example.com/m2m");
        let gwy = body::scl("gwy", "http://gwy.example.com/m2m");
        let rows: [Row<'_>; 4] = [
            (
                "appId",
                "POST",
                applications,
                None,
                &as_meter,
                [(&nobody, 401), (&gateway, 403), (&stranger, 403), (&meter, 201)],
            ),
            (
                "From",
                "GET",
                own,
                Some(own),
                "",
                [(&nobody, 401), (&gateway, 403), (&stranger, 403), (&meter, 200)],
            ),
            (
                "sclId",
                "POST",
                scls,
                None,
                &victim,
                [(&nobody, 401), (&gateway, 401), (&stranger, 403), (&meter, 403)],
            ),
            (
                "sclId of the gateway",
                "POST",
                scls,
                None,
                &gwy,
                [(&nobody, 401), (&stranger, 403), (&meter, 403), (&gateway, 201)],
            ),
        ];
        for (name, method, path, from, xml, clients) in rows {
            for (number, (client, expected)) in clients.into_iter().enumerate() {
                let reply = client.ask(method, path, from, xml).await;
                assert_eq!(reply.status, expected, "{name}, client {number}: {}", reply.text());
            }
        }

        // `applicationIDs`: an application with the same name at the gateway is a different entity.
        expect(
            "display",
            201,
            Ok(display.ask("POST", applications, None, &body::application("display", None)).await),
        );
        let permission = body::permission("p", &FLAGS, &[own]);
        let of_display = permission
            .replace("<m2m:holderRefs>", "<m2m:applicationIDs><m2m:applicationID>display</m2m:applicationID></m2m:applicationIDs><m2m:holderRefs>");
        let right = body::access_right(Some("r"), &[of_display], &[permission]);
        expect("a right", 201, Ok(meter.ask("POST", &format!("{own}/accessRights"), None, &right).await));
        let container = body::container("data", Some(&format!("{own}/accessRights/r")), None);
        expect(
            "a container",
            201,
            Ok(meter.ask("POST", &format!("{own}/containers"), None, &container).await),
        );
        let data = format!("{own}/containers/data");
        let at_gateway = Some("/m2m/scls/gwy/applications/display");
        for (client, from, expected) in
            [(&display, None, 200), (&meter, None, 200), (&stranger, None, 404), (&gateway, at_gateway, 404)]
        {
            assert_eq!(client.ask("GET", &data, from, "").await.status, expected, "{from:?}");
        }

        // `contact` in another application's container: the notification is rejected as the subscriber would be, and
        // the subscription terminates.
        let theirs = "/m2m/applications/stranger";
        expect(
            "stranger",
            201,
            Ok(stranger.ask("POST", applications, None, &body::application("stranger", None)).await),
        );
        let subscriptions = format!("{theirs}/subscriptions");
        let inside = body::subscription("inside", &format!("{data}/contentInstances"));
        expect("a subscription", 201, Ok(stranger.ask("POST", &subscriptions, None, &inside).await));
        expect(
            "a change",
            201,
            Ok(stranger
                .ask("POST", &format!("{theirs}/containers"), None, &body::container("c", None, None))
                .await),
        );
        let update = body::application("", None).replace(" appId=\"\"", "");
        expect("an update", 200, Ok(stranger.ask("PUT", theirs, None, &update).await));
        while stranger.ask("GET", &format!("{subscriptions}/inside"), None, "").await.status == 200 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let instances = meter.ask("GET", &format!("{data}/contentInstances"), None, "").await;
        assert_eq!(
            body::element(instances.text(), "currentNrOfInstances"),
            Some("0"),
            "{}",
            instances.text()
        );

        // `contact` at the edge's own admin port.
        let operators =
            body::subscription("operators", &format!("http://{}/livez", cluster.edge_admins()[0]));
        expect("its own admin port", 400, Ok(stranger.ask("POST", &subscriptions, None, &operators).await));
    });
}
