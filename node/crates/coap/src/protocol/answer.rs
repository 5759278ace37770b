//! The response of a service, before it is split into blocks.

use super::Message;

/// A response of any length.
pub struct Answer {
    /// The code, options and payload.
    pub message: Message,
    /// Called once the response has been sent or, for a separate response, acknowledged.
    pub on_sent: Option<Box<dyn FnOnce() + Send>>,
}

impl From<Message> for Answer {
    fn from(message: Message) -> Answer {
        Answer { message, on_sent: None }
    }
}
