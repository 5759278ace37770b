//! Promotion after a disaster, and what the old cluster and its clients do then.

use std::time::Duration;

use banyan_testkit::mqtt;
use banyan_testkit::mqtt::clients::{Connection, Login, read_packet};
use banyan_testkit::wait::eventually;
use cluster_tests::archive::Archive;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::s3::{Condition, S3};
use cluster_tests::{binaries, body};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::{LIMIT, QUICK, status, values, write};
use crate::support::{application, beside, cluster, expect};

async fn read_only_copy(archive: &Archive, config: &Config) -> Cluster {
    cluster(archive.restoring(None, Config { restore_read_only: true, ..config.clone() })).await
}

async fn wait_for_mode(cluster: &Cluster, mode: &str) {
    eventually(LIMIT, async || {
        let status = status(cluster).await;
        if status["mode"] == mode { Ok(()) } else { Err(status["mode"].clone()) }
    })
    .await;
}

/// Connects with a persistent session, and publishes with QoS 2 and the packet ID 1 up to PUBREC.
async fn publish_exactly_once(cluster: &Cluster, value: &str) {
    let mut stream = TcpStream::connect(cluster.mqtt(0)).await.expect("the edge listens");
    let mut input = Vec::new();
    let connect = mqtt::connect_packet(&[4, 0, 0, 0], &["plug"]);
    for (packet, response) in
        [(connect, mqtt::CONNACK), (mqtt::publish_packet(2, "plug/power", &[0, 1], value.as_bytes()), 0x50)]
    {
        stream.write_all(&packet).await.expect("the edge reads");
        assert_eq!(read_packet(&mut stream, &mut input).await.expect("the edge responds").0, response);
    }
}

#[test]
#[ignore = "gate"]
fn one_copy_is_promoted_and_the_old_cluster_acknowledges_nothing_when_it_returns() {
    beside(4 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let config = archive.shipping(QUICK, Config { mqtt: true, ..Config::single() });
        let mut old = cluster(config.clone()).await;
        let (mut device, collection) = application(&old, "meter").await;
        write(&mut device, &collection, "old").await;
        publish_exactly_once(&old, "1").await;
        archive.shipped().await;
        old.kill_all();

        let (new, rival) = tokio::join!(read_only_copy(&archive, &config), read_only_copy(&archive, &config));
        let mut moved = new.device(device.from());
        let instance = body::content_instance(None, "rejected");
        let rejected = expect("a write", 503, moved.create(&collection, &instance).await);
        assert!(
            rejected.text().contains("read-only copy") && rejected.header("retry-after").is_some(),
            "{rejected:?}"
        );
        assert!(new.ctl(&["promote"], 0).await.unwrap().contains("is fenced"));
        assert!(new.ctl(&["promote"], 0).await.unwrap().contains("already accepts writes"));
        assert!(rival.ctl(&["promote"], 0).await.unwrap_err().contains("has already replaced cluster"));
        write(&mut moved, &collection, "new").await;
        assert_eq!(values(&mut moved, &collection).await, ["old", "new"]);
        // The client has released its packet ID in the meantime, and uses it for another message.
        publish_exactly_once(&new, "2").await;
        let power = "/m2m/applications/plug/containers/power/contentInstances";
        assert_eq!(values(&mut new.device("/m2m/applications/plug"), power).await, ["1", "2"]);

        old.start_all();
        eventually(LIMIT, async || {
            let reply = device.create(&collection, &instance).await.map_err(|error| error.to_string())?;
            assert_eq!(reply.status, 503, "{}", reply.text());
            if reply.text().contains("another cluster has replaced it") {
                Ok(())
            } else {
                Err(reply.text().to_owned())
            }
        })
        .await;
        assert!(!cluster_tests::cluster::is_ready(&old.edge_admins()[0]).await);
        assert_eq!(values(&mut device, &collection).await, ["old"]);
        assert!(old.ctl(&["promote", "--force"], 0).await.unwrap_err().contains("stays read-only"));

        // A restore follows the successor, and a forced promotion ends the whole line.
        archive.shipped().await;
        let third = read_only_copy(&archive, &config).await;
        assert_eq!(values(&mut third.device(device.from()), &collection).await, ["old", "new"]);
        rival.ctl(&["promote", "--force"], 0).await.unwrap();
        wait_for_mode(&new, "fenced").await;
    });
}

#[test]
#[ignore = "gate"]
fn a_demotion_outlasts_a_crash_and_can_be_canceled() {
    beside(3 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let config = archive.shipping(QUICK, Config { shards: 2, edges: 1, mqtt: true, ..Config::default() });
        let mut old = cluster(config.clone()).await;
        let (mut device, collection) = application(&old, "meter").await;
        let subscriber = cluster_tests::subscriber::Subscriber::start().await;
        subscriber.respond_with(503);
        let subscription = body::subscription("s", &subscriber.contact("/s"));
        expect(
            "a subscription",
            201,
            device.create(&format!("{collection}/subscriptions"), &subscription).await,
        );
        let early = archive.shipped().await;
        write(&mut device, &collection, "pending").await;
        subscriber.wait("/s", LIMIT, |all| !all.is_empty()).await.unwrap();

        let login = Login { client_id: "plug", is_persistent: false, keep_alive_s: 0 };
        let mut plug = Connection::open(TcpStream::connect(old.mqtt(0)).await.unwrap(), login).await.unwrap();

        let settings = old.ctl(&["demote"], 0).await.unwrap();
        assert_eq!(plug.receive().await.unwrap_err().kind(), std::io::ErrorKind::UnexpectedEof);
        old.kill_all();
        subscriber.respond_with(204);
        subscriber.take();
        old.start_all();
        old.wait_ready().await;
        assert_eq!(old.ctl(&["demote"], 0).await.unwrap(), settings);
        expect("a write", 503, device.create(&collection, &body::content_instance(None, "rejected")).await);
        let too_early = Config { restore_read_only: true, nodes: 1, edges: 0, ..config };
        let too_early = Cluster::start(binaries::build(), archive.restoring(Some(early), too_early)).await;
        assert!(too_early.ctl(&["promote"], 0).await.unwrap_err().contains("this copy is older"));
        assert!(subscriber.take().is_empty());

        old.ctl(&["promote"], 0).await.unwrap();
        subscriber.wait("/s", LIMIT, |all| !all.is_empty()).await.unwrap();
        write(&mut device, &collection, "later").await;
        assert_eq!(values(&mut device, &collection).await, ["pending", "later"]);
        let audit = old.ctl(&["audit"], 0).await.unwrap();
        assert!(audit.contains("demote") && audit.contains("promote"), "{audit}");
    });
}

#[test]
#[ignore = "extended: backup"]
fn a_promotion_without_the_store_fences_the_old_cluster_later() {
    beside(4 * LIMIT, || async {
        let Some(s3) = S3::start().await else { return };
        let archive = s3.archive();
        let config = archive.shipping(QUICK, Config::single());
        let mut old = cluster(config.clone()).await;
        let (mut device, collection) = application(&old, "meter").await;
        archive.shipped().await;
        let new = read_only_copy(&archive, &config).await;
        assert!(new.ctl(&["promote"], 0).await.unwrap_err().contains("was still running"));

        s3.set(Condition::Hanging);
        // An unreachable store delays the first write after a start, but does not prevent it.
        old.kill_node(0);
        old.start_node(0);
        old.wait_ready().await;
        write(&mut device, &collection, "lost").await;
        let (rejected, forced) = tokio::join!(new.ctl(&["promote"], 0), async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            new.ctl(&["promote", "--force"], 0).await
        });
        assert!(rejected.unwrap_err().contains("pass --force") && forced.unwrap().contains("warning: "));
        write(&mut new.device(device.from()), &collection, "new").await;
        assert!(new.ctl(&["status"], 0).await.unwrap().contains("is not fenced"));

        s3.set(Condition::Healthy);
        wait_for_mode(&old, "fenced").await;
        eventually(LIMIT, async || {
            let text = new.ctl(&["status"], 0).await?;
            if text.contains("is not fenced") { Err(text) } else { Ok(()) }
        })
        .await;
    });
}
