//! Informs sclBase's subtree that children of a root collection were created or deleted, and releases the oneM2M names
//! of the deleted children.

use super::{
    attempt::QueueAction,
    counters::CountedOutcome,
    dispatcher::DispatcherContext,
    source::{Source, SourceError},
};
use banyan_model::{
    Body, Entity, Method, Operation, Path, Representation, RequestPrimitive, Value,
    command::MemberChange,
    onem2m::{address, claim, extra},
    outbox::{Message, OutboxEntry},
};
use std::time::{Duration, Instant};

/// Delay after a shard has reported changes to sclBase's shard. It is multiplied by the number of shards, so that
/// sclBase's shard receives at most 100 such messages per second, however many applications are created.
const CHANGE_PAUSE: Duration = Duration::from_millis(10);
/// Upper bound for that delay, because notifications list only the members created in the minute before the last
/// change.
const CHANGE_PAUSE_MAX: Duration = Duration::from_secs(30);

/// Forwards all pending changes in one message.
pub(super) async fn pass_on<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    entries: &[OutboxEntry],
) -> Result<QueueAction, SourceError> {
    let (Some(collection), Some(&OutboxEntry { sequence, at, .. })) =
        (queue.root_collection(), entries.last())
    else {
        return Ok(QueueAction::Rest);
    };
    let changes = entries.iter().filter_map(|entry| match &entry.message {
        Message::MemberChanged { is_created, member, .. } => {
            Some(MemberChange { sequence: entry.sequence, is_created: *is_created, member: member.clone() })
        }
        _ => None,
    });
    let changes: Vec<MemberChange> = changes.collect();
    for deleted in changes.iter().filter(|change| !change.is_created) {
        free_name(source, &deleted.member).await?;
    }
    let shard = source.shard();
    // sclBase's log needs the list of created and deleted children only if sclBase has subscriptions.
    if !changes.is_empty() && has_subscriptions(source, context).await? {
        source
            .operate_at(&Path::scl_base(), Operation::MembersChanged { collection, shard, changes })
            .await?;
    }
    source
        .operate_at(&Path::scl_base(), Operation::CollectionChanged { collection, shard, sequence, at })
        .await?;
    context.counters.count(CountedOutcome::PassedOn);
    source.operate(Operation::Acknowledge { queue: queue.clone(), up_to: sequence }).await?;
    let pause = CHANGE_PAUSE.saturating_mul(u32::try_from(source.shards()).unwrap_or(u32::MAX));
    Ok(QueueAction::Again(pause.min(CHANGE_PAUSE_MAX)))
}

async fn free_name<S: Source>(source: &S, member: &Representation) -> Result<(), SourceError> {
    let path = member.text(extra::ADDRESS).and_then(|address| source.scl().local_path(address));
    let (Some(path), Some(token)) = (path, member.long(extra::CLAIM)) else { return Ok(()) };
    let name = address::name(&path, member).to_owned();
    source
        .operate_at(&claim::place(&name), Operation::ReleaseName { name, token: token.cast_unsigned() })
        .await
}

/// Returns true if sclBase has subscriptions.
async fn has_subscriptions<S: Source>(source: &S, context: &DispatcherContext) -> Result<bool, SourceError> {
    let base = &source.scl().base;
    let request = RequestPrimitive::new(Method::Retrieve, Path::scl_base(), Entity(base.clone()));
    let list = format!("{base}/subscriptions/subscriptionCollection");
    let response = source.call(&list, request, Instant::now() + context.config.timeout).await;
    match response.body {
        Body::Attribute { value: Value::References(subscriptions), .. } => Ok(!subscriptions.is_empty()),
        _ => Err(SourceError::Failed(format!("{:?}: {}", response.status, response.info))),
    }
}
