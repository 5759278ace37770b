//! Counts and reports reads, and asks for the approval of an UPDATE (docs/decisions/0108).

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    notify::{RESPONSE_TIMEOUT, release_of},
    parameters::ResponseType,
};
use banyan_codec::onem2m::verbatim;
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResponsePrimitive, StatusCode, Value,
    internal::Reason,
    onem2m::{event, extra, monitor, options},
    onem2m_request::Purpose,
};

impl Call {
    /// Queues the events for a read of this resource. The read fails if they cannot be stored.
    pub(super) async fn report_read(&self, view: &Representation) -> Result<(), OneM2mResponse> {
        let mut changes = Representation::new(view.resource_type);
        changes.set(monitor::READER, Value::Text(self.originator.id.clone()));
        let report = RequestPrimitive {
            method: Method::Update,
            body: Body::Representation(changes),
            ..self.cse.question(Purpose::Operation)
        };
        let response = self.cse.send(&self.path_of(view).unwrap_or_default().into(), report).await;
        match response.status {
            StatusCode::Ok | StatusCode::NotFound => Ok(()),
            _ => Err(response.into()),
        }
    }

    /// Counts the read of an instance with `dcnt`. Returns false if no read was left, so that the instance must not be returned.
    pub(super) async fn count_read(&self, view: &Representation) -> Result<bool, OneM2mResponse> {
        if self.parameters.response_type != ResponseType::Blocking {
            // The result of a non-blocking request can be read any number of times.
            let why = "rt: an instance with dcnt can be read only by a blocking request";
            return Err(OneM2mResponse::refusal(Code::NOT_IMPLEMENTED, why));
        }
        let mut request =
            RequestPrimitive { method: Method::Delete, ..self.cse.question(Purpose::Operation) };
        request.onem2m.iter_mut().for_each(|onem2m| options::count_read(onem2m));
        let response = self.cse.send(&self.path_of(view).unwrap_or_default().into(), request).await;
        match response.status {
            StatusCode::Ok | StatusCode::NotFound => Ok(response.status == StatusCode::Ok),
            _ => Err(response.into()),
        }
    }

    /// Sends an UPDATE. If the node rejects it for lack of an approval, obtains that and sends it again.
    pub(super) async fn send_update(
        &self,
        address: &Address,
        mut request: RequestPrimitive,
    ) -> Result<ResponsePrimitive, OneM2mResponse> {
        let response = self.cse.send(address, request.clone()).await;
        if Reason::NeedsApproval.matches(&response.info)
            && let Body::Representation(changes) = &mut request.body
        {
            if let Some((path, subscription)) = self.approver(address).await? {
                self.ask_for_approval(&path, &subscription).await?;
            }
            changes.set(monitor::IS_APPROVED, Value::Bool(true));
            return Ok(self.cse.send(address, request).await);
        }
        Ok(response)
    }

    /// Rejects a new subscription with `net` 7 unless its originator may update the resource itself.
    pub(super) async fn authorize_approver(&self, parent: &Address) -> Result<(), OneM2mResponse> {
        let of = self.locate(parent).await?.view.resource_type;
        let outcome = self.authorize(Method::Update, parent, &Representation::new(of)).await;
        outcome.map(drop).map_err(|error| match error.code {
            Code::NO_PRIVILEGE => {
                OneM2mResponse::refusal(error.code, "net: 7 needs the permission to update the resource")
            }
            _ => error,
        })
    }

    /// Returns the subscription that approves the updates of a resource; `None` if it has been deleted.
    async fn approver(&self, address: &Address) -> Result<Option<(Path, Representation)>, OneM2mResponse> {
        let watched = self.view(self.cse.send(address, self.cse.question(Purpose::Operation)).await)?;
        let Some((watched, name)) = self.path_of(&watched).zip(watched.text(monitor::APPROVER)) else {
            return Ok(None);
        };
        let path = watched.child("subscriptions").child(name);
        match self.cse.send(&path.clone().into(), self.cse.question(Purpose::Operation)).await {
            response if response.status == StatusCode::NotFound => Ok(None),
            response => Ok(Some((path, self.view(response)?))),
        }
    }

    async fn ask_for_approval(
        &self,
        path: &Path,
        subscription: &Representation,
    ) -> Result<(), OneM2mResponse> {
        let Some(target) = event::targets(subscription, extra::TARGETS).next() else { return Ok(()) };
        let name = self.cse.name_of_target(target);
        let is_sent = |attribute: &String| self.parameters.written.contains(attribute);
        let watched = extra::texts(subscription, extra::WATCHED);
        // The target usually sets the actual state of a device with an UPDATE of its own.
        if name == self.originator.id || !watched.is_empty() && !watched.iter().any(is_sent) {
            return Ok(());
        }
        let _permit = self
            .outbound_permit()
            .ok_or_else(|| OneM2mResponse::busy("too many updates are waiting for approval"))?;
        let is_old = extra::is_set(subscription, extra::IS_OLD);
        let root = self.locate_by(&path.clone().into(), self.cse.question(Purpose::Location)).await?.view;
        let changes = verbatim::wrap(&self.body)
            .ok_or_else(|| OneM2mResponse::bad_request("body: is not valid JSON"))?;
        let content = self.cse.dialect(is_old).approval_request(path, root.text(extra::ROOT_NAME), changes);
        let mut notification =
            self.cse.notification(RESPONSE_TIMEOUT).with(content, release_of(subscription));
        notification.needs_decision = true;
        notification.subscription = Some(path.clone());
        let subscriber = subscription
            .text(extra::OWNER)
            .map_or_else(|| self.cse.scl.address(&path.subtree().path()), str::to_owned);
        let contact =
            RequestPrimitive { requesting_entity: Entity(subscriber), ..self.cse.question(Purpose::Contact) };
        let result = self.cse.deliver(target, contact, &notification).await.result;
        match result.http_status {
            200..=299 => Ok(()),
            0 => Err(OneM2mResponse::refusal(
                Code::APPROVER_NOT_REACHABLE,
                "the target of a subscription with net 7 must approve the update, but has not responded",
            )),
            status => Err(OneM2mResponse::refusal(
                Code::DENIED_BY_APPROVER,
                format!(
                    "the target of a subscription with net 7 has rejected the update with HTTP status {status}"
                ),
            )),
        }
    }
}
