//! Announces resources to other CSEs (docs/decisions/0105).
//!
//! A request only chooses the addresses of the copies. The nodes queue each change, and an edge then sends it. Sending a
//! change twice has the same effect as sending it once.

use super::{
    Call, Cse,
    address::Address,
    answer::{Code, OneM2mResponse},
    copies::CSE_BASE_COPY,
    mcc::{MccRequest, MccResponse},
    notify::Notification,
    parameters::Operation,
};
use banyan_codec::onem2m::CopyBody;
use banyan_edge_core::outbound::Delivery;
use banyan_model::{
    Method, Representation, ResourceType, Value,
    onem2m::{
        address::is_fan_out_point,
        address::parent,
        copies,
        event::{Event, EventKind, EventResource},
        extra, remote,
    },
    onem2m_request::Purpose,
};
use futures_util::future::join_all;
use http::StatusCode as HttpStatus;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

/// Maximum time for which a response waits until the new copies exist.
const COPY_WAIT: Duration = Duration::from_secs(2);
/// Delay before the first check for a new copy. It doubles with each check.
const FIRST_CHECK: Duration = Duration::from_millis(20);

/// The addresses of the copies that exist before a request.
#[derive(Default)]
struct ExistingCopies {
    own: Vec<String>,
    of_parent: Vec<String>,
}

impl Call {
    /// Replaces each entry of `at` by the address of the copy at that CSE, and returns the new addresses. A copy is a child
    /// of the parent's copy, or else of this CSE's CSEBaseAnnc.
    pub(super) async fn place_copies(
        &self,
        method: Method,
        address: &Address,
        resource: &mut Representation,
    ) -> Result<Vec<String>, OneM2mResponse> {
        let wanted = copies::of(resource);
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let ExistingCopies { own: existing, of_parent } =
            self.existing_copies(method, address, resource).await?;
        let at = |addresses: &[String], cse: &str| {
            addresses.iter().find(|copy| remote::cse_of(copy) == cse).cloned()
        };
        let mut placed = Vec::new();
        for entry in wanted {
            let uri = self.remote_reference(copies::ADDRESSES, entry).await?.unwrap_or_default();
            let cse = remote::cse_of(remote::address(&uri).unwrap_or_default());
            let copy = match (at(&existing, cse), at(&of_parent, cse)) {
                (Some(copy), _) if copy == *entry || remote::whole_cse(&uri).is_some() => copy,
                _ if remote::whole_cse(&uri).is_none() => {
                    let why = format!(
                        "at: {entry} is neither the ID of another CSE, such as /id-mn, nor an existing copy"
                    );
                    return Err(OneM2mResponse::bad_request(why));
                }
                (_, None) if resource.resource_type == ResourceType::ContentInstance => {
                    let why = format!("at: announce the container to /{cse} before its instances");
                    return Err(OneM2mResponse::refusal(Code::NOT_ALLOWED, why));
                }
                (_, above) => {
                    let above = above.unwrap_or_else(|| self.cse.base_copy(cse));
                    format!("{above}/annc_{:016x}", banyan_client::number_for_name())
                }
            };
            if at(&placed, cse).is_none() {
                placed.push(copy);
            }
        }
        let new = placed.iter().filter(|copy| !existing.contains(copy)).cloned().collect();
        resource.set(copies::ADDRESSES, Value::List(placed));
        Ok(new)
    }

    /// Looks up the copies of a resource and of its parent, if the originator may write the resource.
    async fn existing_copies(
        &self,
        method: Method,
        address: &Address,
        resource: &Representation,
    ) -> Result<ExistingCopies, OneM2mResponse> {
        // CSEBase lists no copies. Besides, a node of release 0.4.0 would create the child instead of checking the permission.
        if method == Method::Create && address.start.root_collection().is_some() {
            return Ok(ExistingCopies::default());
        }
        let target = self.authorize(method, address, resource).await?;
        if is_fan_out_point(&target.path) {
            let why = "at: cannot be set through fopt, because each member needs its own copy";
            return Err(OneM2mResponse::refusal(Code::NOT_IMPLEMENTED, why));
        }
        // The target of a CREATE is a collection of the parent.
        let above = if method == Method::Create {
            target.path.parent().unwrap_or_default()
        } else {
            parent(&target.path)
        };
        let above = self.locate_by(&above.into(), self.cse.question(Purpose::Location)).await?.view;
        let own = if method == Method::Create { &[] } else { copies::of(&target.view) };
        Ok(ExistingCopies { own: own.to_vec(), of_parent: copies::of(&above).to_vec() })
    }
}

impl Cse {
    /// Waits briefly until new copies exist, because clients read a copy as soon as they have its address.
    pub(super) async fn await_copies(&self, addresses: &[String]) {
        let from = &format!("/{}", self.names.id);
        let waits = addresses.iter().map(|address| async move {
            for delay in (0..).map(|check| FIRST_CHECK * (1 << check)) {
                sleep(delay).await;
                let response = self.exchange(MccRequest::new(Operation::Retrieve, address, from)).await;
                if !response.is_ok_and(|response| response.code == Code::NOT_FOUND) {
                    break;
                }
            }
        });
        // A copy that takes longer stays in the queue.
        let _ = timeout(COPY_WAIT, join_all(waits)).await;
    }

    /// Sends a queued change of the copy at `address`.
    pub(super) async fn change_copy(
        &self,
        address: &str,
        event: &Event,
        job: &Notification,
    ) -> Result<Delivery, String> {
        let EventResource::View(view) = &event.resource else {
            return Err("the event has no resource".to_owned());
        };
        let (above, name) = address.rsplit_once('/').ok_or("the address of the copy has no name")?;
        let copy = CopyRequests { cse: self, address, above, deadline: job.deadline };
        let outcome = if event.kind == EventKind::Deleted {
            copy.delete().await
        } else {
            let body = self.dialect(false).copy(view, name, &event.changed);
            copy.write(&body.ok_or("the resource has no oneM2M type")?, event.kind != EventKind::Updated)
                .await
        };
        Ok(match outcome {
            Ok(None) => Delivery::answered(job.job, HttpStatus::OK),
            // A CSE that is starting or registering rejects requests for a while.
            Ok(Some(error))
                if error.code == Code::NO_PRIVILEGE
                    || error.code.number >= 5_000 && !error.code.is_invalid_request() =>
            {
                Delivery::answered(job.job, error.code.http_status())
            }
            Ok(Some(error)) => {
                let original = view.text(extra::ADDRESS);
                warn!(
                    original,
                    copy = address,
                    why = error.reason(),
                    "the other CSE has rejected an announcement"
                );
                Delivery::answered(job.job, HttpStatus::GONE)
            }
            Err(error) => Delivery::failed(job.job, error.reason().to_owned(), "unanswered"),
        })
    }

    /// Returns the address of this CSE's CSEBaseAnnc at another CSE.
    fn base_copy(&self, cse: &str) -> String {
        format!("/{cse}/-/{}Annc", self.names.id)
    }
}

/// The requests for one copy. Each operation returns the other CSE's error response, if there is one.
struct CopyRequests<'a> {
    cse: &'a Cse,
    address: &'a str,
    /// The address of the copy's parent.
    above: &'a str,
    deadline: Instant,
}

impl CopyRequests<'_> {
    async fn delete(&self) -> Result<Option<MccResponse>, OneM2mResponse> {
        let error = self.send(Operation::Delete, self.address, None, "").await?;
        Ok(error.filter(|error| error.code != Code::NOT_FOUND))
    }

    /// Creates the copy if it is missing, and otherwise updates it.
    async fn write(&self, body: &CopyBody, is_new: bool) -> Result<Option<MccResponse>, OneM2mResponse> {
        if !is_new {
            match self.update(&body.updates).await? {
                Some(error) if error.code == Code::NOT_FOUND => {}
                outcome => return Ok(outcome),
            }
        }
        let mut error = self.create(self.above, body.number, &body.create).await?;
        let cse = remote::cse_of(self.address);
        if error.as_ref().is_some_and(|error| error.code == Code::NOT_FOUND)
            && self.above == self.cse.base_copy(cse)
        {
            let id = &self.cse.names.id;
            let base = json!({ "m2m:cbA": { "rn": format!("{id}Annc"), "lnk": format!("/{id}/{id}"), "srv": ["2a", "3"] } });
            error = self.create(&format!("/{cse}/-"), CSE_BASE_COPY, &base.to_string()).await?;
            if error.is_none() {
                error = self.create(self.above, body.number, &body.create).await?;
            }
        }
        Ok(error)
    }

    async fn update(&self, bodies: &[String]) -> Result<Option<MccResponse>, OneM2mResponse> {
        for body in bodies {
            if let Some(error) = self.send(Operation::Update, self.address, None, body).await? {
                return Ok(Some(error));
            }
        }
        Ok(None)
    }

    /// A conflict means that an earlier attempt has succeeded.
    async fn create(
        &self,
        parent: &str,
        number: u32,
        body: &str,
    ) -> Result<Option<MccResponse>, OneM2mResponse> {
        let error = self.send(Operation::Create, parent, Some(number), body).await?;
        Ok(error.filter(|error| error.code != Code::CONFLICT))
    }

    async fn send(
        &self,
        operation: Operation,
        to: &str,
        number: Option<u32>,
        body: &str,
    ) -> Result<Option<MccResponse>, OneM2mResponse> {
        let from = format!("/{}", self.cse.names.id);
        let mut request = MccRequest::new(operation, to, &from);
        request.number = number;
        request.body = body.to_owned().into();
        request.limit = self.deadline.saturating_duration_since(Instant::now());
        Ok(Some(self.cse.exchange(request).await?).filter(|response| !response.code.is_success()))
    }
}
