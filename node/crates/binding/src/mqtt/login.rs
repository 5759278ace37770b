//! The CONNECT of a client, and its authentication.

use super::{Client, LoginRefusal, Message};
use banyan_http::identity::{Identity, Secret};
use banyan_model::Scl;
use banyan_mqtt::protocol::{Connect, authenticate};
use banyan_net::Peer;
use std::{num::NonZeroU16, time::Duration};

/// The contents of a client's CONNECT.
#[derive(Clone, Debug)]
pub struct Login {
    /// Empty if the server is to assign the id.
    pub client_id: String,
    /// The user name, if there is one.
    pub user: Option<String>,
    /// The password, if there is one.
    pub password: Option<Secret>,
    /// True if the client wants a new session.
    pub is_clean: bool,
    /// How long the session persists without a connection. With zero, it ends with the connection.
    pub session_expiry: Duration,
    /// `None` disables the keep-alive timeout.
    pub keep_alive: Option<Duration>,
    /// The client's Receive Maximum: the number of unacknowledged messages that it accepts.
    pub in_flight_max: Option<NonZeroU16>,
    /// The message to publish if the connection is lost.
    pub will: Option<Will>,
}

impl Login {
    /// Returns `None` if the password is not valid UTF-8.
    pub(super) fn new(connect: Connect) -> Option<Login> {
        let password = connect.password.map(|bytes| String::from_utf8(bytes.into())).transpose().ok()?;
        // The will is published when the session expires, at the latest.
        let will = connect.will.map(|will| Will {
            message: Message::new(will.message),
            delay: will.delay.min(connect.session_expiry),
        });
        Some(Login {
            client_id: connect.client_id,
            user: connect.user,
            password: password.map(Secret),
            is_clean: connect.is_clean,
            session_expiry: connect.session_expiry,
            keep_alive: connect.keep_alive,
            in_flight_max: connect.receive_max,
            will,
        })
    }
}

/// A message that is published if the client's connection is lost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Will {
    /// The message.
    pub message: Message,
    /// The will delay, during which the client can reconnect to cancel the will.
    pub delay: Duration,
}

/// The response to an accepted CONNECT.
#[derive(Clone, Copy, Debug, Default)]
pub struct Acceptance<'a> {
    /// The assigned client id, if the client sent none.
    pub client_id: Option<&'a str>,
    /// True if all subscriptions of the previous connection were restored. The client then does not resubscribe.
    pub is_session_present: bool,
    /// The session expiry interval.
    pub session_expiry: Duration,
}

/// Authenticates the client of a CONNECT. In open mode, `operator` is the SCL as which every client acts.
///
/// # Errors
/// `None` if the cluster does not respond, so the client can be neither accepted nor rejected now.
pub async fn log_in<I: Identity>(
    identity: &I,
    peer: &Peer,
    login: &Login,
    operator: Option<&Scl>,
) -> Result<Client, Option<LoginRefusal>> {
    let password = login.password.as_ref().map(|Secret(password)| password.as_bytes());
    Ok(authenticate(identity, peer, login.user.as_deref(), password, operator).await?.client)
}
