//! Measures servers in alternating turns, because the machine's speed changes within a minute.
//!
//! A turn is charged with the server's CPU time until that server's next turn starts. The figure therefore includes the
//! work that a server defers, such as Banyan's flush of its state, without a pause after every turn.

use std::time::Duration;

use tokio::time::sleep;

use super::MqttOptions;
use super::failure::Failure;
use super::servers::{DEFERRED_WORK, Server};

/// A server, and the clients that put a load on it.
pub(super) struct Trial<C> {
    pub(super) server: Server,
    pub(super) clients: C,
}

/// CPU time per operation in microseconds, over the turns of one server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Cost {
    pub(super) median: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

/// Returns the cost of each trial. `turn` applies the load for the given time and returns the number of operations. A
/// trial that fails is replaced by its failure, which stops its server.
pub(super) async fn measure<C>(
    trials: &mut [Result<Trial<C>, Failure>],
    options: &MqttOptions,
    turn: impl AsyncFn(&mut C, Duration) -> Result<u64, Failure>,
) -> Vec<Result<Cost, Failure>> {
    for trial in trials.iter_mut() {
        step(trial, async |trial| turn(&mut trial.clients, options.turn_seconds / 3).await).await;
    }
    sleep(DEFERRED_WORK).await;
    // For each trial, the server's CPU time at the start of each turn, and the turn's number of operations.
    let mut samples = vec![Vec::new(); trials.len()];
    for _ in 0..options.turns {
        for (trial, samples) in trials.iter_mut().zip(&mut samples) {
            let sample = step(trial, async |trial| {
                let start = trial.server.cpu_time()?;
                Ok((start, turn(&mut trial.clients, options.turn_seconds).await?))
            });
            samples.extend(sample.await);
        }
    }
    sleep(DEFERRED_WORK).await;
    let result = |(trial, samples): (&Result<Trial<C>, Failure>, Vec<_>)| {
        let end = trial.as_ref().map_err(Failure::clone)?.server.cpu_time()?;
        Ok(cost(&samples, end))
    };
    trials.iter().zip(samples).map(result).collect()
}

/// Runs a step of a trial that has not failed yet, and records the step's failure in place of the trial.
async fn step<C, T>(
    trial: &mut Result<Trial<C>, Failure>,
    work: impl AsyncFnOnce(&mut Trial<C>) -> Result<T, Failure>,
) -> Option<T> {
    match work(trial.as_mut().ok()?).await {
        Ok(value) => Some(value),
        Err(failure) => {
            *trial = Err(failure);
            None
        }
    }
}

fn cost(samples: &[(Duration, u64)], end: Duration) -> Cost {
    let ends = samples.iter().skip(1).map(|(start, _)| *start).chain([end]);
    let per_operation = |((start, operations), end): (&(Duration, u64), Duration)| {
        end.saturating_sub(*start).as_micros() as f64 / *operations as f64
    };
    let mut costs: Vec<f64> = samples.iter().zip(ends).map(per_operation).collect();
    costs.sort_by(f64::total_cmp);
    let last = costs.len() - 1;
    Cost { median: costs[last / 2].midpoint(costs[last.div_ceil(2)]), min: costs[0], max: costs[last] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_is_charged_until_the_next_turn_starts() {
        let ms = Duration::from_millis;
        let samples = [(ms(100), 1_000), (ms(190), 2_000), (ms(210), 1_000)];
        assert_eq!(cost(&samples, ms(230)), Cost { median: 20.0, min: 10.0, max: 90.0 });
        assert_eq!(cost(&samples[..2], ms(210)), Cost { median: 50.0, min: 10.0, max: 90.0 });
    }
}
