//! Internal queries for the readings of many containers, the names of readings, and the pages of a discovery.

use super::{Client, unexpected};
use crate::{RequestError, target::RequestTarget};
use banyan_model::{Path, name_index::NameTimes, path::Slot};
use banyan_proto::v1::{self, answer::What, internal::Kind};
use tokio::time::Instant;

impl Client {
    /// Returns the page at the query's position, from the shard that owns that position.
    ///
    /// # Errors
    /// [`RequestError`]; a node of release 0.3.0 or earlier returns [`RequestError::Refused`].
    pub async fn fleet_page(
        &self,
        query: v1::FleetQuery,
        deadline: Instant,
    ) -> Result<v1::FleetPage, RequestError> {
        let target = RequestTarget::Slot(Slot(query.from.as_ref().map_or(0, |from| from.slot)));
        match self.internal(target, Kind::Fleet(Box::new(query)), deadline).await? {
            What::Fleet(page) => Ok(*page),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the times of the names in a container's readings, without checking permissions.
    ///
    /// # Errors
    /// As for [`Client::fleet_page`].
    pub async fn name_times(&self, container: &Path, deadline: Instant) -> Result<NameTimes, RequestError> {
        let target = RequestTarget::Slot(container.slot());
        match self.internal(target, Kind::NameTimes(container.into()), deadline).await? {
            What::NameTimes(times) => Ok(times.into()),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the matches from the query's position on, from the shard that owns that position.
    ///
    /// # Errors
    /// As for [`Client::fleet_page`].
    pub async fn discovery_page(
        &self,
        query: v1::PagedDiscovery,
        deadline: Instant,
    ) -> Result<v1::DiscoveryPage, RequestError> {
        let target = RequestTarget::Slot(Slot(query.from.as_ref().map_or(0, |from| from.slot)));
        match self.internal(target, Kind::PagedDiscovery(Box::new(query)), deadline).await? {
            What::DiscoveryPage(page) => Ok(*page),
            other => Err(unexpected(&other)),
        }
    }
}
