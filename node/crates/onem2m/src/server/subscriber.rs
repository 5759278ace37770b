//! Checks the permission to notify an application long after the subscriber's request (docs/onem2m.md).

use super::Cse;
use banyan_model::{
    Body, Path, RequestPrimitive, ResponsePrimitive, StatusCode, internal::access_context,
    onem2m_request::Purpose,
};

impl Cse {
    /// Retrieves the contact information of an application with the request `contact`.
    ///
    /// A rule may depend on the address and the authentication of the subscriber. Only the subscription stores them, so they are
    /// looked up and added to `contact` if the request is denied without them.
    pub(super) async fn contact_of(
        &self,
        application: &Path,
        contact: &mut RequestPrimitive,
        subscription: Option<&Path>,
    ) -> ResponsePrimitive {
        let response = self.send(&application.clone().into(), contact.clone()).await;
        let Some(subscription) = subscription.filter(|_| response.status == StatusCode::PermissionDenied)
        else {
            return response;
        };
        let stored = self.send(&subscription.clone().into(), self.question(Purpose::Contact)).await;
        let subscriber = match &stored.body {
            Body::Representation(view) => access_context::subscriber(view),
            _ if stored.status == StatusCode::NotFound => None,
            _ => return stored,
        };
        let Some((subscriber, request)) = subscriber.zip(contact.onem2m.as_deref_mut()) else {
            return response;
        };
        (request.source, request.is_proved) = (subscriber.source, subscriber.is_proved);
        self.send(&application.clone().into(), contact.clone()).await
    }
}
