//! No stale reads: a read sees every write that was acknowledged before the read was sent, and none that was sent after
//! the read ended.

use std::time::Instant;

use crate::oracle::{Answer, Write};

/// A successful read of `latest`.
#[derive(Clone, Debug)]
pub struct Read {
    /// Time of the request.
    pub sent_at: Instant,
    /// Time of the response.
    pub answered_at: Instant,
    /// The returned content.
    pub content: String,
}

/// Checks reads of `latest` of a container with a single writer, whose writes are therefore ordered.
///
/// # Errors
/// A description of every violation, one per line.
pub fn check(history: &[Write], reads: &[Read]) -> Result<(), String> {
    let mut violations = Vec::new();
    for read in reads {
        let Some(index) = history.iter().position(|write| write.content == read.content) else {
            violations.push(format!("a read returned {:?}, which was never written", read.content));
            continue;
        };
        if history[index].sent_at > read.answered_at {
            violations.push(format!("a read returned {} before it was written", read.content));
        }
        let newest = history
            .iter()
            .rposition(|write| write.answer == Answer::Acknowledged && write.answered_at < read.sent_at);
        if let Some(newest) = newest.filter(|&newest| newest > index) {
            // A write without a response may have been applied late, after a newer one.
            if history[index].answer == Answer::Acknowledged {
                violations.push(format!(
                    "a read returned {} although {} was acknowledged {:?} before the read started",
                    read.content,
                    history[newest].content,
                    read.sent_at - history[newest].answered_at
                ));
            }
        }
    }
    if violations.is_empty() { Ok(()) } else { Err(violations.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn each_violation_is_detected() {
        let start = Instant::now();
        let at = |ms: u64| start + Duration::from_millis(ms);
        let write = |content: &str, sent, answered| Write {
            sequence: 0,
            content: content.to_owned(),
            sent_at: at(sent),
            answered_at: at(answered),
            answer: Answer::Acknowledged,
        };
        let history = [write("a", 0, 10), write("b", 10, 20)];
        let read = |content: &str, sent, answered| {
            check(
                &history,
                &[Read { sent_at: at(sent), answered_at: at(answered), content: content.to_owned() }],
            )
        };
        assert_eq!(read("a", 15, 30), Ok(()), "b was in flight");
        assert_eq!(read("b", 15, 30), Ok(()));
        assert!(read("a", 25, 30).unwrap_err().contains("a read returned a although b was acknowledged"));
        assert!(read("b", 2, 5).unwrap_err().contains("before it was written"));
        assert!(read("z", 2, 5).unwrap_err().contains("was never written"));
    }
}
