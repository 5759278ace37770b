//! Devices with quirks: each gets a deviceInfo resource and downloads its firmware at most once.

use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::body::element;
use cluster_tests::cluster::Config;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Kind, Parameter, Quirks};
use cluster_tests::device::Device;
use cluster_tests::file_server::FileServer;
use futures_util::future::join_all;

use super::{Edge, all_registered, ended, execute, fault_code, outcome, sessions, start_for_device};
use crate::support::{beside, cluster, expect, waiting};

/// Maximum number of attempts until a session succeeds.
const TRIES: usize = 8;

/// Returns each device with its quirks and the expected fault code of its firmware update. An empty code means that the
/// outcome is still unknown.
fn devices() -> Vec<(&'static str, Quirks, &'static str)> {
    macro_rules! devices {
        ($($code:literal: $($habit:ident),+;)+) => {
            vec![$($((stringify!($habit), Quirks { $habit: true, ..Quirks::default() }, $code)),+),+]
        };
    }
    let mut devices = devices! {
        "0": no_cookie, cookie_with_attributes, cookie_among_others, old_cookie, login_once;
        "0": new_connection_after_challenge, old_nonce, compresses, latin;
        "0": digest_without_qop, constant_nc, empty_uri, basic, chunks, hangs_up_at_chunks;
        "0": odd_prefixes, no_namespaces, no_id, spaces_in_keys, hangs_up_at_declaration;
        "0": no_empty_values, nameless_types, control_characters, numeric_booleans, whole_seconds;
        "0": lists_everything, restart_ends_transfers, exits_at_restart;
        "0": no_empty_path, empty_list_for_unknown_name, hangs_up_at_unknown_name;
        "0": empty_request_first, empty_request_for_unknown_rpc, restarts_at_once;
        "0": empty_transfer_complete, no_transfer_events;
        "9010": downloads_fail;
        // These devices drop the session that carries the command.
        "": no_transfer_complete, second_inform;
    };
    devices.push(("names_max", Quirks { names_max: 5, ..Quirks::default() }, "0"));
    let silent = Quirks { names_max: 5, hangs_up_above_names_max: true, ..Quirks::default() };
    devices.push(("hangs_up_above_names_max", silent, "0"));
    devices
}

#[test]
#[ignore = "gate"]
fn devices_with_every_quirk_get_their_firmware_once() {
    beside(Duration::from_secs(240), || async {
        let cluster = cluster(Config::single()).await;
        let devices = devices();
        let users: Vec<&str> = devices.iter().map(|(name, ..)| *name).collect();
        let edge = Edge::start(&cluster, &users).await;
        let files = FileServer::start().await;
        let applications = all_registered(&cluster, &users).await;
        let managed = devices.into_iter().zip(applications).map(|((name, habits, code), application)| {
            let edge = &edge;
            let files = &files;
            async move {
                let result = manage(application, edge, files, name, habits, code).await;
                result.err().map(|why| format!("{name}: {why}"))
            }
        });
        let wrong: Vec<String> = join_all(managed).await.into_iter().flatten().collect();
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    });
}

async fn manage(
    mut application: Device,
    edge: &Edge,
    files: &FileServer,
    name: &str,
    habits: Quirks,
    code: &str,
) -> Result<(), String> {
    let model = ("Device.DeviceInfo.ModelName".to_owned(), Parameter::read_only(Kind::Text, "Größe 5"));
    let device = CwmpBox::new(cwmp_box::Config { habits, parameters: vec![model], ..edge.device(name) });
    inform(&device, "1 BOOT").await?;
    // A busy edge ends the session before it has stored the device's report.
    let reply = eventually(Duration::from_secs(60), async || {
        match application.retrieve(&format!("/m2m/scls/{name}/mgmtObjs/deviceInfo")).await {
            Ok(reply) if reply.status == 404 => Err(format!("{name} has no deviceInfo")),
            result => Ok(result),
        }
    })
    .await;
    let reply = expect(name, 200, reply);
    for (attribute, value) in [("firmwareVersion", "1.0"), ("model", "Größe 5")] {
        let actual = element(reply.text(), attribute).map(str::trim);
        if actual != Some(value) {
            return Err(format!("{attribute} is {actual:?}"));
        }
    }
    let path = format!("/{name}");
    files.put(&path, "2.0\n");
    let url = files.url(&path);
    let download = format!("/m2m/scls/{name}/mgmtObjs/download");
    let command = execute(&mut application, &download, &[("url", &url)]).await;
    for _ in 0..3 {
        inform(&device, "2 PERIODIC").await?;
    }
    let (status, results) = outcome(&mut application, &command).await;
    let expected = if code.is_empty() { "STARTED" } else { "FINISHED" };
    let downloads = device.effects().iter().filter(|effect| matches!(effect, Effect::Downloaded(_))).count();
    if status == expected && fault_code(&results) == code && downloads <= 1 {
        Ok(())
    } else {
        Err(format!("{status} {results:?} after {downloads} downloads"))
    }
}

#[test]
fn a_restart_waits_for_a_download_to_finish() {
    waiting(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_for_device("a").await;
        let habits = Quirks { restart_ends_transfers: true, ..Quirks::default() };
        let device = CwmpBox::new(cwmp_box::Config { habits, ..edge.device("a") });
        sessions(&device, "1 BOOT").await.expect("a session");
        let files = FileServer::start().await;
        files.put("/firmware", "2.0\n");
        let url = files.url("/firmware");
        let download = execute(&mut application, "/m2m/scls/a/mgmtObjs/download", &[("url", &url)]).await;
        let reset = execute(&mut application, "/m2m/scls/a/mgmtObjs/reset", &[]).await;
        sessions(&device, "2 PERIODIC").await.expect("a session");
        for command in [download, reset] {
            assert_eq!(fault_code(&ended(&mut application, &command).await), "0");
        }
        let effects = device.effects();
        let at = |effect: Effect| effects.iter().position(|known| *known == effect);
        assert!(
            at(Effect::Downloaded(url)).is_some_and(|first| at(Effect::Reset) > Some(first)),
            "{effects:?}"
        );
    });
}

/// Retries until a session and its follow-up sessions succeed.
async fn inform(device: &CwmpBox, event: &'static str) -> Result<(), String> {
    let mut why = String::new();
    for _ in 0..TRIES {
        match sessions(device, event).await {
            Ok(()) => return Ok(()),
            Err(error) => why = error.to_string(),
        }
    }
    Err(why)
}
