//! Steps that precede certain writes to a managed device (decision 86).
//!
//! Each step is idempotent and runs after the issuer's permissions are checked and before the write. The step of an
//! acknowledged write has therefore run, whichever node fails in between.

use super::{OpenRequest, RequestRouter, busy, response_of};
use crate::subtree::{ShardError, ShardHandle};
use banyan_client::RequestError;
use banyan_model::{
    Body, Method, Operation, Path, Refusal, RequestPrimitive, ResourceType, StatusCode, Value,
    admit::Admission,
    holds::is_reserved,
    internal::{Reason, entity_path},
    partial::Edit,
    primitive::Conditions,
    record::Resource,
    represent,
};
use banyan_proto::v1::{self, answer::What, keys_question, registry_operation};
use futures_util::{StreamExt, TryStreamExt, stream};
use tracing::warn;

const RIGHT: &str = "accessRightID";
/// Maximum number of concurrent changes to the resources of one device.
const CHANGES_MAX: usize = 16;
/// Number of attempts to change resources that others write concurrently.
const ATTEMPTS: usize = 3;

/// A step that precedes a write.
enum Preparation {
    /// An scl or an application is deleted: revoke its credentials, so that the device cannot register again.
    Revocation,
    /// The accessRight of the device at this path may change: make resources that duplicate the current accessRightID
    /// inherit it instead.
    Reassignment(Path),
    /// A management object is created with values: reject the request if the device would not receive them.
    ValueCheck,
}

/// Returns the step that a write needs if it concerns a managed device.
fn preparation(request: &RequestPrimitive) -> Option<Preparation> {
    let segments = request.target.segments();
    let (device, below) = match segments {
        [applications, id]
            if applications == "applications"
                && request.method == Method::Delete
                && !is_reserved(ResourceType::Applications, id) =>
        {
            return Some(Preparation::Revocation);
        }
        [scls, _, attached, _, ..] if scls == "scls" && attached == "attachedDevices" => segments.split_at(4),
        [scls, id, ..] if scls == "scls" && !is_reserved(ResourceType::Scls, id) => segments.split_at(2),
        _ => return None,
    };
    let reassignment = || Some(Preparation::Reassignment(Path::from_segments(device.to_vec())));
    match (request.method, below, &request.body) {
        (Method::Delete, [], _) if device.len() == 2 => Some(Preparation::Revocation),
        (Method::Update, [], _) => reassignment(),
        (Method::Update | Method::Delete, [attribute], _) if attribute == RIGHT => reassignment(),
        (Method::Create, [first, ..], Body::Representation(new)) if first == "mgmtObjs" => {
            (!new.elements().is_empty()).then_some(Preparation::ValueCheck)
        }
        _ => None,
    }
}

impl RequestRouter {
    /// Executes a write after its preparation step, if any.
    pub(super) fn prepare_and_write(&self, open: OpenRequest) {
        let Some(preparation) = preparation(&open.request) else { return open.write(None) };
        let router = self.clone();
        crate::task::spawn(async move {
            match router.prepare(&open, preparation).await {
                Ok(None) => open.write(None),
                Ok(Some(rejection)) => open.ticket.answer(rejection),
                Err(error) => open.ticket.answer(open.responsible.encode(Err(error))),
            }
        });
    }

    /// Runs the step. Returns a response if the write must not be executed.
    async fn prepare(
        &self,
        open: &OpenRequest,
        preparation: Preparation,
    ) -> Result<Option<What>, ShardError> {
        let OpenRequest { shard, request, .. } = open;
        let is_needed = match (&preparation, &request.body) {
            // A gateway that deregisters registers again later, with the same credentials.
            (Preparation::Revocation, _) => {
                self.inner.client.map().borrow().as_ref().is_some_and(|map| map.keys.is_some())
                    && entity_path(shard.scl(), &request.requesting_entity.0).as_ref()
                        != Some(&request.target)
            }
            (Preparation::Reassignment(device), body) => {
                let copies = shard.copies_of_device_right(device)?;
                copies.first().is_some_and(|copy| copy.representation.get(RIGHT) != right_in(body))
            }
            (Preparation::ValueCheck, Body::Representation(new)) => {
                shard.would_ignore_values(&request.target, new)?
            }
            (Preparation::ValueCheck, _) => false,
        };
        if !is_needed || shard.knows(open.id)? {
            return Ok(None);
        }
        let admission = match shard.admit(request, open.deadline).await? {
            Ok((admission, _)) => admission,
            Err(refusal) => return Ok(Some(response_of(&refusal.into()))),
        };
        match preparation {
            Preparation::Revocation => self.revoke_credentials(open, &admission).await,
            Preparation::Reassignment(device) => {
                let is_done = remove_copied_rights(shard, &device).await?;
                let why = "the device's resources are being modified concurrently";
                Ok((!is_done).then(|| busy(self.inner.config.retry_after, why)))
            }
            Preparation::ValueCheck => {
                let why = "the device would not receive the values of a new management object: create it without values, then \
                           set them with an update";
                Ok(Some(response_of(&Refusal::new(StatusCode::BadRequest, why).into())))
            }
        }
    }

    /// Revokes the credentials that the registry or `banyan ctl device add` has given a device. Returns a response if its
    /// resource must not be deleted.
    async fn revoke_credentials(
        &self,
        open: &OpenRequest,
        admission: &Admission,
    ) -> Result<Option<What>, ShardError> {
        let OpenRequest { shard, request, .. } = open;
        if let Some(refusal) = shard.refusal_of(request, admission)? {
            return Ok(Some(response_of(&refusal.into())));
        }
        let name = request.target.name().unwrap_or_default();
        let entity = shard.scl().address(&request.target);
        if self.has_registry() {
            let delete = registry_operation::Kind::Delete(v1::DeleteDevice {
                entity: Some(entity.clone()),
                ..Default::default()
            });
            if let Err(error) = self.registry().apply(name, delete).await {
                warn!(device = %request.target, %error, "failed to revoke credentials; the device was not deleted");
                return Ok(Some(busy(
                    self.inner.config.retry_after,
                    "failed to revoke the device's credentials",
                )));
            }
        }
        if request.target.segments()[0] != "scls" {
            return Ok(None);
        }
        let remove = keys_question::Kind::RemoveDevice(v1::RemoveDevice {
            scl_id: name.to_owned(),
            entity,
            only_if_added: true,
            source: request.requesting_entity.0.clone(),
        });
        match self.inner.client.operate_keys(remove, open.deadline.into()).await {
            Ok(_) => Ok(None),
            // During a rolling upgrade, the key group's leader may run release 0.3.0, which does not know this
            // operation. That release also deletes an scl without revoking its credentials.
            Err(RequestError::Refused(why)) if Reason::UnknownKeyOperation.matches(&why) => Ok(None),
            Err(error) => {
                warn!(scl = %request.target, %error, "failed to revoke credentials; the scl was not deleted");
                Ok(Some(busy(self.inner.config.retry_after, "failed to revoke the scl's credentials")))
            }
        }
    }
}

/// Returns the accessRightID that a request sets.
fn right_in(body: &Body) -> Option<&Value> {
    match body {
        Body::Representation(representation) => representation.get(RIGHT),
        Body::Attribute { value, .. } => Some(value),
        _ => None,
    }
}

/// Removes the accessRightID from a device's resources that duplicate the device's own. Returns false if some remain.
async fn remove_copied_rights(shard: &ShardHandle, device: &Path) -> Result<bool, ShardError> {
    let removal = |copy: Resource| Operation::EditAttribute {
        conditions: Conditions { if_match: vec![represent::etag(&copy)], ..Conditions::default() },
        path: copy.path,
        attribute: RIGHT,
        at: Vec::new(),
        edit: Edit::Remove,
    };
    for _ in 0..ATTEMPTS {
        let removals: Vec<Operation> =
            shard.copies_of_device_right(device)?.into_iter().map(removal).collect();
        let responses =
            stream::iter(removals).map(|removal| shard.operate(removal)).buffer_unordered(CHANGES_MAX);
        let responses: Vec<_> = responses.try_collect().await?;
        if responses.iter().all(|response| response.status == StatusCode::Ok) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::Reason;
    use banyan_proto::convert::ConversionError;

    #[test]
    fn the_decoding_error_for_an_unknown_key_operation_is_recognized() {
        assert!(Reason::UnknownKeyOperation.matches(&ConversionError::Missing("question").to_string()));
    }
}
