//! An accessRight update takes effect everywhere within a bounded time after its acknowledgement, both for granted and
//! for revoked permissions.

use std::time::Duration;

/// A change to the readers' permission. Changes are sequential, each conditional on the previous version, so a change
/// without a response was applied before the next one or never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// True if the change grants the permission.
    pub allows: bool,
    /// Time of the request, measured from a common origin.
    pub sent_at: Duration,
    /// Time of the acknowledgement.
    pub acknowledged_at: Option<Duration>,
}

/// An attempt to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadAttempt {
    /// True if the read was allowed.
    pub allowed: bool,
    /// Time of the request.
    pub sent_at: Duration,
    /// Time of the response.
    pub answered_at: Duration,
}

/// Result of a check without violations. Counts only the attempts that had a single correct outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Number of reads that were correctly denied.
    pub shut_out: usize,
    /// Number of reads that were correctly allowed.
    pub let_in: usize,
}

/// Checks each attempt that started more than `bound` after a change was acknowledged, and completed before the
/// opposite change was sent.
///
/// # Errors
/// A description of every violation, one per line.
pub fn check(changes: &[Change], attempts: &[ReadAttempt], bound: Duration) -> Result<Summary, String> {
    let mut violations = Vec::new();
    let mut summary = Summary::default();
    for attempt in attempts {
        let in_force = |change: &Change| {
            change.acknowledged_at.is_some_and(|acknowledged| acknowledged + bound < attempt.sent_at)
        };
        let Some(last) = changes.iter().rposition(in_force) else { continue };
        let allows = changes[last].allows;
        let later_changes =
            changes[last + 1..].iter().take_while(|change| change.sent_at < attempt.answered_at);
        if later_changes.into_iter().any(|change| change.allows != allows) {
            continue;
        }
        match (allows, attempt.allowed) {
            (true, true) => summary.let_in += 1,
            (false, false) => summary.shut_out += 1,
            (_, let_in) => violations.push(format!(
                "a read was {} at {:?}, {:?} after the opposite change was acknowledged",
                if let_in { "allowed" } else { "denied" },
                attempt.sent_at,
                attempt.sent_at - changes[last].acknowledged_at.unwrap_or_default(),
            )),
        }
    }
    if violations.is_empty() { Ok(summary) } else { Err(violations.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_violation_is_detected() {
        let ms = Duration::from_millis;
        let change = |allows, sent, acknowledged: Option<u64>| Change {
            allows,
            sent_at: ms(sent),
            acknowledged_at: acknowledged.map(ms),
        };
        let changes = [
            change(true, 0, Some(10)),
            change(false, 3_000, Some(3_010)),
            change(true, 6_000, None),
            change(false, 9_000, Some(9_010)),
        ];
        let look = |allowed, sent, answered| {
            check(
                &changes,
                &[ReadAttempt { allowed, sent_at: ms(sent), answered_at: ms(answered) }],
                ms(1_000),
            )
        };
        let let_in = Ok(Summary { let_in: 1, shut_out: 0 });
        let shut_out = Ok(Summary { let_in: 0, shut_out: 1 });
        assert_eq!(look(true, 1_500, 1_510), let_in);
        assert_eq!(look(true, 4_000, 4_005), Ok(Summary::default()), "within the bound");
        assert!(look(true, 4_011, 4_020).unwrap_err().contains("allowed at 4.011s, 1.001s after"));
        assert_eq!(look(false, 4_011, 4_020), shut_out);
        assert!(look(false, 1_500, 1_510).unwrap_err().contains("denied"));
        assert_eq!(look(false, 1_500, 3_001), Ok(Summary::default()), "the next change was in flight");
        assert_eq!(look(true, 7_000, 7_010), Ok(Summary::default()), "the outcome of the grant is unknown");
        assert!(look(true, 11_000, 11_010).is_err(), "but not after the next change");
    }
}
