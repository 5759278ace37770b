//! The role of a client, derived from its certificate.
//!
//! A certificate is issued for [`NODE_NAME`] or [`EDGE_NAME`] and signed by the cluster's own CA, which the TLS
//! handshake has verified. A certificate for neither name grants no access.

use banyan_client::{EDGE_NAME, NODE_NAME};
use tokio_rustls::rustls::{
    client::verify_server_name,
    pki_types::{CertificateDer, ServerName},
    server::ParsedCertificate,
};
use tonic::{Request, Status};

/// Role of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Node,
    Edge,
}

/// Determines the role of clients.
#[derive(Clone, Copy)]
pub(super) struct Guard {
    /// True if connections use TLS. Without TLS every client counts as a node.
    pub(super) secure: bool,
}

impl Guard {
    /// Rejects clients that are neither a node nor an edge.
    pub(super) fn role<T>(self, request: &Request<T>) -> Result<Role, Status> {
        if !self.secure {
            return Ok(Role::Node);
        }
        let certificates = request.peer_certs();
        let leaf = certificates.as_ref().and_then(|chain| chain.first());
        leaf.and_then(role_of).ok_or_else(|| {
            Status::permission_denied("the client certificate is neither a node nor an edge certificate")
        })
    }

    /// Rejects clients that are not a node.
    pub(super) fn node<T>(self, request: &Request<T>) -> Result<(), Status> {
        match self.role(request)? {
            Role::Node => Ok(()),
            Role::Edge => Err(Status::permission_denied("this operation requires a node certificate")),
        }
    }
}

pub(super) fn role_of(certificate: &CertificateDer<'_>) -> Option<Role> {
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    let is_for = |name: &'static str| {
        ServerName::try_from(name).is_ok_and(|name| verify_server_name(&parsed, &name).is_ok())
    };
    // Check the edge's name first, so that a certificate for both names gets the less privileged role.
    if is_for(EDGE_NAME) {
        return Some(Role::Edge);
    }
    is_for(NODE_NAME).then_some(Role::Node)
}
