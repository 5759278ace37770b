use super::{
    CampaignId, Order, Progress, Rollout, Settings, Span, State,
    attempt::{self, Observation},
    elements::element,
    stages::{Census, Counts, End, Stages},
};
use crate::{device, values::value};
use banyan_model::{
    Representation, ResourceType, Timestamp, Value, command_values, path::Slot, value::Element,
};
use banyan_proto::v1::{self, CampaignState};
use proptest::prelude::*;

const MINUTE: i64 = 60_000;

fn elements(lines: &str) -> Vec<Element> {
    let line = |line: &str| {
        let (name, text) = line.trim().split_once(' ').expect("a name and a text");
        element((name, text.to_owned()))
    };
    lines.lines().map(line).collect()
}

/// Returns a campaign whose stages are all open, and in which no device has had its turn.
fn rollout(name: &str, lines: &str) -> Rollout {
    let progress = Progress { stage_end: Some(u64::MAX), ..Progress::default() };
    Rollout::message(name, 1, &elements(lines), &progress).try_into().unwrap()
}

fn router(firmware: &str) -> v1::DeviceRecord {
    v1::DeviceRecord {
        name: "box".to_owned(),
        protocol: "tr069".to_owned(),
        facts: vec![value("firmware", firmware)],
        contact_ms: 1,
        ..Default::default()
    }
}

#[test]
fn campaign_parsing_is_lenient_and_reports_invalid_elements() {
    let read = Settings::read(&elements(
        "group /m2m/groups/g\ncommand download\nargument url = http://f/1?a=b\nstages 1%, 10 100\nwindow 23:30 - 4:00",
    ));
    let read = read.expect("a campaign");
    assert_eq!(read.arguments, [("url".to_owned(), "http://f/1?a=b".to_owned())]);
    assert_eq!((read.order.stages, read.order.window), (vec![1, 10, 100], Some((1_410, 240))));
    assert_eq!((read.order.at_once, read.order.stop_above, read.state), (50, 5, State::Running));
    for (line, expected) in [
        ("command x", "group: missing"),
        ("group g\nstages 0", "stages: \"0\""),
        ("group g\natOnce 1001", "atOnce: \"1001\""),
        ("group g\nminutes 1h", "minutes: \"1h\""),
        ("group g\nwindow 25:00-1:00", "window: "),
        ("group g\nargument url", "argument: "),
        ("group g\nstate off", "state: "),
        ("where a=b\nretry campaign:c=broken", "retry: "),
    ] {
        let mistake = Settings::read(&elements(line)).expect_err(line);
        assert!(mistake.starts_with(expected), "{line}: {mistake}");
    }
}

#[test]
fn progress_is_read_as_it_was_written() {
    let written = Progress {
        devices: 20,
        up_to_date: 1,
        counts: Counts { running: 2, succeeded: 3, failed: 4, skipped: 5 },
        changes: 6,
        stages: Stages {
            percent: 7,
            added: 8,
            since_ms: 9,
            earlier_succeeded: 10,
            earlier_failed: 11,
            end: Some(End::Stopped),
        },
        stage_end: Some(u64::MAX),
        turn_end: Some(0),
        round: 12,
        is_closed: true,
        why: "no reason".to_owned(),
        failures: vec!["/m2m/scls/a: 9010 gone".to_owned()],
    };
    for progress in [written, Progress::default()] {
        assert_eq!(Progress::read(&progress.to_representation()), Some(progress));
    }
}

#[test]
fn a_device_waits_for_its_turn_only_if_it_can_be_reached_soon() {
    let rollout = rollout("c", "where firmware=1.0");
    let rare = v1::DeviceRecord { connects_rarely: true, ..router("1.0") };
    let blocked = v1::DeviceRecord { is_blocked: true, ..router("1.0") };
    for (record, can_be_woken, now_ms, is_due) in [
        (router("1.0"), true, MINUTE, false),
        (router("1.0"), false, MINUTE, true),
        (router("1.0"), true, 24 * 60 * MINUTE, true),
        (rare, true, MINUTE, true),
        (router("3.0"), false, MINUTE, false),
        (blocked, false, MINUTE, false),
    ] {
        assert_eq!(
            rollout.is_due(&record, can_be_woken, now_ms),
            is_due,
            "{record:?} {can_be_woken} {now_ms}"
        );
    }
}

#[test]
fn an_imported_version_does_not_make_a_device_up_to_date() {
    let rollout = rollout("c", "where name=box\nversion 2.0");
    let imported = v1::DeviceRecord { imported_facts: u32::MAX, ..router("2.0") };
    let states = [router("2.0"), imported].map(|record| rollout.state(&record, None).unwrap().state());
    assert_eq!(states, [CampaignState::UpToDate, CampaignState::Pending]);
}

#[test]
fn campaigns_start_with_different_devices() {
    let first = |campaign| {
        let rollout = rollout(campaign, "where name=*");
        (0..60).min_by_key(|number| rollout.position(&format!("box-{number}")))
    };
    assert!(first("a") != first("b") && first("b") != first("c"));
}

proptest! {
    #[test]
    fn the_slots_of_a_span_have_exactly_its_positions(campaign in "[a-z]{1,4}", name in "[a-z]{1,8}", after: Option<u64>, last: Option<u64>) {
        let rollout = rollout(&campaign, "where name=*");
        let position = Some(rollout.position(&name));
        for span in [Span { after, last }, Span { after, last: position }, Span { after: position, last }, Span { after: None, last: Some(u64::MAX) }] {
            let ranges = rollout.slots(span).into_iter().filter(|(first, last): &(Slot, Slot)| (*first..=*last).contains(&device::slot(&name)));
            prop_assert_eq!(ranges.count(), usize::from(span.after < position && position <= span.last));
        }
    }
}

#[test]
fn an_attempt_succeeds_only_with_the_confirmation_of_its_device() {
    let instance = |status: &str, results: &[(&str, &str)]| {
        let mut instance = Representation::new(ResourceType::ExecInstance);
        instance.set("execStatus", Value::Text(status.to_owned()));
        instance.set("lastModifiedTime", Value::Datetime(Timestamp(0)));
        let results = results.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned()));
        instance.set("execResult", command_values::results(results));
        Some(instance)
    };
    let queued = instance("INITIATED", &[]);
    let sent = instance("STARTED", &[]);
    let done = instance("FINISHED", &[("faultCode", "0")]);
    let fault = instance("FINISHED", &[("faultCode", "9010"), ("faultString", "gone")]);
    for (settings, firmware, instance, minutes, expected) in [
        ("tries 1", "1.0", &queued, 1, "Unsent"),
        ("tries 1", "1.0", &queued, 60, "MustWithdraw"),
        ("tries 1", "3.0", &queued, 1, "MustWithdraw"),
        ("state paused", "1.0", &queued, 1, "MustWithdraw"),
        ("window 00:05-00:10", "1.0", &queued, 1, "MustWithdraw"),
        ("tries 1", "1.0", &Some(attempt::withdrawal()), 1, "pending "),
        ("state paused", "1.0", &sent, 59, "Executing"),
        (
            "tries 1",
            "1.0",
            &sent,
            60,
            "failed the device received the command but reported no result within 60 minutes",
        ),
        ("tries 1", "2.0", &sent, 60, "succeeded "),
        ("tries 1", "2.0", &done, 1, "succeeded "),
        ("tries 1", "1.0", &done, 4, "Executing"),
        (
            "tries 1",
            "1.0",
            &done,
            5,
            "failed the device reported success but runs version \"1.0\", not \"2.0\"",
        ),
        ("tries 1", "1.0", &fault, 1, "failed 9010 gone"),
        ("tries 2", "1.0", &fault, 1, "pending 9010 gone"),
        ("tries 1", "1.0", &None, 1, "failed outcome unknown: the execInstance was deleted"),
    ] {
        let rollout = rollout("c", &format!("where firmware=1.0\ncommand download\nversion 2.0\n{settings}"));
        let record = router(firmware);
        let running = attempt::start(&rollout, &record, None);
        let observed =
            match attempt::observe(&rollout, Some(&record), &running, instance.as_ref(), minutes * MINUTE) {
                Observation::Ended(result) => {
                    format!("{} {}", super::state_name(result.state()), result.fault)
                }
                other => format!("{other:?}"),
            };
        assert_eq!(observed, expected, "{settings}, {firmware}, {minutes} minutes, {instance:?}");
    }
}

#[test]
fn a_device_that_never_receives_its_command_fails() {
    let rollout = rollout("c", "where firmware=1.0\ncommand download\nversion 2.0");
    let record = router("1.0");
    let mut lost = Representation::new(ResourceType::ExecInstance);
    lost.set("execStatus", Value::Text("FINISHED".to_owned()));
    let results = [("faultCode", "9002"), ("faultString", "not delivered"), ("delivered", "false")];
    lost.set("execResult", command_values::results(results.map(|(name, text)| (name.into(), text.into()))));
    let mut last = None;
    for expected in ["pending", "pending", "pending", "failed"] {
        let running = attempt::start(&rollout, &record, last.as_ref());
        let Observation::Ended(result) = attempt::observe(&rollout, Some(&record), &running, Some(&lost), 0)
        else {
            panic!("the attempt has not ended")
        };
        assert_eq!(super::state_name(result.state()), expected);
        last = Some(result);
    }
    assert_eq!(last.unwrap().fault, "9002 not delivered");
}

#[test]
fn the_name_of_an_exec_instance_fits_into_a_command_key() {
    let result = v1::CampaignResult { attempt: u32::MAX, command: "reboot".to_owned(), ..Default::default() };
    assert_eq!(attempt::instance(CampaignId(u64::MAX), "box", &result).name().unwrap().len(), 32);
}

/// A fleet whose devices enter the stages in the order of their numbers.
struct Fleet {
    order: Order,
    stages: Stages,
    counts: Counts,
    devices: usize,
    /// The pending devices in the open stages, and the number of devices that have entered them.
    in_stage: Vec<usize>,
    entered: usize,
    now_ms: i64,
}

impl Fleet {
    fn new(devices: usize, settings: &str) -> Fleet {
        let order = Settings::read(&elements(&format!("where name=*\n{settings}"))).unwrap().order;
        Fleet {
            order,
            stages: Stages::default(),
            counts: Counts::default(),
            devices,
            in_stage: Vec::new(),
            entered: 0,
            now_ms: 1,
        }
    }

    /// Runs for up to this many hours, and returns the numbers of devices that were added to the stages. A device without a result
    /// does not connect.
    fn run(&mut self, hours: usize, succeeds: impl Fn(usize) -> Option<bool>) -> Vec<usize> {
        let mut added = Vec::new();
        for _ in 0..hours {
            let census = Census {
                devices: self.devices,
                in_stage: self.in_stage.len(),
                later: self.devices - self.entered,
                is_settled: true,
            };
            let wanted = self.stages.advance(&self.order, self.counts, census, self.now_ms);
            if self.stages.end.is_some() {
                break;
            }
            added.extend((wanted > 0).then_some(wanted));
            self.in_stage.extend(self.entered..self.entered + wanted);
            self.entered += wanted;
            self.in_stage.retain(|device| {
                let result = succeeds(*device);
                self.counts.succeeded += usize::from(result == Some(true));
                self.counts.failed += usize::from(result == Some(false));
                result.is_none()
            });
            self.now_ms += 60 * MINUTE;
        }
        added
    }
}

#[test]
fn each_stage_waits_for_the_one_before() {
    for (devices, expected) in [(1_000, &[10, 90, 900][..]), (60, &[1, 5, 54]), (1, &[1]), (0, &[])] {
        let mut fleet = Fleet::new(devices, "stages 1 10 100");
        assert_eq!(fleet.run(9, |_| Some(true)), expected);
        assert_eq!((fleet.counts.succeeded, fleet.stages.end), (devices, Some(End::Finished)));
    }
}

#[test]
fn a_campaign_stays_open_for_a_device_that_has_not_connected() {
    let mut fleet = Fleet::new(100, "stages 10 100");
    fleet.run(10_000, |device| (device != 3).then_some(true));
    assert_eq!((fleet.counts.succeeded, fleet.stages.end), (99, None));
    fleet.run(2, |_| Some(true));
    assert_eq!(fleet.stages.end, Some(End::Finished));
}

#[test]
fn a_silent_stage_grows_but_never_becomes_the_whole_fleet() {
    let mut fleet = Fleet::new(60, "stages 1 100");
    assert_eq!(fleet.run(9, |device| (device > 0).then_some(true)), [1, 1, 58]);
    let mut fleet = Fleet::new(10_000, "stages 1 100");
    assert_eq!(fleet.run(1_000, |_| None), [100, 50, 50]);
    assert!(fleet.stages.is_exhausted(10_000) && fleet.stages.end.is_none());
}

#[test]
fn a_resumed_campaign_repeats_its_failed_stage_with_other_devices() {
    for settings in ["stages 1 100", "stages 1 100\nstopAbove 100"] {
        let mut fleet = Fleet::new(1_000, settings);
        for _ in 0..2 {
            assert_eq!((fleet.run(9, |_| Some(false)), fleet.stages.end), (vec![10], Some(End::Stopped)));
            fleet.stages.resume(fleet.counts);
        }
        assert_eq!((fleet.run(9, |_| Some(true)), fleet.stages.end), (vec![10, 970], Some(End::Finished)));
    }
}

#[test]
fn failures_stop_a_campaign_within_a_stage() {
    let mut fleet = Fleet::new(1_000, "stages 100");
    for (succeeded, failed, end) in [(0, 9, None), (95, 5, None), (9, 1, Some(End::Stopped))] {
        fleet.stages.check_failures(&fleet.order, Counts { succeeded, failed, running: 50, skipped: 0 }, 1);
        assert_eq!(fleet.stages.end, end);
    }
}
