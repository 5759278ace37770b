//! Commands with a selector show their matches first, and reject a selector that looks mistyped.

use cluster_tests::cwmp_box::CwmpBox;
use serde_json::json;

use super::{LIMIT, column, config, ctl, import, tr069, try_ctl, until_listed};
use crate::support::{beside, cluster};

#[test]
#[ignore = "gate"]
fn a_mistyped_command_and_a_dry_run_change_nothing() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &["home", "ward"]).await;
        for name in ["home", "ward"] {
            CwmpBox::new(tr069(&cluster, 0, name)).session(["0 BOOTSTRAP"]).await.unwrap();
        }
        ctl(&cluster, "device label ward site=hospital").await;
        let commands = [
            "campaign start c --command reboot",
            "preset put p Device.X=1",
            "device block",
            "device label pilot=yes",
        ];
        for command in commands {
            for (condition, cause) in
                [("stie!=hospital", "no device has the key stie"), ("site!=hospital,school", "a comma")]
            {
                let error = try_ctl(&cluster, &format!("{command} --where {condition}")).await.unwrap_err();
                assert!(error.contains(cause) && error.contains("--force"), "{command}: {error}");
            }
            let preview = ctl(&cluster, &format!("{command} --where site!=hospital --dry-run")).await;
            assert_eq!(preview, json!({"matches": 1, "examples": ["home"], "warnings": []}), "{command}");
            assert_eq!(
                ctl(&cluster, &format!("{command} --where stie!=hospital --force --dry-run")).await["matches"],
                2
            );
        }
        for (options, cause) in
            [("--command rebot", "not a built-in command"), ("--command reboot --window night", "time range")]
        {
            let error = try_ctl(&cluster, &format!("campaign start c --where name=home {options}"))
                .await
                .unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
        assert_eq!(
            column(&ctl(&cluster, "audit").await["records"], "action"),
            ["device label", "device import"]
        );
    });
}

#[test]
#[ignore = "gate"]
fn changes_by_selector_are_audited_with_their_details() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &["a-1", "a-2", "b-1"]).await;
        assert_eq!(ctl(&cluster, "device label --where name=a-* batch=7").await["changed"], 2);
        assert_eq!(ctl(&cluster, "device block --where batch=7").await["changed"], 2);
        until_listed(&cluster, "--blocked", &["a-1", "a-2"]).await;
        let audit = ctl(&cluster, "audit --device a-2").await;
        assert_eq!(column(&audit["records"], "detail")[..2], ["where batch=7", "where name=a-*, batch=7"]);
        assert_eq!(ctl(&cluster, "device unblock --where state=blocked").await["changed"], 2);

        ctl(&cluster, "preset put p --where batch=7 --percent 10 Device.X=1").await;
        assert_eq!(ctl(&cluster, "preset set p --percent 100").await["matches"], 2);
        assert_eq!(ctl(&cluster, "preset show p").await["where"], json!(["batch=7"]));

        let arguments = "url=https://ada:hunter2@files.invalid/2.0 password=hunter2";
        ctl(&cluster, &format!("campaign start c --where batch=7 --command download {arguments}")).await;
        let audit = ctl(&cluster, "audit").await;
        let detail = column(&audit["records"], "detail")[0];
        let parts =
            ["where batch=7", "command download", "url=https://***@files.invalid/2.0", "password=***"];
        assert!(parts.iter().all(|part| detail.contains(part)), "{detail}");
    });
}
