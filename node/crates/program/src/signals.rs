//! Shutdown signals: SIGTERM from service managers, and SIGINT from Ctrl-C.

use std::io;
use tokio::signal::unix::{SignalKind, signal};

/// Installs handlers for both signals, and returns a future that resolves when one arrives. Call this function within a
/// runtime and before binding any port, because the default handler would kill the process.
///
/// # Errors
/// The handlers cannot be installed.
pub fn stop() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::{Signal, getpid, kill_process};

    #[tokio::test]
    async fn a_signal_that_arrives_before_the_wait_is_not_lost() {
        for sent in [Signal::TERM, Signal::INT] {
            let stopped = stop().unwrap();
            kill_process(getpid(), sent).unwrap();
            stopped.await;
        }
    }
}
