//! The write path, from the actor's mailbox to the log.

use super::{
    audit::{Companion, created},
    authorise::{self, CheckOutcome, Leases, Verdict},
    broker, content_size, import, reading_names, readings, references,
    scl_removal::SclRemoval,
};
use crate::subtree::{
    ShardError, Source,
    handle::{Inner, outcome_of},
    queues::deletions::POLL_INTERVAL,
    state::view::{View, ViewError},
    storage::StorageCheck,
};
use crate::write_gate::{WriteKind, WritePermit};
use banyan_client::Permit;
use banyan_model::{
    Command, Execution, Method, Operation, Path, RequestId, RequestPrimitive, ResourceType,
    ResponsePrimitive, StatusCode, SubtreeRoot, Timestamp, apply,
    group::VerifiedMembers,
    internal::{access_context::store_subscriber, binding::BoundTarget, deletion, mark_readings_type},
    onem2m_request::OneM2mRequest,
    path::Slot,
    readings::READINGS,
    validate::{self, Policy},
};
use banyan_proto::{
    convert,
    internal::binding::with_targets,
    release::{Feature, LaterFeature},
    v1,
};
use banyan_raft::ProposeError;
use banyan_storage::planted::{self, Bug};
use banyan_trace::{Kind, Step, Trace};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{collections::HashSet, sync::Arc, time::Instant};

/// Maximum number of resources that one write fetches concurrently.
const FETCHES_MAX: usize = 32;

/// Receives the outcome of a write: the encoded `ResponsePrimitive`, or the reason why there is none. Must not block.
pub type Answer = Box<dyn FnOnce(Result<Bytes, ShardError>) + Send>;

/// A write on its way to the log.
pub struct Write {
    /// The responsible subtree.
    pub subtree: SubtreeRoot,
    /// The request.
    pub request: RequestPrimitive,
    /// Id of the request. All zeros means no id, so a retry counts as a new request.
    pub id: RequestId,
    /// Verified information about the members, if the write targets a group.
    pub verified: Option<VerifiedMembers>,
    /// Time after which the write is not started.
    pub deadline: Instant,
    /// Called exactly once.
    pub answer: Answer,
}

/// A write in the mailbox of its subtree.
pub(crate) struct WriteJob {
    pub(crate) subtree: SubtreeRoot,
    work: Work,
    id: RequestId,
    arrived: Instant,
    deadline: Instant,
    leases: Leases,
    /// Trace of the caller.
    trace: Option<Trace>,
    pub(crate) reply: Reply,
}

/// What a write asks for.
#[allow(clippy::large_enum_variant)] // The job that holds it is boxed.
pub(crate) enum Work {
    /// A request, with verified information about the members if it targets a group.
    Request(RequestPrimitive, Option<VerifiedMembers>),
    /// A batch of the MQTT broker.
    Broker(v1::BrokerBatch),
}

impl Work {
    fn kind(&self) -> WriteKind {
        let Work::Request(request, _) = self else { return WriteKind::Ordinary };
        let is_campaign = matches!(request.target.segments(), [scls, objects, _] if scls == "scls" && objects == "mgmtObjs");
        if is_campaign && request.method == Method::Update {
            WriteKind::Correction
        } else {
            WriteKind::Ordinary
        }
    }
}

/// The response callback of a write. If it is dropped unused, it responds with an error.
pub(crate) struct Reply {
    shard: Arc<Inner>,
    answer: Option<Answer>,
    /// True once the actor has started processing the write.
    begun: bool,
    proposed: bool,
    /// The admission permit, held until the response.
    pub(crate) permit: Option<Permit<Slot>>,
    gate_permit: Option<WritePermit>,
}

impl Reply {
    /// Calls `inspect` with the response, if there is one.
    fn inspect(&mut self, inspect: impl FnOnce(&Bytes) + Send + 'static) {
        if let Some(answer) = self.answer.take() {
            self.answer = Some(Box::new(move |result| answer(result.inspect(inspect))));
        }
    }

    pub(crate) fn answer(mut self, result: Result<Bytes, ShardError>) {
        if let Some(answer) = self.answer.take() {
            answer(result);
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        let Some(answer) = self.answer.take() else { return };
        answer(Err(if self.proposed {
            ShardError::OutcomeUnknown("the write was not confirmed but may still be committed")
        } else if self.begun && std::thread::panicking() {
            // This request crashed its actor, not an earlier one in the mailbox. A retry would crash the next actor.
            ShardError::Defect
        } else if let Err(error) = self.shard.may_serve() {
            error
        } else {
            ShardError::busy("the write was interrupted before it was proposed")
        }));
    }
}

impl WriteJob {
    pub(crate) fn new(shard: &Arc<Inner>, write: Write) -> WriteJob {
        let Write { subtree, request, id, verified, deadline, answer } = write;
        WriteJob::of_work(shard, subtree, Work::Request(request, verified), id, deadline, answer)
    }

    pub(crate) fn of_work(
        shard: &Arc<Inner>,
        subtree: SubtreeRoot,
        work: Work,
        id: RequestId,
        deadline: Instant,
        answer: Answer,
    ) -> WriteJob {
        let reply = Reply {
            shard: shard.clone(),
            answer: Some(answer),
            begun: false,
            proposed: false,
            permit: None,
            gate_permit: None,
        };
        let arrived = Instant::now();
        let leases = Leases::new();
        let trace = banyan_trace::current();
        WriteJob { subtree, work, id, arrived, deadline, leases, trace, reply }
    }

    /// Returns the size of the content that [`WriteJob::perform`] may parse.
    pub(crate) fn content_bytes(&self) -> usize {
        match &self.work {
            Work::Request(request, _) => content_size::of_body(&request.body),
            Work::Broker(batch) => content_size::of_batch(batch),
        }
    }

    /// Authorizes and proposes the write, or responds immediately. Does not wait.
    pub(crate) fn perform(self, shard: &Arc<Inner>) {
        if let Err(error) = shard.may_serve() {
            return self.reply.answer(Err(error));
        }
        if self.deadline <= Instant::now() {
            shard.metrics.refused.late.inc();
            return self.reply.answer(Err(ShardError::busy("the deadline expired before the write started")));
        }
        let WriteJob { subtree, work, id, arrived, deadline, leases, trace, mut reply } = self;
        match shard.gate.admit(work.kind()) {
            Ok(permit) => reply.gate_permit = Some(permit),
            Err(closed) => return reply.answer(Err(closed.into())),
        }
        reply.begun = true;
        let companion = match &work {
            Work::Request(request, _) => Companion::of(shard, &subtree, id, request),
            Work::Broker(_) => None,
        };
        let view = shard.view();
        let decision = if view.answers_for(subtree.slot()) && !shard.owned_slots.is_closed(subtree.slot()) {
            match work {
                Work::Request(request, verified) => {
                    let may_wait = request.method == Method::Create && !shard.read_cache.deletions.is_empty();
                    let retry = may_wait.then(|| Box::new(Work::Request(request.clone(), verified.clone())));
                    let decision = decide(shard, &view, request, id, verified, &leases, arrived);
                    match retry {
                        Some(retry) => decision.and_then(|decision| decision.unless_deleting(&view, retry)),
                        None => decision,
                    }
                }
                Work::Broker(batch) => broker::decide(shard, &view, id, batch, &leases),
            }
        } else {
            Ok(Decision::Elsewhere)
        };
        let decision = decision.and_then(|decision| {
            let operation =
                if let Decision::Propose(command, ..) = &decision { Some(&command.operation) } else { None };
            if let Some(Operation::CreateInstance { container, .. }) =
                operation.filter(|_| view.has_missed_cache())
            {
                reading_names::prefetch_index(&view, container)?;
            }
            shard.limit_usage.sample_write(shard, &view, &subtree, operation).map(|()| decision)
        });
        // The view blocks the commits of the whole shard, so release it before content is parsed or a callback runs.
        drop(view);
        match decision {
            Ok(Decision::Known(recorded)) => reply.answer(Ok(recorded)),
            Ok(Decision::Answer(response)) => reply.answer(Ok(convert::response_into_bytes(response))),
            Ok(Decision::Elsewhere) => reply.answer(Err(ShardError::NotLeader { leader: None })),
            Ok(Decision::Propose(mut command, targets, removal, import_options)) => {
                readings::mark_forwarded(shard, &mut command);
                reading_names::mark_instances(shard, &mut command, import_options.as_deref());
                let step = commit_step(trace, arrived);
                command.trace = step.as_ref().map(Step::trace).or(trace);
                let for_device = match &command.operation {
                    Operation::Execute(Execution::Command { path, .. } | Execution::Cancel { path }) => {
                        Some(path.clone())
                    }
                    // Creates an object that the managed device may have to add or to report.
                    Operation::Create { path, representation, .. }
                        if matches!(
                            representation.resource_type,
                            ResourceType::Parameters | ResourceType::MgmtObj
                        ) =>
                    {
                        Some(path.clone())
                    }
                    _ => None,
                };
                let entry = match companion {
                    Some(companion) => companion.bound_entry(shard, (command, targets), removal.as_deref()),
                    None => with_targets(convert::command_into_bytes(command), targets),
                };
                if let Some(removal) = removal {
                    reply.inspect(move |response| removal.log(response));
                }
                propose(shard, entry, (step, arrived), for_device, reply);
            }
            Ok(Decision::ProposeBatch(mut batch, at)) => {
                reading_names::mark_messages(shard, &mut batch, at);
                let entry = v1::BrokerEntry { id: Some((&id).into()), at_ms: at.0, batch: Some(batch) };
                let entry = convert::broker_entry_to_bytes(entry);
                propose(shard, entry, (commit_step(trace, arrived), arrived), None, reply);
            }
            Ok(Decision::Deleting(path, work)) => {
                reply.begun = false;
                shard.signals.awaited_deletion.lock().get_or_insert(path);
                let job = WriteJob { subtree, work: *work, id, arrived, deadline, leases, trace, reply };
                crate::task::spawn(job.await_deletion(shard.clone()));
            }
            Ok(Decision::Missing(source, work)) => {
                reply.begun = false;
                let work = *work;
                let job = WriteJob { subtree, work, id, arrived, deadline, leases, trace, reply };
                crate::task::spawn(job.fetch(shard.clone(), vec![source]));
            }
            Ok(Decision::MissingTargets(sources, work)) => {
                reply.begun = false;
                let job = WriteJob { subtree, work: *work, id, arrived, deadline, leases, trace, reply };
                crate::task::spawn(job.fetch(shard.clone(), sources));
            }
            Err(error) => reply.answer(Err(shard.fail(&error))),
        }
    }

    /// Sends the job back to the actor after a delay, or responds while the client still waits.
    async fn await_deletion(mut self, shard: Arc<Inner>) {
        if self.deadline < Instant::now() + 10 * POLL_INTERVAL {
            let response = ResponsePrimitive {
                info: deletion::STILL_DELETING.to_owned(),
                retry_after_ms: Some(1_000),
                ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
            };
            return self.reply.answer(Ok(convert::response_into_bytes(response)));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        // A slow write would make the shard admit fewer requests.
        self.arrived = Instant::now();
        shard.subtrees.send(&shard, self);
    }

    /// Fetches a missing accessRight or the targets of references, then sends the job back to the actor.
    async fn fetch(mut self, shard: Arc<Inner>, sources: Vec<Source>) {
        let fetches = stream::iter(sources).map(|source| {
            let lease = shard.rights.fetch(&source);
            async move { lease.await.map(|lease| (source, lease)) }
        });
        let all = fetches.buffer_unordered(FETCHES_MAX).try_collect::<Leases>();
        let fetched = tokio::time::timeout_at(self.deadline.into(), all).await;
        match fetched {
            Ok(Ok(leases)) => {
                let renewed: HashSet<&Source> = leases.iter().map(|(source, _)| source).collect();
                self.leases.retain(|(known, _)| !renewed.contains(known));
                self.leases.extend(leases);
                shard.subtrees.send(&shard, self);
            }
            Ok(Err(error)) => {
                tracing::debug!(
                    shard = shard.shard.id.0,
                    error = &error as &dyn std::error::Error,
                    "cannot fetch an accessRight"
                );
                self.reply.answer(Err(ShardError::busy("cannot fetch an accessRight")));
            }
            Err(_) => self.reply.answer(Err(ShardError::busy("timed out fetching an accessRight"))),
        }
    }
}

/// Ends the span of the decision, and starts that of the commit.
fn commit_step(trace: Option<Trace>, arrived: Instant) -> Option<Step> {
    Step::since(trace, "decide", arrived);
    Step::of(trace, Kind::Own, "commit")
}

/// Proposes a log entry, and responds with its outcome. `for_device` is a command that then waits for a managed device.
fn propose(
    shard: &Arc<Inner>,
    entry: Bytes,
    (mut step, arrived): (Option<Step>, Instant),
    for_device: Option<Path>,
    mut reply: Reply,
) {
    reply.proposed = true;
    let answering = shard.clone();
    let proposed = Instant::now();
    shard.group.propose(entry, move |outcome| {
        if let (Some(step), Err(error)) = (&mut step, &outcome) {
            step.fail(error.to_string());
        }
        drop(step);
        let metrics = &answering.metrics;
        match &outcome {
            Ok(_) => {
                let took = arrived.elapsed();
                answering.subtrees.answered(&answering, took);
                metrics.writes.took(took);
                metrics.commits.took(proposed.elapsed());
                if let Some(command) = for_device {
                    answering.signals.command_waits(command);
                }
            }
            Err(ProposeError::Busy) => _ = metrics.refused.proposals.inc(),
            Err(_) => {}
        }
        reply.answer(outcome_of(outcome).map(acknowledgement));
    });
}

pub(super) enum Decision {
    /// The write was already applied; this is its recorded response.
    Known(Bytes),
    Answer(ResponsePrimitive),
    /// The subtree has moved to another shard.
    Elsewhere,
    /// The last field has the import options if the command stores a message that must be imported.
    Propose(Command, Vec<BoundTarget>, Option<Box<SclRemoval>>, Option<String>),
    /// A batch of the MQTT broker, with the time of its log entry.
    ProposeBatch(v1::BrokerBatch, Timestamp),
    Missing(Source, Box<Work>),
    /// The write stores references to these resources of other shards.
    MissingTargets(Vec<Source>, Box<Work>),
    /// The write creates a resource at a path that a deleted tree still occupies.
    Deleting(Path, Box<Work>),
}

impl Decision {
    fn unless_deleting(self, view: &View<'_>, retry: Box<Work>) -> Result<Decision, ViewError> {
        if let Decision::Propose(command, ..) = &self
            && let Some(path) = created(&command.operation)
            && let Some(root) = deletion::deleted_root(view, path)?
        {
            return Ok(Decision::Deleting(root, retry));
        }
        Ok(self)
    }
}

/// Fabricates a success response when the deliberately injected bug `AcknowledgesWhenStale` acknowledges a write that
/// has no response. Returns any other reply unchanged.
fn acknowledgement(reply: Bytes) -> Bytes {
    if reply.is_empty() && planted::has(Bug::AcknowledgesWhenStale) {
        return convert::response_to_bytes(&ResponsePrimitive::status(StatusCode::Ok));
    }
    reply
}

pub(super) fn decide(
    shard: &Arc<Inner>,
    view: &View<'_>,
    mut request: RequestPrimitive,
    id: RequestId,
    verified: Option<VerifiedMembers>,
    leases: &Leases,
    arrived: Instant,
) -> Result<Decision, ViewError> {
    // Checked first: an applied write has changed the state that the following checks use.
    if let Some(recorded) = apply::recorded(view, id)? {
        return Ok(Decision::Known(recorded));
    }
    let mut admission = match authorise::authorise(shard, view, &request, leases)? {
        Verdict::Granted(admission) => admission,
        Verdict::Refused(refusal) => return Ok(Decision::Answer(refusal.into())),
        Verdict::Missing(source) => {
            return Ok(Decision::Missing(source, Box::new(Work::Request(request, verified))));
        }
    };
    if let Some(response) = admission.retarget() {
        return Ok(Decision::Answer(response));
    }
    match authorise::registration(shard, view, &request, &admission, leases, arrived)? {
        CheckOutcome::Done => {}
        CheckOutcome::Refused(refusal) => return Ok(Decision::Answer(refusal.into())),
        CheckOutcome::Missing(source) => {
            return Ok(Decision::Missing(source, Box::new(Work::Request(request, verified))));
        }
    }
    if let CheckOutcome::Missing(source) = authorise::link_entry(&request, leases) {
        return Ok(Decision::Missing(source, Box::new(Work::Request(request, verified))));
    }
    let addresses = match authorise::addresses(shard, &request, leases)? {
        CheckOutcome::Done => authorise::contact(shard, view, &request, leases, arrived)?,
        outcome => outcome,
    };
    match addresses {
        CheckOutcome::Done => {}
        CheckOutcome::Refused(refusal) => return Ok(Decision::Answer(refusal.into())),
        CheckOutcome::Missing(source) => {
            return Ok(Decision::Missing(source, Box::new(Work::Request(request, verified))));
        }
    }
    let targets = match references::targets(shard, view, (&request, &admission.target), leases, arrived)? {
        Ok(targets) => targets,
        Err(sources) => {
            return Ok(Decision::MissingTargets(sources, Box::new(Work::Request(request, verified))));
        }
    };
    // A oneM2M UPDATE leaves announceTo unchanged.
    if request.onem2m.is_none() || request.method != Method::Update {
        match authorise::announcement(shard, view, &mut request, &mut admission, leases, arrived)? {
            CheckOutcome::Done => {}
            CheckOutcome::Refused(refusal) => return Ok(Decision::Answer(refusal.into())),
            CheckOutcome::Missing(path) => {
                return Ok(Decision::Missing(path, Box::new(Work::Request(request, verified))));
            }
        }
    }
    let method = request.method;
    if let Err(refusal) =
        readings::as_create(shard, &mut request).and_then(|()| readings::check_long_names(shard, &request))
    {
        return Ok(Decision::Answer(refusal.into()));
    }
    let readings_type = import::check_assumed(shard, view, &mut request)?;
    let readings_type = match readings_type.and_then(|()| import::take_readings_type(shard, &mut request)) {
        Ok(readings_type) => readings_type,
        Err(refusal) => return Ok(Decision::Answer(refusal.into())),
    };
    let is_at_readings = request.target.name() == Some(READINGS);
    // The router has already rejected requests that depend on the feature; the remaining ones are ordinary
    // contentInstance creates.
    if request.readings.is_some() && !shard.group.uses(Feature::Readings) {
        request.readings = None;
    }
    if readings::has_excluded_overlap(shard, view, &request)? {
        return Ok(Decision::Answer(ResponsePrimitive::status(StatusCode::PreconditionFailed)));
    }
    let client =
        request.onem2m.as_deref().map(|&OneM2mRequest { source, is_proved, .. }| (source, is_proved));
    let policy = Policy { name_seed: rand::random(), ..shard.config.policy.clone() };
    let at = shard.signals.stamp();
    let command =
        validate::group_command(view, &shard.scl, &policy, at, id, request, &admission, verified.as_ref())?;
    let command =
        command.and_then(|command| import::check_new_options(shard, &command.operation).map(|()| command));
    Ok(match command {
        Ok(mut command) => {
            if command.operation.stores_instances() && shard.group.uses(Feature::InstanceTimes) {
                command.operation.order_instances(command.at);
            }
            if let Operation::Create { representation, .. } = &mut command.operation
                && representation.resource_type == ResourceType::Subscription
                && let Some((source, is_proved)) = client
                && shard.group.uses_later(LaterFeature::AccessContext)
            {
                store_subscriber(
                    representation,
                    &OneM2mRequest { source, is_proved, ..OneM2mRequest::default() },
                );
            }
            command.operation = shard.with_members_named(command.operation);
            readings::mark_origin(shard, &mut command.operation);
            if let (Operation::CreateInstance { representation, .. }, Some(readings_type)) =
                (&mut command.operation, readings_type)
            {
                mark_readings_type(representation, readings_type);
            }
            match readings::repeated(shard, view, &mut command.operation)? {
                Some(response) => Decision::Answer(response),
                None => {
                    if let Some(storage) = StorageCheck::new(shard, view)
                        && let Some(rejection) = storage.command(method, &command)?
                    {
                        return Ok(Decision::Answer(rejection.into()));
                    }
                    let removal = SclRemoval::of(view, &shard.scl, &command)?;
                    let import_options = match import::message_container(&command.operation, is_at_readings) {
                        Some(container) => import::options_of(shard, view, container, None)?,
                        None => None,
                    };
                    Decision::Propose(command, targets, removal, import_options)
                }
            }
        }
        Err(refusal) => Decision::Answer(refusal.into()),
    })
}
