//! The server side of TR-069 (CWMP 1.0 to 1.4).

mod datagram;
mod message;
mod request;

pub(crate) mod command;
mod session;

pub use crate::{
    common::{Command, CommandEnd, CommandKind, DeviceId, Fault, SendRecord},
    renamed::*,
};
pub use datagram::{connection_request, stun_answer};
pub use message::{Completion, DeviceResponse, Envelope, Event, Inform, Message, Parameter, ReadError};
pub use session::{NAMES_MAX, ObjectReport, Session, SessionPlan, Step, TableReport, UNKNOWN_NAME};
