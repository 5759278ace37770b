//! Every acknowledged instance exists exactly once and in its writer's order; no instance exists that was rejected or
//! never sent. A write without a response may exist once, at any position, or not at all.

use std::collections::HashMap;

use crate::oracle::{Answer, Write};

/// Result of a check without violations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Number of acknowledged writes, all of which exist.
    pub acknowledged: usize,
    /// Number of writes without a response that exist.
    pub unknown_there: usize,
    /// Number of writes without a response that do not exist.
    pub unknown_absent: usize,
}

/// Compares the writers' histories with the stored contents in order.
///
/// # Errors
/// A description of every violation, one per line.
pub fn check(histories: &[Vec<Write>], stored: &[String]) -> Result<Summary, String> {
    let mut places: HashMap<&str, Vec<usize>> = HashMap::new();
    for (place, content) in stored.iter().enumerate() {
        places.entry(content).or_default().push(place);
    }
    let mut violations = Vec::new();
    let mut summary = Summary::default();
    for history in histories {
        let mut last_place = None;
        for write in history {
            let positions = places.remove(write.content.as_str()).unwrap_or_default();
            if positions.len() > 1 {
                violations.push(format!("{} is stored {} times", write.content, positions.len()));
            }
            match (&write.answer, positions.first()) {
                (Answer::Acknowledged, None) => violations.push(format!("{} is lost", write.content)),
                (Answer::Acknowledged, Some(&place)) => {
                    summary.acknowledged += 1;
                    if last_place.is_some_and(|last| place < last) {
                        violations.push(format!(
                            "{} is stored before an earlier write of its writer",
                            write.content
                        ));
                    }
                    last_place = Some(place);
                }
                (Answer::Refused(status), Some(_)) => {
                    violations.push(format!("{} was rejected with {status} but is stored", write.content));
                }
                (Answer::Refused(_), None) => {}
                (Answer::Unknown(_), Some(_)) => summary.unknown_there += 1,
                (Answer::Unknown(_), None) => summary.unknown_absent += 1,
            }
        }
    }
    let mut invented: Vec<&str> = places.into_keys().collect();
    invented.sort_unstable();
    violations.extend(invented.iter().map(|content| format!("{content:?} is stored but was never sent")));
    if violations.is_empty() { Ok(summary) } else { Err(violations.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    fn write(content: &str, answer: Answer) -> Write {
        Write {
            sequence: 0,
            content: content.to_owned(),
            sent_at: Instant::now(),
            answered_at: Instant::now(),
            answer,
        }
    }

    /// `writes`: writers separated by `|`, writes by spaces; `a?` had no response, `a!` was rejected.
    fn check_text(writes: &str, stored: &str) -> Result<Summary, String> {
        let histories: Vec<Vec<Write>> = writes
            .split('|')
            .map(|writer| {
                writer
                    .split_whitespace()
                    .map(|word| match (word.strip_suffix('?'), word.strip_suffix('!')) {
                        (Some(name), _) => write(name, Answer::Unknown("no answer".to_owned())),
                        (_, Some(name)) => write(name, Answer::Refused(400)),
                        _ => write(word, Answer::Acknowledged),
                    })
                    .collect()
            })
            .collect();
        let stored: Vec<String> = stored.split_whitespace().map(str::to_owned).collect();
        check(&histories, &stored)
    }

    #[test]
    fn each_violation_is_detected() {
        assert_eq!(
            check_text("a b? c | x y!", "x a c b"),
            Ok(Summary { acknowledged: 3, unknown_there: 1, unknown_absent: 0 })
        );
        assert_eq!(check_text("a b", "a"), Err("b is lost".to_owned()));
        assert_eq!(check_text("a b", "a b a"), Err("a is stored 2 times".to_owned()));
        assert_eq!(check_text("a? b", "a a b"), Err("a is stored 2 times".to_owned()));
        assert_eq!(
            check_text("a b", "b a"),
            Err("b is stored before an earlier write of its writer".to_owned())
        );
        assert_eq!(check_text("a", "a z"), Err("\"z\" is stored but was never sent".to_owned()));
        assert_eq!(check_text("a b!", "a b"), Err("b was rejected with 400 but is stored".to_owned()));
    }
}
