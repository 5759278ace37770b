//! Notifications: converts a job into the POST to its contact (docs/standard/bindings.md 9.7).

use super::{Sender, format};
use crate::cluster::{subscriber, text_content};
use banyan_codec::{
    NotifyContent, Style, encode_attribute, encode_message, encode_representation, error_info, notify,
    response_notify,
};
use banyan_http as binding;
use banyan_model::{Representation, ResourceType, StatusCode, Uri, Value, tables::Category, value::Struct};
use banyan_proto::{
    convert::{self, ConversionError},
    v1::{DeliveryJob, Field, delivery_job::What},
};
use bytes::Bytes;
use http::{Request, header};

/// Reason why a job cannot be sent at all.
#[derive(Debug, thiserror::Error)]
pub(super) enum Undeliverable {
    #[error("malformed job: {0}")]
    Malformed(#[from] ConversionError),
    #[error("contact: {0}")]
    Contact(#[from] http::Error),
}

impl Sender {
    pub(super) fn request(&self, job: DeliveryJob) -> Result<Request<Bytes>, Undeliverable> {
        let format = format(job.media)?;
        let style = Style { format, edition: self.edition };
        let post = self.post(job.contact, &job.creator).header(header::CONTENT_TYPE, format.media_type());
        if let Some(What::Answer(answer)) = job.what {
            let mut answer = convert::response_from_bytes(answer)?;
            if self.text_content {
                text_content::show(&mut answer.body);
            }
            let answer = binding::response_notify(style, &self.public_uri, &answer);
            let request = post.header(binding::CORRELATION_ID, job.correlation);
            return Ok(request.body(response_notify(style, answer))?);
        }
        if let Some(What::Collection(collection)) = job.what {
            let body = self.collection(style, collection.try_into()?)?;
            return Ok(post.body(body)?);
        }
        let status = convert::status(job.status)?;
        let content = notify_content(style, status, job.what, self.text_content)?;
        let reference = self.absolute(&job.subscription);
        let body = notify(style, status, content, &reference);
        Ok(post.body(body)?)
    }

    /// Starts the POST to a contact, with the identity that applies there.
    fn post(&self, mut contact: String, creator: &str) -> http::request::Builder {
        let is_at_nscl = |uri: &Uri<'_>| {
            self.uplink.as_ref().is_some_and(|uplink| uplink.covers(uri.scheme, uri.authority))
        };
        let at_nscl = Uri::parse(creator).filter(is_at_nscl);
        if at_nscl.is_some()
            && let Some(channel) = binding::own_channel(&contact, creator)
        {
            contact = channel;
        }
        let is_local = creator.is_empty() || creator.starts_with('/');
        if !is_local && Uri::parse(&contact).as_ref().is_some_and(is_at_nscl) {
            let name = at_nscl.map_or(creator, |uri| uri.path);
            return Request::post(contact).header(header::FROM, &self.from).header(subscriber::HEADER, name);
        }
        let from = if is_resource(&contact) && !creator.is_empty() {
            self.absolute(creator)
        } else {
            self.from.clone()
        };
        Request::post(contact).header(header::FROM, from)
    }

    /// Encodes a notifyCollection with absolute addresses.
    fn collection(&self, style: Style, mut collection: Struct) -> Result<Bytes, Undeliverable> {
        for (_, notify) in &mut collection.fields {
            let Value::Struct(notify) = notify else { continue };
            for (name, value) in &mut notify.fields {
                match (*name, value) {
                    ("subscriptionReference" | "requestingEntity" | "contact", Value::Text(address)) => {
                        *address = self.absolute(address);
                    }
                    ("representation", Value::Binary { content_type: Some(media), bytes })
                        if self.text_content =>
                    {
                        text_content::show_document(self.edition, media, bytes);
                    }
                    _ => {}
                }
            }
        }
        encode_message(style, &collection)
            .ok_or(Undeliverable::Malformed(ConversionError::Missing("collection")))
    }

    fn absolute(&self, address: &str) -> String {
        if address.starts_with('/') { format!("{}{address}", self.public_uri) } else { address.to_owned() }
    }
}

/// Returns true if a contact looks like a resource of an SCL. A notification to such a contact is subject to access
/// control, so it is sent with the subscriber's identity: this SCL's identity may have more permissions.
fn is_resource(contact: &str) -> bool {
    let path = Uri::parse(contact).map_or("", |uri| uri.path);
    let path = path.split(['?', '#']).next().unwrap_or_default();
    path.split('/').skip(1).any(|segment| {
        let resource_type = ResourceType::from_name(segment);
        resource_type.is_some_and(|resource_type| resource_type.def().category == Category::Collection)
    })
}

/// Returns the content of a notification: the resource or one of its attributes, an errorInfo in a final notification,
/// or nothing (noRepresentation).
fn notify_content(
    style: Style,
    status: StatusCode,
    what: Option<What>,
    text_content: bool,
) -> Result<NotifyContent, ConversionError> {
    Ok(match what {
        Some(What::Representation(representation)) => {
            let mut representation = Representation::try_from(representation)?;
            if text_content {
                text_content::show_in(&mut representation);
            }
            NotifyContent::Document(encode_representation(style, &representation))
        }
        Some(What::Attribute(Field { name, value })) => {
            let mut value = Value::try_from(value.ok_or(ConversionError::Missing("attribute"))?)?;
            if text_content {
                text_content::show_value(&mut value);
            }
            encode_attribute(style, &name, &value).map_or(NotifyContent::Nothing, NotifyContent::Document)
        }
        Some(What::ErrorInfo(info)) => NotifyContent::Document(error_info(style, status, &info)),
        Some(What::TimeoutReason(reason)) => NotifyContent::TimeoutReason(reason),
        Some(What::Bare(_)) => NotifyContent::Nothing,
        Some(
            What::Request(_)
            | What::Answer(_)
            | What::Collection(_)
            | What::Wake(_)
            | What::Locate(_)
            | What::Events(_)
            | What::Result(_),
        ) => {
            return Err(ConversionError::Missing("notify"));
        }
        None => return Err(ConversionError::Missing("what")),
    })
}
