//! Stores a POST to readings with the import options of its container (docs/decisions/0140).
//!
//! The edge assumes the options that most containers have. If this one has others, its leader responds with them.

use super::{Binding, import::batch_receipt};
use crate::{
    Handler,
    identity::Identity,
    request::{
        readings::set_batch,
        upload::{Parameters, Upload},
    },
};
use banyan_model::{
    Body, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode,
    internal::{Reason, import_options},
};
use banyan_net::Peer;
use banyan_program::internal::process_in_turn;
use bytes::Bytes;
use http::{header, request::Parts};
use std::{fmt, sync::atomic::Ordering};

/// Number of times that a body is read. A third time is needed only if the options are changed meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// Returns true if the cluster can store converted readings beside the original bytes.
pub(super) struct ReadingsTypes(Box<dyn Fn() -> bool + Send + Sync>);

impl fmt::Debug for ReadingsTypes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0().fmt(f)
    }
}

/// Tells a binding whether its cluster has the feature `imported-messages`.
pub fn with_readings_types<H, I>(
    mut binding: Binding<H, I>,
    are_enabled: impl Fn() -> bool + Send + Sync + 'static,
) -> Binding<H, I> {
    binding.readings_types = Some(ReadingsTypes(Box::new(are_enabled)));
    binding
}

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Stores a body, or responds to its dry run. `request` is the CREATE at the container's readings.
    pub(super) async fn upload(
        &self,
        mut request: RequestPrimitive,
        (bytes, parameters): (Bytes, Box<Parameters>),
        head: &Parts,
        peer: &Peer,
    ) -> ResponsePrimitive {
        let mut assumed = self.imports_messages.load(Ordering::Relaxed).then(String::new);
        // An asynchronous request is executed when the edge can no longer repeat it.
        let is_repeatable = request.correlation.is_none();
        if !is_repeatable {
            assumed = self.import_options(request.clone(), peer).await;
        }
        let media_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let tenant = self.tenant(peer, &request.requesting_entity);
        for _ in 0..ATTEMPTS_MAX {
            if is_repeatable {
                import_options::assume(&mut request.conditions, assumed.as_deref());
            }
            let allows_readings_type = is_repeatable
                && (assumed.is_some()
                    || self.readings_types.as_ref().is_some_and(|are_enabled| are_enabled.0()));
            let read = || {
                let parameters =
                    parameters.for_container(assumed.as_deref(), &bytes, allows_readings_type)?;
                Upload::read(media_type, &bytes, &parameters)
            };
            let upload = process_in_turn(tenant, bytes.len(), read).await;
            let response = match upload {
                Ok(upload) if parameters.is_dry_run => {
                    self.dry_run(request.clone(), &upload, assumed.as_deref(), peer).await
                }
                upload => self.store_upload(request.clone(), upload, head, peer).await,
            };
            let Some(actual) = import_options::corrected(&response) else { return response };
            if actual.as_deref().is_none_or(str::is_empty) {
                self.imports_messages.store(actual.is_some(), Ordering::Relaxed);
            }
            assumed = actual;
        }
        Refusal::new(StatusCode::ServiceUnavailable, "the container's import options keep changing; retry")
            .into()
    }

    async fn store_upload(
        &self,
        mut request: RequestPrimitive,
        upload: Result<Upload, Refusal>,
        head: &Parts,
        peer: &Peer,
    ) -> ResponsePrimitive {
        match upload {
            Ok(Upload::File(import, original)) => self.import(request, &import, original, head, peer).await,
            Ok(Upload::Batch(batch, bytes)) => {
                set_batch(&mut request, &batch, &bytes);
                batch_receipt(self.handler.exchange(request, peer).await.response, &batch)
            }
            // The tree rejects a malformed body only after authorization.
            Err(refusal) => {
                request.body = Body::Malformed(refusal);
                self.handler.exchange(request, peer).await.response
            }
        }
    }

    /// Asks the leader for the options of a container.
    async fn import_options(&self, mut request: RequestPrimitive, peer: &Peer) -> Option<String> {
        import_options::assume(&mut request.conditions, None);
        let body = Body::Malformed(Reason::DryRun.rejection());
        let exchange =
            self.handler.exchange(RequestPrimitive { body, correlation: None, ..request }, peer).await;
        import_options::corrected(&exchange.response).flatten()
    }
}
