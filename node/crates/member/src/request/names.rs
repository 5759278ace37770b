//! oneM2M names below CSEBase: name lookup, and the name reservation (claim) that precedes a create
//! (docs/decisions/0080).
//!
//! Invariant: no name stays reserved forever. Deleting its resource releases the name through the outbox, and a
//! rejected create releases it immediately. If a leader fails in between, the next create of that name releases it
//! after `claim::LAPSE_MS`.

use super::{Kind, OpenRequest, RequestRouter, RoutedRequest, response_of};
use crate::{clock, subtree::Write};
use banyan_model::{
    Body, Entity, Method, Operation, Path, Refusal, Representation, RequestId, RequestPrimitive,
    ResourceType, ResponsePrimitive, StatusCode, Value, group,
    internal::Reason,
    onem2m::{address, claim, extra},
    onem2m_request::{OneM2mRequest, Purpose},
    query,
};
use banyan_proto::convert;
use futures_util::future::join_all;
use std::time::{Duration, Instant};

/// Collections of CSEBase, in the order in which they are searched for an unreserved name. Clients rely on this order.
const COLLECTIONS: [&str; 6] =
    ["applications", "containers", "groups", "accessRights", "scls", "subscriptions"];
/// Delay before rechecking a name that is about to be used or released.
const PAUSE: Duration = Duration::from_millis(50);

/// The state of a name.
enum Holder {
    /// No resource has the name.
    None,
    /// A resource has the name.
    Resource,
    /// The name is reserved for a resource that does not exist yet, or no longer exists.
    Absent { token: u64 },
}

impl RequestRouter {
    /// Looks up the resource that has a name; runs on the leader of the shard that stores the name's reservation. If
    /// the name is reserved but no resource has it, the eTag of the error response is the reservation's token.
    pub(super) fn answer_name(&self, routed: RoutedRequest) {
        let Some(open) = self.open(routed, Kind::Read) else { return };
        let router = self.clone();
        crate::task::spawn(async move {
            let name = open.request.target.name().unwrap_or_default();
            let claim = match open.shard.claim(name) {
                Ok(claim) => claim,
                Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
            };
            let claimed = claim.iter().map(|claim| claim.holder.clone());
            let others = COLLECTIONS
                .map(|collection| Path::scl_base().child(collection).child(address::id_of(collection, name)));
            let mut holder = router.first_named(name, claimed, open.deadline).await;
            if matches!(holder, Ok(None)) {
                holder = router.first_named(name, others, open.deadline).await;
            }
            let response = match (holder, claim) {
                (Err(failure), _) => failure,
                (Ok(Some(path)), _) => ResponsePrimitive {
                    resource_uri: Some(open.shard.scl().address(&path)),
                    ..ResponsePrimitive::status(StatusCode::Ok)
                },
                (Ok(None), Some(claim)) if clock::now().0.saturating_sub(claim.at.0) < claim::LAPSE_MS => {
                    ResponsePrimitive { etag: Some(claim.token.to_string()), ..query::shown(None) }
                }
                (Ok(None), Some(claim)) => {
                    let release = Operation::ReleaseName { name: name.to_owned(), token: claim.token };
                    match open.shard.operate(release).await {
                        Ok(_) => query::shown(None),
                        Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
                    }
                }
                (Ok(None), None) => query::shown(None),
            };
            open.ticket.answer(response_of(&response));
        });
    }

    /// Returns the first of these resources that exists and has the name.
    async fn first_named(
        &self,
        name: &str,
        paths: impl IntoIterator<Item = Path>,
        deadline: Instant,
    ) -> Result<Option<Path>, ResponsePrimitive> {
        let lookups = paths.into_iter().map(|path| async move { (self.stored(&path, deadline).await, path) });
        for (resource, path) in join_all(lookups).await {
            if resource?.is_some_and(|resource| address::name(&path, &resource) == name) {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// Creates a child of CSEBase after authorizing the issuer and reserving the name.
    pub(super) fn create_named(&self, routed: RoutedRequest) {
        let Some(mut open) = self.open(routed, Kind::Write) else { return };
        let router = self.clone();
        crate::task::spawn(async move {
            let admission = match open.shard.knows(open.id) {
                Ok(true) => return open.write(None),
                Ok(false) => open.shard.admit(&open.request, open.deadline).await,
                Err(error) => Err(error),
            };
            match admission {
                Ok(Ok(_)) => {}
                Ok(Err(refusal)) => return open.ticket.answer(response_of(&refusal.into())),
                Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
            }
            let holder = open.subtree.path();
            let token = token(open.id, &holder);
            let Body::Representation(child) = &mut open.request.body else { return open.write(None) };
            child.set(extra::CLAIM, Value::Long(token.cast_signed()));
            let name = address::name(&holder, child).to_owned();
            let claim = match router.reject_duplicate_registration(&holder, child, open.deadline).await {
                Ok(()) => router.claim(&name, &holder, token, open.deadline).await,
                Err(refusal) => Err(refusal),
            };
            match claim {
                Ok(()) => router.write_claimed(open, name, token),
                // An earlier attempt of this request may have been applied meanwhile.
                Err(refusal) => match open.shard.knows(open.id) {
                    Ok(true) => open.write(None),
                    Ok(false) => open.ticket.answer(response_of(&refusal)),
                    Err(error) => open.ticket.answer(open.responsible.encode(Err(error))),
                },
            }
        });
    }

    async fn reject_duplicate_registration(
        &self,
        holder: &Path,
        child: &Representation,
        deadline: Instant,
    ) -> Result<(), ResponsePrimitive> {
        if child.resource_type == ResourceType::Application && self.stored(holder, deadline).await?.is_some()
        {
            return Err(Reason::AlreadyRegistered.with("this AE-ID is already registered").into());
        }
        Ok(())
    }

    /// Reserves a name. If the name is reserved for a resource that does not exist, waits for up to half of the
    /// remaining time.
    pub(crate) async fn claim(
        &self,
        name: &str,
        holder: &Path,
        token: u64,
        deadline: Instant,
    ) -> Result<(), ResponsePrimitive> {
        let taken = |why: &str| Refusal::new(StatusCode::Conflict, format!("rn: {name} {why}"));
        let timeout = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        loop {
            match self.holder(name, deadline).await? {
                Holder::Resource => return Err(taken("is already in use").into()),
                Holder::Absent { token: other } if other != token => {}
                Holder::None | Holder::Absent { .. } => {
                    let claim = Operation::ClaimName { name: name.to_owned(), holder: holder.clone(), token };
                    if self.operate_on_name(name, &claim, deadline).await?.status == StatusCode::Ok {
                        return Ok(());
                    }
                }
            }
            if Instant::now() >= timeout {
                return Err(taken(
                    "is reserved by another create; if that create failed, the name is released within 30 s",
                )
                .into());
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn holder(&self, name: &str, deadline: Instant) -> Result<Holder, ResponsePrimitive> {
        let mut question = RequestPrimitive::new(Method::Retrieve, claim::place(name), Entity(String::new()));
        question.onem2m = Some(Box::new(OneM2mRequest::from(Purpose::Name)));
        let response =
            self.inner.client.submit(question, deadline.into()).await.map_err(|error| error.response())?;
        match (response.status, response.etag.as_deref().and_then(|token| token.parse().ok())) {
            (StatusCode::Ok, _) => Ok(Holder::Resource),
            (StatusCode::NotFound, Some(token)) => Ok(Holder::Absent { token }),
            (StatusCode::NotFound, None) => Ok(Holder::None),
            _ => Err(response),
        }
    }

    /// Writes the resource, and releases its name if the write is rejected.
    fn write_claimed(&self, open: OpenRequest, name: String, token: u64) {
        let OpenRequest { subtree, request, id, shard, responsible, deadline, ticket } = open;
        let router = self.clone();
        let runtime = tokio::runtime::Handle::current();
        let answer = Box::new(move |outcome: Result<bytes::Bytes, _>| {
            let response =
                outcome.as_ref().ok().and_then(|bytes| convert::response_from_bytes(bytes.clone()).ok());
            if response.is_none_or(|response| response.status == StatusCode::Created) {
                return ticket.answer(responsible.encode(outcome));
            }
            runtime.spawn(async move {
                let release = Operation::ReleaseName { name: name.clone(), token };
                if let Err(failure) = router.operate_on_name(&name, &release, deadline).await {
                    tracing::debug!(
                        name,
                        why = failure.info,
                        "failed to release a name; it stays reserved until the reservation expires"
                    );
                }
                ticket.answer(responsible.encode(outcome));
            });
        });
        shard.write(Write { subtree, request, id, verified: None, deadline, answer });
    }

    async fn operate_on_name(
        &self,
        name: &str,
        operation: &Operation,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, ResponsePrimitive> {
        let place = claim::place(name).subtree();
        self.inner.client.operate(&place, operation, deadline.into()).await.map_err(|error| error.response())
    }
}

/// Returns the token of a request's name reservation, which is the same for every retry.
fn token(id: RequestId, holder: &Path) -> u64 {
    if id.session == 0 { rand::random() } else { group::part_id(id, holder, "its name").session }
}
