//! The subscriber is notified of every stored change at least once, and first deliveries are in stored order.

use std::collections::HashSet;

use crate::subscriber::Notification;

/// Compares one subscription's accepted notifications (2xx response), in order of arrival, with the instances stored
/// since the subscription was created, in order. Returns the number of contents that arrived more than once.
///
/// # Errors
/// A description of every violation, one per line.
pub fn check(received: &[Notification], stored: &[String]) -> Result<usize, String> {
    check_contents(&contents(received), stored)
}

/// Returns the contents in the order of their first arrival, which is the stored order if there is no violation. This
/// shows even instances that the container has evicted since.
pub fn order(received: &[Notification]) -> Vec<String> {
    let mut received_set = HashSet::new();
    contents(received).into_iter().filter(|content| received_set.insert(content.clone())).collect()
}

fn contents(received: &[Notification]) -> Vec<String> {
    received
        .iter()
        .filter(|notification| (200..300).contains(&notification.response_status))
        .flat_map(Notification::contents)
        .collect()
}

fn check_contents(received: &[String], stored: &[String]) -> Result<usize, String> {
    let mut received_set = HashSet::new();
    let firsts: Vec<&String> =
        received.iter().filter(|content| received_set.insert(content.as_str())).collect();
    let stored_set: HashSet<&str> = stored.iter().map(String::as_str).collect();
    let mut violations: Vec<String> = stored
        .iter()
        .filter(|content| !received_set.contains(content.as_str()))
        .map(|content| format!("{content} was never notified"))
        .collect();
    let invented = firsts.iter().filter(|content| !stored_set.contains(content.as_str()));
    violations.extend(invented.map(|content| format!("{content} was notified but is not stored")));
    let arrived = firsts.iter().filter(|content| stored_set.contains(content.as_str()));
    let expected = stored.iter().filter(|content| received_set.contains(content.as_str()));
    if let Some((arrived, expected)) =
        arrived.zip(expected).find(|(arrived, expected)| **arrived != *expected)
    {
        violations.push(format!("{arrived} was notified before {expected}"));
    }
    if violations.is_empty() { Ok(received.len() - firsts.len()) } else { Err(violations.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_text(received: &str, stored: &str) -> Result<usize, String> {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        check_contents(&words(received), &words(stored))
    }

    #[test]
    fn each_violation_is_detected() {
        assert_eq!(check_text("a b b c", "a b c"), Ok(1));
        assert_eq!(check_text("a b a c", "a b c"), Ok(1), "a duplicate may arrive late");
        assert_eq!(check_text("a c", "a b c"), Err("b was never notified".to_owned()));
        assert_eq!(check_text("b a", "a b"), Err("b was notified before a".to_owned()));
        assert_eq!(check_text("a z", "a"), Err("z was notified but is not stored".to_owned()));
    }
}
