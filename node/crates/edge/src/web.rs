//! Applications over HTTP: mIa, or dIa at a gateway.

use crate::Config;
use banyan_edge_core::{
    inbound::{ClusterContext, EdgeContext, Inbound, Port, StartError},
    metrics::CountingService,
    outbound::Outbound,
    web::WebService,
};
use banyan_model::primitive::ReferencePoint;
use banyan_net::{Channel, Plain};
use std::sync::Arc;
use tokio::task::JoinSet;

/// The listeners `listen` and `listen_tls`.
pub(crate) struct Web {
    plain: Option<Port>,
    tls: Option<Port>,
    service: Option<Arc<CountingService<WebService>>>,
}

impl Web {
    pub(crate) fn bind(config: &Config) -> Result<Web, StartError> {
        Ok(Web {
            plain: Port::bind("listen", config.listen)?,
            tls: Port::bind("listen_tls", config.listen_tls)?,
            service: None,
        })
    }
}

impl Inbound for Web {
    fn ports(&self) -> Vec<&Port> {
        self.plain.iter().chain(&self.tls).collect()
    }

    fn serve(&mut self, edge: &EdgeContext, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        let point = if edge.point == ReferencePoint::Dia { "dIa" } else { "mIa" };
        let [service] = edge.with_request_counters(
            point,
            [WebService::for_pages(edge.config.cors.origins.clone(), edge.config.listen)],
        );
        if let Some(port) = self.plain.take() {
            edge.serve(port, Arc::new(Plain) as Arc<dyn Channel>, Arc::clone(&service), tasks);
        }
        if let (Some(port), Some(channel)) = (self.tls.take(), edge.tls_of("listen_tls")) {
            edge.serve(port, channel, Arc::clone(&service), tasks);
        }
        self.service = Some(service);
        Ok(())
    }

    fn open(&mut self, edge: &EdgeContext, cluster: &ClusterContext) -> Vec<Box<dyn Outbound>> {
        if let Some(service) = &self.service {
            service.service.open_for_applications(edge, cluster, Arc::clone(&cluster.identity));
        }
        Vec::new()
    }
}
