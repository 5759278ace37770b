//! Addresses in the attributes of a resource. Each is stored as it was sent, and with what it means.

use super::{
    Call,
    address::Address,
    answer::{Answer, Code},
};
use banyan_codec::onem2m::link;
use banyan_model::{
    Representation, ResourceType, Value,
    onem2m::{event, extra},
    value::NamedReference,
};
use futures_util::future::try_join_all;
use tracing::warn;

/// Ends of a URL that choose JSON, the only format there is.
const JSON_CHOICES: [&str; 2] = ["?ct=json", "&ct=json"];

impl Call {
    /// Gives the references of a new resource, or of the changes to the one at an address, their meaning.
    pub(super) async fn resolve_references(
        &self,
        address: &Address,
        resource: &mut Representation,
    ) -> Result<(), Answer> {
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
        link(resource);
        Ok(())
    }

    /// Returns the URL of a target of notifications, or the address of its application.
    pub(super) async fn target(&self, attribute: &str, target: &str) -> Result<String, Answer> {
        if !target.contains("://") {
            return self.of_type(attribute, target, (ResourceType::Application, "URL and no AE")).await;
        }
        let url = JSON_CHOICES.iter().find_map(|choice| target.strip_suffix(choice)).unwrap_or(target);
        if url.contains(char::is_whitespace) {
            return Err(Answer::wrong(format!("{attribute}: {target} is no URL")));
        }
        if !event::is_served(url) || url.ends_with("ct=xml") || url.ends_with("ct=cbor") {
            if !self.parameters.is_old || event::is_served(url) {
                return Err(Answer::refusal(
                    Code::NOT_IMPLEMENTED,
                    format!("{attribute}: notifications are JSON over HTTP or coap://"),
                ));
            }
            // Devices that subscribe at each start send nothing at all if that is refused.
            let scheme = url.split(':').next();
            warn!(
                originator = self.originator.id,
                scheme, "a target of notifications is kept, but gets none: it is neither HTTP nor coap://"
            );
        } else if let Some(why) = self.cse.contacts.never_calls(url) {
            return Err(Answer::wrong(format!("{attribute}: {why}")));
        }
        Ok(url.to_owned())
    }

    async fn policy(&self, attribute: &str, address: &str) -> Result<String, Answer> {
        self.of_type(attribute, address, (ResourceType::AccessRight, "accessControlPolicy")).await
    }

    async fn of_type(
        &self,
        attribute: &str,
        address: &str,
        (of, name): (ResourceType, &str),
    ) -> Result<String, Answer> {
        let location = self.locate_reference(attribute, address).await?;
        if location.view.resource_type != of {
            return Err(Answer::wrong(format!("{attribute}: {address} is no {name}")));
        }
        Ok(self.cse.scl.address(&location.path))
    }
}
