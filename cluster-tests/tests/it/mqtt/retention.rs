//! Limits that nobody chose are reported before they evict, and `banyan limits` changes them.

use banyan_testkit::wait::eventually;
use cluster_tests::reference::{Installation, Options, TIMEOUT};
use serde_json::{Value, json};

use super::connect::Connect;
use super::setup::LIMIT;
use crate::support::beside;

#[test]
#[ignore = "extended: gateways"]
fn default_limits_are_reported_and_changed_on_the_reference_installation() {
    beside(2 * LIMIT, || async {
        let mut installation = Installation::init(Options::default()).await;
        for node in &installation.nodes {
            node.edit_settings(|settings| {
                drop(settings.insert("policy".into(), toml::toml! { instances_max = 10 }.into()))
            });
        }
        let addresses = [0, 1].map(|edge| format!("{}:1883", installation.edges[edge].host));
        for (number, edge) in installation.edges.iter().enumerate() {
            edge.edit_settings(|settings| {
                settings.insert("plaintext_credentials".into(), true.into());
                let mqtt = settings["mqtt"].as_table_mut().expect("MQTT is enabled");
                mqtt.insert("listen".into(), addresses[number].as_str().into());
                // The first edge creates topics as 0.4.0 did by default, and the second has today's default.
                if number == 1 {
                    assert_eq!(mqtt.remove("age_days_max"), Some(90.into()));
                }
            });
        }
        installation.start_cluster().await;
        let token =
            std::fs::read_to_string(installation.edges[0].file("token")).expect("init writes a token");
        let connect = Connect::new("meter").login("operator", token.trim()).persistent();
        connect.open(&addresses[0]).await.publish("home/old", "1").await;
        let mut client = connect.open(&addresses[1]).await;
        for _ in 0..9 {
            client.publish("home/tele/new one", "1").await;
        }
        let limits = |arguments: &str| installation.banyan(&format!("limits {arguments}"));
        assert_eq!(
            limits("# -o csv"),
            "path,keep,count,count_max,size,size_max\nhome/old,P90D,1,10,1,17179869184\n\
             home/tele,,0,10,0,17179869184\nhome/tele/new one,,9,10,9,17179869184\n"
        );

        assert_eq!(used_percent(&installation, "maxNrOfInstances").await, 90);
        assert_eq!(
            installation.try_banyan("limits home --count-max 1").status.code(),
            Some(2),
            "a change needs --yes"
        );
        let changed: Value =
            serde_json::from_str(&limits("+/tele/+ --count-max 5 --size-max 1KiB --keep P2Y --yes -o json"))
                .expect("JSON");
        assert_eq!(
            changed,
            json!([{"path": "home/tele/new one", "keep": "P2Y", "count": 5, "count_max": 5, "size": 5, "size_max": 1024}])
        );
        assert!(
            used_percent(&installation, "maxNrOfInstances").await <= 10,
            "a chosen limit is not reported"
        );

        client.publish("home/old", "2").await;
        installation.set_clocks_ahead(81 * 86_400);
        eventually(TIMEOUT, async || match used_percent(&installation, "maxInstanceAge").await {
            90 => Ok(()),
            percent => Err(format!("{percent}% of the former default are used")),
        })
        .await;
        assert_eq!(limits("home --if-keep 90d --keep none --yes -o raw"), "home/old\n");
        assert_eq!(used_percent(&installation, "maxInstanceAge").await, 0);
        assert_eq!(
            limits("home/old"),
            "PATH      KEEP  COUNT  COUNT_MAX  SIZE  SIZE_MAX\nhome/old  none  2      10         2 B   16.0 GiB\n"
        );
    });
}

/// Returns the highest value of the gauge for a limit.
async fn used_percent(installation: &Installation, limit: &str) -> u64 {
    let mut highest = 0.0_f64;
    for node in &installation.nodes {
        let gauges = node.metrics().await.by_label("banyan_container_default_limit_used_ratio", "limit");
        highest = highest.max(gauges[limit]);
    }
    (100.0 * highest).round() as u64
}
