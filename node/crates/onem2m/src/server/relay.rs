//! Relays a notification that a client waits for to the edge that holds its receiver's connection (docs/decisions/0104).
//!
//! Edges do not know each other, so the notification passes through a node, which offers it to them like a queued one.

use super::{
    Cse,
    notify::{Notification, RELEASES},
};
use banyan_codec::onem2m::verbatim;
use banyan_edge_core::outbound::Delivery;
use banyan_model::{
    RequestPrimitive,
    internal::{relay_response, relayed_status},
    onem2m::options,
};
use banyan_proto::convert;
use bytes::Bytes;
use http::StatusCode as HttpStatus;
use serde::{Deserialize, Serialize};
use tokio::time::timeout_at;

/// The part of a notification that the other edge needs.
#[derive(Serialize, Deserialize)]
struct RelayedNotification {
    from: String,
    release: String,
    /// The content in JSON.
    content: String,
}

impl Cse {
    /// Handles a notification whose receiver is not connected to this edge, for the reason `why`. The other arguments are
    /// those of [`Cse::deliver`].
    pub(super) async fn relay(
        &self,
        target: &str,
        mut contact: RequestPrimitive,
        notification: &Notification,
        why: String,
    ) -> Delivery {
        // The node that has sent a job offers it to the other edges itself.
        if notification.job != 0 || !self.has_types_feature() {
            return notification.elsewhere(why);
        }
        let relayed = RelayedNotification {
            from: notification.from.clone(),
            release: notification.release.to_owned(),
            content: verbatim::to_text(&notification.content),
        };
        let request = contact.onem2m.get_or_insert_default();
        request.note = serde_json::to_vec(&relayed).expect("strings are valid JSON").into();
        options::relay_to(request, target);
        // Any node can relay. The receiver's shard spreads the load, and lets one node remember the receiver's edge.
        let shard = self.scl.local_path(target).unwrap_or_default().into();
        let why = match timeout_at(notification.deadline, self.send(&shard, contact)).await {
            Ok(response) => match relayed_status(&response).map(HttpStatus::from_u16) {
                Some(Ok(status)) => return Delivery::answered(0, status),
                _ => response.info,
            },
            Err(_) => "the receiver has not responded in time".to_owned(),
        };
        notification.elsewhere(why)
    }

    /// Sends a notification that another edge has relayed. The response has the receiver's HTTP status as its text.
    pub(super) async fn send_relayed(
        &self,
        target: &str,
        request: Bytes,
        notification: Notification,
    ) -> Result<Delivery, String> {
        let mut contact = convert::request_from_bytes(request).map_err(|error| error.to_string())?;
        let note = std::mem::take(&mut contact.onem2m.get_or_insert_default().note);
        let RelayedNotification { from, release, content } =
            serde_json::from_slice(&note).map_err(|error| error.to_string())?;
        let release = RELEASES.into_iter().find(|known| *known == release).ok_or("unknown release")?;
        let content = verbatim::wrap(content.as_bytes()).ok_or("the content is not JSON")?;
        let notification = Notification { from, needs_response: true, ..notification.with(content, release) };
        let mut delivery = self.deliver(target, contact, &notification).await;
        if let status @ 1.. = delivery.result.http_status {
            delivery.result.response = Some(convert::response_to_bytes(&relay_response(status)));
        }
        Ok(delivery)
    }
}
