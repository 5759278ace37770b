//! One pass over the announcements of a resource: sends the missing requests and records their outcomes in the log.
//!
//! | response of the other SCL | CREATE | UPDATE | DELETE |
//! | --- | --- | --- | --- |
//! | 2xx | its address is recorded | the sent attributes are recorded | the record is removed |
//! | 404 | the SCL is removed from sclList | created again | the record is removed |
//! | 409 | if it is ours, its address is recorded; otherwise as other 4xx | as other 4xx | as other 4xx |
//! | other 4xx, 501 | the SCL is removed from sclList | treated as done | the SCL stays in sclList |
//! | 408, 5xx, none | retried with backoff until [`Config::give_up_after`](super::Config), then as other 4xx |
//!
//! A 4xx without errorInfo may come from a proxy while the SCL is down. The request is retried, and the status counts
//! as final once no other response has arrived for [`Config::refused_give_up_after`](super::Config).
//!
//! An SCL that is no longer registered is removed from sclList and from the record without a request. A gateway
//! never gives up on its NSCL.

use super::{
    attempt::{ATTEMPTS_MIN, QueueAction},
    counters::CountedOutcome,
    dispatcher::DispatcherContext,
    source::{Source, SourceError},
    tries::FailedAttempts,
};
use banyan_model::{
    Body, Entity, Method, Operation, Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode,
    announce::{self, Action, AnnouncementOutcome, Step, Verdict},
    internal::entity_path,
    outbox::OutboxEntry,
    primitive::ReferencePoint,
};
use futures_util::{StreamExt, stream};
use std::time::{Duration, Instant};

/// Maximum number of SCLs contacted concurrently for one resource.
const STEPS_MAX: usize = 8;

/// Values shared by all steps of one pass.
struct Round<'a, S> {
    source: &'a S,
    context: &'a DispatcherContext,
    original: &'a Path,
    entry: &'a OutboxEntry,
    entity: Entity,
    /// True once the retry period has expired. Any failure is then handled like a 4xx.
    gives_up: bool,
    /// True once rejections that may come from a proxy have lasted long enough to count as final.
    believes: bool,
}

/// Processes the outbox entry that reports a difference between a resource and its announcements.
pub(super) async fn announce<S: Source>(
    source: &S,
    context: &DispatcherContext,
    original: &Path,
    entry: &OutboxEntry,
    tries: FailedAttempts,
) -> Result<QueueAction, SourceError> {
    let Some(origin) = origin(source, context) else {
        tracing::warn!(
            shard = source.shard().0,
            %original,
            "cannot announce the resource: set public_uri or an authority for this SCL"
        );
        return Ok(QueueAction::Failed { retry_after: None });
    };
    let look = source.announcements(original, &origin)?;
    if look.steps.is_empty() {
        let acknowledge = Operation::Acknowledge { queue: original.clone(), up_to: entry.sequence };
        source.operate(acknowledge).await?;
        return Ok(QueueAction::Again(Duration::ZERO));
    }
    // On mId, a gateway cannot act as a network application.
    let is_unusable = source.nscl_id().is_some() && entity_path(source.scl(), &look.entity).is_none();
    let entity =
        if context.config.announce_all || is_unusable { source.scl().base.clone() } else { look.entity };
    let round = Round {
        source,
        context,
        original,
        entry,
        entity: Entity(if entity.starts_with('/') { [origin.as_str(), &entity].concat() } else { entity }),
        gives_up: source.since(entry.at) >= context.config.give_up_after
            && tries.failed.saturating_add(1) >= ATTEMPTS_MIN,
        believes: tries.are_refused_for(context.config.refused_give_up_after),
    };
    let mut outcomes = stream::iter(look.steps).map(|step| round.take(step)).buffer_unordered(STEPS_MAX);
    let mut failed = None;
    let mut retry_after = None;
    let mut is_doubted = false;
    while let Some(step) = outcomes.next().await {
        match step {
            Ok(StepOutcome::Done) => {}
            Ok(StepOutcome::Again { after, is_doubtful }) => {
                failed = failed.or(Some(Ok(())));
                retry_after = retry_after.max(after);
                is_doubted |= is_doubtful;
            }
            // Let the other steps finish, so that their outcomes are recorded.
            Err(error) => failed = Some(Err(error)),
        }
    }
    match failed {
        None => Ok(QueueAction::Again(Duration::ZERO)),
        Some(Ok(())) if is_doubted => Ok(QueueAction::Refused { retry_after }),
        Some(Ok(())) => Ok(QueueAction::Failed { retry_after }),
        Some(Err(error)) => Err(error),
    }
}

enum StepOutcome {
    Done,
    Again { after: Option<Duration>, is_doubtful: bool },
}

impl<S: Source> Round<'_, S> {
    async fn take(&self, step: Step) -> Result<StepOutcome, SourceError> {
        let is_nscl = self.source.nscl_id() == Some(&step.scl);
        let Some(link) = self.source.link(&announce::scl_path(&step.scl)).await? else {
            if is_nscl {
                return Ok(StepOutcome::Again { after: None, is_doubtful: false });
            }
            // The SCL's registration has ended.
            return self.done(&step, step.unregistered(), CountedOutcome::Refused).await;
        };
        let (verdict, response) = self.ask(&step, &link).await;
        match verdict {
            Verdict::Done(done) => {
                let fate = match done {
                    AnnouncementOutcome::Refused | AnnouncementOutcome::Kept => CountedOutcome::Refused,
                    _ => CountedOutcome::Confirmed,
                };
                if fate == CountedOutcome::Refused {
                    self.log_refusal(&step, &response);
                }
                self.done(&step, done, fate).await
            }
            _ if self.gives_up && !is_nscl => {
                let shard = self.source.shard().0;
                let original = self.original;
                let scl = &step.scl;
                let status = response.status;
                tracing::warn!(shard, %original, scl, ?status, why = response.info, "announcement abandoned after repeated failures");
                self.done(&step, step.given_up(), CountedOutcome::GivenUp).await
            }
            _ => {
                let shard = self.source.shard().0;
                let original = self.original;
                let scl = &step.scl;
                let status = response.status;
                tracing::debug!(shard, %original, scl, ?status, why = response.info, "announcement failed, will retry");
                self.context.counters.count(CountedOutcome::Failed);
                let after = response.retry_after_ms.map(|ms| Duration::from_millis(ms.into()));
                Ok(StepOutcome::Again { after, is_doubtful: announce::is_doubtful(&response) })
            }
        }
    }

    async fn ask(&self, step: &Step, link: &str) -> (Verdict, ResponsePrimitive) {
        let scl = self.source.scl();
        let (method, uri, body) = match &step.action {
            Action::Create { body, .. } => {
                (Method::Create, step.collection_uri(scl, link), Body::Representation(body.clone()))
            }
            Action::Update { body, .. } => {
                (Method::Update, step.uri(scl, link), Body::Representation(body.clone()))
            }
            Action::Find => (Method::Retrieve, step.uri(scl, link), Body::None),
            Action::Delete { .. } => (Method::Delete, step.uri(scl, link), Body::None),
            Action::Wait => {
                let waiting = Refusal::new(
                    StatusCode::ServiceUnavailable,
                    "the parent application is not announced yet",
                );
                return (Verdict::Again, waiting.into());
            }
        };
        let response = self.call(&uri, method, body).await;
        match announce::judge(step, scl, link, &response) {
            _ if self.doubts(&response) => (Verdict::Again, response),
            Verdict::Verify => {
                let annc = self.call(&step.uri(scl, link), Method::Retrieve, Body::None).await;
                if self.doubts(&annc) {
                    (Verdict::Again, annc)
                } else {
                    (announce::verify(step, scl, link, &annc), annc)
                }
            }
            verdict => (verdict, response),
        }
    }

    fn doubts(&self, response: &ResponsePrimitive) -> bool {
        !self.believes && announce::is_doubtful(response)
    }

    async fn call(&self, uri: &str, method: Method, body: Body) -> ResponsePrimitive {
        let request = RequestPrimitive {
            body,
            reference_point: ReferencePoint::Mid,
            ..RequestPrimitive::new(method, Path::scl_base(), self.entity.clone())
        };
        self.source.call_scl(uri, request, Instant::now() + self.context.config.timeout).await
    }

    async fn done(
        &self,
        step: &Step,
        done: AnnouncementOutcome,
        fate: CountedOutcome,
    ) -> Result<StepOutcome, SourceError> {
        let operation = Operation::AnnouncementDone {
            path: self.original.clone(),
            sequence: self.entry.sequence,
            scl: step.scl.clone(),
            done,
        };
        self.source.operate(operation).await?;
        self.context.counters.count(fate);
        Ok(StepOutcome::Done)
    }

    fn log_refusal(&self, step: &Step, response: &ResponsePrimitive) {
        let shard = self.source.shard().0;
        let original = self.original;
        let scl = &step.scl;
        let status = response.status;
        tracing::info!(shard, %original, scl, ?status, why = response.info, "announcement rejected by the remote SCL");
    }
}

/// Returns the origin under which other SCLs address this one.
fn origin<S: Source>(source: &S, context: &DispatcherContext) -> Option<String> {
    let configured = context.config.public_uri.as_ref().map(|uri| uri.trim_end_matches('/').to_owned());
    configured.or_else(|| Some(format!("http://{}", source.scl().authorities.first()?)))
}

#[cfg(test)]
mod tests;
