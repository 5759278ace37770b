//! Describes a failed forward to its requester, who may not be allowed to read the next hop's points of contact.

use super::{SendError, connector::ConnectError};
use std::error::Error;

/// Returns the reason for a failure without any host name or address, and logs the complete reason.
pub fn forward_failure(failure: &SendError) -> String {
    tracing::debug!(%failure, "failed to forward a request");
    let reason = match failure {
        SendError::Address { .. } => "the address of the next hop is not a valid http or https URL",
        SendError::Coap(_) => "the CoAP request to the next hop failed",
        SendError::Transport(error) => match error.source().and_then(|cause| cause.downcast_ref()) {
            Some(ConnectError::Resolve { .. }) => "failed to resolve the name of the next hop",
            Some(ConnectError::OutOfReach { .. }) => {
                "the next hop has no address that is allowed for outgoing requests"
            }
            Some(ConnectError::Connect { source, .. }) => {
                return format!("failed to connect to the next hop: {}", source.kind());
            }
            Some(ConnectError::Name { .. } | ConnectError::Tls { .. }) => {
                "TLS handshake with the next hop failed"
            }
            Some(cause @ (ConnectError::Timeout { .. } | ConnectError::NoTls | ConnectError::Uplink(_))) => {
                return cause.to_string();
            }
            None => "the connection to the next hop failed",
        },
        SendError::Answer(_) | SendError::Header | SendError::TooLarge { .. } | SendError::Timeout { .. } => {
            return failure.to_string();
        }
    };
    reason.to_owned()
}
