//! Checks whether this edge can send requests to a contact.

use banyan_http::Client;
use banyan_model::Scl;

/// Checks which contacts this edge can call.
#[derive(Clone)]
pub struct Contacts {
    /// The client that decides which addresses are allowed.
    pub client: Client,
    /// The names of this SCL.
    pub scl: Scl,
}

impl Contacts {
    /// Returns the reason why a contact can never be called; `None` if it may be called, or is inside this SCL.
    pub(crate) fn refuse(&self, contact: &str) -> Option<&'static str> {
        match self.scl.local_path(contact) {
            Some(_) => None,
            None => self.client.never_calls(contact),
        }
    }
}
