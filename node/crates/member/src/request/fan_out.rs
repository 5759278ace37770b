//! membersContent: a request to a group becomes a request to each of its members, and their responses become one
//! response (docs/standard/procedures.md 9.2).
//!
//! The group's leader authorizes the request, reads the members and sends each of them the issuer's request, with the
//! same method, body, criteria and requestingEntity. Each member's host authorizes it again. None of this is in the
//! group's log. The leader may change midway, so correctness must not depend on state here: each subrequest has an id
//! derived from the id of the whole request (`group::part_id`), and the member's own shard deduplicates by that id.
//!
//! Invariants: there is one response, before the deadline, whatever the members do; a group is expanded once per
//! groupRequestIdentifier; limits apply to the fan-outs on a node, concurrent subrequests (per fan-out and in total),
//! and the size of a response.

pub(super) mod delayed;

use super::{
    OpenRequest, RequestRouter, SlotClaim, aggregation::Aggregation, call::Location,
    fan_out_registry::FanOutStart, response_of,
};
use crate::subtree::ShardHandle;
use banyan_codec::{Format, encode_body, entity_tag, error_info, status_name};
use banyan_model::{
    Body, Method, Path, Refusal, Representation, RequestId, RequestPrimitive, ResponsePrimitive, Scl,
    StatusCode, Value,
    admit::Target,
    group,
    internal::{
        Reason,
        binding::{self, Binding},
    },
    onem2m::remote,
    primitive::NotifyMedia,
    tables::Mode,
    value::Struct,
};
use banyan_net::tenant;
use banyan_proto::{convert, v1::answer::What};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// Name of the aggregated response.
const RESPONSES: &str = "MembersContentResponses";
/// Maximum time reserved for combining the responses; the margin is otherwise a tenth of the remaining time.
const MARGIN_MAX: Duration = Duration::from_millis(250);
/// Maximum length of a groupRequestIdentifier.
const IDENTIFIER_MAX: usize = 128;

/// A fan-out in progress.
struct FanOut<'a> {
    router: &'a RequestRouter,
    scl: &'a Scl,
    tenant: &'a str,
    group: &'a Path,
    members: &'a [String],
    bindings: HashMap<&'a str, Binding>,
    part: MemberRequest<'a>,
    aggregation: Aggregation,
    id: RequestId,
    deadline: Instant,
}

/// The request that each member gets.
struct MemberRequest<'a> {
    request: &'a RequestPrimitive,
    /// Path of the target below a member.
    suffix: String,
    /// Format of the members' responses.
    format: Format,
}

impl RequestRouter {
    /// Executes a request that may be addressed to a group's members. If the tree shows that it is not, the request is
    /// handled normally.
    pub(super) fn fan_out(&self, mut open: OpenRequest) {
        let router = self.clone();
        crate::task::spawn(async move {
            let mutating = open.request.method != Method::Retrieve && open.id.session != 0;
            // A retry may arrive while the first request is in progress, or after its response was lost.
            let running = match mutating.then(|| router.inner.fan_outs.begin(open.id)) {
                Some(FanOutStart::Again(answer)) => {
                    if let Some(answer) = answer.wait().await {
                        open.ticket.answer(What::Response(answer));
                    }
                    return;
                }
                Some(FanOutStart::First(running)) => Some(running),
                None => None,
            };
            let admitted = open.shard.admit(&open.request, open.deadline).await;
            let (admission, resource) = match admitted {
                Ok(Ok(admitted)) => admitted,
                Ok(Err(refusal)) => return open.ticket.answer(response_of(&refusal.into())),
                Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
            };
            let (Target::MembersContent { group, suffix }, Some(resource)) = (admission.target, resource)
            else {
                drop(running);
                return router.execute_without_fan_out(open);
            };
            let answer = router.expand(&group, &resource.representation, &suffix, &mut open).await;
            let bytes = convert::response_to_bytes(&answer);
            if let Some(running) = running {
                running.end(bytes.clone());
            }
            open.ticket.answer(What::Response(bytes));
        });
    }

    async fn expand(
        &self,
        group: &Path,
        representation: &Representation,
        suffix: &[String],
        open: &mut OpenRequest,
    ) -> ResponsePrimitive {
        if let Err(refusal) = group::check_suffix(representation, suffix) {
            return refusal.into();
        }
        if open.request.readings_query().is_some() {
            let info = "readings: cannot be queried through a group; query each container";
            return Refusal::new(StatusCode::NotImplemented, info).into();
        }
        let identifier = match open.request.group_request.take() {
            Some(identifier) if identifier.is_empty() || identifier.len() > IDENTIFIER_MAX => {
                let length = identifier.len();
                let why = format_args!("1 to {IDENTIFIER_MAX} bytes long, but has {length}");
                return Reason::InvalidGroupRequest.with(why).into();
            }
            Some(identifier) => identifier,
            None => format!("{:032x}", rand::random::<u128>()),
        };
        let owner = tenant(open.shard.scl(), &open.request.requesting_entity);
        if let Err(refusal) = self.inner.fan_outs.expand(owner, group, &identifier, open.id, open.deadline) {
            return refusal.into();
        }
        open.request.group_request = Some(identifier);
        open.request.correlation = None;
        name_child(&mut open.request, open.id, group);
        let aggregation = match self.aggregate(group, suffix, open).await {
            Ok(aggregation) => aggregation,
            Err(answer) => return answer,
        };

        let OpenRequest { ref request, id, ref shard, deadline, .. } = *open;
        let time_left = deadline.saturating_duration_since(Instant::now());
        let has_names = request.onem2m.as_ref().is_some_and(|onem2m| !onem2m.names.is_empty());
        let deletes = request.method == Method::Delete && suffix.is_empty() && !has_names;
        let fan_out = FanOut {
            router: self,
            scl: shard.scl(),
            tenant: tenant(shard.scl(), &request.requesting_entity),
            group,
            members: group::members(representation),
            bindings: binding::bindings(representation).collect(),
            part: MemberRequest::new(request, suffix),
            aggregation,
            id,
            deadline: deadline - (time_left / 10).min(MARGIN_MAX),
        };
        let responses = fan_out.ask_all().await;
        self.settle(&fan_out.aggregation, &responses, shard, deadline).await;
        if deletes {
            let members_gone: Vec<String> = fan_out
                .members
                .iter()
                .zip(&responses)
                .filter(|(_, answer)| answer.status == StatusCode::Ok)
                .map(|(member, _)| member.clone())
                .collect();
            self.remove(group, members_gone, shard, deadline).await;
        }
        fan_out.aggregate(responses)
    }

    /// Removes members that were deleted through the group from its member list. If that fails, the group lists
    /// dangling addresses, which is always allowed.
    async fn remove(&self, group: &Path, members: Vec<String>, shard: &ShardHandle, deadline: Instant) {
        if members.is_empty() {
            return;
        }
        let operation = banyan_model::Operation::RemoveMembers { group: group.clone(), members };
        let result = tokio::time::timeout_at(deadline.into(), shard.operate(operation)).await;
        if let Ok(Err(error)) = result {
            let error = &error as &dyn std::error::Error;
            tracing::warn!(%group, error, "failed to remove deleted members from the group");
        } else if result.is_err() {
            tracing::warn!(%group, "timed out removing deleted members from the group");
        }
    }
}

impl FanOut<'_> {
    /// Sends all requests and returns the responses in the order of the members.
    async fn ask_all(&self) -> Vec<ResponsePrimitive> {
        let concurrency = self.router.inner.config.fan_out_concurrency.max(1);
        let mut responses: Vec<(usize, ResponsePrimitive)> = stream::iter(0..self.members.len())
            .map(|at| async move { (at, self.ask(&self.members[at]).await) })
            .buffer_unordered(concurrency)
            .collect()
            .await;
        responses.sort_by_key(|(at, _)| *at);
        responses.into_iter().map(|(_, answer)| answer).collect()
    }

    async fn ask(&self, member: &str) -> ResponsePrimitive {
        let uri = self.part.uri(member);
        if remote::is_uri(member) {
            // Only the edge has the request as the client sent it, so the edge forwards it to this address.
            let names = self.part.request.onem2m.iter().flat_map(|onem2m| &onem2m.names);
            let target = format!("{uri}{}", Path::from_segments(names.cloned().collect()));
            let why = "a member at another CSE is reached only by a blocking oneM2M request";
            return ResponsePrimitive {
                resource_uri: Some(target),
                ..Refusal::new(StatusCode::NotImplemented, why).into()
            };
        }
        if self.part.request.onem2m.is_some() && self.router.local(&uri).is_none() {
            return Refusal::new(
                StatusCode::NotImplemented,
                "a oneM2M request cannot be sent to members on other SCLs",
            )
            .into();
        }
        let exchange = async {
            // Requests that expand another group acquire no permit: they wait for subrequests that need one, which
            // could deadlock.
            let expands = self.router.local(&uri).is_some_and(|path| group::leads_to_members(&path));
            let claim = SlotClaim::of_tenant(self.tenant, &uri);
            let permit =
                if expands { None } else { Some(self.router.inner.fan_out_permits.acquire(claim).await) };
            if let Some(binding) = self.bindings.get(member) {
                match self.router.is_replaced(self.scl, (member, binding), self.deadline).await {
                    Ok(false) => {}
                    Ok(true) => return Refusal::not_found().into(),
                    Err(response) => return response,
                }
            }
            let id = group::part_id(self.id, self.group, member);
            let mut request = self.part.request.clone();
            self.aggregation.for_member(&mut request, &self.router.reach(&uri));
            let response = self.router.call_as(&uri, id, request, self.deadline).await;
            if let Some(permit) = permit {
                permit.release_after(response.status);
            }
            response
        };
        match tokio::time::timeout_at(self.deadline.into(), exchange).await {
            Ok(answer) => answer,
            Err(_) => {
                let status = match self.router.reach(&uri) {
                    Location::Here(_) => StatusCode::RequestTimeout,
                    Location::Elsewhere => StatusCode::GatewayTimeout,
                };
                Refusal::new(status, "the member did not respond in time").into()
            }
        }
    }

    fn aggregate(&self, responses: Vec<ResponsePrimitive>) -> ResponsePrimitive {
        let mut room = self.router.inner.config.fan_out_bytes_max;
        let statuses = self
            .members
            .iter()
            .zip(responses)
            .map(|(member, answer)| {
                let status = self.part.status(member, answer, &mut room);
                ("status", Value::Struct(status))
            })
            .collect();
        ResponsePrimitive {
            body: Body::Message(Struct { name: RESPONSES, fields: statuses }),
            ..ResponsePrimitive::status(StatusCode::Ok)
        }
    }
}

impl<'a> MemberRequest<'a> {
    fn new(request: &'a RequestPrimitive, suffix: &[String]) -> Self {
        let format = match request.notify_media {
            NotifyMedia::Xml => Format::Xml,
            NotifyMedia::Json => Format::Json,
        };
        MemberRequest { request, suffix: Path::from_segments(suffix.to_vec()).to_string(), format }
    }

    fn uri(&self, member: &str) -> String {
        format!("{}{}", member.trim_end_matches('/'), self.suffix)
    }

    /// Returns one member's entry in the response. If the size limit is reached, a RETRIEVE reports an error instead of
    /// the content, and a write reports only its status.
    fn status(&self, member: &str, mut response: ResponsePrimitive, room: &mut usize) -> Struct {
        let mut document = self.document(&response);
        if document.as_ref().is_some_and(|(_, bytes)| bytes.len() > *room) {
            document = None;
            if self.request.method == Method::Retrieve {
                let info = "the aggregated response reached its size limit (request.fan_out_bytes_max)";
                response = Refusal::new(StatusCode::Forbidden, info).into();
            }
        }
        let text = |text: &str| Value::Text(text.to_owned());
        let name = match response.status {
            // The status of a member's entry is a free-form string, unlike the status in `notify`
            // (docs/standard/sources.md D-2).
            StatusCode::Created => "STATUS_CREATED",
            status => status_name(status),
        };
        let mut fields = vec![("id", text(member)), ("statusCode", text(name))];
        let format = (!matches!(response.body, Body::Raw { .. })).then_some(self.format);
        fields.extend(response.etag.map(|etag| ("eTag", Value::Text(entity_tag(&etag, format)))));
        let resource = response.resource_uri.unwrap_or_else(|| self.uri(member));
        fields.push(("resourceURI", Value::Text(resource)));
        fields.extend(response.last_modified.map(|at| ("lastModifiedTime", Value::Datetime(at))));
        if let Some((content_type, bytes)) = document {
            *room -= bytes.len();
            fields.push(("resultBody", Value::Binary { content_type: Some(content_type), bytes }));
        }
        Struct { name: "MembersContentStatus", fields }
    }

    /// Returns the member's response as it would have been sent over HTTP.
    fn document(&self, response: &ResponsePrimitive) -> Option<(String, Bytes)> {
        if self.request.onem2m.is_some() {
            // The edge converts the response to its oneM2M representation.
            return Some(("application/x-protobuf".to_owned(), convert::response_to_bytes(response)));
        }
        if let Body::Raw { content_type, bytes } = &response.body {
            return Some((content_type.clone(), bytes.clone()));
        }
        let ours = self.format.media_type().to_owned();
        if let Some(bytes) = encode_body(self.format, &response.body) {
            return Some((ours, bytes));
        }
        match response.status {
            StatusCode::Ok | StatusCode::Created | StatusCode::Accepted | StatusCode::NotModified => None,
            status => Some((ours, error_info(self.format, status, &response.info))),
        }
    }
}

/// Names an unnamed child of a root collection. The name determines the responsible shard, so it must be the same when
/// the subrequest is retried.
fn name_child(request: &mut RequestPrimitive, id: RequestId, group: &Path) {
    if request.method != Method::Create {
        return;
    }
    let Body::Representation(child) = &mut request.body else { return };
    let Some(attribute) = child.resource_type.id_attribute() else { return };
    let is_ours_to_choose = child.get(attribute.field.name).is_none() && attribute.create != Mode::Mandatory;
    if is_ours_to_choose && id.session != 0 && is_for_root_collections(child) {
        let name = group::part_id(id, group, "the child");
        child.set(attribute.field.name, Value::Text(format!("{:016x}", name.session)));
    }
}

fn is_for_root_collections(child: &Representation) -> bool {
    use banyan_model::{ResourceType, path::ROOT_COLLECTIONS};
    ROOT_COLLECTIONS.iter().filter_map(|collection| ResourceType::from_name(collection)).any(|collection| {
        collection.def().children.iter().any(|held| held.holds.contains(&child.resource_type))
    })
}
