//! Sends signals to a process by its id.

use rustix::process::{self, Pid};

/// A signal used by the tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGKILL: terminates the process immediately.
    Kill,
    /// SIGTERM: requests a graceful shutdown.
    Terminate,
    /// SIGSTOP: freezes the process. Its sockets stay open, but it does not respond.
    Stop,
    /// SIGCONT: resumes a frozen process.
    Continue,
    /// SIGABRT: terminates the process like a failed C assertion, with a core dump if those are enabled.
    Abort,
}

/// Sends a signal to a child process.
///
/// # Errors
/// The process has exited.
pub fn send(pid: u32, signal: Signal) -> std::io::Result<()> {
    let signal = match signal {
        Signal::Kill => process::Signal::KILL,
        Signal::Terminate => process::Signal::TERM,
        Signal::Stop => process::Signal::STOP,
        Signal::Continue => process::Signal::CONT,
        Signal::Abort => process::Signal::ABORT,
    };
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(std::io::ErrorKind::InvalidInput)?;
    Ok(process::kill_process(pid, signal)?)
}
