//! MQTT 3.1.1 clients: those of the testkit, and a client whose state outlasts its connections.

mod session;

pub use banyan_testkit::mqtt::clients::{Connection, Login, Message, Peer, Publisher, QoS, ServerPacket};
pub use session::{Delivery, Session, Will};
