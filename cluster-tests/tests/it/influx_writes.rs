//! The InfluxDB write API has the credentials, permissions and limits of a POST to readings.

use std::fs::OpenOptions;
use std::io::Write;
use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;

use crate::support::beside;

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
            ("/write?db=home", home, "air t=99\nair t=warm", 400, "line 2"),
            ("/write?db=home/missing", home, "air t=99 1741946400", 400, "precision"),
            ("/write", home, "air t=99", 400, "db: expected an application"),
            ("/write?db=home", home, &oversized[..600_006], 413, "more than 100000 readings"),
        ] {
            let reply = send("POST", path, authorization, body).await;
            assert!(reply.status == status && reply.text().contains(text), "{path} {body:.40}: {reply:?}");
        }
        assert_eq!(send("GET", "/ping", "", "").await.status, 204);
        let path = "/m2m/applications/home/containers/metrics/readings?format=csv";
        assert_eq!(
            send("GET", path, &home.replace("Token", "Bearer"), "").await.text(),
            "time,name,value,unit\n2025-03-14T10:00:00Z,air.t{room=cellar},12,\n2025-03-14T10:00:00Z,air.t{room=hall},21.5,\n"
        );
    });
}
