//! Completes the response to an UPDATE.
//!
//! `apply` does not list the resource's children, so that its cost depends only on the change. If the schema allows it,
//! the response omits the list, too; otherwise (a few parameters of a management object) the children are read here
//! after the write.

use super::{RequestRouter, RoutedRequest, response_of};
use banyan_model::{Body, Entity, Method, RequestPrimitive, ResponsePrimitive, StatusCode, query::members};
use banyan_proto::{convert, v1::answer::What};

impl RequestRouter {
    /// Wraps the response callback of a write so that the response includes its mandatory lists.
    pub(super) fn with_mandatory_lists(&self, routed: RoutedRequest) -> RoutedRequest {
        let (Method::Update, Body::Representation(sent)) = (routed.request.method, &routed.request.body)
        else {
            return routed;
        };
        let lists = members::lists(sent.resource_type, None);
        let attributes = sent.resource_type.def().attributes;
        let is_required = |name: &str| attributes.iter().any(|a| a.field.name == name && a.field.min > 0);
        if !lists.iter().any(|(name, _)| is_required(name)) {
            return routed;
        }
        let RoutedRequest { ref shard, ref request, deadline, answer, .. } = routed;
        let shard = shard.clone();
        let path = request.target.clone();
        let answer = Box::new(move |what: What| {
            let updated = match what {
                What::Response(bytes) => match convert::response_from_bytes(bytes.clone()) {
                    Ok(updated) if updated.status == StatusCode::Ok => updated,
                    _ => return answer(What::Response(bytes)),
                },
                what => return answer(what),
            };
            crate::task::spawn(async move {
                // Read as the SCL: an issuer that may write the resource has already seen the rest of it.
                let issuer = Entity(shard.scl().base.clone());
                let retrieve = RequestPrimitive::new(Method::Retrieve, path, issuer);
                shard.group().wake().await;
                let read = shard.retrieve(&retrieve, deadline).await.ok();
                answer(response_of(&with_lists(updated, read)));
            });
        });
        RoutedRequest { answer, ..routed }
    }
}

/// Adds the lists. If they could not be read, omits the body instead of failing, because the write itself succeeded.
fn with_lists(mut updated: ResponsePrimitive, read: Option<ResponsePrimitive>) -> ResponsePrimitive {
    let read = read.and_then(|read| match read.body {
        Body::Representation(read) => Some(read),
        _ => None,
    });
    match (&mut updated.body, read) {
        (Body::Representation(shown), Some(mut read)) if shown.resource_type == read.resource_type => {
            for (list, _) in members::lists(read.resource_type, None) {
                if let Some(members) = read.remove(list) {
                    shown.set(list, members);
                }
            }
        }
        (body, _) => *body = Body::None,
    }
    updated
}
