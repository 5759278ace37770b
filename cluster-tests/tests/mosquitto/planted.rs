//! Checks that the comparison finds bugs that are planted in debug binaries.

use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;

use crate::compare::{Difference, Outcome, Pair};
use crate::packet::Kind;
use crate::record::{Delivery, Lane, Record};
use crate::scenario::Action;
use crate::search::{outcomes, seed};
use crate::servers::Server;
use crate::with_mosquitto;

/// Each bug shows in more than one of twenty scenarios.
const SCENARIOS_MAX: u64 = 1000;
/// The timeout for a packet, which is short because the test waits that long for a missing retained message.
const PATIENCE: Duration = Duration::from_secs(3);

#[test]
#[ignore = "extended: mosquitto"]
fn dropped_properties_are_found() {
    assert_found("dropped_properties", "mqtt-drops-properties", |difference| {
        let property_count =
            |record: &Record| record.deliveries().map(|one| one.message.properties.len()).sum::<usize>();
        difference.fault.is_none()
            && property_count(&difference.actual) < property_count(&difference.expected)
    });
}

#[test]
#[ignore = "extended: mosquitto"]
fn a_cleared_retained_message_is_found() {
    assert_found("a_cleared_retained", "mqtt-clears-retained", |difference| {
        let is_retained = |delivery: &&Delivery| delivery.message.retain;
        let retained_count = |record: &Record| record.deliveries().filter(is_retained).count();
        let missing_count =
            retained_count(&difference.expected).saturating_sub(retained_count(&difference.actual));
        let is_subscribed =
            difference.actual.0.iter().any(|entry| matches!(entry.lane, Lane::Control(_, Kind::Suback)));
        is_subscribed && missing_count > 0
    });
}

#[test]
#[ignore = "extended: mosquitto"]
fn replayed_messages_are_found() {
    assert_found("replayed_messages", "mqtt-replays-acknowledged", |difference| {
        let steps = difference.scenario.steps.iter();
        let resumes = steps
            .skip(1)
            .any(|step| matches!(&step.action, Action::Connect { connect, .. } if !connect.clean));
        resumes && difference.actual.deliveries().count() > difference.expected.deliveries().count()
    });
}

/// Plays scenarios until one has a difference with the symptom of the bug.
fn assert_found(test: &str, bug: &'static str, has_symptom: fn(&Difference) -> bool) {
    with_mosquitto(async |reference| {
        let candidate = &Server::banyan(Some(bug)).await;
        let seed = seed(test);
        let pair = Pair { reference, candidate, patience: PATIENCE };
        let mut outcomes = pin!(outcomes(pair, &seed, 0..SCENARIOS_MAX, false));
        while let Some((number, outcome)) = outcomes.next().await {
            if matches!(outcome, Outcome::Difference(difference) if has_symptom(&difference)) {
                println!("scenario {number} found {bug}");
                return;
            }
        }
        panic!("{SCENARIOS_MAX} scenarios did not find {bug}");
    });
}
