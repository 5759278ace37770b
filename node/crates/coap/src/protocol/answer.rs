//! The response of a service, before it is split into blocks.

use super::Message;

/// A response of any length.
pub struct Answer {
    /// Its code, options and payload.
    pub message: Message,
    /// Called once the response is on its way, or acknowledged if it was a separate one.
    pub on_sent: Option<Box<dyn FnOnce() + Send>>,
}

impl From<Message> for Answer {
    fn from(message: Message) -> Answer {
        Answer { message, on_sent: None }
    }
}
