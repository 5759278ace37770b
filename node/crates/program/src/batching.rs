//! Lets a batch grow without waiting for a timer.

const YIELDS_MAX: usize = 4;

/// Lets other tasks run for as long as they add to a queue, but only a few times. An idle process continues immediately,
/// and a busy one sends fewer and larger frames.
pub async fn while_growing(length: impl Fn() -> usize) {
    for _ in 0..YIELDS_MAX {
        let before = length();
        tokio::task::yield_now().await;
        if length() == before {
            return;
        }
    }
}
