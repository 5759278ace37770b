//! Queries between nodes that serve requests to the tree.

use super::{
    ClaimedShard, Kind, RequestRouter,
    all_shards::{MEMBERS_MAX, discover_in},
    busy, pending, registry, response_of,
};
use crate::{
    directory::KEYS_GROUP,
    security::{Keys, KeysError},
    subtree::{Explanation, ShardError, ShardHandle},
};
use banyan_codec::status_name;
use banyan_model::{
    Body, Operation, Path, RequestId, ResourceType, ResponsePrimitive, StatusCode, SubtreeRoot, links,
    onem2m::claim,
    placement::{NodeId, ShardId},
    query::DeviceState,
    route::{Claim, NextHop, Route},
    tables::Category,
};
use banyan_proto::{
    convert,
    release::Feature,
    v1::{self, answer::What, internal},
};
use bytes::Bytes;
use std::time::Instant;

/// Returns true if an edge may send this query, too.
pub(super) fn is_for_edges(question: &v1::Internal) -> bool {
    use internal::Kind;
    match &question.kind {
        Some(Kind::Keys(question)) => Keys::is_for_edges(question),
        Some(Kind::Command(command)) => matches!(command.operation, Some(v1::command::Operation::Update(_))),
        Some(Kind::Poll(_) | Kind::Taken(_) | Kind::Through(_) | Kind::Route(_) | Kind::NameTimes(_)) => true,
        Some(Kind::Device(_) | Kind::ParametersChanged(_) | Kind::Broker(_) | Kind::Fleet(_)) => true,
        Some(Kind::RegistryBatch(_) | Kind::RegistryQuery(_) | Kind::Explain(_)) => true,
        Some(Kind::NodeQuestion(question)) => question.question.as_deref().is_some_and(is_for_edges),
        _ => false,
    }
}

/// Returns true if a submission needs its shard to be awake.
pub(super) fn wakes(submission: &v1::Submission) -> bool {
    use v1::submission::What::Internal;
    !matches!(&submission.what, Some(Internal(v1::Internal { kind: Some(internal::Kind::RegistryQuery(_)) })))
}

/// Returns true for the parts of a RETRIEVE that other shards serve.
fn is_read(question: &v1::Internal) -> bool {
    matches!(question.kind, Some(internal::Kind::ListMembers(_) | internal::Kind::Discover(_)))
}

impl RequestRouter {
    pub(super) fn internal(
        &self,
        question: v1::Internal,
        claimed: ClaimedShard,
        id: RequestId,
        deadline: Instant,
        response: pending::Answer,
    ) {
        let asks_majority = self.inner.config.majority_reads && is_read(&question);
        let shard = self.inner.shards.get(claimed.shard).filter(|_| asks_majority);
        let Some((shard, responsible)) = shard.zip(self.shard_in_map(claimed.shard)) else {
            return self.answer_internal(question, claimed, id, deadline, response);
        };
        let slot = SubtreeRoot::SclBase.slot();
        self.confirm_leadership(shard, responsible, slot, deadline, response, move |router, response| {
            router.answer_internal(question, claimed, id, deadline, response);
        });
    }

    fn answer_internal(
        &self,
        question: v1::Internal,
        claimed: ClaimedShard,
        id: RequestId,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        match question.kind {
            Some(internal::Kind::AccessRight(path)) => {
                let path = Path::from(path);
                let feature = banyan_proto::release::LaterFeature::BoundReferences;
                let view = self.inner.views.borrow().clone();
                let has_creator = view.is_some_and(|view| feature.is_in(&view.state.features));
                answer(self.ask_replica(Some(&path.subtree()), claimed, |shard| {
                    shard.resource(&path).map(|resource| response_of(&represent(resource, has_creator)))
                }));
            }
            Some(
                question @ (internal::Kind::ListMembers(_)
                | internal::Kind::Route(_)
                | internal::Kind::Linked(_)
                | internal::Kind::Overlapping(_)),
            ) => answer(self.ask_replica(None, claimed, |shard| self.read_shard(shard, &question))),
            Some(internal::Kind::NodeQuestion(question)) => {
                self.answer_node_question(*question, deadline, answer)
            }
            Some(internal::Kind::Links(uri)) => {
                let place = links::place(&uri).subtree();
                answer(self.ask_replica(Some(&place), claimed, |shard| {
                    let found = shard.links(&uri, MEMBERS_MAX)?;
                    let found: Vec<_> = found.into_iter().map(|scl| (ResourceType::Scl, scl)).collect();
                    let view = self.inner.views.borrow();
                    let is_complete =
                        view.as_ref().is_some_and(|view| view.knows(Feature::LinkIndexComplete));
                    let members = convert::members_to_wire(&found).members;
                    Ok(What::Links(v1::Links { members, is_complete }))
                }));
            }
            Some(internal::Kind::Policies(path)) => {
                let path = Path::from(path);
                answer(self.ask_replica(Some(&path.subtree()), claimed, |shard| {
                    Ok(What::Policies(convert::policies_to_wire(&shard.policies(&path)?)))
                }));
            }
            Some(internal::Kind::Discover(question)) => {
                self.answer_discover(question, claimed, deadline, answer)
            }
            Some(internal::Kind::Command(command)) => self.command(command, id, deadline, answer),
            Some(internal::Kind::Device(mgmt_objs)) => {
                let path = Path::from(mgmt_objs);
                self.answer_device(path, claimed, deadline, answer);
            }
            Some(internal::Kind::ParametersChanged(changed)) => {
                let v1::ParametersChanged { device, number, fault, messages } = changed;
                let path = device.map(Path::from).unwrap_or_default();
                answer(self.ask_replica(Some(&path.subtree()), claimed, |_| {
                    Ok(response_of(&self.parameters_changed(&path, number, fault, messages)))
                }));
            }
            Some(internal::Kind::CheckSubscriptions(question)) => {
                self.answer_check(question, claimed, deadline, answer)
            }
            Some(internal::Kind::OpenSession(question)) => {
                self.open_session(question, claimed.shard, deadline, answer)
            }
            Some(internal::Kind::Broker(batch)) => self.broker(batch, claimed.shard, id, deadline, answer),
            Some(internal::Kind::Fleet(query)) => self.fleet(*query, claimed.shard, deadline, answer),
            Some(internal::Kind::NameTimes(container)) => {
                self.name_times(container.into(), claimed.shard, deadline, answer)
            }
            Some(internal::Kind::PagedDiscovery(query)) => {
                self.paged_discovery(*query, claimed.shard, deadline, answer)
            }
            Some(internal::Kind::Poll(poll)) => self.poll(poll, claimed.shard, answer),
            Some(internal::Kind::Taken(taken)) => {
                self.confirm_message(taken, claimed.shard, deadline, answer)
            }
            Some(internal::Kind::Through(through)) => {
                self.through(through, claimed.shard, id, deadline, answer)
            }
            Some(internal::Kind::RegistryBatch(batch)) => {
                self.registry_batch(batch, claimed.shard, id, deadline, answer)
            }
            Some(internal::Kind::RegistryQuery(query)) => {
                self.registry_query(query, claimed.shard, deadline, answer)
            }
            Some(internal::Kind::Keys(question)) => self.keys(question, None, deadline, answer),
            Some(internal::Kind::Explain(request)) => self.explain(request, claimed, deadline, answer),
            None => answer(What::Refused("unknown query type".to_owned())),
        }
    }

    /// Responds with what a session needs to know about a managed device.
    fn answer_device(
        &self,
        mgmt_objs: Path,
        claimed: ClaimedShard,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let mut sealed = None;
        let response = self.ask_replica(Some(&mgmt_objs.subtree()), claimed, |shard| {
            let changes = self.inner.parameter_changes.take(&mgmt_objs);
            let state = DeviceState { changes, ..shard.device(&mgmt_objs)? };
            sealed = registry::has_sealed_arguments(&state).then(|| state.clone());
            Ok(What::Device(Box::new(state.into())))
        });
        let Some(mut state) = sealed.filter(|_| matches!(response, What::Device(_))) else {
            return answer(response);
        };
        let router = self.clone();
        crate::task::spawn(async move {
            router.open_commands(&mut state.commands, deadline).await;
            answer(What::Device(Box::new(state.into())));
        });
    }

    /// Queries this node's replica, or redirects to the responsible node.
    fn ask_replica(
        &self,
        subtree: Option<&SubtreeRoot>,
        claimed: ClaimedShard,
        ask: impl FnOnce(&ShardHandle) -> Result<What, ShardError>,
    ) -> What {
        let responsible = match subtree {
            Some(subtree) => self.responsible_for(subtree),
            None => self.shard_in_map(claimed.shard),
        };
        let Some(responsible) = responsible else {
            return What::NotLeader(v1::NotLeader { shard: claimed.shard.0, leader: 0, map_epoch: 0 });
        };
        match self.inner.shards.get(responsible.shard) {
            Some(shard) => match ask(&shard) {
                // Checked after the read: if the shard still owns all these slots, no split has removed any from the
                // result.
                Ok(_) if !shard.reaches(claimed.last) => responsible.not_leader(None),
                Ok(what) => what,
                Err(error) => responsible.encode(Err(error)),
            },
            None => responsible.not_leader(None),
        }
    }

    fn answer_discover(
        &self,
        question: v1::Discover,
        claimed: ClaimedShard,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let Some(responsible) = self.shard_in_map(claimed.shard) else {
            return answer(What::NotLeader(v1::NotLeader {
                shard: claimed.shard.0,
                leader: 0,
                map_epoch: 0,
            }));
        };
        let Some(shard) = self.inner.shards.get(responsible.shard) else {
            return answer(responsible.not_leader(None));
        };
        let Some(ticket) = self.register(SubtreeRoot::SclBase.slot(), deadline, Kind::Read, answer) else {
            return;
        };
        crate::task::spawn(async move {
            ticket.answer(match discover_in(&shard, question, deadline).await {
                Ok(_) if !shard.reaches(claimed.last) => responsible.not_leader(None),
                Ok(what) => what,
                Err(error) => responsible.encode(Err(error)),
            });
        });
    }

    fn explain(&self, request: Bytes, claimed: ClaimedShard, deadline: Instant, answer: pending::Answer) {
        let request = match convert::request_from_bytes(request) {
            Ok(request) => request,
            Err(error) => return answer(What::Refused(error.to_string())),
        };
        let (responsible, shard) = match self.replica_of(&request.target.subtree(), claimed.shard) {
            Ok(replica) => replica,
            Err(elsewhere) => return answer(elsewhere),
        };
        let Some(ticket) = self.register(request.target.slot(), deadline, Kind::Read, answer) else { return };
        crate::task::spawn(async move {
            ticket.answer(match shard.explain(&request, deadline).await {
                Ok(Explanation { refusal, because }) => {
                    let refused = refusal.map_or("", |refusal| status_name(refusal.status)).to_owned();
                    What::Explained(v1::Explanation { refused, because })
                }
                Err(error) => responsible.encode(Err(error)),
            });
        });
    }

    pub(super) fn keys(
        &self,
        question: v1::KeysQuestion,
        actor: Option<Box<v1::Actor>>,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let not_leader = |leader: Option<NodeId>| {
            let leader = leader.map_or(0, |leader| leader.0);
            What::NotLeader(v1::NotLeader { shard: KEYS_GROUP, leader, map_epoch: 0 })
        };
        let Some(keys) = self.inner.keys.get().cloned() else { return answer(not_leader(None)) };
        // The key group records the cluster's features shortly after they are enabled. The client waits, as in an election.
        if keys.cannot_audit(&question) && self.has_registry() {
            return answer(not_leader(None));
        }
        let Some(ticket) = self.register(SubtreeRoot::SclBase.slot(), deadline, Kind::Read, answer) else {
            return;
        };
        let retry_after = self.inner.config.retry_after;
        crate::task::spawn(async move {
            ticket.answer(match keys.answer_for(question, actor.map(|actor| *actor), deadline).await {
                Ok(answer) => What::Keys(answer.into()),
                Err(KeysError::NotLeader { leader }) => not_leader(leader),
                Err(KeysError::Busy(why)) => busy(retry_after, why),
                Err(KeysError::Unknown) => {
                    What::OutcomeUnknown("the change to the keys may or may not have been applied".to_owned())
                }
                Err(KeysError::Refused(why) | KeysError::Unable(why)) => refused_keys(why),
            });
        });
    }

    fn command(&self, command: v1::Command, id: RequestId, deadline: Instant, answer: pending::Answer) {
        let (subtree, id, operation) = match command.operation.map(Operation::try_from) {
            Some(Ok(
                operation @ (Operation::CollectionChanged { .. } | Operation::MembersChanged { .. }),
            )) => (SubtreeRoot::SclBase, RequestId::default(), operation),
            Some(Ok(Operation::ClaimName { name, holder, token })) => (
                claim::place(&name).subtree(),
                RequestId::default(),
                Operation::ClaimName { name, holder, token },
            ),
            Some(Ok(Operation::ReleaseName { name, token })) => {
                (claim::place(&name).subtree(), RequestId::default(), Operation::ReleaseName { name, token })
            }
            Some(Ok(Operation::AddDependent(dependent))) => {
                (dependent.resource.subtree(), RequestId::default(), Operation::AddDependent(dependent))
            }
            Some(Ok(Operation::EnterLink { link, scl })) => {
                let place = links::place(&link).subtree();
                (place, RequestId::default(), Operation::EnterLink { link, scl })
            }
            // Stores values that a managed device reported. An ordinary UPDATE would send them back to the device.
            Some(Ok(Operation::Update { path, representation, conditions }))
                if representation.resource_type == ResourceType::ExecInstance
                    || matches!(
                        representation.resource_type.def().category,
                        Category::MgmtObject | Category::MgmtParameters
                    ) =>
            {
                (path.subtree(), id, Operation::Update { path, representation, conditions })
            }
            Some(Ok(_)) => {
                return answer(What::Refused("only the shard leader may issue this operation".to_owned()));
            }
            Some(Err(error)) => return answer(What::Refused(error.to_string())),
            None => return answer(What::Refused("the command has no operation".to_owned())),
        };
        let (responsible, shard) = match self.replica_of(&subtree, ShardId(0)) {
            Ok(replica) => replica,
            Err(elsewhere) => return answer(elsewhere),
        };
        if let Operation::AddDependent(dependent) = &operation {
            match shard.has_dependent(dependent) {
                Ok(true) => return answer(response_of(&ResponsePrimitive::status(StatusCode::Ok))),
                Ok(false) if shard.group().uses(Feature::Dependents) => {}
                Ok(false) => {
                    return answer(What::Refused(
                        "the feature for dependent shards is not enabled yet".to_owned(),
                    ));
                }
                Err(error) => return answer(responsible.encode(Err(error))),
            }
        }
        let leader = shard.group().leadership().borrow().leader;
        if matches!(
            operation,
            Operation::ClaimName { .. } | Operation::ReleaseName { .. } | Operation::MembersChanged { .. }
        ) && !shard.group().uses(Feature::OneM2m)
        {
            // A new shard records the cluster's features shortly after its first election. The client waits, as it does
            // during an election.
            return answer(responsible.not_leader(leader));
        }
        if let Operation::EnterLink { .. } = operation
            && !shard.group().uses(Feature::LinkIndex)
        {
            let is_in_use =
                self.inner.views.borrow().as_ref().is_some_and(|view| view.knows(Feature::LinkIndex));
            return answer(if is_in_use {
                responsible.not_leader(leader)
            } else {
                What::Refused("the link index is not enabled yet".to_owned())
            });
        }
        let Some(ticket) = self.register(subtree.slot(), deadline, Kind::Write, answer) else { return };
        crate::task::spawn(async move {
            ticket.answer(match shard.operate_as(id, operation).await {
                Ok(response) => response_of(&response),
                Err(error) => responsible.encode(Err(error)),
            });
        });
    }
}

fn refused_keys(why: String) -> What {
    let refused = v1::keys_answer::Kind::Refused(v1::KeysRefused { why });
    What::Keys(v1::KeysAnswer { kind: Some(refused) }.into())
}

pub(super) fn routed(route: Option<(Route, Vec<String>)>) -> v1::Routed {
    let Some((Route { claim, next }, other_uris)) = route else { return v1::Routed::default() };
    let Claim { by_link, matched, since, scl } = claim;
    let mut routed =
        v1::Routed { matched, by_link, since_ms: since.0, scl, other_uris, ..v1::Routed::default() };
    if let Some(NextHop { uri, host, channel }) = next {
        (routed.uri, routed.host, routed.channel) = (Some(uri), host, channel.as_ref().map(Into::into));
    }
    routed
}

/// A node of release 0.4.0 cannot decode the creator.
fn represent(resource: Option<banyan_model::record::Resource>, has_creator: bool) -> ResponsePrimitive {
    match resource {
        Some(resource) => ResponsePrimitive {
            body: Body::Representation(if has_creator {
                banyan_model::internal::binding::with_creator(resource)
            } else {
                resource.representation
            }),
            ..ResponsePrimitive::status(StatusCode::Ok)
        },
        None => ResponsePrimitive::status(StatusCode::NotFound),
    }
}
