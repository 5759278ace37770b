//! Contacts inside this SCL: a container, a channel, or an application that is reached through this SCL.
//!
//! A local contact receives the same notification as an external one, as a request from the subscription's creator. The
//! SCL itself may write anywhere, so sending as the SCL would lend that permission to any subscriber. The request id is
//! derived from the queue and the entry (`outbox::delivery_id`), so the receiver's reply table deduplicates a
//! notification that is resent after a lost response or by another leader. The table drops an id after 15 minutes
//! without a notification from the same subscription; a later retry is stored a second time.

use super::{
    attempt::{Failure, Verdict},
    dispatcher::DispatcherContext,
    source::Source,
};
use banyan_codec::{Format, NotifyContent, encode_body, error_info, notify_body};
use banyan_model::{
    Body, Entity, Method, Path, RequestId, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode,
    outbox::{self, HOPS_MAX, Message, Notification, OutboxEntry, delivery_id, next_notify},
    primitive::NotifyMedia,
};
use std::time::{Duration, Instant};

/// Sends a notification that covers the first entries up to `notify.up_to`.
///
/// A container receives the entries one by one, each with its own id, because the batching of entries depends on when
/// the dispatcher reads the queue and may differ on a retry.
pub(super) async fn notify<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    entries: &[OutboxEntry],
    notify: outbox::Notify,
) -> Verdict {
    let deadline = Instant::now() + context.config.timeout;
    let head = entries.first().map_or(notify.up_to, |head| head.sequence);
    let stores = source
        .scl()
        .local_path(&notify.contact)
        .is_some_and(|path| path.name() == Some(ResourceType::ContentInstances.name()));
    if !stores {
        let id = delivery_id(queue, head, notify.up_to);
        return send(source, queue, id, notify, deadline).await;
    }
    for entry in entries.iter().take_while(|entry| entry.sequence <= notify.up_to) {
        let one = match &entry.message {
            Message::Notify {
                notification:
                    Notification::Instance(_) | Notification::MetaData(_) | Notification::Member { .. },
                ..
            } => next_notify(source.scl(), std::slice::from_ref(entry)),
            _ => None,
        };
        let Some(one) = one else {
            let id = delivery_id(queue, head, notify.up_to);
            return send(source, queue, id, notify, deadline).await;
        };
        let id = delivery_id(queue, head, entry.sequence);
        match send(source, queue, id, one, deadline).await {
            Verdict::Taken => {}
            not_taken => return not_taken,
        }
    }
    Verdict::Taken
}

async fn send<S: Source>(
    source: &S,
    queue: &Path,
    id: RequestId,
    notify: outbox::Notify,
    deadline: Instant,
) -> Verdict {
    let Some(creator) = notify.creator else {
        return Verdict::Hopeless("the subscription's creator is unknown");
    };
    let format = match notify.media {
        NotifyMedia::Xml => Format::Xml,
        NotifyMedia::Json => Format::Json,
    };
    let carried = match (notify.timeout_reason, notify.info.is_empty()) {
        (Some(reason), _) => NotifyContent::TimeoutReason(reason),
        (None, true) => {
            encode_body(format, &notify.body).map_or(NotifyContent::Nothing, NotifyContent::Document)
        }
        (None, false) => NotifyContent::Document(error_info(format, notify.status, &notify.info)),
    };
    let subscription = source.scl().address(queue);
    let body = Body::Message(if notify.collection.is_empty() {
        notify_body(format, notify.status, carried, &subscription)
    } else {
        outbox::notify_collection(notify.collection)
    });
    let request = RequestPrimitive {
        body,
        hops: notify.hops.saturating_add(1),
        ..RequestPrimitive::new(Method::Notify, Path::scl_base(), Entity(creator))
    };
    let leads_back = request.hops > HOPS_MAX;
    let response = source.call_as(&notify.contact, id, request, deadline).await;
    if leads_back && response.status == StatusCode::Forbidden {
        return Verdict::Gone(response.info);
    }
    if response.status == StatusCode::Ok && !response.info.is_empty() {
        // Some instances could not keep their ids.
        tracing::info!(subscription, contact = notify.contact, info = response.info, "notification stored");
    }
    judge(response)
}

pub(super) fn judge(response: ResponsePrimitive) -> Verdict {
    match response.status {
        StatusCode::Ok | StatusCode::Created | StatusCode::Accepted => Verdict::Taken,
        StatusCode::Deleted | StatusCode::Expired => Verdict::Gone(format!("{:?}", response.status)),
        status => Verdict::Failed(Failure {
            why: format!("{status:?}: {}", response.info),
            retry_after: response.retry_after_ms.map(|ms| Duration::from_millis(ms.into())),
            // The contact may be recreated, or the permission restored.
            is_refusal: matches!(
                status,
                StatusCode::NotFound | StatusCode::Forbidden | StatusCode::PermissionDenied
            ),
        }),
    }
}
