//! The InfluxDB write API has the credentials, permissions and limits of a POST to readings.

mod oracle;

use std::fs::OpenOptions;
use std::io::Write;
use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;

use crate::fleet::ok;
use crate::support::{beside, cluster};

const CREDENTIALS: &str = r#"
[[credentials]]
token = "token-of-the-application-home"
entity = "/m2m/applications/home"

[[credentials]]
user = "garage"
password = "password-of-the-garage"
entity = "/m2m/applications/garage"
"#;

#[test]
fn line_protocol_is_stored_for_those_who_may_create_readings() {
    beside(Duration::from_secs(180), || async {
        let mut cluster = Cluster::prepare(binaries::build(), Config { tokens: true, ..Config::single() });
        let settings = OpenOptions::new().append(true).open(cluster.folder().join("edge-0.toml"));
        settings
            .and_then(|mut file| file.write_all(CREDENTIALS.as_bytes()))
            .expect("the edge has a settings file");
        cluster.start_all();
        cluster.wait_ready().await;
        let send = async |method: &str, path: &str, authorization: &str, body: &str| {
            let headers = [("authorization", authorization)];
            let headers = &headers[..usize::from(!authorization.is_empty())];
            let reply =
                Device::new(cluster.edges(), "").request(method, path, headers, body.as_bytes()).await;
            reply.expect("a response")
        };
        let home = "Token token-of-the-application-home";
        let home_as_password =
            format!("Basic {}", BASE64_STANDARD.encode("token:token-of-the-application-home"));
        let garage = "Token garage:password-of-the-garage";
        let in_two_days =
            format!("price eur=1 {}000000", banyan_http::request::readings::now().0 + 2 * 86_400_000);
        let oversized = "m f=1\n".repeat(200_000);
        for (path, authorization, body, status, text) in [
            (
                "/api/v2/write?org=any&bucket=home&precision=s",
                home,
                "air,room=hall t=21.5 1741946400",
                204,
                "",
            ),
            ("/write?db=home", &home_as_password, "air,room=cellar t=12i 1741946400000000000", 204, ""),
            ("/write?db=home/new", home, "", 204, ""),
            ("/write?db=home", garage, "", 404, "not found"),
            ("/write?db=garage/doors/left&u=garage&p=password-of-the-garage", "", "door open=t", 204, ""),
            ("/write?db=home", garage, "air,room=hall t=99 1741946400000000000", 404, "not found"),
            ("/write?db=shed", garage, "air t=99", 404, "not found"),
            ("/write?db=home", "Token wrong", "air t=99", 401, "unauthorized"),
            ("/write?db=home", "", "air t=99", 401, "unauthorized"),
            (
                "/write?db=home/partial",
                home,
                "air t=1 1741946400000000000\nair t=warm\nair t=2 5",
                400,
                "partial write: line 2",
            ),
            ("/write?db=home/prices&ahead=7d", home, &in_two_days, 204, ""),
            ("/write?db=home/%7Broom%7D", garage, "air,room=hall t=99", 404, "not found"),
            ("/write?db=home/%7Broom%7D", home, "", 204, ""),
            ("/write?db=home/%7Broom%7D", home, "air t=99", 400, "which names the container"),
            ("/write?db=home/missing", home, "air t=99 1741946400", 400, "precision"),
            ("/write", home, "air t=99", 400, "db: expected an application"),
            ("/write?db=home", home, &oversized[..600_006], 413, "more than 100000 readings"),
        ] {
            let reply = send("POST", path, authorization, body).await;
            assert!(reply.status == status && reply.text().contains(text), "{path} {body:.40}: {reply:?}");
        }
        assert_eq!(send("GET", "/ping", "", "").await.status, 204);
        for (path, status) in [("/health", r#""status":"pass""#), ("/ready", r#""status":"ready""#)] {
            assert!(send("GET", path, "", "").await.text().contains(status), "{path}");
        }
        let path = "/m2m/applications/home/containers/partial/readings?format=csv";
        assert_eq!(
            send("GET", path, &home.replace("Token", "Bearer"), "").await.text(),
            "time,name,value,unit\n2025-03-14T10:00:00Z,air.t,1,\n"
        );
        let path = "/m2m/applications/home/containers/metrics/readings?format=csv";
        assert_eq!(
            send("GET", path, &home.replace("Token", "Bearer"), "").await.text(),
            "time,name,value,unit\n2025-03-14T10:00:00Z,air.t{room=cellar},12,\n2025-03-14T10:00:00Z,air.t{room=hall},21.5,\n"
        );
    });
}

#[test]
fn a_tag_in_the_bucket_gives_each_meter_a_container() {
    beside(Duration::from_secs(180), || async {
        let cluster = cluster(Config::single()).await;
        let write = async |body: &str| {
            let path = "/api/v2/write?bucket=fleet/%7Bmeter%7D&precision=s";
            Device::new(cluster.edges(), "").request("POST", path, &[], body.as_bytes()).await.unwrap()
        };
        let line = |meter: &str| format!("energy,meter={meter} kWh=2 1741946400\n");
        let body: String = (0..40).map(|meter| line(&format!("m{meter}"))).collect();
        // A repeated request stores nothing twice.
        for _ in 0..2 {
            assert_eq!(write(&body).await.status, 204);
        }
        let partial = write(&["..", "subscriptions", r"a\ b", "m40"].map(line).concat()).await;
        assert!(partial.status == 400 && partial.text().contains("partial write: line 3"), "{partial:?}");
        assert!(partial.text().contains("dropped=3"), "{partial:?}");
        let total =
            ok(&cluster, "GET", "/applications/fleet/readings?every=1d&combine=sum&format=jsonl", "").await;
        let total: serde_json::Value = serde_json::from_str(&total).unwrap();
        assert_eq!((&total["name"], &total["last"]), (&"energy.kWh".into(), &82.into()), "{total}");

        // This creates the container that release 0.4.0 would have created for the bucket.
        let mut device = Device::new(cluster.edges(), "");
        assert_eq!(
            device.request("POST", "/write?db=fleet/%7Bmeter%7D/x", &[], b"").await.unwrap().status,
            204
        );
        assert_eq!(write(&line("m41")).await.status, 204);
        let literal = ok(&cluster, "GET", "/applications/fleet/containers/%7Bmeter%7D/readings", "").await;
        assert!(literal.contains("energy.kWh{meter=m41}"), "{literal}");
    });
}
