//! A campaign rolls out firmware to a group, and stops automatically when too many devices fail.
//!
//! `BANYAN_BOXES` sets the number of devices (100).

mod fleet;

use std::time::{Duration, Instant};

use cluster_tests::binaries;
use cluster_tests::body::{self, element, elements};
use cluster_tests::cluster::Config;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Quirks};
use cluster_tests::device::Device;
use cluster_tests::file_server::FileServer;
use cluster_tests::repeat::value_of;
use futures_util::future::join_all;

use super::{Edge, TIMEOUT, registered, sessions, until_all_exist};
use crate::support::{beside, cluster, create_all, expect, waiting};

const CAMPAIGNS: &str = "/m2m/scls/mgmtObjs";

#[test]
#[ignore = "gate"]
fn a_campaign_stops_itself_when_too_many_devices_fail() {
    let count = usize::try_from(value_of("BANYAN_BOXES", 100)).expect("a small number");
    beside(Duration::from_secs(120 + count as u64 / 2), || async {
        let cluster = cluster(Config::single()).await;
        let users: Vec<String> = (0..count).map(|number| format!("box-{number}")).collect();
        let names: Vec<&str> = users.iter().map(String::as_str).collect();
        let edge = Edge::start(&cluster, &names).await;
        let scls = users.iter().map(|id| body::scl(id, &format!("http://{id}.example.com/m2m")));
        create_all(&cluster, "/m2m", "/m2m/scls", scls).await;
        let members: Vec<String> = users.iter().map(|id| format!("/m2m/scls/{id}")).collect();
        let mut operator = cluster.device("/m2m");
        expect("group", 201, operator.create("/m2m/groups", &body::group("all", "SCL", &members)).await);
        let files = FileServer::start().await;
        files.put("/firmware", "2.0\n");

        let device = |(number, user): (usize, &String)| {
            let habits = Quirks { downloads_fail: number % 10 == 9, ..Quirks::default() };
            CwmpBox::new(cwmp_box::Config { habits, ..edge.device(user) })
        };
        let devices: Vec<CwmpBox> = users.iter().enumerate().map(device).collect();
        tokio::select! {
            _ = join_all(devices.iter().map(CwmpBox::run)) => {}
            () = async {
                let objects = |scl| ["deviceInfo", "download"].map(|object| format!("{scl}/mgmtObjs/{object}"));
                let timeout = TIMEOUT + Duration::from_secs(count as u64 / 4);
                until_all_exist(&mut operator, timeout, members.iter().flat_map(objects)).await;
                let url = files.url("/firmware");
                let progress = run(&mut operator, "careful", &url, "<c:stages>10 100</c:stages>").await;
                let [begun, succeeded, failed] = ["begun", "succeeded", "failed"].map(|name| number(&progress, name));
                assert_eq!(element(&progress, "end"), Some("stopped"), "{progress}");
                assert!(begun <= count / 10 && failed * 100 > 5 * begun, "within its first stage: {progress}");
                eprintln!("stopped after {begun} of {count} devices, of which {failed} failed");
                let reasons: Vec<&str> = elements(&progress, "failure").collect();
                assert!(reasons.len() == failed.min(20), "{progress}");
                assert!(reasons.iter().all(|why| why.contains("9010")), "{progress}");
                assert_eq!(files.fetch_count("/firmware"), succeeded);

                let began = Instant::now();
                // The failures among 50 concurrent devices can all be among the first results.
                let progress = run(&mut operator, "bold", &url, "<c:stopAbove>60</c:stopAbove>").await;
                eprintln!("{count} devices in {:?}", began.elapsed());
                assert_eq!(element(&progress, "end"), Some("finished"), "{progress}");
                let numbers = (number(&progress, "succeeded"), number(&progress, "failed"));
                assert_eq!(numbers, (count - count / 10, count / 10), "{progress}");
            } => {}
        }
        let downloads = |device: &CwmpBox| {
            device.effects().iter().filter(|effect| matches!(effect, Effect::Downloaded(_))).count()
        };
        let most = devices.iter().map(downloads).max();
        assert_eq!(most, Some(2), "one for each campaign");
    });
}

#[test]
#[ignore = "gate"]
fn a_campaign_cancels_commands_that_a_device_has_not_fetched() {
    waiting(Duration::from_secs(120), || async {
        let cluster = cluster(Config::single()).await;
        let edge = Edge::start(&cluster, &["a"]).await;
        for scl in ["a", "never-started"] {
            registered(&cluster, scl).await;
        }
        let mut operator = cluster.device("/m2m");
        let members = ["/m2m/scls/a", "/m2m/scls/never-started"].map(str::to_owned);
        expect("group", 201, operator.create("/m2m/groups", &body::group("all", "SCL", &members)).await);
        let files = FileServer::start().await;
        files.put("/firmware", "2.0\n");
        let url = files.url("/firmware");
        let device = CwmpBox::new(edge.device("a"));
        sessions(&device, "1 BOOT").await.expect("a session");

        let progress = run(&mut operator, "hasty", &url, "<c:minutes>0</c:minutes>").await;
        assert_eq!(element(&progress, "end"), Some("finished"), "{progress}");
        assert_eq!((number(&progress, "failed"), number(&progress, "unreached")), (0, 2), "{progress}");
        let shown = cluster.ctl(&["campaign", "show", "hasty"], 0).await.expect("a summary");
        assert!(shown.starts_with("incomplete: 2 of 2 devices were not reached"), "{shown}");
        assert!(members.iter().all(|member| shown.contains(&format!("not reached: {member}\n"))), "{shown}");
        let shown = cluster.ctl(&["campaign", "show", "hasty", "-o", "json"], 0).await.expect("a summary");
        let shown: serde_json::Value = serde_json::from_str(&shown).expect("JSON");
        assert!(shown["state"] == "finished" && shown["incomplete"] == true, "{shown}");
        sessions(&device, "2 PERIODIC").await.expect("a session");
        assert_eq!(files.fetch_count("/firmware"), 0);

        let name = "paused";
        expect("campaign", 201, operator.create(CAMPAIGNS, &campaign(name, &url, "")).await);
        let has_begun = |progress: &str| element(progress, "running").is_some_and(|run| !run.ends_with(':'));
        progress_when(&mut operator, name, has_begun).await;
        let switched = |state: &str| {
            let whole = campaign("", &url, &format!("<c:state>{state}</c:state>"));
            whole.replace(" m2m:id=\"\"", "").replace("<m2m:moID>campaign</m2m:moID>", "")
        };
        let path = format!("{CAMPAIGNS}/{name}");
        expect("pause", 200, operator.update(&path, &switched("paused")).await);
        progress_when(&mut operator, name, |progress| element(progress, "again").is_some()).await;
        sessions(&device, "2 PERIODIC").await.expect("a session");
        assert_eq!(files.fetch_count("/firmware"), 0);

        expect("resume", 200, operator.update(&path, &switched("running")).await);
        progress_when(&mut operator, name, has_begun).await;
        sessions(&device, "2 PERIODIC").await.expect("a session");
        let progress = progress_when(&mut operator, name, has_ended).await;
        assert_eq!((number(&progress, "succeeded"), files.fetch_count("/firmware")), (1, 1), "{progress}");
    });
}

#[test]
#[ignore = "gate"]
fn the_start_of_a_campaign_warns_of_a_password_that_the_cluster_cannot_encrypt() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config::single()).await;
        let edge = Edge::start(&cluster, &["a"]).await;
        registered(&cluster, "a").await;
        sessions(&CwmpBox::new(edge.device("a")), "1 BOOT").await.expect("a session");
        let group = body::group("all", "SCL", &["/m2m/scls/a".to_owned()]);
        expect("group", 201, cluster.device("/m2m").create("/m2m/groups", &group).await);

        let start = "ctl campaign start c --group all --command download url=http://files.invalid/2.0 password=sesame";
        let mut command = tokio::process::Command::from(binaries::banyan());
        let output =
            command.args(start.split(' ')).args(["--node", cluster.node_rpc(0)]).output().await.unwrap();
        let warnings = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{warnings}");
        assert!(warnings.contains("the argument password is stored in plain text"), "{warnings}");
        assert!(!warnings.contains("sesame"), "{warnings}");
    });
}

/// Returns a campaign that downloads a file, with additional elements.
fn campaign(name: &str, url: &str, further: &str) -> String {
    format!(
        "<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" xmlns:c=\"urn:banyan:campaign\" m2m:id=\"{name}\"><m2m:searchStrings>\
         <m2m:searchString>banyan:campaign</m2m:searchString></m2m:searchStrings><m2m:moID>campaign</m2m:moID>\
         <c:group>/m2m/groups/all</c:group><c:command>download</c:command><c:argument>url={url}</c:argument>{further}</m2m:mgmtObj>"
    )
}

fn has_ended(progress: &str) -> bool {
    element(progress, "end").is_some() && element(progress, "running").is_none()
}

/// Runs a campaign and returns its final progress.
async fn run(operator: &mut Device, name: &str, url: &str, further: &str) -> String {
    expect("campaign", 201, operator.create(CAMPAIGNS, &campaign(name, url, further)).await);
    progress_when(operator, name, has_ended).await
}

/// Waits until a campaign's progress satisfies `is_there`.
async fn progress_when(operator: &mut Device, name: &str, is_there: impl Fn(&str) -> bool) -> String {
    let path = format!("{CAMPAIGNS}/{name}/progress");
    let mut changed = (String::new(), Instant::now());
    loop {
        let reply = operator.retrieve(&path).await.expect("a response");
        let progress = if reply.status == 200 { reply.text().to_owned() } else { String::new() };
        if is_there(&progress) {
            return progress;
        }
        if progress != changed.0 {
            changed = (progress, Instant::now());
        }
        assert!(changed.1.elapsed() < TIMEOUT, "the campaign has stalled: {}", changed.0);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

fn number(progress: &str, name: &str) -> usize {
    element(progress, name).and_then(|text| text.parse().ok()).expect(name)
}
