//! Devices with quirks can also be woken.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Quirks};
use futures_util::future::join_all;

use super::{Edge, all_registered, ended, execute, fault_code};
use crate::support::{beside, cluster};

fn devices() -> Vec<(&'static str, Quirks)> {
    let on = Quirks::default();
    vec![
        ("exact_authorization", Quirks { exact_authorization: true, ..on }),
        ("folded_challenge", Quirks { folded_challenge: true, ..on }),
        ("keeps_credentials", Quirks { keeps_credentials: true, ..on }),
        ("exits_at_restart", Quirks { exits_at_restart: true, ..on }),
        ("challenge_without_qop", Quirks { challenge_without_qop: true, ..on }),
        ("challenge_without_commas", Quirks { challenge_without_commas: true, ..on }),
        ("challenge_with_opaque", Quirks { challenge_with_opaque: true, ..on }),
        ("basic_challenge", Quirks { basic_challenge: true, ..on }),
        ("short_cnonce", Quirks { short_cnonce: true, ..on }),
    ]
}

#[test]
#[ignore = "gate"]
fn devices_with_every_quirk_are_woken_for_a_command() {
    beside(Duration::from_secs(180), || async {
        let cluster = cluster(Config::single()).await;
        let devices = devices();
        let users: Vec<&str> = devices.iter().map(|(name, _)| *name).collect();
        let mut edge = Edge::start(&cluster, &users).await;
        edge.restart_with("devices.wake_user = \"factory\"\ndevices.wake_password = \"factory\"\n").await;
        let applications = all_registered(&cluster, &users).await;
        let attempts = devices.into_iter().zip(applications).map(|((name, habits), mut application)| {
            let edge = &edge;
            async move {
                let device = CwmpBox::new(cwmp_box::Config { habits, ..edge.device(name) });
                let restarts = async {
                    let reboot = format!("/m2m/scls/{name}/mgmtObjs/reboot");
                    while !application.retrieve(&reboot).await.is_ok_and(|reply| reply.status == 200) {
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                    // The second command must reach the device at the address that it has after the first reboot.
                    for _ in 0..2 {
                        let command = execute(&mut application, &reboot, &[]).await;
                        assert_eq!(fault_code(&ended(&mut application, &command).await), "0", "{name}");
                    }
                };
                let timeout = Duration::from_secs(90);
                let in_time = tokio::select! {
                    () = device.run() => false,
                    done = tokio::time::timeout(timeout, restarts) => done.is_ok(),
                };
                let restarts = device.effects().iter().filter(|effect| **effect == Effect::Rebooted).count();
                (!in_time || restarts != 2).then(|| format!("{name}: {restarts} restarts"))
            }
        });
        let wrong: Vec<String> = join_all(attempts).await.into_iter().flatten().collect();
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    });
}
