//! Campaigns and group requests in a fleet whose members change, are offline or roll back.

use std::time::{Duration, Instant};

use cluster_tests::body::{self, element, elements};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Quirks};
use cluster_tests::device::Device;
use cluster_tests::file_server::FileServer;
use serde_json::Value as Json;

use super::{CAMPAIGNS, campaign, has_ended, number, progress_when};
use crate::managed_device::{Edge, TIMEOUT, all_registered, sessions};
use crate::support::{cluster, expect, waiting};

const LIMIT: Duration = Duration::from_secs(240);
const GROUP: &str = "/m2m/groups/all";

/// Devices `box-0`, `box-1` and so on in one group. Each has had one session and opens another only when the test
/// triggers it.
struct Fleet {
    cluster: Cluster,
    _edge: Edge,
    operator: Device,
    files: FileServer,
    members: Vec<String>,
    devices: Vec<CwmpBox>,
}

impl Fleet {
    async fn start(count: usize, configure: impl Fn(usize, cwmp_box::Config) -> cwmp_box::Config) -> Fleet {
        let cluster = cluster(Config::single()).await;
        let users: Vec<String> = (0..count).map(|number| format!("box-{number}")).collect();
        let users: Vec<&str> = users.iter().map(String::as_str).collect();
        let edge = Edge::start(&cluster, &users).await;
        all_registered(&cluster, &users).await;
        let members: Vec<String> = users.iter().map(|id| format!("/m2m/scls/{id}")).collect();
        let mut operator = cluster.device("/m2m");
        expect("group", 201, operator.create("/m2m/groups", &body::group("all", "MIXED", &members)).await);
        let files = FileServer::start().await;
        files.put("/2.0", "2.0\n");
        let device = |(number, user)| CwmpBox::new(configure(number, edge.device(user)));
        let devices: Vec<CwmpBox> = users.iter().copied().enumerate().map(device).collect();
        for device in &devices {
            sessions(device, "1 BOOT").await.expect("a session");
        }
        Fleet { cluster, _edge: edge, operator, files, members, devices }
    }

    async fn start_campaign(&mut self, name: &str, further: &str) {
        let body = campaign(name, &self.files.url("/2.0"), further);
        expect("campaign", 201, self.operator.create(CAMPAIGNS, &body).await);
    }

    async fn set_members(&mut self, members: &[String]) {
        let members: String = members.iter().map(|member| format!("{member:?},")).collect();
        let body = format!("{{\"members\": {{\"reference\": [{}]}}}}", members.trim_end_matches(','));
        let headers = [("content-type", "application/json")];
        let path = format!("{GROUP}/members");
        expect("members", 200, self.operator.request("PUT", &path, &headers, body.as_bytes()).await);
    }

    /// Opens periodic sessions for the devices that `is_online` selects, until the progress satisfies `condition`.
    async fn inform_until(
        &mut self,
        name: &str,
        is_online: impl Fn(usize) -> bool,
        condition: impl Fn(&str) -> bool,
    ) -> String {
        tokio::select! {
            progress = progress_when(&mut self.operator, name, condition) => progress,
            never = inform(&self.devices, is_online) => match never {},
        }
    }

    fn downloads(&self) -> Vec<usize> {
        let count = |device: &CwmpBox| {
            device.effects().iter().filter(|effect| matches!(effect, Effect::Downloaded(_))).count()
        };
        self.devices.iter().map(count).collect()
    }
}

async fn inform(devices: &[CwmpBox], is_online: impl Fn(usize) -> bool) -> std::convert::Infallible {
    loop {
        for (_, device) in devices.iter().enumerate().filter(|(number, _)| is_online(*number)) {
            sessions(device, "2 PERIODIC").await.expect("a session");
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn has_succeeded(count: usize) -> impl Fn(&str) -> bool {
    move |progress| element(progress, "succeeded") == Some(&count.to_string())
}

fn has_queued(count: usize) -> impl Fn(&str) -> bool {
    move |progress| {
        let running = element(progress, "running").unwrap_or_default();
        running.split_whitespace().filter(|run| !run.ends_with(':')).count() == count
    }
}

#[test]
#[ignore = "gate"]
fn each_device_gets_the_command_once_although_the_group_changes() {
    waiting(LIMIT, || async {
        let mut fleet = Fleet::start(6, |_, config| config).await;
        fleet
            .start_campaign(
                "c",
                "<c:stages>50 100</c:stages><c:atOnce>1</c:atOnce><c:stopAbove>100</c:stopAbove>",
            )
            .await;
        fleet.inform_until("c", |number| number < 2, has_succeeded(2)).await;
        let members = [4, 1, 3, 2].map(|number| fleet.members[number].clone());
        fleet.set_members(&members).await;
        let progress = fleet.inform_until("c", |_| true, has_ended).await;
        assert_eq!(fleet.downloads(), [1, 1, 1, 1, 1, 0], "{progress}");
        assert_eq!(["succeeded", "failed", "skipped"].map(|name| number(&progress, name)), [5, 0, 1]);
    });
}

#[test]
fn a_first_stage_that_reaches_no_device_is_repeated_with_other_devices() {
    waiting(LIMIT, || async {
        let habits = Quirks { downloads_fail: true, ..Quirks::default() };
        let mut fleet = Fleet::start(8, |_, config| cwmp_box::Config { habits, ..config }).await;
        let silent = ["silent-0", "silent-1"];
        all_registered(&fleet.cluster, &silent).await;
        let members = [&silent.map(|id| format!("/m2m/scls/{id}"))[..], &fleet.members].concat();
        fleet.set_members(&members).await;
        fleet.start_campaign("c", "<c:stages>20 100</c:stages>").await;
        let progress = fleet.inform_until("c", |_| true, has_ended).await;
        assert_eq!(element(&progress, "end"), Some("stopped"), "{progress}");
        assert_eq!(["begun", "unreached", "failed"].map(|name| number(&progress, name)), [4, 2, 2]);
    });
}

#[test]
fn the_target_version_decides_which_devices_succeed_and_which_are_left_alone() {
    waiting(LIMIT, || async {
        let firmware = |number| if number == 0 { "2.0" } else { "1.0" }.to_owned();
        let mut fleet =
            Fleet::start(2, |number, config| cwmp_box::Config { firmware: firmware(number), ..config }).await;
        fleet.start_campaign("update", "<c:version>2.0</c:version>").await;
        let progress = fleet.inform_until("update", |_| true, has_ended).await;
        assert_eq!(fleet.downloads(), [0, 1], "{progress}");
        assert_eq!(["succeeded", "upToDate"].map(|name| number(&progress, name)), [1, 1]);

        // The devices report a successful transfer, but restart with their old version.
        fleet.start_campaign("rollback", "<c:version>3.0</c:version><c:minutes>1</c:minutes>").await;
        let until = Instant::now() + TIMEOUT;
        while fleet.downloads() != [1, 2] {
            assert!(Instant::now() < until, "{:?}", fleet.downloads());
            tokio::time::sleep(Duration::from_millis(200)).await;
            for device in &fleet.devices {
                sessions(device, "2 PERIODIC").await.expect("a session");
            }
        }
        let path = format!("{CAMPAIGNS}/rollback");
        let is_running = |progress: &str| element(progress, "running").is_some();
        assert_eq!(number(&progress_when(&mut fleet.operator, "rollback", is_running).await, "succeeded"), 0);
        let no_time =
            campaign("", &fleet.files.url("/2.0"), "<c:version>3.0</c:version><c:minutes>0</c:minutes>");
        let no_time = no_time.replace(" m2m:id=\"\"", "").replace("<m2m:moID>campaign</m2m:moID>", "");
        expect("the timeout", 200, fleet.operator.update(&path, &no_time).await);
        let progress = progress_when(&mut fleet.operator, "rollback", has_ended).await;
        assert_eq!(["succeeded", "failed"].map(|name| number(&progress, name)), [0, 2], "{progress}");
        assert!(elements(&progress, "failure").all(|why| why.contains("runs version")), "{progress}");
    });
}

#[test]
#[ignore = "gate"]
fn a_queued_command_is_withdrawn_if_its_device_changes_its_firmware_or_leaves_the_group() {
    waiting(LIMIT, || async {
        let mut fleet = Fleet::start(4, |_, config| config).await;
        fleet.start_campaign("c", "<c:version>2.0</c:version>").await;
        progress_when(&mut fleet.operator, "c", has_queued(4)).await;
        for (device, firmware) in fleet.devices.iter().zip(["3.0", "2.0"]) {
            device.change("Device.DeviceInfo.SoftwareVersion", firmware);
        }
        fleet.inform_until("c", |number| number < 3, has_succeeded(1)).await;
        assert_eq!(fleet.downloads(), [0, 0, 1, 0]);

        let members = fleet.members[..3].to_vec();
        fleet.set_members(&members).await;
        let progress = progress_when(&mut fleet.operator, "c", has_ended).await;
        sessions(&fleet.devices[3], "2 PERIODIC").await.expect("a session");
        assert_eq!(fleet.downloads(), [0, 0, 1, 0], "{progress}");
        let counts = ["succeeded", "upToDate", "skipped", "failed"].map(|name| number(&progress, name));
        assert_eq!(counts, [1, 1, 2, 0], "{progress}");
        let names_the_cause = |skip: &str| skip.starts_with(&members[0]) && skip.contains("3.0");
        assert!(elements(&progress, "skip").any(names_the_cause), "{progress}");
    });
}

#[test]
#[ignore = "gate"]
fn no_firmware_is_sent_to_a_device_whose_version_the_creator_may_not_read() {
    waiting(LIMIT, || async {
        let mut fleet = Fleet::start(2, |_, config| config).await;
        let vendor = "/m2m/applications/vendor";
        let application = body::application("vendor", None);
        expect(
            "application",
            201,
            fleet.cluster.device(vendor).create("/m2m/applications", &application).await,
        );
        let [hidden, listed] = [0, 1].map(|number| format!("{}/mgmtObjs", fleet.members[number]));
        let usable = vec![
            CAMPAIGNS.to_owned(),
            GROUP.to_owned(),
            format!("{hidden}/download"),
            format!("{listed}/download"),
        ];
        let all = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];
        for (name, flags, resources) in
            [("use", &all[..], usable), ("list", &["DISCOVER"], vec![format!("{listed}/deviceInfo")])]
        {
            let owner = body::permission("owner", &all, &["/m2m"]);
            let right =
                body::access_right(Some(name), &[body::permission("vendor", flags, &[vendor])], &[owner]);
            expect("accessRight", 201, fleet.operator.create("/m2m/accessRights", &right).await);
            let reference = format!("{{\"accessRightID\": \"/m2m/accessRights/{name}\"}}");
            let headers = [("content-type", "application/json")];
            for resource in resources {
                let path = format!("{resource}/accessRightID");
                expect(
                    &path,
                    200,
                    fleet.operator.request("PUT", &path, &headers, reference.as_bytes()).await,
                );
            }
        }
        let settings = "<c:version>0.9</c:version><c:stopAbove>100</c:stopAbove>";
        let body = campaign("c", &fleet.files.url("/2.0"), settings);
        expect("campaign", 201, fleet.cluster.device(vendor).create(CAMPAIGNS, &body).await);

        let progress = fleet.inform_until("c", |_| true, has_ended).await;
        assert_eq!(fleet.downloads(), [0, 0], "{progress}");
        let names_the_cause = |failure: &&str| failure.contains("failed to read the device's version");
        assert_eq!(elements(&progress, "failure").filter(names_the_cause).count(), 2, "{progress}");
    });
}

#[test]
#[ignore = "gate"]
fn a_device_without_a_version_gets_the_firmware_only_until_it_reports_one() {
    waiting(LIMIT, || async {
        let mut fleet =
            Fleet::start(2, |_, config| cwmp_box::Config { firmware: String::new(), ..config }).await;
        fleet.start_campaign("c", "<c:version>2.0</c:version>").await;
        progress_when(&mut fleet.operator, "c", has_queued(2)).await;
        fleet.devices[1].change("Device.DeviceInfo.SoftwareVersion", "3.0");
        let progress = fleet.inform_until("c", |_| true, has_ended).await;
        assert_eq!(fleet.downloads(), [1, 0], "{progress}");
        assert_eq!(["succeeded", "skipped"].map(|name| number(&progress, name)), [1, 1], "{progress}");
    });
}

#[test]
#[ignore = "gate"]
fn a_campaign_says_that_its_group_is_missing_and_continues_when_it_returns() {
    waiting(LIMIT, || async {
        let mut fleet = Fleet::start(1, |_, config| config).await;
        fleet.start_campaign("c", "").await;
        progress_when(&mut fleet.operator, "c", has_queued(1)).await;
        expect("delete", 204, fleet.operator.delete(GROUP).await);
        let is_blocked = |progress: &str| element(progress, "why").is_some_and(|why| why.contains(GROUP));
        progress_when(&mut fleet.operator, "c", is_blocked).await;
        let group = body::group("all", "MIXED", &fleet.members);
        expect("group", 201, fleet.operator.create("/m2m/groups", &group).await);
        progress_when(&mut fleet.operator, "c", |progress| !is_blocked(progress)).await;
        let progress = fleet.inform_until("c", |_| true, has_ended).await;
        assert_eq!((number(&progress, "succeeded"), fleet.downloads()), (1, vec![1]), "{progress}");
    });
}

#[test]
#[ignore = "gate"]
fn offline_devices_do_not_stall_a_campaign() {
    waiting(LIMIT, || async {
        let mut fleet = Fleet::start(5, |_, config| config).await;
        fleet.start_campaign("c", "<c:atOnce>2</c:atOnce>").await;
        fleet.inform_until("c", |number| number >= 2, has_succeeded(3)).await;
        fleet.inform_until("c", |_| true, has_ended).await;
        assert_eq!(fleet.downloads(), [1; 5]);
    });
}

#[test]
fn members_that_are_deleted_or_are_not_devices_are_skipped_and_named() {
    waiting(LIMIT, || async {
        let mut fleet = Fleet::start(3, |_, config| config).await;
        let application = body::application("a", None);
        expect("application", 201, fleet.operator.create("/m2m/applications", &application).await);
        let members = [&fleet.members[..], &["/m2m/applications/a".to_owned()]].concat();
        fleet.set_members(&members).await;
        expect("delete", 204, fleet.operator.delete(&members[0]).await);
        fleet.start_campaign("c", "<c:stages>1 10 100</c:stages>").await;
        let progress = fleet.inform_until("c", |number| number > 0, has_ended).await;
        assert_eq!(element(&progress, "end"), Some("finished"), "{progress}");
        assert_eq!(["succeeded", "failed", "skipped"].map(|name| number(&progress, name)), [2, 0, 2]);
        assert!(element(&progress, "why").is_some_and(|why| why.contains(&members[3])), "{progress}");
        assert!(elements(&progress, "skip").any(|skip| skip.starts_with(&members[0])), "{progress}");
    });
}

#[test]
fn a_campaign_starts_after_a_hundred_have_finished_and_ctl_lists_and_deletes_them() {
    waiting(LIMIT, || async {
        let mut fleet = Fleet::start(1, |_, config| config).await;
        let members = fleet.members.clone();
        fleet.set_members(&[]).await;
        let names: Vec<String> = (0..100).map(|number| format!("2026-{number:03}")).collect();
        for name in &names {
            fleet.start_campaign(name, "").await;
        }
        for name in &names {
            progress_when(&mut fleet.operator, name, has_ended).await;
        }
        fleet.set_members(&members).await;
        fleet.start_campaign("2027", "").await;
        progress_when(&mut fleet.operator, "2027", |progress| element(progress, "running").is_some()).await;
        let rejected =
            fleet.cluster.ctl(&["campaign", "delete", "2027"], 0).await.expect_err("it is running");
        assert!(rejected.contains("still active"), "{rejected}");
        fleet.inform_until("2027", |_| true, has_ended).await;
        fleet.cluster.ctl(&["campaign", "delete", "2026-000"], 0).await.expect("it has ended");
        let listed = fleet.cluster.ctl(&["campaign", "list", "-o", "json"], 0).await.expect("a list");
        let listed: Json = serde_json::from_str(&listed).expect("JSON");
        let listed = listed["campaigns"].as_array().expect("an array");
        assert_eq!(
            (listed.len(), &listed[99]["campaign"], &listed[99]["succeeded"]),
            (100, &"2027".into(), &1.into())
        );
    });
}

#[test]
#[ignore = "gate"]
fn a_delayed_group_write_reaches_devices_that_connect_after_the_first_attempt() {
    waiting(LIMIT, || async {
        // More devices than one fan-out addresses concurrently.
        let mut fleet = Fleet::start(40, |_, config| config).await;
        let object = |id: &str, content: &str| {
            format!("<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" {id}>{content}</m2m:mgmtObj>")
        };
        let original = "<m2m:moID>server</m2m:moID><m2m:originalMO>Device.ManagementServer.</m2m:originalMO>";
        for member in &fleet.members {
            let created = fleet
                .operator
                .create(&format!("{member}/mgmtObjs"), &object("m2m:id=\"server\"", original))
                .await;
            expect("an object", 201, created);
        }
        let changed =
            object("", "<x:PeriodicInformInterval xmlns:x=\"urn:x\">7200</x:PeriodicInformInterval>");
        let headers =
            [("content-type", "application/xml"), ("x-etsi-correlationid", "one"), ("x-etsi-trpdt", "PT24H")];
        let path = format!("{GROUP}/membersContent/mgmtObjs/server");
        let mut change = async || fleet.operator.request("PUT", &path, &headers, changed.as_bytes()).await;
        expect("the request", 202, change().await);
        // No device opens a session during the first attempt, which lasts for 10 s.
        tokio::time::sleep(Duration::from_secs(11)).await;
        let outcome = async {
            loop {
                match change().await {
                    Ok(reply) if reply.status == 202 => tokio::time::sleep(Duration::from_millis(500)).await,
                    reply => return expect("the outcome", 200, reply),
                }
            }
        };
        let reply = tokio::select! {
            reply = outcome => reply,
            never = inform(&fleet.devices, |_| true) => match never {},
        };
        assert_eq!(elements(reply.text(), "statusCode").collect::<Vec<_>>(), ["STATUS_OK"; 40]);
        let name = "Device.ManagementServer.PeriodicInformInterval";
        assert!(fleet.devices.iter().all(|device| device.value(name).as_deref() == Some("7200")));
    });
}
