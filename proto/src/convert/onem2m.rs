//! oneM2M-only messages: request parameters, filters and events.

use super::{ConversionError, required};
use crate::v1;
use banyan_model::{
    onem2m::event::{Event, EventKind, EventResource},
    onem2m_request::{OneM2mRequest, Purpose},
};
use bytes::Bytes;
use std::net::IpAddr;

pub(super) fn purpose_to_wire(purpose: Purpose) -> v1::OneM2mPurpose {
    match purpose {
        Purpose::Operation => v1::OneM2mPurpose::Operation,
        Purpose::Search => v1::OneM2mPurpose::Search,
        Purpose::Location => v1::OneM2mPurpose::Location,
        Purpose::Name => v1::OneM2mPurpose::Name,
        Purpose::Contact => v1::OneM2mPurpose::Contact,
        Purpose::Result => v1::OneM2mPurpose::Result,
    }
}

impl From<&OneM2mRequest> for v1::OneM2mRequest {
    fn from(request: &OneM2mRequest) -> v1::OneM2mRequest {
        v1::OneM2mRequest {
            purpose: purpose_to_wire(request.purpose).into(),
            root_name: request.root_name.clone(),
            names: request.names.clone(),
            filter: (!request.filter.is_empty()).then(|| filter_to_wire(&request.filter)),
            source: match request.source {
                Some(IpAddr::V4(address)) => Bytes::copy_from_slice(&address.octets()),
                Some(IpAddr::V6(address)) => Bytes::copy_from_slice(&address.octets()),
                None => Bytes::new(),
            },
            is_proved: request.is_proved,
            note: request.note.clone(),
        }
    }
}

impl TryFrom<v1::OneM2mRequest> for OneM2mRequest {
    type Error = ConversionError;

    fn try_from(request: v1::OneM2mRequest) -> Result<OneM2mRequest, ConversionError> {
        let purpose = match v1::OneM2mPurpose::try_from(request.purpose) {
            Ok(v1::OneM2mPurpose::Operation) => Purpose::Operation,
            Ok(v1::OneM2mPurpose::Search) => Purpose::Search,
            Ok(v1::OneM2mPurpose::Location) => Purpose::Location,
            Ok(v1::OneM2mPurpose::Name) => Purpose::Name,
            Ok(v1::OneM2mPurpose::Contact) => Purpose::Contact,
            Ok(v1::OneM2mPurpose::Result) => Purpose::Result,
            Err(_) => return Err(ConversionError::unknown("purpose", request.purpose)),
        };
        let bytes = request.source.as_ref();
        let source = <[u8; 4]>::try_from(bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
        Ok(OneM2mRequest {
            purpose,
            root_name: request.root_name,
            names: request.names,
            filter: request.filter.map(filter).unwrap_or_default(),
            source: source.ok(),
            is_proved: request.is_proved,
            note: request.note,
        })
    }
}

pub(super) fn filter_to_wire(parameters: &[(String, String)]) -> v1::OneM2mFilter {
    let parameter =
        |(name, value): &(String, String)| v1::OneM2mParameter { name: name.clone(), value: value.clone() };
    v1::OneM2mFilter { parameters: parameters.iter().map(parameter).collect() }
}

pub(super) fn filter(filter: v1::OneM2mFilter) -> Vec<(String, String)> {
    filter.parameters.into_iter().map(|v1::OneM2mParameter { name, value }| (name, value)).collect()
}

impl From<&Event> for v1::Event {
    fn from(event: &Event) -> v1::Event {
        v1::Event {
            target: event.target.clone(),
            subscriber: event.subscriber.clone(),
            subscription: Some((&event.subscription).into()),
            kind: event.kind.number(),
            resource: match &event.resource {
                EventResource::None => None,
                EventResource::View(view) => Some(v1::event::Resource::View(view.into())),
                EventResource::Stored(path) => Some(v1::event::Resource::Stored(path.into())),
            },
            changed: event.changed.clone(),
        }
    }
}

impl TryFrom<v1::Event> for Event {
    type Error = ConversionError;

    fn try_from(event: v1::Event) -> Result<Event, ConversionError> {
        Ok(Event {
            target: event.target,
            subscriber: event.subscriber,
            subscription: required("subscription", event.subscription)?.try_into()?,
            kind: EventKind::numbered(event.kind)
                .ok_or_else(|| ConversionError::unknown("event kind", event.kind))?,
            resource: match event.resource {
                None => EventResource::None,
                Some(v1::event::Resource::View(view)) => EventResource::View(view.try_into()?),
                Some(v1::event::Resource::Stored(path)) => EventResource::Stored(path.into()),
            },
            changed: event.changed,
        })
    }
}
