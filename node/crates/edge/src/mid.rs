//! mId sessions with other SCLs (TS 102 690 clause 8): identification of the peer, its permissions, and session
//! termination.
//!
//! In reading order: `keys` looks up the key for a handshake and `owners` the owner of a certificate; `sessions` tracks
//! all open channels and `closures` closes the revoked ones; `handlers` sits in front of the binding and handles
//! `POST /m2m/bootstrap` and `POST /m2m/connection` (`creation`); `registry` identifies the SCL behind a request.
//!
//! Invariants: secrets leave this module only for a handshake; a session closes as soon as its key is revoked, and a
//! lookup that was in flight at that time creates no session; a channel without a service connection can only be used
//! to set one up.

mod closures;
mod creation;
mod handlers;
mod keys;
mod owners;
mod registry;
mod sessions;

use crate::config::{self, ValidatedMid};
use banyan_edge_core::{
    cluster::Revocable,
    config::millis,
    inbound::{ClusterContext, EdgeContext, Inbound, Port, StartError},
    metrics::CountingService,
    outbound::Outbound,
    web::WebService,
};
use banyan_http::identity::{Identity, SclIdentity};
use banyan_net::{
    Plain,
    mid::{CONNECTION_LABEL, Psk, PskConfig},
    tls::CertificateChannel,
};
use closures::MidSessions;
use handlers::{BootstrapHandler, MidHandler};
use keys::{Keys, Lookup};
use owners::DeviceCertificates;
use registry::{NetworkRegistry, SessionRegistry};
use sessions::Sessions;
use std::{sync::Arc, time::Duration};
use tokio::task::JoinSet;

/// Label of the exporter (RFC 5705) that derives Kmr from a bootstrap, without a context.
const BOOTSTRAP_LABEL: &str = "EXPORTER-ETSI-TC-M2M-Bootstrap";

/// The listeners of `[mid]`.
pub(crate) struct Mid {
    config: config::Mid,
    settings: ValidatedMid,
    psk: Option<Port>,
    bootstrap: Option<Port>,
    tls: Option<Port>,
    plain: Option<Port>,
    open: Option<OpenMid>,
}

/// Parts that exist while the listeners are served.
struct OpenMid {
    /// The services for requests in a session, and for those on the unprotected listener.
    by_session: Arc<CountingService<WebService>>,
    by_address: Arc<CountingService<WebService>>,
    /// `None` if no listener has sessions.
    sessions: Option<Arc<MidSessions>>,
}

impl Mid {
    pub(crate) fn bind(config: &config::Mid, settings: ValidatedMid) -> Result<Mid, StartError> {
        Ok(Mid {
            config: config.clone(),
            settings,
            psk: Port::bind("mid.listen_psk", config.listen_psk)?,
            bootstrap: Port::bind("mid.listen_bootstrap", config.listen_bootstrap)?,
            tls: Port::bind("mid.listen_tls", config.listen_tls)?,
            plain: Port::bind("mid.listen_plain", config.listen_plain)?,
            open: None,
        })
    }
}

impl Inbound for Mid {
    fn ports(&self) -> Vec<&Port> {
        [&self.psk, &self.bootstrap, &self.tls, &self.plain].into_iter().flatten().collect()
    }

    fn serve(&mut self, edge: &EdgeContext, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        let config = &self.config;
        let [by_session, by_address] =
            edge.with_request_counters("mId", [WebService::default(), WebService::default()]);
        let sessions = Sessions::new(Duration::from_secs(config.max_session_age_s));
        let keys = Arc::new(Keys::new(edge.client.clone(), Arc::clone(&sessions)));
        let certificates = || DeviceCertificates {
            nodes: Arc::clone(&self.settings.nodes),
            sessions: Arc::clone(&sessions),
        };
        let handler = |binding: &Arc<CountingService<WebService>>| {
            Arc::new(MidHandler {
                binding: Arc::clone(binding),
                guard: Arc::clone(&edge.guard),
                client: edge.client.clone(),
                sessions: Arc::clone(&sessions),
                registrations: Arc::clone(&edge.registrations),
                metrics: Arc::clone(&edge.metrics),
                flags: config.flags,
                timeout: millis(edge.config.request_timeout_ms),
                sources: Arc::clone(&self.settings.sources),
            })
        };
        if let Some(port) = self.psk.take() {
            let channel = Psk::new(Lookup(Arc::clone(&keys)), PskConfig { legacy: config.legacy_psk })?;
            edge.serve(port, Arc::new(channel), handler(&by_session), tasks);
        }
        if let (Some(port), Some(tls)) = (self.tls.take(), self.settings.tls.take()) {
            let channel = CertificateChannel::new(tls, CONNECTION_LABEL, certificates());
            edge.serve(port, Arc::new(channel), handler(&by_session), tasks);
        }
        if let Some(port) = self.plain.take() {
            edge.serve(port, Arc::new(Plain), handler(&by_address), tasks);
        }
        if let (Some(port), Some(tls)) = (self.bootstrap.take(), self.settings.bootstrap.take()) {
            let channel = CertificateChannel::new(tls, BOOTSTRAP_LABEL, certificates());
            let handler = BootstrapHandler {
                guard: Arc::clone(&edge.guard),
                client: edge.client.clone(),
                metrics: Arc::clone(&edge.metrics),
            };
            edge.serve(port, Arc::new(channel), Arc::new(handler), tasks);
        }
        let sessions = config.has_sessions().then(|| Arc::new(MidSessions::new(sessions, keys)));
        self.open = Some(OpenMid { by_session, by_address, sessions });
        Ok(())
    }

    fn revocable(&self) -> Option<Arc<dyn Revocable>> {
        let sessions = self.open.as_ref()?.sessions.clone()?;
        Some(sessions)
    }

    fn open(&mut self, edge: &EdgeContext, cluster: &ClusterContext) -> Vec<Box<dyn Outbound>> {
        let Some(OpenMid { by_session, by_address, .. }) = &self.open else {
            return Vec::new();
        };
        let sessions = SessionRegistry { registrations: Arc::clone(&edge.registrations) };
        let network = NetworkRegistry {
            sources: Arc::clone(&self.settings.sources),
            registrations: Arc::clone(&edge.registrations),
        };
        let own = cluster.scl();
        let of_sessions: Arc<dyn Identity> = Arc::new(SclIdentity { own: own.clone(), registered: sessions });
        let of_network: Arc<dyn Identity> = Arc::new(SclIdentity { own: own.clone(), registered: network });
        by_session.service.open(cluster.binding(of_sessions));
        by_address.service.open(cluster.binding(edge.guard.unless_blocked(of_network)));
        Vec::new()
    }
}
