//! Identifies the SCL that sends a request over mId.

use banyan_edge_core::cluster::Registrations;
use banyan_http::identity::SclRegistry;
use banyan_model::{Refusal, StatusCode};
use banyan_net::Peer;
use std::{collections::HashMap, net::IpAddr, sync::Arc};

/// Identifies SCLs by the session of their channel.
#[derive(Debug)]
pub(crate) struct SessionRegistry {
    pub(crate) registrations: Arc<Registrations>,
}

impl SclRegistry for SessionRegistry {
    fn scl(&self, peer: &Peer) -> Result<String, Refusal> {
        let scl = peer.session.as_ref().and_then(|session| session.scl());
        scl.map(str::to_owned)
            .ok_or_else(|| Refusal::new(StatusCode::Forbidden, "the channel does not belong to an SCL"))
    }

    fn link(&self, scl: &str) -> Option<String> {
        self.registrations.links.get(scl)
    }

    fn refused(&self, peer: &Peer, scl: &str, from: &str) {
        self.registrations.audit.record_refusal(
            "requestingEntity",
            peer,
            &format!("{scl} claimed to be {from}"),
        );
    }
}

/// Identifies SCLs by their address, on a network that the operator trusts.
#[derive(Debug)]
pub(crate) struct NetworkRegistry {
    pub(crate) sources: Arc<HashMap<IpAddr, String>>,
    pub(crate) registrations: Arc<Registrations>,
}

impl NetworkRegistry {
    pub(crate) fn scl_of(sources: &HashMap<IpAddr, String>, peer: &Peer) -> Option<String> {
        sources.get(&peer.address.ip().to_canonical()).cloned()
    }
}

impl SclRegistry for NetworkRegistry {
    fn scl(&self, peer: &Peer) -> Result<String, Refusal> {
        let scl = NetworkRegistry::scl_of(&self.sources, peer);
        scl.ok_or_else(|| Refusal::new(StatusCode::Forbidden, "no SCL is configured for this source address"))
    }

    fn link(&self, scl: &str) -> Option<String> {
        self.registrations.links.get(scl)
    }

    fn refused(&self, peer: &Peer, scl: &str, from: &str) {
        self.registrations.audit.record_refusal(
            "requestingEntity",
            peer,
            &format!("{scl} claimed to be {from}"),
        );
    }
}
