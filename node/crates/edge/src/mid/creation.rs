//! Creates a root key by bootstrap, or a service connection. A channel can do so only once (docs/standard/security.md
//! 3.1 and 4).

use super::Sessions;
use banyan_client::{Client, RequestError};
use banyan_edge_core::cluster::KEYS_TIMEOUT;
use banyan_model::{Refusal, ResponsePrimitive, StatusCode, Value, security::KeyRef, value::Struct};
use banyan_net::{
    Peer,
    session::{Connection, Session},
};
use bytes::Bytes;
use tokio::time::Instant;
use tracing::{info, warn};

/// Records the Kmr that a bootstrap exported, and returns the parameters for the node.
pub(crate) async fn bootstrap(
    client: &Client,
    session: &Session,
    peer: &Peer,
) -> Result<Struct, Box<ResponsePrimitive>> {
    let KeyRef::Certificate(certificate) = session.key else {
        return Err(refuse(StatusCode::Forbidden, "a bootstrap needs a certificate"));
    };
    let creation = session
        .make()
        .ok_or_else(|| refuse(StatusCode::Conflict, "this channel has already created a root key"))?;
    let source = peer.address.to_string();
    let deadline = Instant::now() + KEYS_TIMEOUT;
    let response =
        client.bootstrap(session.node, session.exporter.expose(), certificate, &source, deadline).await;
    let response = response.map_err(|failure| failure_response("bootstrap", session, &failure))?;
    creation.made();
    info!(node = %session.node, index = response.index, "M2M node bootstrapped");
    let mut fields = vec![
        ("securityM2MNodeId", hex(session.node.0.to_vec())),
        ("securityKmrIndex", Value::Long(response.index.into())),
        ("securityLifetime", Value::Datetime(response.expires)),
    ];
    if !response.mas_fqdn.is_empty() {
        fields.push(("securityMasFqdn", Value::Text(response.mas_fqdn)));
    }
    fields.extend(response.scl.map(|scl| ("sclId", Value::Text(scl))));
    Ok(Struct { name: "BootstrapParamSet", fields })
}

/// Records the Kmc that a service connection exported, and returns the parameters for the node. From then on the
/// channel carries mId.
pub(crate) async fn connection(
    client: &Client,
    sessions: &Sessions,
    session: &Session,
    peer: &Peer,
    flags: u16,
) -> Result<Struct, Box<ResponsePrimitive>> {
    let kmr_index = match session.key {
        KeyRef::Kmr { index, .. } => Some(index),
        KeyRef::Certificate(_) => None,
        KeyRef::Kmc { .. } => {
            return Err(refuse(StatusCode::Conflict, "this channel already belongs to a service connection"));
        }
    };
    let creation = session.make().ok_or_else(|| {
        refuse(StatusCode::Conflict, "this channel has already created a service connection")
    })?;
    let epoch = sessions.epoch();
    let source = peer.address.to_string();
    let deadline = Instant::now() + KEYS_TIMEOUT;
    let answer =
        client.open_connection(session.node, kmr_index, session.exporter.expose(), &source, deadline).await;
    let answer = answer.map_err(|failure| failure_response("service connection", session, &failure))?;
    let key = KeyRef::Kmc { connection: answer.connection, index: answer.index };
    if !sessions.add_connection_key(session, key, answer.expires, epoch) {
        // This session's key may have been revoked in the meantime. The M2M node retries if it is still authorized.
        return Err(try_again("the key may have been revoked during the request; retry"));
    }
    let connection = Connection { id: answer.connection, index: answer.index };
    session.connected(connection, answer.scl.clone());
    creation.made();
    info!(node = %session.node, scl = %answer.scl, "service connection established");
    let fields = vec![
        ("securityConnectionId", Value::Long(answer.connection.cast_signed())),
        ("securityKmcIndex", Value::Long(answer.index.into())),
        ("securityLifetime", Value::Datetime(answer.expires)),
        ("securityEncryptedM2MKey", hex(answer.wrapped_kmc)),
        ("sclId", Value::Text(answer.scl)),
        ("securitymIdFlags", hex(flags.to_be_bytes().to_vec())),
    ];
    Ok(Struct { name: "ConnectionParamSet", fields })
}

fn hex(octets: Vec<u8>) -> Value {
    Value::Binary { content_type: None, bytes: Bytes::from(octets) }
}

/// Returns the error response. The reason appears only in the log and the audit log, not in the response.
fn failure_response(what: &str, session: &Session, failure: &RequestError) -> Box<ResponsePrimitive> {
    warn!(node = %session.node, key = %session.key, %failure, "{what} rejected");
    match failure {
        RequestError::Refused(_) => refuse(StatusCode::Forbidden, "the M2M node or its key is not accepted"),
        other => Box::new(other.response()),
    }
}

fn try_again(why: &str) -> Box<ResponsePrimitive> {
    let info = why.to_owned();
    let retry_after_ms = Some(1_000);
    Box::new(ResponsePrimitive {
        info,
        retry_after_ms,
        ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
    })
}

fn refuse(status: StatusCode, why: &str) -> Box<ResponsePrimitive> {
    Box::new(Refusal::new(status, why).into())
}
