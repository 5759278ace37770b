//! Decides whether this node may change data or act on it, according to the cluster's mode (docs/decisions/0134).
//!
//! Every proposal of a shard or of the key group needs a [`WritePermit`], and every leader task with outside effects runs under
//! [`WriteGate::run_while_open`].
//!
//! Invariant: once the gate is closed and has no permits, this node acknowledges no write.

use crate::directory::View;
use banyan_client::internal::read_only_reason;
use banyan_proto::v1::ClusterMode;
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::sync::watch;

type Views = watch::Receiver<Option<Arc<View>>>;

/// A client of a read-only cluster waits this long, which also keeps edges from retrying by themselves.
const READ_ONLY_RETRY_AFTER: Duration = Duration::from_secs(5);
const UNCHECKED_RETRY_AFTER: Duration = Duration::from_millis(100);
/// Why a node that has just started is not ready.
pub(crate) const UNCHECKED: &str = "checking whether another cluster has replaced this one";

/// The gate of a node. It is open until it has the metadata.
#[derive(Default)]
pub(crate) struct WriteGate {
    views: OnceLock<Views>,
    fence: watch::Sender<Fence>,
    permits: AtomicUsize,
}

/// What this node itself has found in the archive. It takes effect even if the metadata group has no quorum.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum Fence {
    #[default]
    Absent,
    Unchecked,
    Found,
}

/// The kind of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteKind {
    Ordinary,
    /// A block, a revocation or a change to a campaign, which an operator repeats before a restored cluster is promoted.
    Correction,
}

/// Held from the decision on a write until its outcome is known.
pub(crate) struct WritePermit(Arc<WriteGate>);

/// The rejection of a write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Closed {
    pub(crate) why: &'static str,
    pub(crate) retry_after: Duration,
}

impl WriteGate {
    pub(crate) fn follow(&self, views: Views) {
        self.views.get_or_init(|| views);
    }

    pub(crate) fn fence(&self) -> Fence {
        *self.fence.borrow()
    }

    /// Records the result of a check. A fence that was found stays.
    pub(crate) fn set_fence(&self, fence: Fence) {
        self.fence
            .send_if_modified(|known| *known != Fence::Found && std::mem::replace(known, fence) != fence);
    }

    pub(crate) fn mode(&self) -> ClusterMode {
        if self.fence() == Fence::Found {
            return ClusterMode::Fenced;
        }
        let mode = |views: &Views| views.borrow().as_ref().map(|view| view.state.mode());
        self.views.get().and_then(mode).unwrap_or_default()
    }

    pub(crate) fn is_read_only(&self) -> bool {
        read_only_reason(self.mode()).is_some()
    }

    pub(crate) fn admit(self: &Arc<Self>, kind: WriteKind) -> Result<WritePermit, Closed> {
        // Counted before the check, so that whoever sees a closed gate and no permits has missed no write.
        self.permits.fetch_add(1, Ordering::SeqCst);
        let permit = WritePermit(self.clone());
        self.check(kind).map(|()| permit)
    }

    pub(crate) fn has_permits(&self) -> bool {
        self.permits.load(Ordering::SeqCst) > 0
    }

    fn check(&self, kind: WriteKind) -> Result<(), Closed> {
        if self.fence() == Fence::Unchecked {
            return Err(Closed { why: UNCHECKED, retry_after: UNCHECKED_RETRY_AFTER });
        }
        match self.mode() {
            ClusterMode::Restored if kind == WriteKind::Correction => Ok(()),
            mode => read_only_reason(mode)
                .map_or(Ok(()), |why| Err(Closed { why, retry_after: READ_ONLY_RETRY_AFTER })),
        }
    }

    /// Waits until ordinary writes are accepted.
    pub(crate) async fn opened(&self) {
        self.wait_until(true).await;
    }

    async fn wait_until(&self, is_open: bool) {
        let mut views = self.views.get().cloned();
        let mut fence = self.fence.subscribe();
        while self.check(WriteKind::Ordinary).is_ok() != is_open {
            let next_view = async { views.as_mut()?.changed().await.ok() };
            tokio::select! {
                Some(()) = next_view => {}
                _ = fence.changed() => {}
            }
        }
    }

    /// Starts `work` whenever the gate opens, until `stopping` becomes true. The work must end when its own signal does.
    pub(crate) async fn run_while_open<F: Future<Output = ()>>(
        &self,
        mut stopping: watch::Receiver<bool>,
        mut work: impl FnMut(watch::Receiver<bool>) -> F,
    ) {
        loop {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => return,
                () = self.opened() => {}
            }
            let (end, ending) = watch::channel(false);
            let closing = async {
                tokio::select! {
                    _ = stopping.wait_for(|stopping| *stopping) => {}
                    () = self.wait_until(false) => {}
                }
                end.send_replace(true);
            };
            tokio::join!(work(ending), closing);
        }
    }
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        self.0.permits.fetch_sub(1, Ordering::SeqCst);
    }
}
