//! `banyan ctl restore`.

use std::time::Duration;

use banyan_model::Timestamp;
use banyan_testkit::wait::eventually;
use cluster_tests::archive::Archive;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::mqtt::{QoS, Session};
use cluster_tests::onem2m::Application;
use cluster_tests::oracle::{Answer, Writer, Writers};
use cluster_tests::repeat::Seed;
use cluster_tests::subscriber::Subscriber;
use cluster_tests::{body, invariant::instances};
use serde_json::{Value, json};

use super::{LIMIT, QUICK, values, write};
use crate::support::{application, beside, cluster, create_all, expect};

const METER: &str = "/m2m/applications/meter";

async fn restore(cluster: &Cluster, path: &str, at: Timestamp, options: &[&str]) -> Result<Value, String> {
    let output = cluster
        .ctl(&[&["restore", path, "--at", &at.to_string(), "-o", "json"], options].concat(), 0)
        .await?;
    Ok(serde_json::from_str(&output).expect("the output is JSON"))
}

#[test]
fn a_deleted_application_comes_back_while_its_neighbor_keeps_writing() {
    let seed = Seed::of(
        "continuous_backup::resource::a_deleted_application_comes_back_while_its_neighbor_keeps_writing",
    );
    beside(3 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let cluster =
            cluster(archive.shipping(QUICK, Config { shards: 1, mqtt: true, ..Config::single() })).await;
        let subscriber = Subscriber::start().await;
        archive.shipped().await;
        let (mut neighbor, others) = application(&cluster, "neighbor").await;
        let writer = Writer::new(0, cluster.device(neighbor.from()), &others, seed.rng(0));
        let writers = Writers::start([writer], Duration::from_millis(50), Duration::ZERO);
        let (mut device, collection) = application(&cluster, "meter").await;
        expect(
            "named",
            201,
            device.create(&collection, &body::content_instance(Some("named"), "first")).await,
        );
        write(&mut device, &collection, "second").await;
        let subscription = body::subscription("s", &subscriber.contact("/meter"));
        expect("subscribe", 201, device.create(&format!("{collection}/subscriptions"), &subscription).await);
        let mut mqtt = Session::persistent("meter");
        mqtt.connect(cluster.mqtt(0).parse().unwrap()).await.unwrap();
        for (payload, is_retained) in [("retained", true), ("plain", false)] {
            mqtt.publish("meter/state", payload, QoS::AtLeastOnce, is_retained).unwrap();
        }
        mqtt.wait_until_acknowledged().await.unwrap();
        let readings = format!("{METER}/containers/power/readings");
        expect(
            "power",
            201,
            device.create(&format!("{METER}/containers"), &body::container("power", None, None)).await,
        );
        for hour in [12, 10, 13] {
            let csv = format!("time,name,value\n2026-01-01T{hour}:00:00Z,power,{hour}\n");
            expect(
                "a reading",
                201,
                device.request("POST", &readings, &[("content-type", "text/csv")], csv.as_bytes()).await,
            );
        }
        let paths = [METER.to_owned(), format!("{collection}/named"), format!("{readings}?format=csv")];
        let mut before = Vec::new();
        for path in &paths {
            before.push(expect(path, 200, device.retrieve(path).await).text().to_owned());
        }
        let at = archive.shipped().await;
        let lost = write(&mut device, &collection, "lost").await;
        assert!(device.delete(METER).await.unwrap().status < 300);
        let too_late = restore(&cluster, METER, archive.shipped().await, &[]).await.unwrap_err();
        assert!(too_late.contains("did not exist at"), "{too_late}");
        let future = restore(&cluster, METER, Timestamp(at.0 + 3_600_000), &[]).await.unwrap_err();
        assert!(future.contains("the latest earlier time that can be restored is"), "{future}");

        let mut planned = restore(&cluster, METER, at, &["--dry-run"]).await.unwrap();
        assert_eq!((&planned["resources"], &planned["instances"]), (&json!(5), &json!(7)), "{planned}");
        expect("after a dry run", 404, cluster.device("/m2m").retrieve(METER).await);
        planned["dry_run"] = json!(false);
        assert_eq!(restore(&cluster, METER, at, &[]).await.unwrap(), planned);
        for (path, before) in paths.iter().zip(before) {
            assert_eq!(expect(path, 200, device.retrieve(path).await).text(), before);
        }
        assert!(write(&mut device, &collection, "new").await > lost);
        let is_notified =
            subscriber.wait("/meter", LIMIT, |all| all.iter().any(|one| one.contents() == ["new"]));
        assert!(is_notified.await.is_ok());
        let mut mqtt = Session::clean("meter");
        mqtt.connect(cluster.mqtt(0).parse().unwrap()).await.unwrap();
        mqtt.subscribe("meter/state", QoS::AtLeastOnce).await.unwrap();
        assert_eq!(mqtt.receive().await.unwrap().payload, "retained");
        assert!(cluster.ctl(&["audit"], 0).await.unwrap().contains("restore"));

        // Only what is missing is added.
        assert!(device.delete(&format!("{METER}/containers/power")).await.unwrap().status < 300);
        let again = restore(&cluster, METER, at, &[]).await.unwrap();
        assert_eq!((&again["resources"], &again["kept"]), (&json!(1), &json!(4)), "{again}");
        assert_eq!(values(&mut device, &collection).await, ["first", "second", "new"]);

        assert!(device.delete(&format!("{collection}/named")).await.unwrap().status < 300);
        assert_eq!(restore(&cluster, METER, at, &[]).await.unwrap()["instances"], 1);
        assert_eq!(values(&mut device, &collection).await, ["first", "second", "new"]);

        // A stranger does not get the data by taking the name.
        let all =
            [body::permission("all", &["CREATE", "READ", "WRITE", "DELETE"], &[METER, neighbor.from()])];
        let right = body::access_right(Some("shared"), &all, &all);
        expect("a right", 201, device.create(&format!("{METER}/accessRights"), &right).await);
        let containers = format!("{METER}/containers");
        let shared =
            json!({"containers": {"accessRightID": format!("{METER}/accessRights/shared")}}).to_string();
        let json = [("content-type", "application/json")];
        expect("share", 200, device.request("PUT", &containers, &json, shared.as_bytes()).await);
        assert!(device.delete(&format!("{containers}/power")).await.unwrap().status < 300);
        expect("a stranger", 201, neighbor.create(&containers, &body::container("power", None, None)).await);
        let rejected = restore(&cluster, METER, at, &[]).await.unwrap_err();
        assert!(
            rejected.contains("power was created again since by /m2m/applications/neighbor"),
            "{rejected}"
        );

        assert!(device.delete(METER).await.unwrap().status < 300);
        application(&cluster, "meter").await;
        let named = body::content_instance(Some("named"), "third");
        expect("the same name", 201, device.create(&collection, &named).await);
        let merged = restore(&cluster, METER, at, &[]).await.unwrap();
        assert_eq!((&merged["merged"], &merged["instances"]), (&json!(2), &json!(7)), "{merged}");
        assert_eq!(values(&mut device, &collection).await, ["first", "second", "third"]);
        let named = expect("named", 200, device.retrieve(&format!("{collection}/named")).await);
        assert_eq!(body::element(named.text(), "textContent"), Some("third"));
        assert_eq!(restore(&cluster, METER, at, &["--replace"]).await.unwrap()["replaced"], true);
        assert_eq!(values(&mut device, &collection).await, ["first", "second"]);

        let histories = writers.end().await;
        assert!(histories[0].iter().all(|write| write.answer == Answer::Acknowledged));
        instances::check(&histories, &values(&mut neighbor, &others).await).unwrap();
        assert!(!cluster.data(0).join("restore.scratch").exists());
    });
}

#[test]
#[ignore = "extended: backup"]
fn a_restore_continues_at_the_next_leader_while_the_application_writes() {
    beside(4 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let mut cluster =
            cluster(archive.shipping(QUICK, Config { shards: 1, edges: 1, ..Config::default() })).await;
        let (mut device, collection) = application(&cluster, "meter").await;
        let bodies = (0..400).map(|number| body::content_instance(None, &format!("{number:020000}")));
        create_all(&cluster, METER, &collection, bodies).await;
        let mut expected = values(&mut device, &collection).await;
        let at = archive.shipped().await.to_string();
        assert!(device.delete(METER).await.unwrap().status < 300);
        let leader = cluster.leader(METER).await;
        let mut command = tokio::process::Command::from(cluster_tests::binaries::banyan());
        command.args(["ctl", "restore", METER, "--at", &at, "--node", cluster.node_rpc((leader + 1) % 3)]);
        let running = tokio::spawn(command.kill_on_drop(true).output());
        eventually(LIMIT, async || {
            match device.create(&collection, &body::content_instance(None, "new")).await {
                Ok(reply) if reply.status == 201 => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        cluster.kill_node(leader);
        let output = running.await.unwrap().unwrap();
        assert!(output.status.success(), "{output:?}");
        eprintln!("{}", String::from_utf8_lossy(&output.stdout));
        expected.push("new".to_owned());
        assert!(values(&mut device, &collection).await == expected);
    });
}

#[test]
fn no_etag_of_the_undone_period_is_issued_again() {
    beside(3 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let old = cluster(archive.shipping(QUICK, Config::single())).await;
        let (mut device, collection) = application(&old, "meter").await;
        let container = collection.trim_end_matches("/contentInstances");
        let change = async |device: &mut Device, value: &str| {
            write(device, &collection, value).await;
            let update = json!({"container": {"searchStrings": {"searchString": [value]}}}).to_string();
            let json = [("content-type", "application/json")];
            expect("update", 200, device.request("PUT", container, &json, update.as_bytes()).await);
            let mut etags = Vec::new();
            for path in [container, &collection] {
                etags.push(expect(path, 200, device.retrieve(path).await).header("etag").unwrap().to_owned());
            }
            etags
        };
        let at = archive.shipped().await;
        let undone = change(&mut device, "undone").await;
        archive.shipped().await;
        restore(&old, METER, at, &["--replace"]).await.unwrap();
        let after_undo = change(&mut device, "after the undo").await;
        drop(old);
        let new = cluster(archive.restoring(Some(at), Config::single())).await;
        let after_restore = change(&mut new.device(device.from()), "after the restore").await;
        for etags in [after_undo, after_restore] {
            assert!(etags.iter().zip(&undone).all(|(new, old)| new != old), "{etags:?}, {undone:?}");
        }
    });
}

#[test]
fn a_gateway_gets_its_link_back_and_a_onem2m_application_its_name() {
    beside(3 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let backup = dir.path().to_str().unwrap();
        let cluster = cluster(Config { onem2m: true, ..Config::single() }).await;
        let register = async |name: &str| {
            let scl = body::scl(name, "http://gw.example/m2m");
            cluster.device(&format!("/m2m/scls/{name}")).create("/m2m/scls", &scl).await.unwrap().status
        };
        let delete =
            async |path: &str| assert!(cluster.device(path).delete(path).await.unwrap().status < 300);
        let restore = async |path: &str| cluster.ctl(&["restore", path, "--from", backup], 0).await;
        assert_eq!(register("gw").await, 201);
        let mut lamp = Application::new(&cluster.edges()[0], "Clamp");
        let ae = json!({ "m2m:ae": { "rn": "kitchen", "api": "Nlamp", "rr": false, "srv": ["3"] } });
        lamp.create("cse-in", 2, &ae).await.unwrap().expect(2001);
        lamp.create("cse-in/kitchen", 3, &json!({ "m2m:cnt": { "rn": "state" } }))
            .await
            .unwrap()
            .expect(2001);
        let instance = json!({ "m2m:cin": { "con": "on" } });
        let stored = lamp.create("cse-in/kitchen/state", 4, &instance).await.unwrap().expect(2001);
        cluster.ctl(&["backup", backup], 0).await.unwrap();
        let metrics = cluster_tests::metrics::Metrics::read(&cluster.node_admins()[0]).await.unwrap();
        assert!(metrics.sum("banyan_backup_full_timestamp_seconds").unwrap() > 1e9);

        delete("/m2m/scls/gw").await;
        eventually(LIMIT, async || (register("other").await == 201).then_some(()).ok_or("the link is taken"))
            .await;
        assert!(restore("/m2m/scls/gw").await.unwrap_err().contains("other now has the link"));
        delete("/m2m/scls/other").await;
        restore("/m2m/scls/gw").await.unwrap();
        assert_eq!(register("third").await, 409);

        lamp.send("DELETE", "cse-in/kitchen", "", "").await.unwrap().expect(2002);
        restore("Clamp").await.unwrap();
        assert_eq!(lamp.retrieve("cse-in/kitchen/state/la").await.unwrap().expect(2000), stored);
        lamp.create("cse-in/kitchen/state", 4, &instance).await.unwrap().expect(2001);
        assert_eq!(lamp.retrieve("cse-in/kitchen/state").await.unwrap().expect(2000)["m2m:cnt"]["st"], 2);
        assert_eq!(lamp.retrieve("cse-in/kitchen/state/la").await.unwrap().expect(2000)["m2m:cin"]["st"], 2);
    });
}
