//! Plays a scenario against two servers, step by step, until they differ.

use std::fmt;
use std::time::Duration;

use crate::accepted::Counts;
use crate::play::{Error, Player};
use crate::record::Record;
use crate::scenario::Scenario;
use crate::servers::Server;

/// The two servers of a comparison.
#[derive(Clone, Copy)]
pub(crate) struct Pair<'a> {
    /// Mosquitto.
    pub(crate) reference: &'a Server,
    pub(crate) candidate: &'a Server,
    /// The timeout for each expected packet.
    pub(crate) patience: Duration,
}

pub(crate) enum Outcome {
    Agreement {
        packet_count: usize,
        counts: Counts,
    },
    Difference(Difference),
    /// The machine was too slow for a step that races against a timer.
    Inconclusive,
}

/// A step in which the servers differ, or in which one of them violates the standard.
pub(crate) struct Difference {
    /// The scenario, up to that step.
    pub(crate) scenario: Scenario,
    pub(crate) fault: Option<String>,
    pub(crate) expected: Record,
    pub(crate) actual: Record,
    /// The name that replaced the token, with which the servers' logs can be searched.
    token: String,
}

impl Pair<'_> {
    pub(crate) async fn compare(self, scenario: &Scenario) -> Outcome {
        // A client ID of MQTT 3.1 has at most 23 bytes, and this is its prefix.
        let token = format!("t{:016x}", rand::random::<u64>());
        let mut reference = Player::new(self.reference, &scenario.clients, token.clone(), self.patience);
        let mut candidate = Player::new(self.candidate, &scenario.clients, token.clone(), self.patience);
        let mut counts = Counts::default();
        let mut packet_count = 0;
        for (index, step) in scenario.steps.iter().enumerate() {
            let mut result = match reference.play(step, 0).await {
                Ok(()) => candidate.play(step, reference.record().0.len()).await,
                Err(Error::Fault(fault)) => {
                    candidate.clear_record();
                    Err(Error::Fault(format!("the reference failed: {fault}")))
                }
                Err(Error::TooSlow) => Err(Error::TooSlow),
            };
            if result.is_ok() && index + 1 == scenario.steps.len() {
                result = reference.finish().await.and(candidate.finish().await);
            }
            let fault = match result {
                Ok(()) if reference.record().agrees_with(candidate.record(), &mut counts) => {
                    packet_count += reference.record().0.len();
                    continue;
                }
                Ok(()) => None,
                Err(Error::Fault(fault)) => Some(fault),
                Err(Error::TooSlow) => return Outcome::Inconclusive,
            };
            return Outcome::Difference(Difference {
                scenario: Scenario {
                    clients: scenario.clients.clone(),
                    steps: scenario.steps[..=index].to_vec(),
                },
                fault,
                expected: reference.record().clone(),
                actual: candidate.record().clone(),
                token,
            });
        }
        counts.add(reference.counts());
        counts.add(candidate.counts());
        Outcome::Agreement { packet_count, counts }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let witness = self.scenario.clients.len();
        writeln!(f, "     @ is {}, and c{witness} is the witness of wills\n{}", self.token, self.scenario)?;
        writeln!(
            f,
            "  In the last step, {}.",
            self.fault.as_deref().unwrap_or("the packets or their order differ")
        )?;
        write!(f, "  Mosquitto sent:\n{}", self.expected.listing(&self.actual))?;
        write!(f, "  The server under test sent:\n{}", self.actual.listing(&self.expected))
    }
}
