//! oneM2M requests: their names are resolved to a path, after which most are handled like any other request
//! (docs/decisions/0080).

use super::{Kind, RequestRouter, RoutedRequest, response_of};
use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{
    Body, Method, Path, RequestPrimitive, ResponsePrimitive, StatusCode,
    internal::Reason,
    onem2m::{address, expiry::InheritedExpiry, filter::Filter, options},
    onem2m_request::Purpose,
    query::{self, Search},
};
use banyan_proto::{convert, v1::answer::What};
use std::time::Instant;

impl RequestRouter {
    /// Handles a oneM2M request that is not asynchronous.
    pub(super) fn enter_onem2m(&self, routed: RoutedRequest) {
        if !self.inner.config.majority_reads {
            return self.resolve(routed);
        }
        let RoutedRequest { subtree, request, id, shard, responsible, deadline, answer } = routed;
        self.confirm_leadership(
            shard.clone(),
            responsible,
            subtree.slot(),
            deadline,
            answer,
            move |router, answer| {
                router.resolve(RoutedRequest { subtree, request, id, shard, responsible, deadline, answer });
            },
        );
    }

    fn resolve(&self, mut routed: RoutedRequest) {
        if routed.request.purpose() == Some(Purpose::Name) {
            return self.answer_name(routed);
        }
        // A location query with the method CREATE only checks the permission.
        let is_probe = routed.request.purpose() == Some(Purpose::Location);
        if routed.request.method == Method::Create
            && routed.request.target.root_collection().is_some()
            && !is_probe
        {
            return self.create_named(routed);
        }
        let outcome = routed.shard.resolve(&mut routed.request).and_then(|resolution| match resolution {
            // The first attempt of a DELETE removed the named resource; its response is in the reply table.
            Err(_) if routed.request.method != Method::Retrieve && routed.shard.knows(routed.id)? => {
                // No resource can have this name, so the retry cannot affect another resource.
                routed.request.target = routed.request.target.child("/");
                Ok(Ok(()))
            }
            resolution => Ok(resolution),
        });
        match outcome {
            Err(error) => return (routed.answer)(routed.responsible.encode(Err(error))),
            Ok(Err(refusal)) => return (routed.answer)(response_of(&refusal.into())),
            Ok(Ok(())) => {}
        }
        // Only the leader gets here. An edge that waits long for a response also tries the followers.
        if let Some(target) = options::take_relay_target(&mut routed.request) {
            return self.relay(routed, target);
        }
        let target = &routed.request.target;
        match routed.request.purpose() {
            Some(Purpose::Location) => self.locate(routed),
            Some(Purpose::Search) if !address::is_fan_out_point(target) => self.search(routed),
            Some(Purpose::Operation) if routed.request.method != Method::Delete => self.operate(routed),
            _ => self.dispatch(routed),
        }
    }

    /// Executes an operation, and limits the expiration time in its response by those of the ancestors.
    fn operate(&self, mut routed: RoutedRequest) {
        match routed.shard.inherited_expiry(&routed.request.target) {
            Err(error) => return (routed.answer)(routed.responsible.encode(Err(error))),
            Ok(Some(limits)) => {
                let answer = routed.answer;
                routed.answer = Box::new(move |what| answer(with_expiry(what, limits)));
            }
            Ok(None) => {}
        }
        self.dispatch(routed);
    }

    /// Passes a notification to the edge that holds a connection of its target. That edge checks the permission.
    fn relay(&self, routed: RoutedRequest, target: String) {
        let Some(open) = self.open(routed, Kind::Read) else { return };
        let router = self.clone();
        crate::task::spawn(async move {
            open.ticket.answer(response_of(&router.call_outside(&target, open.request, open.deadline).await));
        });
    }

    /// Returns the target's location if the originator is permitted, as [`Purpose::Location`] describes.
    fn locate(&self, routed: RoutedRequest) {
        let Some(open) = self.open(routed, Kind::Read) else { return };
        crate::task::spawn(async move {
            open.ticket.answer(match location(&open.shard, &open.request, open.deadline).await {
                Ok(response) => response_of(&response),
                Err(error) => open.responsible.encode(Err(error)),
            });
        });
    }

    fn search(&self, routed: RoutedRequest) {
        let Some(open) = self.open(routed, Kind::Read) else { return };
        let router = self.clone();
        crate::task::spawn(async move {
            open.ticket.answer(match router.matches(&open.shard, &open.request, open.deadline).await {
                Ok(response) => response_of(&response),
                Err(error) => open.responsible.encode(Err(error)),
            });
        });
    }

    /// Returns the result of a search. An originator may search below a target that is hidden from it, to find
    /// resources that were shared with it. If there are no matches, the response is marked so that the edge can conceal
    /// the target.
    async fn matches(
        &self,
        shard: &ShardHandle,
        request: &RequestPrimitive,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, ShardError> {
        let parameters = request.onem2m.as_ref().map(|onem2m| onem2m.filter.clone()).unwrap_or_default();
        let response = match Filter::new(parameters) {
            Ok(filter) => {
                let search = Search::by_filter(request.target.clone(), filter);
                self.searched(request, &search, deadline).await
            }
            Err(refusal) => refusal.into(),
        };
        let is_empty =
            matches!(&response.body, Body::Representation(found) if found.long("matchSize") == Some(0));
        let is_invalid = response.status == StatusCode::BadRequest;
        Ok(if !is_empty && !is_invalid || shard.is_visible(request, deadline).await? {
            response
        } else if is_empty {
            ResponsePrimitive { info: Reason::HiddenTarget.text().to_owned(), ..response }
        } else {
            ResponsePrimitive::status(StatusCode::PermissionDenied)
        })
    }
}

fn with_expiry(what: What, limits: InheritedExpiry) -> What {
    let What::Response(bytes) = &what else { return what };
    // The edge reports a response that cannot be decoded.
    let Ok(mut response) = convert::response_from_bytes(bytes.clone()) else { return what };
    let Body::Representation(view) = &mut response.body else { return what };
    limits.apply_to(view);
    response_of(&response)
}

async fn location(
    shard: &ShardHandle,
    request: &RequestPrimitive,
    deadline: Instant,
) -> Result<ResponsePrimitive, ShardError> {
    if request.method != Method::Retrieve {
        if let Err(refusal) = shard.admit(request, deadline).await? {
            return Ok(refusal.into());
        }
    } else if request.requesting_entity.0 != shard.scl().base && !shard.is_visible(request, deadline).await? {
        return Ok(query::shown(None));
    }
    let location = shard.location(&located(request))?;
    Ok(ResponsePrimitive {
        resource_uri: Some(shard.scl().address(&request.target)),
        ..query::shown(location)
    })
}

/// Returns the resource that a location query refers to; for a group's fan-out point, that is the group.
fn located(request: &RequestPrimitive) -> Path {
    match request.target.parent() {
        Some(group) if address::is_fan_out_point(&request.target) => group,
        _ => request.target.clone(),
    }
}
