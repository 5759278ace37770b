//! The traces that run at this edge. Each buffers packets until the operator's next poll, and ends when the polls stop.

use super::{ClientNames, Command, LiveTable, Masking, Selector, tracer::Tracer};
use crate::protocol::Tap;
use banyan_model::Scl;
use banyan_proto::v1;
use parking_lot::Mutex;
use prost::Message;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep_until};

const TRACES_MAX: usize = 8;
/// Size of the packets that wait for a poll. Further ones are only counted.
const BUFFER_BYTES_MAX: usize = 512 << 10;
/// Time without a poll after which a trace ends. A poll of another edge can delay the next one by several seconds.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(in crate::server) struct Traces {
    traces: Mutex<HashMap<u64, Arc<Trace>>>,
    /// Spares a login the lock.
    has_any: AtomicBool,
}

pub(super) struct Trace {
    selector: Selector,
    buffer: Mutex<Buffer>,
}

struct Buffer {
    packets: v1::TracedPackets,
    bytes: usize,
    expires_at: Instant,
}

impl Traces {
    pub(in crate::server) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::SeqCst)
    }

    /// Returns the tap for a client, if a trace selects it.
    pub(in crate::server) fn tap(
        &self,
        client: &ClientNames,
        masking: impl FnOnce() -> Masking,
    ) -> Option<Box<dyn Tap>> {
        if !self.has_any() {
            return None;
        }
        let selecting: Vec<_> = self
            .traces
            .lock()
            .values()
            .filter(|trace| trace.selector.selects(client))
            .map(Arc::downgrade)
            .collect();
        (!selecting.is_empty()).then(|| Box::new(Tracer::new(selecting, client, masking())) as _)
    }

    /// Returns the trace with this ID, and true if it is new.
    fn start(&self, id: u64, selector: Selector) -> Result<(Arc<Trace>, bool), String> {
        let mut traces = self.traces.lock();
        if let Some(trace) = traces.get(&id) {
            return Ok((Arc::clone(trace), false));
        }
        if traces.len() >= TRACES_MAX {
            return Err(format!("{TRACES_MAX} traces are already running; end one of them"));
        }
        let trace = Arc::new(Trace { selector, buffer: Mutex::new(Buffer::new()) });
        traces.insert(id, Arc::clone(&trace));
        self.has_any.store(true, Ordering::SeqCst);
        Ok((trace, true))
    }

    fn end(&self, id: u64) -> Option<Arc<Trace>> {
        let mut traces = self.traces.lock();
        let trace = traces.remove(&id);
        self.has_any.store(!traces.is_empty(), Ordering::SeqCst);
        trace
    }

    async fn end_when_abandoned(&self, id: u64) {
        let expiry = || self.traces.lock().get(&id).map(|trace| trace.buffer.lock().expires_at);
        while let Some(expires_at) = expiry().filter(|at| *at > Instant::now()) {
            sleep_until(expires_at).await;
        }
        self.end(id);
    }
}

impl LiveTable {
    pub(super) async fn poll_trace(
        self: &Arc<Self>,
        poll: v1::TracePoll,
        scl: &Scl,
    ) -> Result<v1::TracedPackets, String> {
        let v1::TracePoll { id, selector, is_last } = poll;
        if is_last {
            let unknown = v1::TracedPackets { is_new: true, ..Default::default() };
            return Ok(self.traces.end(id).map_or(unknown, |trace| trace.take()));
        }
        let (trace, is_new) = self.traces.start(id, Selector::new(selector, scl))?;
        if is_new {
            let table = Arc::clone(self);
            tokio::spawn(async move { table.traces.end_when_abandoned(id).await });
            // A connection that is listed later finds the trace by itself.
            for (_, connection) in self.find(&trace.selector, 0, usize::MAX).await {
                connection.send(Command::Trace);
            }
        }
        Ok(v1::TracedPackets { is_new, ..trace.take() })
    }
}

impl Trace {
    pub(super) fn add(&self, packet: &v1::TracedPacket) {
        let mut buffer = self.buffer.lock();
        if buffer.bytes < BUFFER_BYTES_MAX {
            buffer.bytes += size_of_val(packet) + packet.encoded_len();
            buffer.packets.packets.push(packet.clone());
        } else {
            buffer.packets.dropped += 1;
        }
    }

    fn take(&self) -> v1::TracedPackets {
        std::mem::replace(&mut *self.buffer.lock(), Buffer::new()).packets
    }
}

impl Buffer {
    fn new() -> Buffer {
        Buffer { packets: v1::TracedPackets::default(), bytes: 0, expires_at: Instant::now() + POLL_TIMEOUT }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn everyone() -> Selector {
        Selector { names: v1::ClientSelector::default(), session: None }
    }

    #[test]
    fn the_number_of_traces_and_their_buffers_are_bounded() {
        let traces = Traces::default();
        let started: Vec<_> = (0..20).filter_map(|id| traces.start(id, everyone()).ok()).collect();
        assert_eq!(started.len(), TRACES_MAX);
        let packet = v1::TracedPacket { text: "x".repeat(1_000), ..Default::default() };
        (0..2_000).for_each(|_| started[0].0.add(&packet));
        let taken = started[0].0.take();
        assert!(taken.encoded_len() < BUFFER_BYTES_MAX);
        assert_eq!(taken.packets.len() as u64 + taken.dropped, 2_000);
    }

    #[tokio::test]
    async fn a_trace_that_is_not_polled_ends() {
        let traces = Traces::default();
        traces.start(1, everyone()).unwrap().0.buffer.lock().expires_at =
            Instant::now() + Duration::from_millis(10);
        assert!(traces.has_any());
        traces.end_when_abandoned(1).await;
        assert!(!traces.has_any());
    }
}
