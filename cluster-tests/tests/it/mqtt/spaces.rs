//! Spaces: logins that share one topic namespace, with the permissions of an ACL.

use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use futures_util::future::join_all;

use super::access::create_token;
use super::client::{Client, NOT_AUTHORIZED};
use super::connect::Connect;
use super::setup::{LIMIT, OPERATOR, credentials, request, run_cases, start, two_edges};
use crate::support::beside;

const SPACE: &str = r#"
[[mqtt.spaces]]
root = "home"
members = ["plug*"]
acl = """
pattern write tele/%u/#
pattern read cmnd/%u/#
user home
topic readwrite #
"""
"#;
const PLUGS: usize = 16;

#[test]
fn the_members_of_a_space_share_its_topics() {
    beside(LIMIT, || async {
        assert_eq!(check("").await, ["home"]);
    });
}

#[test]
fn a_partitioned_space_is_spread_over_several_applications() {
    beside(LIMIT, || async {
        let applications = check("partitions = 4\npartition_level = 2\n").await;
        // The root may exist next to its partitions.
        assert!((3..=5).contains(&applications.len()), "{applications:?}");
    });
}

/// Runs all cases with these additional settings of the space, and returns the applications that store the space.
async fn check(settings: &str) -> Vec<String> {
    let mut users: Vec<String> = (0..PLUGS).map(|number| format!("plug{number}")).collect();
    users.extend(["home", "outsider"].map(str::to_owned));
    let settings = format!("{SPACE}{settings}{}", credentials(&users));
    let cluster = start(Config { tokens: true, ..two_edges() }, &settings).await;
    the_root_receives_the_messages_of_all_members_in_order(&cluster).await;
    run_cases!(
        &cluster,
        [
            a_member_publishes_only_to_its_own_topics,
            a_member_receives_only_its_own_commands,
            a_will_needs_the_same_permission_as_a_message,
            the_user_name_of_a_token_grants_nothing,
            a_member_cannot_take_over_the_session_of_another_login,
            a_login_outside_the_space_has_its_own_topics,
        ]
    );
    let reply = request(&cluster, OPERATOR, "GET", "/m2m/applications", "").await;
    let paths = body::elements(reply.text(), "namedReference");
    let names = paths.filter_map(|path| path.strip_prefix("/m2m/applications/"));
    let applications: Vec<String> =
        names.filter(|name| !name.starts_with("plug") && *name != "outsider").map(str::to_owned).collect();
    for application in &applications {
        a_member_has_no_access_over_http(&cluster, application).await;
    }
    the_root_reads_all_partitions_over_http(&cluster, &applications).await;
    applications
}

async fn the_root_receives_the_messages_of_all_members_in_order(cluster: &Cluster) {
    let mut home = subscriber(cluster, Connect::new("everything").user("home"), "tele/#").await;
    let session = Connect::new("archive").user("home").persistent();
    subscriber(cluster, session.clone(), "tele/+/+").await.disconnect().await;
    let messages_of = |plug: usize| -> Vec<String> {
        (0..6).map(|number| format!("tele/plug{plug}/t{} {number}", number % 3)).collect()
    };
    let publish = async |plug: usize| {
        let mut client = member(&format!("plug{plug}"), &format!("meter{plug}")).open(cluster.mqtt(0)).await;
        client.publish_all(0, &messages_of(plug)).await;
    };
    join_all((0..PLUGS).map(publish)).await;
    for client in [&mut home, &mut session.open(cluster.mqtt(0)).await] {
        let received = client.take(6 * PLUGS).await;
        for plug in 0..PLUGS {
            let prefix = format!("tele/plug{plug}/");
            let own: Vec<String> =
                received.iter().filter(|message| message.starts_with(&prefix)).cloned().collect();
            assert_eq!(own, messages_of(plug));
        }
    }
}

async fn a_member_publishes_only_to_its_own_topics(cluster: &Cluster) {
    let mut home = subscriber(cluster, Connect::new("writes").user("home"), "+/+/write").await;
    let mut plug = member("plug1", "writer-5").open(cluster.mqtt(0)).await;
    for topic in ["tele/plug2/write", "tele/plug10/write", "cmnd/plug1/write", "$apps/home/tele/plug2/write"]
    {
        assert_eq!(plug.try_publish(0, topic, b"forged").await, NOT_AUTHORIZED, "{topic}");
    }
    let mut plug = member("plug1", "writer-3").version_3().open(cluster.mqtt(0)).await;
    plug.publish("tele/plug2/write", "forged").await;
    plug.publish("tele/plug1/write", "own").await;
    home.expect_only(&["tele/plug1/write own"]).await;
}

async fn a_member_receives_only_its_own_commands(cluster: &Cluster) {
    let mut home = Connect::new("commands").user("home").open(cluster.mqtt(0)).await;
    let topics = ["cmnd/plug4/POWER", "tele/plug3/POWER", "cmnd/plug3/POWER"];
    for topic in topics {
        home.retain(topic, "retained").await;
    }
    let session = member("plug3", "reader").persistent();
    let mut plug = subscriber(cluster, session.clone(), "cmnd/plug3/#").await;
    plug.expect_only(&["cmnd/plug3/POWER retained"]).await;
    // The edge may reject these filters, or grant them and withhold the messages.
    let filters = ["cmnd/plug4/#", "tele/#", "$share/g/cmnd/plug4/#", "$apps/home/cmnd/plug4/#"];
    plug.try_subscribe(&filters, 1).await;
    let mut curious = member("plug5", "curious").open(cluster.mqtt(1)).await;
    curious.try_subscribe(&["#", "cmnd/+/POWER", "$share/g/#", "$apps/#"], 1).await;

    for topic in topics {
        home.publish(topic, "live").await;
    }
    plug.expect_only(&["cmnd/plug3/POWER live"]).await;
    plug.disconnect().await;
    for topic in topics {
        home.publish(topic, "missed").await;
    }
    session.open(cluster.mqtt(0)).await.expect_only(&["cmnd/plug3/POWER missed"]).await;
    curious.expect_nothing().await;
}

async fn a_will_needs_the_same_permission_as_a_message(cluster: &Cluster) {
    let mut home = subscriber(cluster, Connect::new("wills").user("home"), "tele/+/LWT").await;
    // The edge may reject the connection, or accept it and discard the will.
    drop(member("plug6", "forger").will("tele/plug7/LWT", "Offline").try_open(cluster.mqtt(0)).await);
    drop(member("plug6", "mortal").will("tele/plug6/LWT", "Offline").open(cluster.mqtt(0)).await);
    home.expect_only(&["tele/plug6/LWT Offline"]).await;
}

async fn the_user_name_of_a_token_grants_nothing(cluster: &Cluster) {
    let token = create_token(cluster, "plug8", None).await;
    for user in ["plug9", "home"] {
        let mut plug = Connect::new(&format!("as-{user}")).login(user, &token).open(cluster.mqtt(0)).await;
        assert_eq!(plug.try_publish(0, "tele/plug9/token", b"1").await, NOT_AUTHORIZED, "{user}");
        plug.publish("tele/plug8/token", "1").await;
    }
}

async fn a_member_cannot_take_over_the_session_of_another_login(cluster: &Cluster) {
    let mut home = subscriber(cluster, Connect::new("sessions").user("home"), "tele/plug10/gone").await;
    let session = member("plug10", "contested").persistent().will("tele/plug10/gone", "Offline");
    let mut victim = subscriber(cluster, session.clone(), "cmnd/plug10/session").await;
    // The edge may reject the other login, or give it a separate session.
    let intrude = async || {
        let intruder = member("plug11", "contested");
        for (edge, connect) in [intruder.clone().persistent(), intruder].iter().enumerate() {
            if let Ok(mut client) = connect.try_open(cluster.mqtt(edge)).await {
                assert!(!client.has_session);
                client.expect_nothing().await;
                client.disconnect().await;
            }
        }
    };
    intrude().await;
    home.publish("cmnd/plug10/session", "live").await;
    victim.expect_only(&["cmnd/plug10/session live"]).await;
    victim.disconnect().await;

    home.publish("cmnd/plug10/session", "missed").await;
    intrude().await;
    let mut victim = session.open(cluster.mqtt(0)).await;
    assert!(victim.has_session);
    victim.expect_only(&["cmnd/plug10/session missed"]).await;
    home.expect_nothing().await;
}

async fn a_login_outside_the_space_has_its_own_topics(cluster: &Cluster) {
    let mut home = subscriber(cluster, Connect::new("inside").user("home"), "tele/+/where").await;
    let mut outsider = subscriber(cluster, Connect::new("outside").user("outsider"), "tele/#").await;
    outsider.publish("tele/outsider/where", "outside").await;
    member("plug12", "insider").open(cluster.mqtt(0)).await.publish("tele/plug12/where", "inside").await;
    home.expect_only(&["tele/plug12/where inside"]).await;
    outsider.expect_only(&["tele/outsider/where outside"]).await;
}

async fn the_root_reads_all_partitions_over_http(cluster: &Cluster, applications: &[String]) {
    let readings = request(cluster, "home", "GET", "/m2m/readings", "").await;
    for plug in 0..PLUGS {
        assert!(readings.text().contains(&format!("/plug{plug}/")), "plug{plug}: {}", readings.text());
    }
    for application in applications {
        let containers = format!("/m2m/applications/{application}/containers");
        assert_eq!(request(cluster, "home", "GET", &containers, "").await.status, 200, "{containers}");
    }
    // The name alone does not make an application a partition.
    let registration = body::application("home-9", None);
    assert_eq!(request(cluster, OPERATOR, "POST", "/m2m/applications", &registration).await.status, 201);
    assert_eq!(request(cluster, "home", "GET", "/m2m/applications/home-9/containers", "").await.status, 404);
}

async fn a_member_has_no_access_over_http(cluster: &Cluster, application: &str) {
    let path = format!("/m2m/applications/{application}");
    let containers = format!("{path}/containers");
    let own = format!("{containers}/tele/subcontainers/plug1/subcontainers/t0/contentInstances");
    assert_eq!(request(cluster, OPERATOR, "GET", &containers, "").await.status, 200, "{containers}");
    for (method, path, xml) in [
        ("GET", &containers, String::new()),
        ("GET", &own, String::new()),
        ("POST", &own, body::content_instance(None, "forged")),
        ("POST", &containers, body::container("forged", None, None)),
        ("DELETE", &path, String::new()),
    ] {
        let status = request(cluster, "plug1", method, path, &xml).await.status;
        assert!(matches!(status, 403 | 404), "{method} {path} returns {status}");
    }
}

fn member(user: &str, client_id: &str) -> Connect {
    Connect::new(client_id).user(user)
}

async fn subscriber(cluster: &Cluster, connect: Connect, filter: &str) -> Client {
    let mut client = connect.open(cluster.mqtt(1)).await;
    client.subscribe(filter).await;
    client
}
