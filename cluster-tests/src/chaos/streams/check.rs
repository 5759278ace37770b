//! Compares the acknowledged messages of one publisher with those that arrived in a container or at a subscription.

use std::collections::{HashMap, HashSet};

use crate::mqtt::QoS;

/// A topic and a payload.
pub(super) type Message = (String, String);

/// A guarantee for the messages of one publisher. Each includes the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Guarantee {
    /// Every message arrives, and no other message does.
    AtLeastOnce,
    /// The first copies arrive in the publisher's order.
    InOrder,
    /// No message arrives twice.
    ExactlyOnce,
}

impl Guarantee {
    pub(super) fn of(qos: QoS) -> Guarantee {
        match qos {
            QoS::AtLeastOnce => Guarantee::InOrder,
            QoS::ExactlyOnce => Guarantee::ExactlyOnce,
        }
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Guarantee::AtLeastOnce => "delivered at least once",
            Guarantee::InOrder => "delivered in order",
            Guarantee::ExactlyOnce => "exactly once and in order",
        }
    }
}

/// Returns a description of every violation, one per line.
pub(super) fn check(sent: &[Message], arrived: &[Message], guarantee: Guarantee) -> Result<(), String> {
    if sent.is_empty() {
        return Err("no message was sent".to_owned());
    }
    let positions: HashMap<&Message, usize> = sent.iter().zip(0..).collect();
    let name = |(topic, payload): &Message| format!("{payload} on {topic}");
    let mut violations = Vec::new();
    let mut seen = HashSet::new();
    let mut newest = 0;
    for message in arrived {
        let Some(&position) = positions.get(message) else {
            violations.push(format!("{} arrived but was never sent", name(message)));
            continue;
        };
        if !seen.insert(message) {
            if guarantee == Guarantee::ExactlyOnce {
                violations.push(format!("{} arrived again", name(message)));
            }
        } else if position < newest && guarantee >= Guarantee::InOrder {
            violations.push(format!("{} arrived after {}", name(message), name(&sent[newest])));
        }
        newest = newest.max(position);
    }
    let missing = sent.iter().filter(|message| !seen.contains(message));
    violations.extend(missing.map(|message| format!("{} is missing", name(message))));
    if violations.is_empty() { Ok(()) } else { Err(violations.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::Guarantee::{AtLeastOnce, ExactlyOnce, InOrder};
    use super::*;

    /// Each word is a topic of one letter, followed by a payload.
    fn messages(text: &str) -> Vec<Message> {
        text.split_whitespace().map(|word| (word[..1].to_owned(), word[1..].to_owned())).collect()
    }

    fn violations(arrived: &str, guarantee: Guarantee) -> String {
        check(&messages("a0 b1 a2 b3"), &messages(arrived), guarantee).err().unwrap_or_default()
    }

    #[test]
    fn every_guarantee_rejects_missing_and_spurious_messages() {
        for guarantee in [AtLeastOnce, InOrder, ExactlyOnce] {
            assert_eq!(violations("a0 b1 a2 b3", guarantee), "");
            assert_eq!(violations("a0 a2 b3", guarantee), "1 on b is missing");
            assert_eq!(violations("a0 b1 a2", guarantee), "3 on b is missing");
            assert_eq!(violations("a0 b1 a2 b3 a3", guarantee), "3 on a arrived but was never sent");
        }
    }

    #[test]
    fn first_copies_must_be_in_order_across_topics() {
        assert_eq!(violations("a0 a2 b1 b3", AtLeastOnce), "");
        assert_eq!(violations("a0 a2 b1 b3", InOrder), "1 on b arrived after 2 on a");
        assert_eq!(violations("b1 a0 a2 b3", ExactlyOnce), "0 on a arrived after 1 on b");
    }

    #[test]
    fn only_exactly_once_rejects_duplicates() {
        assert_eq!(violations("a0 b1 a2 b1 b3", InOrder), "");
        assert_eq!(violations("a0 b1 a2 b1 b3", ExactlyOnce), "1 on b arrived again");
    }

    #[test]
    fn an_empty_stream_does_not_pass() {
        assert_eq!(check(&[], &[], AtLeastOnce), Err("no message was sent".to_owned()));
    }
}
