//! One run of one node, whose tasks are running, paused or killed.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

/// One run of one node. Clones share it.
#[derive(Clone)]
pub struct SimulatedNode(Arc<Mutex<State>>);

struct State {
    condition: Condition,
    /// Tasks to be woken when the pause ends.
    waiting: Vec<Waker>,
    seed: u64,
    steps: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Running,
    Paused,
    Gone,
}

thread_local! {
    static CURRENT: RefCell<Option<SimulatedNode>> = const { RefCell::new(None) };
}

impl SimulatedNode {
    /// Creates a node that has just been started. Its random choices are drawn from `seed`.
    pub fn new(seed: u64) -> SimulatedNode {
        SimulatedNode(Arc::new(Mutex::new(State {
            condition: Condition::Running,
            waiting: Vec::new(),
            seed,
            steps: 0,
        })))
    }

    /// Pauses the node: none of its tasks is polled until [`SimulatedNode::resume`]. The clock continues.
    pub fn pause(&self) {
        let mut state = self.0.lock();
        if state.condition == Condition::Running {
            state.condition = Condition::Paused;
        }
    }

    /// Ends a pause.
    pub fn resume(&self) {
        let waiting = {
            let mut state = self.0.lock();
            if state.condition == Condition::Paused {
                state.condition = Condition::Running;
            }
            std::mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Kills the node: none of its tasks is ever polled again.
    pub fn kill(&self) {
        let waiting = {
            let mut state = self.0.lock();
            state.condition = Condition::Gone;
            std::mem::take(&mut state.waiting)
        };
        // Wakes the tasks that wait in `runs`. The node's own tasks see that it was killed and do nothing.
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Returns true if the node was killed.
    pub fn is_gone(&self) -> bool {
        self.0.lock().condition == Condition::Gone
    }

    /// Returns the number of times that the node's tasks were polled since the last call.
    pub fn take_steps(&self) -> u64 {
        std::mem::take(&mut self.0.lock().steps)
    }

    /// Waits until the node is not paused. Returns false if it was killed.
    pub async fn runs(&self) -> bool {
        std::future::poll_fn(|cx| {
            let mut state = self.0.lock();
            match state.condition {
                Condition::Running => Poll::Ready(true),
                Condition::Gone => Poll::Ready(false),
                Condition::Paused => {
                    state.waiting.push(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Runs a function as a part of the node.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        let _inside = MemberGuard::enter(self);
        work()
    }

    /// Makes a task belong to the node. The task never completes if the node is killed first.
    pub fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        MemberTask { member: self.clone(), work: Box::pin(work) }
    }

    pub(crate) fn current() -> Option<SimulatedNode> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Draws the next random number (SplitMix64).
    pub(crate) fn draw(&self) -> u64 {
        let mut state = self.0.lock();
        state.seed = state.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state.seed ^ (state.seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// Makes a simulated node the current one until dropped.
struct MemberGuard(Option<SimulatedNode>);

impl MemberGuard {
    fn enter(member: &SimulatedNode) -> MemberGuard {
        MemberGuard(CURRENT.replace(Some(member.clone())))
    }
}

impl Drop for MemberGuard {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

struct MemberTask<F> {
    member: SimulatedNode,
    work: Pin<Box<F>>,
}

impl<F: Future> Future for MemberTask<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        {
            let mut state = self.member.0.lock();
            match state.condition {
                Condition::Running => state.steps += 1,
                Condition::Gone => return Poll::Pending,
                Condition::Paused => {
                    state.waiting.push(cx.waker().clone());
                    return Poll::Pending;
                }
            }
        }
        let this = &mut *self;
        let _inside = MemberGuard::enter(&this.member);
        this.work.as_mut().poll(cx)
    }
}
