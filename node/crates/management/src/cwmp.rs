//! TR-069 (CWMP 1.0 to 1.4), the side of the management server.

mod datagram;
mod message;
mod request;

mod command;
mod session;

pub use crate::renamed::*;
pub use command::{Command, CommandEnd, CommandKind, SendRecord};
pub use datagram::{connection_request, stun_answer};
pub use message::{
    Completion, DeviceId, DeviceResponse, Envelope, Event, Fault, Inform, Message, Parameter, ReadError,
};
pub use session::{NAMES_MAX, ObjectReport, Session, SessionPlan, Step, TableReport, UNKNOWN_NAME};
