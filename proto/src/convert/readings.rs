//! Readings: measurement time ranges, queries and result pages.

use super::{ConversionError, required};
use crate::v1;
use banyan_model::{
    Timestamp,
    name_index::NameTimes,
    readings::{
        MeasuredInstance, MeasuredSpan, NewReadings, ReadingsOrder, ReadingsPage, ReadingsPlace,
        ReadingsQuery, ReadingsRequest,
    },
};

impl From<MeasuredSpan> for v1::MeasuredSpan {
    fn from(span: MeasuredSpan) -> v1::MeasuredSpan {
        v1::MeasuredSpan { first_ms: span.first.0, last_ms: span.last.0 }
    }
}

impl TryFrom<v1::MeasuredSpan> for MeasuredSpan {
    type Error = ConversionError;

    fn try_from(span: v1::MeasuredSpan) -> Result<MeasuredSpan, ConversionError> {
        let v1::MeasuredSpan { first_ms, last_ms } = span;
        let span = MeasuredSpan { first: Timestamp(first_ms), last: Timestamp(last_ms) };
        if span.first <= span.last { Ok(span) } else { Err(ConversionError::Limit("span")) }
    }
}

impl From<NewReadings> for v1::NewReadings {
    fn from(readings: NewReadings) -> v1::NewReadings {
        let NewReadings { span, once, is_retained } = readings;
        v1::NewReadings { span: span.map(Into::into), once, is_retained }
    }
}

impl TryFrom<v1::NewReadings> for NewReadings {
    type Error = ConversionError;

    fn try_from(readings: v1::NewReadings) -> Result<NewReadings, ConversionError> {
        let v1::NewReadings { span, once, is_retained } = readings;
        Ok(NewReadings { span: span.map(TryInto::try_into).transpose()?, once, is_retained })
    }
}

impl From<&ReadingsRequest> for v1::ReadingsRequest {
    fn from(request: &ReadingsRequest) -> v1::ReadingsRequest {
        use v1::readings_request::Kind;
        let kind = match request {
            ReadingsRequest::Store { span, once, is_retained } => Kind::Store(v1::StoreReadings {
                span: span.map(Into::into),
                once: *once,
                is_retained: *is_retained,
            }),
            ReadingsRequest::Read(query) => Kind::Read(query.into()),
        };
        v1::ReadingsRequest { kind: Some(kind) }
    }
}

impl TryFrom<v1::ReadingsRequest> for ReadingsRequest {
    type Error = ConversionError;

    fn try_from(request: v1::ReadingsRequest) -> Result<ReadingsRequest, ConversionError> {
        use v1::readings_request::Kind;
        Ok(match required("readings", request.kind)? {
            Kind::Store(v1::StoreReadings { span, once, is_retained }) => {
                ReadingsRequest::Store { span: span.map(TryInto::try_into).transpose()?, once, is_retained }
            }
            Kind::Read(query) => ReadingsRequest::Read(query.into()),
        })
    }
}

impl From<&ReadingsQuery> for v1::ReadingsQuery {
    fn from(query: &ReadingsQuery) -> v1::ReadingsQuery {
        v1::ReadingsQuery {
            since_ms: query.since.map(|at| at.0),
            until_ms: query.until.map(|at| at.0),
            newest_first: query.order == ReadingsOrder::NewestFirst,
            after: query.after.map(Into::into),
            instances_max: query.instances_max,
            octets_max: query.octets_max,
        }
    }
}

impl From<v1::ReadingsQuery> for ReadingsQuery {
    fn from(query: v1::ReadingsQuery) -> ReadingsQuery {
        ReadingsQuery {
            since: query.since_ms.map(Timestamp),
            until: query.until_ms.map(Timestamp),
            order: if query.newest_first { ReadingsOrder::NewestFirst } else { ReadingsOrder::OldestFirst },
            after: query.after.map(Into::into),
            instances_max: query.instances_max,
            octets_max: query.octets_max,
        }
    }
}

impl From<ReadingsPlace> for v1::ReadingsPlace {
    fn from(place: ReadingsPlace) -> v1::ReadingsPlace {
        v1::ReadingsPlace { time_ms: place.time.0, sequence: place.sequence }
    }
}

impl From<v1::ReadingsPlace> for ReadingsPlace {
    fn from(place: v1::ReadingsPlace) -> ReadingsPlace {
        ReadingsPlace { time: Timestamp(place.time_ms), sequence: place.sequence }
    }
}

impl From<ReadingsPage> for v1::ReadingsPage {
    fn from(page: ReadingsPage) -> v1::ReadingsPage {
        v1::ReadingsPage {
            instances: page.instances.into_iter().map(Into::into).collect(),
            next: page.next.map(Into::into),
        }
    }
}

impl TryFrom<v1::ReadingsPage> for ReadingsPage {
    type Error = ConversionError;

    fn try_from(page: v1::ReadingsPage) -> Result<ReadingsPage, ConversionError> {
        Ok(ReadingsPage {
            instances: page.instances.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            next: page.next.map(Into::into),
        })
    }
}

impl From<MeasuredInstance> for v1::MeasuredInstance {
    fn from(instance: MeasuredInstance) -> v1::MeasuredInstance {
        v1::MeasuredInstance {
            id: instance.id,
            sequence: instance.sequence,
            creation_time_ms: instance.creation_time.0,
            span: instance.span.map(Into::into),
            content: Some((&instance.content).into()),
        }
    }
}

impl TryFrom<v1::MeasuredInstance> for MeasuredInstance {
    type Error = ConversionError;

    fn try_from(instance: v1::MeasuredInstance) -> Result<MeasuredInstance, ConversionError> {
        Ok(MeasuredInstance {
            id: instance.id,
            sequence: instance.sequence,
            creation_time: Timestamp(instance.creation_time_ms),
            span: instance.span.map(TryInto::try_into).transpose()?,
            content: required("content", instance.content)?.into(),
        })
    }
}

impl From<NameTimes> for v1::NameTimes {
    fn from(times: NameTimes) -> v1::NameTimes {
        let names = times.into_iter().map(|(hash, time)| v1::NameTime { hash: hash.into(), time_ms: time.0 });
        v1::NameTimes { names: names.collect() }
    }
}

impl From<v1::NameTimes> for NameTimes {
    fn from(times: v1::NameTimes) -> NameTimes {
        times.names.into_iter().map(|name| (name.hash.into(), Timestamp(name.time_ms))).collect()
    }
}
