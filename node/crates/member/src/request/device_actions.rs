//! Actions of ETSI management objects that a managed device executes (docs/device-management.md).
//!
//! An action starts in the tree, and the resource above the action reports its status. The device then either receives
//! an equivalent command, whose completion is reported in the same resource, or has its parameters changed immediately.

use super::{RequestRouter, RoutedRequest, response_of};
use crate::subtree::ShardHandle;
use banyan_model::{
    Body, Entity, Method, Path, Refusal, RequestId, RequestPrimitive, StatusCode, command_values, execute,
    query::{DeviceAction, mgmt_objs_of},
};
use banyan_proto::{convert, v1::answer::What};
use std::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

impl RequestRouter {
    /// Wraps the response callback of an EXECUTE so that the device executes the action once it has started in the
    /// tree.
    pub(super) fn with_device_action(&self, routed: RoutedRequest) -> RoutedRequest {
        let action = routed.request.target.clone();
        let is_action = routed.request.method == Method::Execute
            && action.segments().first().is_some_and(|first| first == "scls")
            && mgmt_objs_of(&action).is_some()
            && !matches!(action.name(), Some("execEnable" | "execDisable"));
        if !is_action {
            return routed;
        }
        let RoutedRequest { ref shard, id, deadline, answer, .. } = routed;
        let router = self.clone();
        let shard = shard.clone();
        let answer = Box::new(move |what: What| {
            let has_begun = matches!(&what, What::Response(bytes)
                if convert::response_from_bytes(bytes.clone()).is_ok_and(|answer| answer.status == StatusCode::Ok));
            if !has_begun {
                return answer(what);
            }
            crate::task::spawn(async move {
                match router.have_device_act(&shard, &action, id, deadline).await {
                    Ok(()) => answer(what),
                    Err(refusal) => answer(response_of(&refusal.into())),
                }
            });
        });
        RoutedRequest { answer, ..routed }
    }

    async fn have_device_act(
        &self,
        shard: &ShardHandle,
        action: &Path,
        id: RequestId,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let not_now = |_| {
            Refusal::new(
                StatusCode::ServiceUnavailable,
                "the action has started but has not reached the device",
            )
        };
        let address = shard.scl().address(action);
        let outcome = match shard.device_action(action).map_err(not_now)? {
            None => return Ok(()),
            Some(DeviceAction::Unable(why)) => Err(Refusal::new(StatusCode::NotImplemented, why)),
            Some(DeviceAction::Change(change)) => {
                self.changed_by_device(shard, action, change, None, deadline).await.map(drop)
            }
            Some(DeviceAction::Command { command, mut arguments }) => {
                arguments.push((execute::ACTION.to_owned(), address.clone()));
                // A derived id makes a retry of the request start the same command.
                let key = format!("action {} {}", id.session, id.sequence);
                let id = RequestId { session: xxh3_64(key.as_bytes()).max(1), sequence: 1, acked_below: 0 };
                let target = command.child("execEnable");
                let value = command_values::arguments(arguments);
                let request = RequestPrimitive {
                    body: Body::Attribute { name: "execReqArgs".to_owned(), value },
                    ..RequestPrimitive::new(Method::Execute, target.clone(), Entity(shard.scl().base.clone()))
                };
                let response = self.call_as(&shard.scl().address(&target), id, request, deadline).await;
                match response.status {
                    // Completion is reported later.
                    StatusCode::Accepted => return Ok(()),
                    status => Err(Refusal::new(status, response.info)),
                }
            }
        };
        let reporting = action.parent().and_then(|actions| actions.parent()).unwrap_or_default();
        shard.report_action(&reporting, &address, outcome.is_ok()).await.map_err(not_now)?;
        outcome
    }
}
