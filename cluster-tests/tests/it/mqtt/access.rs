//! Clients that lose their access, and tenants that must not see each other's messages.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use banyan_proto::v1::keys_question::Kind;
use banyan_proto::v1::{CreateToken, RevokeToken};
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::fault::Signal;
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use futures_util::future::join_all;

use super::client::{NOT_AUTHORIZED, QOS_1};
use super::connect::Connect;
use super::setup::{LIMIT, OPERATOR, container, credentials, request, run_cases, start, two_edges};
use crate::support::waiting;

/// The return code of MQTT 3.1.1 for a wrong user name or password.
pub(super) const BAD_LOGIN: u8 = 4;

#[test]
fn clients_have_only_the_access_of_their_credentials() {
    waiting(LIMIT, || async {
        let users = credentials(&["alice", "bob", "deleted", "owner", "guest"]);
        let mut cluster = start(Config { tokens: true, ..two_edges() }, &users).await;
        run_cases!(
            &cluster,
            [
                a_token_is_a_password_until_it_is_revoked,
                a_subscriber_is_disconnected_when_its_token_expires,
                a_deleted_application_is_not_recreated_by_its_open_connection,
                an_unauthorized_message_is_acknowledged_in_version_3_but_not_stored,
                a_tenant_receives_nothing_of_another_tenant,
            ]
        );
        a_subscriber_is_disconnected_when_the_edge_missed_the_revocation_of_its_token(&mut cluster).await;
    });
}

async fn a_token_is_a_password_until_it_is_revoked(cluster: &Cluster) {
    let token = create_token(cluster, "home", None).await;
    let plug = Connect::new("plug").version_3().login("any", &token);
    let mut client = plug.open(cluster.mqtt(0)).await;
    client.publish("tele/plug", "1").await;
    assert_eq!(status(cluster, &(container("home/tele/plug") + "/contentInstances/latest")).await, 200);
    let lamp = Connect::new("lamp").login("any", &token).will("will", "Offline").open(cluster.mqtt(1)).await;

    revoke_token(cluster, &token).await;
    assert_eq!(client.closed().await, None);
    assert_eq!(lamp.closed().await, Some(NOT_AUTHORIZED));
    assert_eq!(plug.try_open(cluster.mqtt(0)).await.err(), Some(BAD_LOGIN));
    // A will would be published before the CONNACK of the client's next connection.
    let token = create_token(cluster, "home", None).await;
    let _lamp = Connect::new("lamp").login("any", &token).persistent().open(cluster.mqtt(0)).await;
    assert_eq!(status(cluster, &container("home/will")).await, 404);
}

async fn a_subscriber_is_disconnected_when_its_token_expires(cluster: &Cluster) {
    let lasting = create_token(cluster, "office", None).await;
    let mut lasting = Connect::new("lasting").version_3().login("any", &lasting).open(cluster.mqtt(0)).await;
    lasting.subscribe("#").await;
    // The lifetime is also the timeout for connecting and subscribing.
    let expiring = create_token(cluster, "office", Some(Duration::from_secs(20))).await;
    let mut expiring =
        Connect::new("expiring").version_3().login("any", &expiring).open(cluster.mqtt(0)).await;
    expiring.subscribe("#").await;
    assert_eq!(expiring.closed().await, None);
    lasting.publish("c", "secret").await;
    lasting.expect_only(&["c secret"]).await;
}

async fn a_subscriber_is_disconnected_when_the_edge_missed_the_revocation_of_its_token(
    cluster: &mut Cluster,
) {
    let token = create_token(cluster, "cellar", None).await;
    let mut client = Connect::new("pump").version_3().login("any", &token).open(cluster.mqtt(0)).await;
    client.subscribe("#").await;
    cluster.signal_edge(0, Signal::Stop);
    revoke_token(cluster, &token).await;
    // After a restart, the node no longer knows which tokens it has revoked.
    cluster.kill_node(0);
    cluster.start_node(0);
    cluster.wait_node(0).await;
    cluster.signal_edge(0, Signal::Continue);
    assert_eq!(client.closed().await, None);
}

async fn a_deleted_application_is_not_recreated_by_its_open_connection(cluster: &Cluster) {
    const APPLICATION: &str = "/m2m/applications/deleted";
    let plug = Connect::new("plug").version_3().user("deleted");
    let mut client = plug.clone().will("state", "offline").open(cluster.mqtt(0)).await;
    client.publish("power", "1").await;
    client.publish("energy", "1").await;
    assert_eq!(request(cluster, OPERATOR, "DELETE", APPLICATION, "").await.status, 204);
    client.send_publish(QOS_1, 3, "power", b"2").await;
    assert_eq!(client.closed().await, None, "the connection closes without an acknowledgement");
    // A new connection with the same ID is accepted only after the will of the old one.
    let mut client = plug.open(cluster.mqtt(0)).await;
    client.expect_nothing().await;
    assert_eq!(status(cluster, APPLICATION).await, 404);
    client.publish("power", "3").await;
    assert_eq!(status(cluster, &container("deleted/state")).await, 404, "the will is not published");
}

async fn an_unauthorized_message_is_acknowledged_in_version_3_but_not_stored(cluster: &Cluster) {
    let mut owner = Connect::new("owner").user("owner").open(cluster.mqtt(0)).await;
    owner.publish("door", "closed").await;
    owner.subscribe("#").await;
    let mut guest = Connect::new("guest-5").user("guest").open(cluster.mqtt(0)).await;
    assert_eq!(guest.try_publish(0, "$apps/owner/door", b"open").await, NOT_AUTHORIZED);
    let mut guest = Connect::new("guest-3").version_3().user("guest").open(cluster.mqtt(0)).await;
    guest.publish("$apps/owner/door", "open").await;
    guest.ping().await;
    owner.publish("door", "locked").await;
    owner.expect_only(&["door locked"]).await;
}

async fn a_tenant_receives_nothing_of_another_tenant(cluster: &Cluster) {
    const ALICE: &str = "/m2m/applications/alice";
    let mut alice = Connect::new("alice").user("alice").open(cluster.mqtt(0)).await;
    alice.retain("secret", "retained").await;
    // Bob may read one container of Alice. Its messages show that each subscription works.
    let readers = [body::permission("bob", &["READ"], &["/m2m/applications/bob", ALICE])];
    let writers = [body::permission("alice", &["READ", "WRITE", "CREATE"], &[ALICE])];
    let right = body::access_right(Some("public"), &[readers, writers.clone()].concat(), &writers);
    let public = body::container("public", Some(&format!("{ALICE}/accessRights/public")), None);
    for (collection, xml) in [("accessRights", right), ("containers", public)] {
        let reply = request(cluster, "alice", "POST", &format!("{ALICE}/{collection}"), &xml).await;
        assert_eq!(reply.status, 201, "{}", reply.text());
    }
    alice.retain("public", "retained").await;

    let filters = ["$apps/#", "$apps/alice/+", "$share/all/$apps/#", "$share/some/$apps/alice/+"];
    let subscribe = async |connect: Connect, filter: &str| {
        let mut client = connect.open(cluster.mqtt(1)).await;
        client.subscribe(filter).await;
        if !filter.starts_with("$share/") {
            client.expect_only(&["$apps/alice/public retained"]).await;
        }
        client
    };
    let bob = |name: &str| Connect::new(name).user("bob");
    let mut online = join_all(filters.map(|filter| subscribe(bob(filter), filter))).await;
    // Each offline member has its own group, in which no other member takes the messages.
    let offline = filters.map(|filter| filter.replace("$share/", "$share/offline-"));
    let session = |filter: &str| bob(&format!("offline {filter}")).persistent();
    let leave = async |filter: &String| subscribe(session(filter), filter).await.disconnect().await;
    join_all(offline.iter().map(leave)).await;
    // A group of Alice with the same name and filter as one of Bob's is a separate group.
    let mut member = Connect::new("member").user("alice").open(cluster.mqtt(1)).await;
    member.subscribe("$share/some/$apps/alice/+").await;

    let messages = ["secret 1", "secret 2", "new 3", "public 4"].map(str::to_owned);
    alice.publish_all(0, &messages).await;
    member.expect_unordered(&messages.map(|message| format!("$apps/alice/{message}"))).await;
    online.extend(
        join_all(offline.iter().map(async |filter| session(filter).open(cluster.mqtt(0)).await)).await,
    );
    join_all(online.iter_mut().map(|client| client.expect_only(&["$apps/alice/public 4"]))).await;
}

/// Creates a token for an application.
pub(super) async fn create_token(cluster: &Cluster, application: &str, lifetime: Option<Duration>) -> String {
    let token = format!("bny_{}", BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>()));
    let request = CreateToken {
        digest: digest(&SHA256, token.as_bytes()).as_ref().to_vec().into(),
        entity: format!("/m2m/applications/{application}"),
        label: String::new(),
        lifetime_ms: lifetime.map_or(0, |lifetime| lifetime.as_millis() as u64),
        source: "test".to_owned(),
    };
    cluster.keys(Kind::CreateToken(request)).await;
    token
}

async fn revoke_token(cluster: &Cluster, token: &str) {
    let named = HEXLOWER.encode(digest(&SHA256, token.as_bytes()).as_ref());
    cluster.keys(Kind::RevokeToken(RevokeToken { named, source: "test".to_owned() })).await;
}

/// Returns the status of the operator's GET.
async fn status(cluster: &Cluster, path: &str) -> u16 {
    request(cluster, OPERATOR, "GET", path, "").await.status
}
