//! The linearizability search, over a list of calls and returns sorted by time. An operation is removed from the list
//! when it is placed in the order, and restored on backtracking.

use std::collections::HashSet;

use super::Span;

/// Result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchResult {
    Order,
    None,
    GaveUp,
}

/// An examined partial order: the operations in it, and the value after them.
type ExaminedOrder = (usize, Vec<u64>, u32);

/// An operation that has been placed in the order.
struct OrderedOperation {
    span: usize,
    value_before: u32,
    /// True if it was chosen without an alternative, so that there is nothing else to try in its place.
    forced: bool,
}

/// Searches for an order; also returns the number of steps. The spans are in the order of sending.
pub(super) fn order(spans: &[Span], steps_max: u64) -> (SearchResult, u64) {
    let mut events = Events::new(spans);
    let mut operations = OperationSet::new(spans.len());
    let mut examined_orders: HashSet<ExaminedOrder> = HashSet::new();
    let mut placed: Vec<OrderedOperation> = Vec::new();
    let mut value = 0;
    let mut steps = 0;
    let mut at = events.first();
    let mut fresh = true;
    loop {
        if fresh {
            // First choose all reads of the current value.
            let mut cursor = at;
            while let Some(span) = events.call(cursor) {
                let before = events.previous(cursor);
                if !spans[span].write && spans[span].value == value {
                    steps += 1;
                    events.remove(span);
                    operations.insert(span);
                    placed.push(OrderedOperation { span, value_before: value, forced: true });
                    cursor = before;
                }
                cursor = events.next(cursor);
            }
            at = events.first();
            fresh = false;
            if placed.len() == spans.len() {
                return (SearchResult::Order, steps);
            }
        }
        if steps >= steps_max {
            return (SearchResult::GaveUp, steps);
        }
        if let Some(span) = events.call(at) {
            if spans[span].write {
                steps += 1;
                operations.insert(span);
                if examined_orders.insert(operations.key(spans[span].value)) {
                    placed.push(OrderedOperation { span, value_before: value, forced: false });
                    value = spans[span].value;
                    events.remove(span);
                    at = events.first();
                    fresh = true;
                    continue;
                }
                operations.remove(span);
            }
            at = events.next(at);
            continue;
        }
        // An operation that is not placed yet must have taken effect by now, so backtrack.
        loop {
            let Some(last) = placed.pop() else { return (SearchResult::None, steps) };
            events.restore(last.span);
            operations.remove(last.span);
            value = last.value_before;
            if !last.forced {
                at = events.next(events.call_of(last.span));
                break;
            }
        }
    }
}

/// Calls and returns by time, in a circular doubly linked list with sentinel 0.
struct Events {
    next: Vec<usize>,
    previous: Vec<usize>,
    /// For each event, the operation that it starts, if any.
    begins: Vec<Option<usize>>,
    /// For each operation its call and its return.
    of: Vec<(usize, usize)>,
}

impl Events {
    fn new(spans: &[Span]) -> Events {
        // Simultaneous calls precede returns: operations that touch count as overlapping.
        let mut moments: Vec<_> = (0..spans.len())
            .flat_map(|span| [(spans[span].sent_at, false, span), (spans[span].ends, true, span)])
            .collect();
        moments.sort_unstable();
        let count = moments.len() + 1;
        let mut of = vec![(0, 0); spans.len()];
        let mut begins = vec![None; count];
        for (index, &(_, ends, span)) in moments.iter().enumerate() {
            if ends {
                of[span].1 = index + 1;
            } else {
                of[span].0 = index + 1;
                begins[index + 1] = Some(span);
            }
        }
        let next = (0..count).map(|event| (event + 1) % count).collect();
        let previous = (0..count).map(|event| (event + count - 1) % count).collect();
        Events { next, previous, begins, of }
    }

    fn first(&self) -> usize {
        self.next[0]
    }

    fn next(&self, event: usize) -> usize {
        self.next[event]
    }

    fn previous(&self, event: usize) -> usize {
        self.previous[event]
    }

    /// Returns the operation that starts at this event; `None` for a return and for the sentinel.
    fn call(&self, event: usize) -> Option<usize> {
        self.begins[event]
    }

    fn call_of(&self, span: usize) -> usize {
        self.of[span].0
    }

    /// Unlinks both events of an operation. The events keep their own links, so that they can be restored.
    fn remove(&mut self, span: usize) {
        let (call, end) = self.of[span];
        for event in [call, end] {
            let previous = self.previous[event];
            let next = self.next[event];
            self.next[previous] = next;
            self.previous[next] = previous;
        }
    }

    /// Undoes `Events::remove`; must be called in reverse order of the removals.
    fn restore(&mut self, span: usize) {
        let (call, end) = self.of[span];
        for event in [end, call] {
            let previous = self.previous[event];
            let next = self.next[event];
            self.next[previous] = event;
            self.previous[next] = event;
        }
    }
}

/// The set of placed operations, as a bit set.
struct OperationSet {
    words: Vec<u64>,
}

impl OperationSet {
    fn new(count: usize) -> OperationSet {
        OperationSet { words: vec![0; count.div_ceil(64)] }
    }

    fn insert(&mut self, span: usize) {
        self.words[span / 64] |= 1 << (span % 64);
    }

    fn remove(&mut self, span: usize) {
        self.words[span / 64] &= !(1 << (span % 64));
    }

    /// Returns the key of this set, without the leading full words and the trailing empty words. Nearly all operations
    /// before some point in time are placed, so the key needs only a few words however long the history is.
    fn key(&self, value: u32) -> ExaminedOrder {
        let full = self.words.iter().take_while(|&&word| word == u64::MAX).count();
        let used = self.words.iter().rposition(|&word| word != 0).map_or(0, |last| last + 1);
        (full, self.words[full..used.max(full)].to_vec(), value)
    }
}
