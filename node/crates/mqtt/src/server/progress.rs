//! Tracks which messages of one source (a watch on one subtree) have reached the client, so that its next connection
//! resumes from there.

use banyan_client::observe::{Arrival, Position};
use banyan_model::{Path, Timestamp};
use std::collections::{HashMap, VecDeque};

/// The position of a message within its container.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct MessagePosition {
    pub(super) time: Timestamp,
    /// Messages can have the same time.
    pub(super) sequence: u64,
}

impl MessagePosition {
    pub(super) fn of(arrival: &Arrival) -> MessagePosition {
        MessagePosition { time: arrival.instance.creation_time, sequence: arrival.instance.sequence }
    }
}

/// The point from which a source resumes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Checkpoint {
    /// The client has received everything that was created before this position.
    pub(super) position: Position,
    /// The client has also received everything up to these messages, by container.
    pub(super) seen: HashMap<Path, MessagePosition>,
    /// The time of the newest message that the client may have received.
    pub(super) sent_until: Option<Timestamp>,
}

pub(super) struct Progress {
    checkpoint: Checkpoint,
    /// Messages that the client has not acknowledged, by their number on the connection.
    under_way: VecDeque<(u64, Path, MessagePosition)>,
    /// The position that the checkpoint advances to next, and the number of messages that the client must have
    /// acknowledged for that.
    next: Option<(u64, Position)>,
    /// The newest position after `next`, in the same form. Positions in between are skipped.
    last: Option<(u64, Position)>,
}

impl Progress {
    pub(super) fn new(checkpoint: Checkpoint) -> Progress {
        Progress { checkpoint, under_way: VecDeque::new(), next: None, last: None }
    }

    /// Records a sent message. `sent` is the number of messages sent to the client, including this one.
    pub(super) fn pass(&mut self, arrival: &Arrival, sent: u64) {
        let place = MessagePosition::of(arrival);
        self.under_way.push_back((sent, arrival.container.clone(), place));
        self.checkpoint.sent_until = self.checkpoint.sent_until.max(Some(place.time));
    }

    /// Records the position of the source after this number of messages.
    pub(super) fn reach(&mut self, position: Position, sent: u64) {
        let slot = if self.next.is_none() { &mut self.next } else { &mut self.last };
        *slot = Some((sent, position));
    }

    /// Records that the client has acknowledged all messages up to this number.
    pub(super) fn settle(&mut self, settled: u64) {
        while let Some((_, container, place)) = self.under_way.pop_front_if(|(number, ..)| *number <= settled)
        {
            self.checkpoint.seen.insert(container, place);
        }
        while let Some((_, position)) = self.next.take_if(|(number, _)| *number <= settled) {
            self.checkpoint.seen.retain(|container, place| time_of(&position, container) <= Some(place.time));
            self.checkpoint.position = position;
            self.next = self.last.take();
        }
    }

    pub(super) fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }
}

/// Returns the time up to which a position covers a container.
pub(super) fn time_of(position: &Position, container: &Path) -> Option<Timestamp> {
    let slot = container.slot();
    position.times().find(|(last, _)| slot <= *last).map(|(_, time)| time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::{Content, readings::MeasuredInstance, value::ContentForm};

    fn arrival(container: &str, time: i64) -> Arrival {
        Arrival {
            container: Path::scl_base().child(container),
            instance: MeasuredInstance {
                id: String::new(),
                sequence: 1,
                creation_time: Timestamp(time),
                span: None,
                content: Content { content_type: None, bytes: "1".into(), form: ContentForm::Text },
            },
            is_retained: false,
            is_past: false,
        }
    }

    #[test]
    fn messages_with_the_same_time_are_distinguished() {
        let [mut first, mut second] = [arrival("a", 10), arrival("a", 10)];
        (first.instance.sequence, second.instance.sequence) = (1, 2);
        let mut progress = Progress::new(Checkpoint::default());
        progress.pass(&first, 1);
        progress.settle(1);
        let seen = progress.checkpoint.seen[&first.container];
        assert!(MessagePosition::of(&first) <= seen && MessagePosition::of(&second) > seen);
    }

    #[test]
    fn a_session_resumes_after_the_last_acknowledged_message() {
        let at = |time| Position::at(Timestamp(time));
        let mut progress = Progress::new(Checkpoint { position: at(5), ..Checkpoint::default() });
        progress.pass(&arrival("a", 10), 1);
        progress.reach(at(10), 1);
        progress.pass(&arrival("b", 11), 2);
        progress.reach(at(11), 2);
        progress.settle(0);
        assert_eq!((&progress.checkpoint.position, progress.checkpoint.seen.len()), (&at(5), 0));
        assert_eq!(progress.checkpoint.sent_until, Some(Timestamp(11)));
        progress.settle(1);
        assert_eq!((&progress.checkpoint.position, progress.checkpoint.seen.len()), (&at(10), 1));
        progress.pass(&arrival("a", 12), 3);
        progress.reach(at(12), 3);
        progress.settle(3);
        let seen = [(Path::scl_base().child("a"), MessagePosition { time: Timestamp(12), sequence: 1 })];
        assert_eq!((&progress.checkpoint.position, &progress.checkpoint.seen), (&at(12), &seen.into()));
        // Nothing new for this client.
        progress.reach(at(20), 3);
        progress.settle(3);
        assert_eq!((&progress.checkpoint.position, progress.checkpoint.seen.len()), (&at(20), 0));
    }
}
