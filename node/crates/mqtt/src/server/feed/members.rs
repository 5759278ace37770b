//! The members of shared subscriptions at this edge, and their pauses for lack of memory (docs/decisions/0118).
//!
//! A paused member discards its messages without acknowledging them, so the leaders keep them and soon stop sending. It
//! resumes by leaving its group and joining it again, which makes the leaders resend those messages in order.

use crate::server::{inbox::Inbox, message::Delivery};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a paused member waits for the acknowledgements of its earlier messages, which would otherwise be sent twice.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Members by their numbers. A member gets a higher number when it resumes, so the paused ones take turns.
#[derive(Default)]
pub(super) struct Members {
    members: HashMap<u64, Member>,
    pauses: BTreeMap<u64, Pause>,
}

struct Member {
    /// The number of the filter, and the serial number of the connection.
    subscriber: (u64, u64),
    inbox: Arc<Inbox>,
    unacknowledged: usize,
}

struct Pause {
    /// The size of the first discarded message.
    bytes: usize,
    deadline: Instant,
}

impl Members {
    pub(super) fn add(&mut self, number: u64, subscriber: (u64, u64), inbox: Arc<Inbox>) {
        self.members.insert(number, Member { subscriber, inbox, unacknowledged: 0 });
    }

    pub(super) fn remove(&mut self, number: u64) {
        self.members.remove(&number);
        self.pauses.remove(&number);
    }

    pub(super) fn subscriber(&self, number: u64) -> Option<(u64, u64)> {
        self.members.get(&number).map(|member| member.subscriber)
    }

    /// Queues a message, or pauses the member.
    pub(super) fn deliver(&mut self, number: u64, delivery: Delivery) {
        let member = self.members.get_mut(&number).filter(|_| !self.pauses.contains_key(&number));
        let Some(member) = member else { return };
        let bytes = delivery.message.bytes();
        if member.inbox.deliver_shared(delivery) {
            member.unacknowledged += 1;
        } else {
            self.pauses.insert(number, Pause { bytes, deadline: Instant::now() + ACKNOWLEDGEMENT_TIMEOUT });
        }
    }

    pub(super) fn acknowledge(&mut self, number: u64) {
        if let Some(member) = self.members.get_mut(&number) {
            member.unacknowledged = member.unacknowledged.saturating_sub(1);
        }
        if let Some(pause) = self.pauses.get_mut(&number) {
            pause.deadline = Instant::now() + ACKNOWLEDGEMENT_TIMEOUT;
        }
    }

    pub(super) fn has_paused(&self) -> bool {
        !self.pauses.is_empty()
    }

    /// Returns the subscribers of as many paused members as there is memory for.
    pub(super) fn resumable(&self, now: Instant) -> Vec<(u64, u64)> {
        let mut shares = Vec::new();
        let mut subscribers = Vec::new();
        for (number, pause) in &self.pauses {
            let Member { subscriber, inbox, unacknowledged } = &self.members[number];
            if (*unacknowledged == 0 || (now >= pause.deadline && !inbox.has_shared()))
                && let Some(share) = inbox.memory.reserve_incoming(pause.bytes)
            {
                shares.push(share);
                subscribers.push(*subscriber);
            }
        }
        subscribers
    }
}
