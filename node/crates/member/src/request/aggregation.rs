//! Aggregated notifications for subscriptions to the members of a group (docs/standard/procedures.md 8.7).
//!
//! If a fan-out creates subscriptions with an aggregateURI, the group's leader first starts an aggregation, and gives
//! the members its address as their contact. A request through the group that changes or deletes the members'
//! subscriptions does the same to their aggregation.
//!
//! This module keeps no state. The aggregation's name is derived from the request, so that a retry finds the
//! aggregation. The name also marks the members' subscriptions, which links them to the aggregation.

use super::{OpenRequest, RequestRouter, call::Location};
use crate::subtree::ShardHandle;
use banyan_model::{
    Body, Method, Operation, Path, Refusal, RequestPrimitive, ResourceType, ResponsePrimitive, Scl,
    StatusCode, Value, aggregation, group, validate,
};
use std::time::Instant;

/// The role of aggregations in a fan-out.
pub(super) enum Aggregation {
    None,
    /// The fan-out creates subscriptions, and this aggregation was started for them.
    Begun {
        path: Path,
        contact: Contact,
    },
    /// The fan-out deletes the subscriptions of these aggregations.
    Ending(Vec<Path>),
}

/// Addresses at which members notify an aggregation.
pub(super) struct Contact {
    /// For members in this SCL.
    here: String,
    /// For members in other SCLs. `None` if this SCL does not know its public address; those members then notify the
    /// final contact directly.
    elsewhere: Option<String>,
}

impl Contact {
    fn new(scl: &Scl, public_uri: Option<&str>, endpoint: &Path) -> Contact {
        let address = scl.address(endpoint);
        let configured = public_uri.map(|uri| uri.trim_end_matches('/').to_owned());
        let origin = configured.or_else(|| Some(format!("http://{}", scl.authorities.first()?)));
        let uri = origin.map(|origin| format!("{origin}{address}"));
        // Local members also get the absolute URI if it resolves to this SCL, because a member may itself be a group
        // with members in other SCLs.
        let is_ours = |uri: &&String| scl.local_path(uri).is_some();
        Contact { here: uri.as_ref().filter(is_ours).unwrap_or(&address).clone(), elsewhere: uri }
    }
}

impl Aggregation {
    /// Adapts the request for one member.
    pub(super) fn for_member(&self, request: &mut RequestPrimitive, reached: &Location) {
        if let Aggregation::Begun { contact, .. } = self {
            let contact = match reached {
                Location::Here(_) => Some(contact.here.clone()),
                Location::Elsewhere => contact.elsewhere.clone(),
            };
            validate::for_members(request, contact);
        }
    }
}

impl RequestRouter {
    /// Prepares aggregations before the request goes to the members.
    ///
    /// # Errors
    /// The response to the whole request.
    pub(super) async fn aggregate(
        &self,
        group: &Path,
        suffix: &[String],
        open: &mut OpenRequest,
    ) -> Result<Aggregation, ResponsePrimitive> {
        match open.request.method {
            Method::Create => self.begin_aggregation(group, suffix, open).await,
            Method::Update | Method::Delete => {
                let Some(subscribed) = aggregation::subscribed_at(suffix, None) else {
                    return Ok(Aggregation::None);
                };
                let mut aggregations = open.shard.aggregations(group).map_err(|_| unavailable())?;
                aggregations
                    .retain(|path| path.name().is_some_and(|name| aggregation::is_of(name, subscribed)));
                match open.request.method {
                    _ if aggregations.is_empty() => Ok(Aggregation::None),
                    Method::Delete => Ok(Aggregation::Ending(aggregations)),
                    _ => {
                        self.update_aggregations(&aggregations, open).await?;
                        Ok(Aggregation::None)
                    }
                }
            }
            _ => Ok(Aggregation::None),
        }
    }

    async fn begin_aggregation(
        &self,
        group: &Path,
        suffix: &[String],
        open: &mut OpenRequest,
    ) -> Result<Aggregation, ResponsePrimitive> {
        let OpenRequest { ref mut request, id, ref shard, deadline, .. } = *open;
        let Body::Representation(subscription) = &mut request.body else { return Ok(Aggregation::None) };
        let is_wanted = subscription.resource_type == ResourceType::Subscription
            && subscription.get("aggregateURI").is_some();
        if !is_wanted {
            return Ok(Aggregation::None);
        }
        let random = rand::random();
        // All members use the same name for the subscription, so that it can be deleted through the group.
        if subscription.get("id").is_none() {
            let name = match id.session {
                0 => random,
                _ => group::part_id(id, group, "the subscription").session,
            };
            subscription.set("id", Value::Text(format!("{name:016x}")));
        }
        let name = subscription.text("id").unwrap_or_default().to_owned();
        let Some(subscribed) = aggregation::subscribed_at(suffix, Some(&name)) else {
            return Ok(Aggregation::None);
        };
        let path = aggregation::of_group(group).child(aggregation::name(id, random, group, subscribed));
        let result = tokio::time::timeout_at(deadline.into(), shard.aggregate(group, &path, request)).await;
        match result {
            Ok(Ok(answer)) if answer.status == StatusCode::Ok => {}
            Ok(Ok(refused)) => return Err(refused),
            Ok(Err(error)) => {
                let error = &error as &dyn std::error::Error;
                tracing::debug!(%group, error, "failed to start an aggregation");
                return Err(unavailable());
            }
            Err(_) => return Err(unavailable()),
        }
        let Some(scl) = self.scl() else { return Err(unavailable()) };
        let contact =
            Contact::new(&scl, self.inner.config.public_uri.as_deref(), &aggregation::endpoint(&path));
        Ok(Aggregation::Begun { path, contact })
    }

    /// Applies an update of the members' subscriptions to their aggregations. The members themselves reject
    /// unauthorized entities and invalid values.
    ///
    /// # Errors
    /// The response of an aggregation that is temporarily unable to apply the update. Continuing would make its
    /// settings differ from the members' subscriptions.
    async fn update_aggregations(
        &self,
        aggregations: &[Path],
        open: &mut OpenRequest,
    ) -> Result<(), ResponsePrimitive> {
        let OpenRequest { ref mut request, id, deadline, .. } = *open;
        let Some(scl) = self.scl() else { return Err(unavailable()) };
        let mut changed = false;
        for path in aggregations {
            let update = RequestPrimitive { group_request: None, ..request.clone() };
            let part = group::part_id(id, path, "the aggregation");
            let response = self.call_as(&scl.address(path), part, update, deadline).await;
            if is_failure(&response) {
                return Err(response);
            }
            changed |= response.status == StatusCode::Ok;
        }
        if changed {
            validate::for_members(request, None);
        }
        Ok(())
    }

    /// Deletes aggregations that have no member subscriptions, because none was created or all were deleted.
    pub(super) async fn settle(
        &self,
        aggregation: &Aggregation,
        responses: &[ResponsePrimitive],
        shard: &ShardHandle,
        deadline: Instant,
    ) {
        let succeeded = |answer: &ResponsePrimitive| {
            matches!(answer.status, StatusCode::Ok | StatusCode::Created | StatusCode::Accepted)
        };
        let is_gone = |answer: &ResponsePrimitive| succeeded(answer) || answer.status == StatusCode::NotFound;
        let ended = match aggregation {
            // A member that timed out may still have created the subscription.
            Aggregation::Begun { path, .. }
                if !responses.iter().any(|answer| succeeded(answer) || is_unknown(answer)) =>
            {
                std::slice::from_ref(path)
            }
            Aggregation::Ending(paths)
                if responses.iter().any(succeeded) && responses.iter().all(is_gone) =>
            {
                paths
            }
            _ => &[],
        };
        for path in ended {
            let end = Operation::EndSubscription { path: path.clone(), final_status: None };
            let ended = tokio::time::timeout_at(deadline.into(), shard.operate(end)).await;
            if !matches!(ended, Ok(Ok(_))) {
                tracing::warn!(aggregation = %path, "failed to delete an unused aggregation; it remains until its expirationTime");
            }
        }
    }
}

fn is_unknown(response: &ResponsePrimitive) -> bool {
    matches!(response.status, StatusCode::RequestTimeout | StatusCode::GatewayTimeout)
}

/// Returns true if the same request may succeed later.
fn is_failure(response: &ResponsePrimitive) -> bool {
    let failures = [StatusCode::InternalServerError, StatusCode::BadGateway, StatusCode::ServiceUnavailable];
    is_unknown(response) || failures.contains(&response.status)
}

fn unavailable() -> ResponsePrimitive {
    Refusal::new(StatusCode::ServiceUnavailable, "the aggregation is temporarily unavailable; retry later")
        .into()
}
