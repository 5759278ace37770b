//! Requests of oneM2M: their names become a path, and from then on most go the way of any other request
//! (docs/decisions/0080).

use super::{Desk, Kind, RoutedRequest, response_of};
use banyan_model::{
    Method, Path, RequestPrimitive, ResponsePrimitive,
    onem2m::{address, filter::Filter},
    onem2m_request::Purpose,
    query::{self, Search},
};

impl Desk {
    /// Takes a request of oneM2M that is not deferred.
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
            move |desk, answer| {
                desk.resolve(RoutedRequest { subtree, request, id, shard, responsible, deadline, answer });
            },
        );
    }

    fn resolve(&self, mut routed: RoutedRequest) {
        if routed.request.purpose() == Some(Purpose::Name) {
            return self.answer_name(routed);
        }
        if routed.request.method == Method::Create && routed.request.target.root_collection().is_some() {
            return self.create_named(routed);
        }
        let outcome = routed.shard.resolve(&mut routed.request).and_then(|resolution| match resolution {
            // The first attempt of a DELETE has removed what the names led to; its answer is recorded.
            Err(_) if routed.request.method != Method::Retrieve && routed.shard.knows(routed.id)? => {
                // No resource has such a name, so nothing else can come of it.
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
        let target = &routed.request.target;
        match routed.request.purpose() {
            Some(Purpose::Location) => {
                let RoutedRequest { request, shard, responsible, answer, .. } = routed;
                answer(match shard.location(&located(&request)) {
                    Ok(location) => response_of(&ResponsePrimitive {
                        resource_uri: Some(shard.scl().address(&request.target)),
                        ..query::shown(location)
                    }),
                    Err(error) => responsible.encode(Err(error)),
                });
            }
            Some(Purpose::Search) if !address::is_fan_out_point(target) => self.search(routed),
            _ => self.dispatch(routed),
        }
    }

    fn search(&self, routed: RoutedRequest) {
        let Some(open) = self.open(routed, Kind::Read) else { return };
        let desk = self.clone();
        crate::task::spawn(async move {
            let RequestPrimitive { target, requesting_entity, onem2m, .. } = open.request;
            let response = match Filter::new(onem2m.map(|onem2m| onem2m.filter).unwrap_or_default()) {
                Ok(filter) => {
                    desk.searched(&requesting_entity, &Search::by_filter(target, filter), open.deadline).await
                }
                Err(refusal) => refusal.into(),
            };
            open.ticket.answer(response_of(&response));
        });
    }
}

/// Returns the resource that a question for a location is about: for a group's fan-out point, the group.
fn located(request: &RequestPrimitive) -> Path {
    match request.target.parent() {
        Some(group) if address::is_fan_out_point(&request.target) => group,
        _ => request.target.clone(),
    }
}
