//! Addresses in the attributes of a resource. Each address is stored both as it was sent and in resolved form.

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    mqtt, serialization,
};
use banyan_codec::onem2m::{Serialization, link};
use banyan_model::{
    Representation, ResourceType, Value,
    onem2m::{event, extra, remote, types::number},
    value::NamedReference,
};
use futures_util::future::try_join_all;
use tracing::warn;

impl Call {
    /// Resolves the references in a new resource, or in an update to the resource at `address`.
    pub(super) async fn resolve_references(
        &self,
        address: &Address,
        resource: &mut Representation,
    ) -> Result<(), OneM2mResponse> {
        for attribute in [extra::POLICIES, extra::MEMBER_POLICIES, extra::TARGETS, extra::END_TARGET] {
            let references @ [_, ..] = extra::references(resource, attribute) else { continue };
            let references = references.iter().map(|NamedReference { id, .. }| async move {
                let is_policy = [extra::POLICIES, extra::MEMBER_POLICIES].contains(&attribute);
                let uri = if is_policy {
                    self.policy(attribute, id).await
                } else {
                    self.target(attribute, id).await
                };
                uri.map(|uri| NamedReference { id: id.clone(), uri })
            });
            let references = try_join_all(references).await?;
            resource.set(attribute, Value::References(references));
        }
        if resource.get(extra::MEMBERS).is_some() {
            self.resolve_members(address, resource).await?;
        }
        if resource.long(extra::TYPE).is_some_and(|of| of > number::ANNOUNCED.into()) {
            Box::pin(self.keep_access_to_copy(address, resource)).await?;
        }
        link(resource);
        Ok(())
    }

    /// Returns the URL of a notification target, or the address of the target application.
    pub(super) async fn target(&self, attribute: &str, target: &str) -> Result<String, OneM2mResponse> {
        if let Some(uri) = self.remote_reference(attribute, target).await? {
            return Ok(uri);
        }
        if !target.contains("://") {
            return self.of_type(attribute, target, (ResourceType::Application, "a URL or an AE")).await;
        }
        let (url, named) = serialization::split_target(target);
        if url.contains(char::is_whitespace) || remote::is_uri(url) {
            return Err(OneM2mResponse::bad_request(format!("{attribute}: {target} is not a valid URL")));
        }
        // Until the nodes notify MQTT targets, a legacy client's target is only stored, as in release 0.3.0.
        if mqtt::is_url(url) && (!self.parameters.is_old || self.cse.has_types_feature()) {
            if let Some(target) = Box::pin(self.topic_target(attribute, url, named.is_some())).await? {
                return self.with_serialization(target, named);
            }
            match self.cse.mqtt_target(url, &self.originator.id) {
                Some((target, of_topic)) => return self.with_serialization(target, of_topic.or(named)),
                None if self.parameters.is_old => {}
                None => {
                    let topic = self.cse.notification_topic("NAME", Serialization::Json);
                    let why = format!(
                        "{attribute}: the path of an MQTT target must be a name, a topic outside /oneM2M/, or the topic {topic}"
                    );
                    return Err(OneM2mResponse::refusal(Code::NOT_IMPLEMENTED, why));
                }
            }
        }
        if event::is_mqtt_target(url) {
            return Err(OneM2mResponse::bad_request(format!(
                "{attribute}: use the scheme mqtt for an MQTT target"
            )));
        }
        if !event::is_served(url) {
            if !self.parameters.is_old {
                return Err(OneM2mResponse::refusal(
                    Code::NOT_IMPLEMENTED,
                    format!("{attribute}: notifications are only sent to http, https, coap and mqtt URLs"),
                ));
            }
            // Accept the target, because devices that subscribe on every start send no data at all if the subscription
            // is rejected.
            let scheme = url.split(':').next();
            warn!(
                originator = self.originator.id,
                scheme,
                "notification target accepted but will not be notified: its scheme or topic is not supported"
            );
        } else if let Some(why) = self.cse.contacts.never_calls(url) {
            return Err(OneM2mResponse::bad_request(format!("{attribute}: {why}")));
        }
        self.with_serialization(url.to_owned(), named)
    }

    /// Adds the serialization to a URL. Unless the client has named another, it is that of the request.
    fn with_serialization(
        &self,
        url: String,
        named: Option<Serialization>,
    ) -> Result<String, OneM2mResponse> {
        let own = self.parameters.head.serialization;
        let serialization = named.filter(|named| named.name() != own.name()).unwrap_or(own);
        if serialization != Serialization::Json {
            // An edge of release 0.3.0 would send JSON.
            self.cse.check_types_feature()?;
        }
        Ok(serialization::join_target(url, serialization))
    }

    async fn policy(&self, attribute: &str, address: &str) -> Result<String, OneM2mResponse> {
        match self.remote_reference(attribute, address).await? {
            Some(uri) if remote::whole_cse(&uri).is_some() => Err(OneM2mResponse::bad_request(format!(
                "{attribute}: {address} is not an accessControlPolicy"
            ))),
            Some(uri) => Ok(uri),
            None => {
                self.of_type(attribute, address, (ResourceType::AccessRight, "an accessControlPolicy")).await
            }
        }
    }

    /// Returns the URI of an address at another CSE; `None` if the address is local. The CSE must be registered.
    pub(super) async fn remote_reference(
        &self,
        attribute: &str,
        address: &str,
    ) -> Result<Option<String>, OneM2mResponse> {
        let Some(remote) = self.cse.remote_address(address) else { return Ok(None) };
        match self.cse.next_hop(remote::cse_of(&remote)).await {
            Err(error) if error.code == Code::NOT_FOUND => Err(OneM2mResponse::bad_request(format!(
                "{attribute}: cannot resolve {address}: {}",
                error.reason()
            ))),
            hop => hop.map(|_| Some(remote::uri(&remote))),
        }
    }

    async fn of_type(
        &self,
        attribute: &str,
        address: &str,
        (of, name): (ResourceType, &str),
    ) -> Result<String, OneM2mResponse> {
        let location = self.locate_reference(attribute, address).await?;
        if location.view.resource_type != of {
            return Err(OneM2mResponse::bad_request(format!("{attribute}: {address} is not {name}")));
        }
        Ok(self.cse.scl.address(&location.path))
    }
}
