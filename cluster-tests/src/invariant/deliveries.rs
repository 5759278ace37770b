//! A subscriber receives every value that it is guaranteed, with first deliveries in stored order, and no value that is
//! not stored or was already outdated when it subscribed.

use std::collections::{HashMap, HashSet};
use std::time::Instant;

use crate::oracle::{Answer, Write};

/// The values of one container that one subscription has delivered.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// Values that were overwritten before this time must not be delivered.
    pub stale_before: Instant,
    /// Values that were sent after this time must be delivered, if they are stored.
    pub confirmed_at: Instant,
    /// False if the subscription has ended with its connection; the guarantee then ends with the last delivered value.
    pub is_open: bool,
    /// True if the protocol guarantees that no value is delivered twice.
    pub is_exactly_once: bool,
    /// The values in the order of their arrival.
    pub received: Vec<String>,
}

/// Result of a check without violations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Number of guaranteed values that have arrived.
    pub delivered: usize,
    /// The newest guaranteed values, which have not arrived but still may.
    pub outstanding: Vec<String>,
}

/// Compares a subscription with the history of the container's only writer, and with the stored values in order.
///
/// # Errors
/// A description of every violation, one per line.
pub fn check(history: &[Write], stored: &[String], subscription: &Subscription) -> Result<Summary, String> {
    let Subscription { stale_before, confirmed_at, is_open, is_exactly_once, received } = subscription;
    let writes: HashMap<&String, &Write> = history.iter().map(|write| (&write.content, write)).collect();
    let stored_counts = counts(stored);
    let received_counts = counts(received);
    let stored = first_occurrences(stored);
    let received = first_occurrences(received);
    let was_acknowledged = |value: &String| {
        writes
            .get(value)
            .is_some_and(|write| write.answer == Answer::Acknowledged && write.answered_at < *stale_before)
    };
    let outdated = &stored[..stored.iter().rposition(was_acknowledged).unwrap_or(0)];

    let mut violations = Vec::new();
    for value in &received {
        match stored_counts.get(value) {
            None => violations.push(format!("{value} was delivered but is not stored")),
            Some(_) if outdated.contains(value) => {
                violations.push(format!("{value} was delivered but is stale"))
            }
            Some(count) if *is_exactly_once && received_counts[value] > *count => {
                violations.push(format!("{value} was delivered {} times", received_counts[value]));
            }
            Some(_) => {}
        }
    }

    let is_promised = |value: &&String| writes.get(*value).is_some_and(|write| write.sent_at > *confirmed_at);
    let has_arrived = |value: &&String| received_counts.contains_key(*value);
    let promised: Vec<&String> = stored.iter().filter(is_promised).collect();
    let (due, later) = promised.split_at(promised.iter().rposition(has_arrived).map_or(0, |last| last + 1));
    let (expected, skipped): (Vec<&String>, Vec<&String>) = due.iter().copied().partition(has_arrived);
    violations.extend(skipped.iter().map(|value| format!("{value} was skipped")));
    let arrived = received.iter().filter(is_promised).filter(|value| stored_counts.contains_key(value));
    if let Some((early, late)) = arrived.zip(expected).find(|(arrived, expected)| arrived != expected) {
        violations.push(format!("{early} was delivered before {late}"));
    }
    if !violations.is_empty() {
        return Err(violations.join("\n"));
    }
    let outstanding = later.iter().filter(|_| *is_open).map(|value| (*value).clone()).collect();
    Ok(Summary { delivered: due.len(), outstanding })
}

/// Returns the values without duplicates.
pub fn first_occurrences(values: &[String]) -> Vec<String> {
    let mut seen = HashSet::new();
    values.iter().filter(|value| seen.insert(*value)).cloned().collect()
}

fn counts(values: &[String]) -> HashMap<&String, usize> {
    let mut counts = HashMap::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Checks a subscription that was confirmed after `a` and `b` were written, and before `c`, `d` and `e`.
    fn check_text(stored: &str, received: &str, adjust: fn(&mut Subscription)) -> Result<String, String> {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let start = Instant::now();
        let at = |ms: u64| start + Duration::from_millis(ms);
        let write = |(sequence, content)| Write {
            sequence,
            content,
            sent_at: at(10 * sequence),
            answered_at: at(10 * sequence + 1),
            answer: Answer::Acknowledged,
        };
        let history: Vec<Write> = (0..).zip(words("a b c d e")).map(write).collect();
        let mut subscription = Subscription {
            stale_before: at(15),
            confirmed_at: at(15),
            is_open: true,
            is_exactly_once: false,
            received: words(received),
        };
        adjust(&mut subscription);
        check(&history, &words(stored), &subscription).map(|summary| summary.outstanding.join(" "))
    }

    #[test]
    fn each_violation_is_detected() {
        let violation = |received| check_text("a b c d e", received, |_| {}).unwrap_err();
        assert_eq!(violation("c e"), "d was skipped");
        assert_eq!(violation("d e"), "c was skipped");
        assert_eq!(violation("c e d"), "e was delivered before d");
        assert_eq!(violation("a c d e"), "a was delivered but is stale");
        assert_eq!(violation("c d z e"), "z was delivered but is not stored");
        let twice = check_text("a b c d e", "c d d e", |subscription| subscription.is_exactly_once = true);
        assert_eq!(twice, Err("d was delivered 2 times".to_owned()));
    }

    #[test]
    fn undelivered_values_are_outstanding_unless_the_subscription_is_closed() {
        assert_eq!(check_text("a b c d e", "b c", |_| {}), Ok("d e".to_owned()));
        assert_eq!(
            check_text("a b c d e", "b c", |subscription| subscription.is_open = false),
            Ok(String::new())
        );
    }

    #[test]
    fn duplicates_and_the_current_value_are_allowed() {
        assert_eq!(check_text("a b c d e", "b c d c d e", |_| {}), Ok(String::new()));
        let stored_twice =
            check_text("a b c d c e", "c d c e", |subscription| subscription.is_exactly_once = true);
        assert_eq!(stored_twice, Ok(String::new()));
    }
}
