//! Adds the oneM2M API to an edge. The API has no port of its own.

use super::{Cse, http_binding, mqtt::MqttBinding, notify::Notifier};
use crate::{config::OneM2m, metrics::OneM2mCounters};
use banyan_edge_core::{
    inbound::{ClusterContext, EdgeBinding, EdgeContext, Inbound, Port, StartError},
    metrics::Metrics,
    outbound::Outbound,
    topics::TopicApi,
    web::HttpApi,
};
use banyan_http::{RequestBody, Response};
use banyan_net::Peer;
use futures_util::future::BoxFuture;
use http::{HeaderName, HeaderValue, Request};
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The oneM2M API, configured by `[onem2m]`.
pub struct OneM2mApi {
    settings: OneM2m,
    counters: Arc<OneM2mCounters>,
    /// Set once the cluster is known, if oneM2M is enabled.
    cse: Option<Arc<Cse>>,
    stop: CancellationToken,
}

struct CseApi(Arc<Cse>);

impl OneM2mApi {
    /// Registers the metrics.
    pub fn new(settings: &OneM2m, metrics: &Metrics) -> OneM2mApi {
        OneM2mApi {
            settings: settings.clone(),
            counters: metrics.register(OneM2mCounters::default()),
            cse: None,
            stop: CancellationToken::new(),
        }
    }
}

impl Inbound for OneM2mApi {
    fn ports(&self) -> Vec<&Port> {
        Vec::new()
    }

    fn serve(&mut self, edge: &EdgeContext, _tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        self.stop = edge.stop.clone();
        Ok(())
    }

    fn http_api(&mut self, cluster: &ClusterContext) -> Option<Arc<dyn HttpApi>> {
        let cse =
            || Arc::new(Cse::new(&self.settings, Arc::clone(&self.counters), cluster, self.stop.clone()));
        self.cse = self.settings.enabled.then(cse);
        Some(Arc::new(CseApi(self.cse.clone()?)))
    }

    fn topic_api(&self) -> Option<Arc<dyn TopicApi>> {
        Some(Arc::new(MqttBinding(self.cse.clone()?)))
    }

    fn open(&mut self, _edge: &EdgeContext, _cluster: &ClusterContext) -> Vec<Box<dyn Outbound>> {
        self.cse.iter().map(|cse| Box::new(Notifier(Arc::clone(cse))) as Box<dyn Outbound>).collect()
    }
}

impl HttpApi for CseApi {
    fn handles(&self, request: &Request<RequestBody>) -> bool {
        self.0.is_onem2m_request(request)
    }

    fn respond<'a>(
        &'a self,
        binding: &'a EdgeBinding,
        request: Request<RequestBody>,
        peer: &'a Peer,
    ) -> BoxFuture<'a, Response> {
        Box::pin(self.0.respond(binding, request, peer))
    }

    fn stores_value(&self, request: &Request<RequestBody>) -> bool {
        http_binding::creates_instance(request)
    }

    fn mark_forbidden(&self, response: &mut Response) {
        response.headers_mut().insert(HeaderName::from_static("x-m2m-rsc"), HeaderValue::from_static("4103"));
    }
}
