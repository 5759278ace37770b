//! Plays many scenarios concurrently, and reports the differences.

use std::fmt;
use std::ops::Range;
use std::time::Instant;

use cluster_tests::repeat::{Seed, value_of};
use futures_util::{Stream, StreamExt, stream};

use crate::accepted::{Counts, TABLE};
use crate::compare::{Outcome, Pair};
use crate::generate;
use crate::shrink::shrink;

const SCENARIOS_DEFAULT: u64 = 200;

/// Returns the seed of this run, with the command that repeats a test with it.
pub(crate) fn seed(test: &str) -> Seed {
    let value = banyan_testkit::form::seed();
    let command = format!(
        "BANYAN_SEED={value} cargo test -p cluster-tests --test mosquitto -- {test} --ignored --nocapture"
    );
    Seed::new(value, command)
}

/// Plays the scenarios with these numbers, and yields each number with its outcome.
pub(crate) fn outcomes(
    pair: Pair<'_>,
    seed: &Seed,
    numbers: Range<u64>,
    has_timers: bool,
) -> impl Stream<Item = (u64, Outcome)> {
    let play = move |number| async move {
        (number, pair.compare(&generate::scenario(seed.rng(number), has_timers)).await)
    };
    stream::iter(numbers).map(play).buffer_unordered(value_of("BANYAN_MQTT_CONCURRENCY", 32) as usize)
}

/// Plays the scenarios that the environment selects, prints a summary, and panics with the shrunk differences.
pub(crate) async fn assert_agreement(pair: Pair<'_>, test: &str) {
    let seed = seed(test);
    let first = value_of("BANYAN_MQTT_FIRST", 0);
    let numbers = first..first + value_of("BANYAN_MQTT_SCENARIOS", SCENARIOS_DEFAULT);
    let differences_max = value_of("BANYAN_MQTT_DIFFERENCES", 1) as usize;
    let start = Instant::now();
    let mut summary = Summary::default();
    let mut differences = Vec::new();
    let mut outcomes = Box::pin(outcomes(pair, &seed, numbers, true));
    while differences.len() < differences_max
        && let Some((number, outcome)) = outcomes.next().await
    {
        match outcome {
            Outcome::Agreement { packet_count, counts } => {
                summary.scenario_count += 1;
                summary.packet_count += packet_count;
                summary.counts.add(&counts);
            }
            Outcome::Inconclusive => summary.inconclusive_count += 1,
            Outcome::Difference(difference) => differences.push((number, difference)),
        }
    }
    drop(outcomes);
    println!("{test}, in {:.1?}: {summary}", start.elapsed());
    for (number, difference) in &differences {
        println!("Scenario {number} differs:\n{difference}");
        match shrink(pair, difference).await {
            Some(shrunk) => println!("Scenario {number}, shrunk:\n{shrunk}"),
            None => println!("No smaller scenario reproduces a difference."),
        }
        println!("To reproduce: BANYAN_MQTT_FIRST={number} BANYAN_MQTT_SCENARIOS=1 {}\n", seed.command());
    }
    assert!(differences.is_empty(), "the servers differ; the scenarios are printed above");
}

#[derive(Default)]
struct Summary {
    scenario_count: u64,
    inconclusive_count: u64,
    packet_count: usize,
    counts: Counts,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { scenario_count, inconclusive_count, packet_count, counts } = self;
        writeln!(f, "{scenario_count} scenarios agree in {packet_count} packets.")?;
        writeln!(f, "{inconclusive_count} scenarios were too slow for their timer. Accepted differences:")?;
        TABLE.iter().try_for_each(|(difference, _, text)| {
            writeln!(f, "{:8}  {:22} {text}", counts.of(*difference), format!("{difference:?}"))
        })
    }
}
