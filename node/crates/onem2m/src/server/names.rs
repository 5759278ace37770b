//! Resolves addresses and sends requests to the cluster. A root name is looked up once and cached. The resource's
//! leader checks the name on every request, so a stale entry costs a second lookup but never gives a wrong result.

use super::{
    Call, Cse,
    address::Address,
    answer::{Code, OneM2mResponse},
};
use banyan_http::Handler;
use banyan_model::{
    Body, Entity, Method, Path, Refusal, Representation, RequestPrimitive, ResponsePrimitive, StatusCode,
    internal::Reason,
    onem2m::{claim, options},
    onem2m_request::{OneM2mRequest, Purpose},
};
use parking_lot::Mutex;
use std::collections::HashMap;

/// Maximum number of names in each of the two generations of the `RootNames` cache; about 30 MiB.
const NAMES_MAX: usize = 100_000;

/// Cache of recently used root names and their resources.
#[derive(Default)]
pub(super) struct RootNames(Mutex<[HashMap<String, Path>; 2]>);

impl RootNames {
    fn get(&self, name: &str) -> Option<Path> {
        let older = {
            let [newer, older] = &mut *self.0.lock();
            match newer.get(name) {
                Some(path) => return Some(path.clone()),
                None => older.remove(name)?,
            }
        };
        self.insert(name, older.clone());
        Some(older)
    }

    fn insert(&self, name: &str, path: Path) {
        let [newer, older] = &mut *self.0.lock();
        if newer.len() >= NAMES_MAX {
            *older = std::mem::take(newer);
        }
        newer.insert(name.to_owned(), path);
    }

    fn remove(&self, name: &str) {
        for generation in &mut *self.0.lock() {
            generation.remove(name);
        }
    }
}

/// A resolved address.
pub(super) struct Location {
    /// The path that the address resolves to: the resource, or one of its virtual children.
    pub(super) path: Path,
    /// The type of the resource and the names along its path.
    pub(super) view: Representation,
}

impl Cse {
    /// Sends a request to an address.
    pub(super) async fn send(&self, address: &Address, request: RequestPrimitive) -> ResponsePrimitive {
        let Some(name) = address.root_name() else {
            return self
                .forwarder
                .handle(with_target(request, address.start.clone(), None, &address.names))
                .await;
        };
        let below = &address.names[1..];
        // The response to a non-blocking request arrives too late for a retry, so such a request bypasses the cache.
        if let Some(root) = self.root_names.get(name).filter(|_| request.correlation.is_none()) {
            let response = self.forwarder.handle(with_target(request.clone(), root, Some(name), below)).await;
            if !Reason::UnknownName.matches(&response.info) {
                return response;
            }
            self.root_names.remove(name);
        }
        Box::pin(self.look_up_and_send(name, below, request)).await
    }

    /// Like [`Cse::send`], but without the copy of the request that a retry needs. Returns `None` if the request has had no
    /// effect, because the cache lacks its root name or is stale.
    pub(super) async fn send_if_cached(
        &self,
        address: &Address,
        request: RequestPrimitive,
    ) -> Option<ResponsePrimitive> {
        let request = match address.root_name() {
            Some(name) => with_target(request, self.root_names.get(name)?, Some(name), &address.names[1..]),
            None => with_target(request, address.start.clone(), None, &address.names),
        };
        Some(self.forwarder.handle(request).await)
            .filter(|response| !Reason::UnknownName.matches(&response.info))
    }

    async fn look_up_and_send(
        &self,
        name: &str,
        below: &[String],
        request: RequestPrimitive,
    ) -> ResponsePrimitive {
        match self.look_up(name).await {
            Ok(root) => self.forwarder.handle(with_target(request, root, Some(name), below)).await,
            // Rejecting a non-blocking request immediately would reveal which names exist. Its stored result reports
            // that the name is unknown.
            Err(refusal)
                if refusal.status == StatusCode::NotFound
                    && self.hides_resources
                    && request.correlation.is_some() =>
            {
                self.forwarder.handle(with_target(request, claim::place(name), Some(name), below)).await
            }
            Err(refusal) => *refusal,
        }
    }

    /// Returns the path of the child of CSEBase with the given name.
    pub(super) async fn look_up(&self, name: &str) -> Result<Path, Box<ResponsePrimitive>> {
        let response = self
            .forwarder
            .handle(with_target(self.question(Purpose::Name), claim::place(name), None, &[]))
            .await;
        match (response.status, response.resource_uri.as_deref().and_then(|uri| self.scl.local_path(uri))) {
            (StatusCode::Ok, Some(root)) => {
                self.root_names.insert(name, root.clone());
                Ok(root)
            }
            (StatusCode::NotFound, _) => {
                Err(Box::new(Refusal::new(StatusCode::NotFound, format!("no resource named {name}")).into()))
            }
            _ => Err(Box::new(response)),
        }
    }

    /// Returns a RETRIEVE whose requestingEntity is this CSE.
    pub(super) fn question(&self, purpose: Purpose) -> RequestPrimitive {
        let question =
            RequestPrimitive::new(Method::Retrieve, Path::scl_base(), Entity(self.scl.base.clone()));
        RequestPrimitive { onem2m: Some(Box::new(purpose.into())), ..question }
    }
}

impl Call {
    /// Returns a request on behalf of the originator. [`Cse::send`] sets its target.
    pub(super) fn request(&self, method: Method, purpose: Purpose) -> RequestPrimitive {
        let filter = if purpose == Purpose::Search { self.criteria_for_nodes() } else { Vec::new() };
        let mut onem2m = OneM2mRequest {
            filter,
            source: self.originator.source,
            is_proved: self.cse.demands_proof,
            ..purpose.into()
        };
        let is_the_operation =
            purpose == Purpose::Operation || purpose == Purpose::Location && method != Method::Retrieve;
        if is_the_operation && method == self.parameters.head.operation.method() {
            options::declare_attributes(&mut onem2m, self.parameters.touched_attributes());
        }
        RequestPrimitive {
            onem2m: Some(Box::new(onem2m)),
            ..RequestPrimitive::new(method, Path::scl_base(), self.originator.entity.clone())
        }
    }

    /// Resolves an address. If resources are hidden, this fails unless the originator is allowed to know of the
    /// resource.
    pub(super) async fn locate(&self, address: &Address) -> Result<Location, OneM2mResponse> {
        let question = if self.cse.hides_resources {
            self.request(Method::Retrieve, Purpose::Location)
        } else {
            self.cse.question(Purpose::Location)
        };
        self.locate_by(address, question).await
    }

    /// Checks that the originator may write a resource, without writing it. Returns the target, which for a CREATE is the
    /// collection.
    pub(super) async fn authorize(
        &self,
        method: Method,
        address: &Address,
        resource: &Representation,
    ) -> Result<Location, OneM2mResponse> {
        let body = Body::Representation(resource.clone());
        self.locate_by(address, RequestPrimitive { body, ..self.request(method, Purpose::Location) }).await
    }

    /// Returns the location that the cluster reports for a request with [`Purpose::Location`].
    pub(super) async fn locate_by(
        &self,
        address: &Address,
        question: RequestPrimitive,
    ) -> Result<Location, OneM2mResponse> {
        let response = self.cse.send(address, question).await;
        match (response.resource_uri.as_deref().and_then(|uri| self.cse.scl.local_path(uri)), response.body) {
            (Some(path), Body::Representation(view)) => Ok(Location { path, view }),
            (_, body) => Err(self.refusal(ResponsePrimitive { body, ..response })),
        }
    }

    /// Resolves an address that is the value of an attribute.
    pub(super) async fn locate_reference(
        &self,
        attribute: &str,
        address: &str,
    ) -> Result<Location, OneM2mResponse> {
        let location = async { self.locate(&self.cse.address(address)?).await }.await;
        location.map_err(|refusal| match refusal.code {
            Code::NOT_FOUND | Code::BAD_REQUEST => OneM2mResponse::bad_request(format!(
                "{attribute}: cannot resolve {address}: {}",
                refusal.reason()
            )),
            _ => refusal,
        })
    }

    /// Reads a resource on behalf of the originator.
    pub(super) async fn read(&self, address: &Address) -> ResponsePrimitive {
        self.cse.send(address, self.request(Method::Retrieve, Purpose::Operation)).await
    }
}

fn with_target(
    mut request: RequestPrimitive,
    target: Path,
    root_name: Option<&str>,
    names: &[String],
) -> RequestPrimitive {
    if let Some(onem2m) = &mut request.onem2m {
        onem2m.root_name = root_name.map(str::to_owned);
        onem2m.names = names.to_vec();
    }
    RequestPrimitive { target, ..request }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_keeps_used_names_and_evicts_the_others() {
        let names = RootNames::default();
        for name in ["used", "unused"] {
            names.insert(name, claim::place(name));
        }
        for number in 0..3 * NAMES_MAX {
            names.insert(&number.to_string(), Path::scl_base());
            if number % (NAMES_MAX / 2) == 0 {
                assert_eq!(names.get("used"), Some(claim::place("used")));
            }
        }
        assert_eq!(names.get("unused"), None);
        assert!(names.0.lock().iter().all(|generation| generation.len() <= NAMES_MAX));
    }
}
