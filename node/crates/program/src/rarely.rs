//! Keeps the rare branches of a request from slowing down the common one.

use std::pin::Pin;

/// Creates a future on the heap. With `Box::pin` alone, the caller's stack frame would need room for the future, and every
/// poll would touch each page of that frame, even if the branch is not taken.
#[inline(never)]
pub fn rarely<F: Future>(create: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::pin(create())
}
