//! Maps the certificates of DTLS clients to entities, with the same rules as on the HTTP and MQTT listeners.

use super::keys::rejected_device_id;
use crate::protocol::{CertificateLookup, CertificateOwner, LoginError};
use banyan_client::Client;
use banyan_edge_core::{
    guard::{Guard, REMOVED, Removals},
    inbound::EdgeContext,
    metrics::RejectedDevices,
};
use banyan_http::identity::{self, Claims};
use banyan_model::{Refusal, StatusCode};
use banyan_net::Peer;
use futures_util::future::BoxFuture;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

const UNKNOWN: &str = "the certificate belongs to no device, or to a blocked one; use `banyan ctl device add --common-name` or `banyan ctl device unblock`";

pub(super) struct CertificateOwners {
    guard: Arc<Guard>,
    client: Client,
    removals: Arc<Removals>,
    rejected: Arc<RejectedDevices>,
    is_open: Arc<AtomicBool>,
}

impl CertificateOwners {
    pub(super) fn new(edge: &EdgeContext, removals: Arc<Removals>) -> CertificateOwners {
        CertificateOwners {
            guard: Arc::clone(&edge.guard),
            client: edge.client.clone(),
            removals,
            rejected: Arc::clone(&edge.metrics.strangers),
            is_open: Arc::clone(&edge.is_open),
        }
    }
}

impl CertificateLookup for CertificateOwners {
    fn find<'a>(
        &'a self,
        name: &'a [u8],
        peer: &'a Peer,
    ) -> BoxFuture<'a, Result<CertificateOwner, LoginError>> {
        Box::pin(async move {
            let scl = self.client.map().borrow().as_ref().map(|map| map.scl.clone());
            let scl = scl
                .filter(|_| self.is_open.load(Ordering::Acquire))
                .ok_or_else(|| unavailable("the edge has not connected to the cluster yet"))?;
            let authenticator = self.guard.authenticator(&scl).map_err(unavailable)?;
            let claims = Claims::default();
            let entity = identity::entity(&authenticator, peer, &claims).await.map_err(login_error)?;
            let watch = authenticator.watch(&authenticator.credential(peer, &claims, &entity));
            if let Some(device) = scl.local_path(&entity.0)
                && self.removals.is_removed(&device).await.map_err(unavailable)?
            {
                return Err(LoginError::Rejected(REMOVED.to_owned()));
            }
            self.rejected.remove(&rejected_device_id(name), peer.address);
            Ok(CertificateOwner { entity: entity.0, watch })
        })
    }
}

fn unavailable(error: impl ToString) -> LoginError {
    LoginError::Unavailable(error.to_string())
}

fn login_error(refusal: Refusal) -> LoginError {
    match refusal.status {
        StatusCode::ServiceUnavailable => unavailable(refusal.info),
        StatusCode::Forbidden => LoginError::Rejected(refusal.info),
        _ => LoginError::Rejected(UNKNOWN.to_owned()),
    }
}
