//! An operator's own flexContainer definitions, which all edges read from the cluster.

use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use serde_json::json;

use crate::support::{beside, cluster};

const LAMPS: &str = "element,cnd,children,attribute,type,mandatory
ex:lamp,com.example.lamp,cod:binSh,level,0..100,yes
ex:lamp,com.example.lamp2,,lux,decimal,
";

#[test]
fn added_definitions_apply_at_every_edge_and_resources_outlive_them() {
    beside(Duration::from_secs(180), || async {
        let cluster = cluster(Config { onem2m: true, ..Config::default() }).await;
        let mut clients: Vec<_> =
            cluster.edges().iter().map(|edge| Application::new(edge, "CAdmin")).collect();
        let lamp = |name: &str| json!({ "ex:lamp": { "rn": name, "cnd": "com.example.lamp", "level": 50 } });
        assert_eq!(clients[0].create("cse-in", 28, &lamp("l")).await.expect("a response").code, 4125);

        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), LAMPS).expect("the file is writable");
        let output =
            cluster.ctl(&["flex", "add", &file.path().display().to_string()], 0).await.expect("it is added");
        assert!(output.contains("com.example.lamp2") && output.contains("created"), "{output}");
        let wait_for = async |client: &mut Application, resource, code| {
            let attempt = async || match client.create("cse-in", 28, &resource).await.expect("a response") {
                response if response.code == code => Ok(()),
                response => Err(response.text),
            };
            eventually(Duration::from_secs(30), attempt).await;
        };
        for (index, client) in clients.iter_mut().enumerate() {
            wait_for(client, lamp(&format!("l{index}")), 2001).await;
        }
        let client = &mut clients[1];
        // The target's cnd selects between the two definitions of the element.
        for (changes, code) in [
            (r#""level":101"#, 4000),
            (r#""lux":1.5"#, 4000),
            (r#""level":null"#, 4000),
            (r#""level":7"#, 2004),
        ] {
            let body = format!(r#"{{"ex:lamp":{{{changes}}}}}"#);
            client.send("PUT", "cse-in/l0", "", &body).await.expect("a response").expect(code);
        }
        let found = client.retrieve("cse-in?fu=1&level=7").await.expect("a response").expect(2000);
        assert_eq!(found["m2m:uril"], json!(["cse-in/l0"]));

        cluster.ctl(&["flex", "delete", "ex:lamp"], 0).await.expect("it is deleted");
        wait_for(client, lamp("l0"), 4125).await;
        let stored = client.retrieve("cse-in/l0").await.expect("a response").expect(2000);
        assert_eq!((&stored["ex:lamp"]["level"], &stored["ex:lamp"]["st"]), (&json!(7), &json!(1)));
    });
}
