//! Request rate limits for sources, requestingEntities and tenants.

mod buckets;

pub use buckets::Rates;

use crate::{Peer, RefusalCounters, Source};
use banyan_metrics::Counter;
use banyan_model::{Entity, ResponsePrimitive, Scl, StatusCode, Uri};
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// Limits in requests per second, with bursts of twice as many. The default, 0, disables a limit, because only the
/// operator knows the rate of legitimate clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PerSecond {
    /// For a source: an IPv4 address or an IPv6 /64.
    pub source: u32,
    /// For a requestingEntity.
    pub identity: u32,
    /// For a tenant: the locally registered SCL or application that the requestingEntity is or belongs to. Other
    /// entities are grouped by URI authority.
    pub tenant: u32,
}

/// An HTTP request extension that marks the edge's own requests for delivering notifications. They are exempt from rate
/// limits.
#[derive(Clone, Copy, Debug)]
pub struct Unmetered;

/// Counters for the limits in [`PerSecond`]. Clones share the counters.
#[derive(Clone, Debug)]
pub struct RequestRates {
    source: Option<Arc<Rates>>,
    identity: Option<Arc<Rates>>,
    tenant: Option<Arc<Rates>>,
}

impl RequestRates {
    /// Creates the rate limiters with full buckets.
    pub fn new(limits: PerSecond) -> RequestRates {
        let PerSecond { source, identity, tenant } = limits;
        RequestRates {
            source: Rates::new(source).map(Arc::new),
            identity: Rates::new(identity).map(Arc::new),
            tenant: Rates::new(tenant).map(Arc::new),
        }
    }

    /// Counts a request from a peer's source.
    ///
    /// # Errors
    /// The source exceeds its limit. The response specifies how long to wait.
    pub fn by_source(&self, peer: &Peer, refused: &RefusalCounters) -> Result<(), Box<ResponsePrimitive>> {
        self.by_address(peer.address, refused)
    }

    /// Counts a request from the source of this address.
    ///
    /// # Errors
    /// The source exceeds its limit. The response specifies how long to wait.
    pub fn by_address(
        &self,
        address: SocketAddr,
        refused: &RefusalCounters,
    ) -> Result<(), Box<ResponsePrimitive>> {
        let Some(rates) = &self.source else { return Ok(()) };
        let source = Source::of(address);
        rates.take(source).map_err(|wait| too_many(&refused.of_source, "source", wait))
    }

    /// Counts a request from an entity and its tenant. `payer` returns the entity, and is called only if there is a
    /// limit.
    ///
    /// # Errors
    /// The entity or its tenant exceeds its limit. The response specifies how long to wait.
    pub fn by_entity(
        &self,
        scl: &Scl,
        payer: impl FnOnce() -> Entity,
        refused: &RefusalCounters,
    ) -> Result<(), Box<ResponsePrimitive>> {
        if self.identity.is_none() && self.tenant.is_none() {
            return Ok(());
        }
        let entity = payer();
        if let Some(rates) = &self.identity {
            rates.take(&entity.0).map_err(|wait| too_many(&refused.of_identity, "requestingEntity", wait))?;
        }
        if let Some(rates) = &self.tenant {
            rates.take(tenant(scl, &entity)).map_err(|wait| too_many(&refused.of_tenant, "tenant", wait))?;
        }
        Ok(())
    }
}

/// Returns the locally registered SCL or application that an entity is or belongs to. For any other entity, returns its
/// URI authority.
pub fn tenant<'a>(scl: &Scl, entity: &'a Entity) -> &'a str {
    let entity = entity.0.as_str();
    let (below, segments) = match entity.strip_prefix(scl.base.as_str()) {
        Some(below) => (below.strip_prefix('/').unwrap_or(below), 2),
        None => (Uri::parse(entity).map_or(entity, |uri| uri.authority), 1),
    };
    let end = below.match_indices('/').nth(segments - 1).map_or(below.len(), |(at, _)| at);
    &below[..end]
}

fn too_many(counter: &Counter, who: &str, wait: Duration) -> Box<ResponsePrimitive> {
    counter.inc();
    Box::new(ResponsePrimitive {
        info: format!("{who}: request rate limit exceeded"),
        retry_after_ms: Some(u32::try_from(wait.as_millis()).unwrap_or(u32::MAX).max(1)),
        ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_is_a_registered_scl_or_application_or_an_authority() {
        let scl = Scl {
            id: "nscl".to_owned(),
            base: "/m2m".to_owned(),
            authorities: Vec::new(),
            founded_at: banyan_model::Timestamp(0),
        };
        for (entity, expected) in [
            ("/m2m/scls/gw-1", "scls/gw-1"),
            ("/m2m/scls/gw-1/applications/meter", "scls/gw-1"),
            ("/m2m/applications/meter", "applications/meter"),
            ("/m2m", ""),
            ("http://acme.example.com/app/1", "acme.example.com"),
            ("urn:dev:1", "urn:dev:1"),
            ("", ""),
        ] {
            assert_eq!(tenant(&scl, &Entity(entity.to_owned())), expected, "{entity}");
        }
    }
}
