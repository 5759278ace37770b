//! What a permission check passes on to a later step: the subscriber's connection, for the conditions of rules, and the
//! attributes that rules with `aca` permit. Storing or sending either needs the feature `access-context`.

use super::extra;
use crate::{Representation, RequestPrimitive, Value, onem2m_request::OneM2mRequest};

/// The option of [`accept_partial`]; see [`options`](super::options).
const PARTIAL: &str = "$partial";

/// Stores in a new subscription the client's address and whether it is authenticated.
pub fn store_subscriber(subscription: &mut Representation, request: &OneM2mRequest) {
    if let Some(source) = request.source {
        subscription.set(extra::SUBSCRIBER_SOURCE, Value::Text(source.to_string()));
    }
    if request.is_proved {
        subscription.set(extra::SUBSCRIBER_IS_PROVED, Value::Bool(true));
    }
}

/// Reverses [`store_subscriber`]; `None` if it has stored nothing.
pub fn subscriber(subscription: &Representation) -> Option<OneM2mRequest> {
    let source = subscription.text(extra::SUBSCRIBER_SOURCE).and_then(|source| source.parse().ok());
    let is_proved = extra::is_set(subscription, extra::SUBSCRIBER_IS_PROVED);
    (source.is_some() || is_proved).then(|| OneM2mRequest { source, is_proved, ..OneM2mRequest::default() })
}

/// Declares that the edge will return only the [`permitted`] attributes of the view in the response to this RETRIEVE.
pub fn accept_partial(request: &mut RequestPrimitive) {
    if let Some(onem2m) = &mut request.onem2m {
        onem2m.filter.push((PARTIAL.to_owned(), String::new()));
    }
}

/// Returns true after [`accept_partial`].
pub fn accepts_partial(request: &RequestPrimitive) -> bool {
    request.onem2m.as_ref().is_some_and(|onem2m| onem2m.filter.iter().any(|(name, _)| name == PARTIAL))
}

/// Records in a view that its originator may read only the attributes with these short names.
pub fn set_permitted(view: &mut Representation, names: Vec<String>) {
    view.set(extra::PERMITTED, Value::List(names));
}

/// Reverses [`set_permitted`]; `None` if the originator may read the whole resource.
pub fn permitted(view: &Representation) -> Option<&[String]> {
    view.get(extra::PERMITTED).map(|_| extra::texts(view, extra::PERMITTED))
}
