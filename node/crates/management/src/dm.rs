//! The server side of OMA DM 1.2 and 1.3.
//!
//! In reading order: `element` is the message model, with `wbxml` as its second encoding; `login` implements mutual
//! authentication; `message` parses what a device sends; `session` responds to it; `work` sends the applications'
//! commands; `edits` changes the device's nodes; and `notification` wakes a device.
//!
//! ```text
//! device: credentials, DevInfo, alerts -> server: status, its own credentials, commands
//! device: statuses, results            -> server: more commands, or only a status, which ends the session
//! ```

mod edits;
mod element;
mod login;
mod message;
mod notification;
mod session;
#[cfg(test)]
mod tests;
mod wbxml;
mod work;

pub use login::{Account, Scheme, secret};
pub use message::{Item, ReadError, Request, shown};
pub use notification::notification;
pub use session::{Alert, Answer, Command, CommandId, Operation, Reply, Report, Session, UnsentReason};
pub use work::{NextStep, Work};
