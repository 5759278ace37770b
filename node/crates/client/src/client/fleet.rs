//! Internal queries for the readings of many containers, the names of readings, and the pages of a discovery.

use super::{Client, RequestIdSource, unexpected};
use crate::{RequestError, request::ATTEMPT_TIMEOUT, target::RequestTarget};
use banyan_model::{Path, name_index::NameTimes, path::Slot};
use banyan_proto::v1::{self, answer::What, internal::Kind, submission};
use std::time::Duration;
use tokio::time::Instant;

/// Timeout of one attempt to get a page that a node evaluates, which it works on for less than two seconds.
const EVALUATION_TIMEOUT: Duration = Duration::from_secs(3);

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
        let is_evaluated = query.summarizing.is_some() || query.statement.is_some();
        let timeout = if is_evaluated { EVALUATION_TIMEOUT } else { ATTEMPT_TIMEOUT };
        let what = submission::What::Internal(v1::Internal { kind: Some(Kind::Fleet(Box::new(query))) });
        match self.ask_as(target, (what, None), 0, RequestIdSource::None, deadline, timeout).await? {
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
