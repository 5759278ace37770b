//! The differential test of MQTT: plays generated scenarios against Banyan and Mosquitto, and compares what every client
//! receives (README.md).

mod packet;
mod wire;

mod generate;
mod malformed;
mod rules;
mod scenario;

mod client;
mod connection;
mod play;
mod servers;

mod accepted;
mod compare;
mod record;
mod search;
mod shrink;

#[cfg(debug_assertions)]
mod planted;

use std::sync::{Mutex, PoisonError};

use banyan_testkit::wait::TIMEOUT;

use crate::accepted::{Reason, TABLE};
use crate::compare::Pair;
use crate::search::assert_agreement;
use crate::servers::{Product, Server};

#[test]
#[ignore = "extended: mosquitto"]
fn banyan_behaves_like_mosquitto() {
    with_mosquitto(async |reference| {
        let candidate = &match Server::running("BANYAN_MQTT_EDGES", Product::Banyan) {
            Some(running) => running,
            None => Server::banyan(None).await,
        };
        assert_agreement(Pair { reference, candidate, patience: TIMEOUT }, "banyan_behaves_like_mosquitto")
            .await;
    });
}

/// A failure of this test is a race in the scenarios or in their synchronization.
#[test]
#[ignore = "manual: checks the test instead of the product"]
fn mosquitto_agrees_with_itself() {
    with_mosquitto(async |reference| {
        let Some(candidate) = &Server::mosquitto().await else { return };
        assert_agreement(Pair { reference, candidate, patience: TIMEOUT }, "agrees_with_itself").await;
    });
}

#[test]
fn the_manual_mentions_every_deliberate_difference() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/mqtt.md");
    let page = std::fs::read_to_string(path).expect("the manual is readable");
    let page = page.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase();
    let mut missing = Vec::new();
    for (difference, reason, text) in TABLE {
        if let Reason::Deliberate(phrase) = reason
            && !page.contains(&phrase.to_lowercase())
        {
            missing.push(format!("{difference:?} ({text}): expected the phrase {phrase:?}"));
        }
    }
    assert!(missing.is_empty(), "docs/mqtt.md omits deliberate differences:\n{}", missing.join("\n"));
}

/// Runs a test with Mosquitto as its reference. The tests run one at a time, because each keeps two cores busy.
fn with_mosquitto(test: impl AsyncFnOnce(&Server)) {
    static MACHINE: Mutex<()> = Mutex::new(());
    let _turn = MACHINE.lock().unwrap_or_else(PoisonError::into_inner);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let reference = match Server::running("BANYAN_MQTT_REFERENCE", Product::Mosquitto) {
            Some(running) => Some(running),
            None => Server::mosquitto().await,
        };
        if let Some(reference) = reference {
            test(&reference).await;
        }
    });
}
