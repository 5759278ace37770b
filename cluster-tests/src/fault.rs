//! Signals to a process, by its id.

use rustix::process::{self, Pid};

/// A signal used by the tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Ends the process at once.
    Kill,
    /// Asks the process to stop in order.
    Terminate,
    /// Freezes the process: its sockets stay open, and it does not respond.
    Stop,
    /// Lets a frozen process continue.
    Continue,
    /// Ends the process like a failed assertion in C, with a core dump if that is enabled.
    Abort,
}

/// Sends a signal to a process that this program started.
///
/// # Errors
/// The process is gone.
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
