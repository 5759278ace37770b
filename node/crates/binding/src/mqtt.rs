//! An MQTT connection without I/O, and the rules for topics.
//!
//! [`Connection`] is an adapter over the packet layer of `banyan-mqtt`. It consumes bytes, returns the client's requests as
//! [`Event`]s, and encodes the responses. The caller reads and writes the socket, stores messages and supplies the time.

mod connection;
mod login;
mod message;
mod topics;
pub mod value;
mod window;

pub use banyan_mqtt::protocol::{
    Client, Closing, Fault, Limits, LoginRefusal, MessageRefusal, QoS, RefusalCause, RetainedWanted,
    SESSION_EXPIRY_MAX, Subscription, SubscriptionAnswer, TopicRulesError,
};
pub use connection::{Connection, End, Event};
pub use login::{Acceptance, Login, Will, log_in};
pub use message::{Delivery, Message, Receipt};
pub use topics::{Place, TopicFilter, TopicRule, TopicRules};
