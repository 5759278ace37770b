//! Message bodies that this SCL writes: errorInfo, notify and responseNotify.

use crate::{Format, Style, encode_message};
use banyan_model::{StatusCode, Value, value::Struct};
use bytes::Bytes;

/// Returns the name of a status in the schema's StatusCode enumeration. A status that the enumeration lacks maps to the
/// closest value: CREATED to STATUS_OK, 402 to STATUS_PERMISSION_DENIED (docs/standard/sources.md D-5), and 304, 412
/// and 413 to STATUS_BAD_REQUEST.
pub fn status_name(status: StatusCode) -> &'static str {
    match status {
        StatusCode::Ok | StatusCode::Created => "STATUS_OK",
        StatusCode::Accepted => "STATUS_ACCEPTED",
        StatusCode::BadRequest
        | StatusCode::NotModified
        | StatusCode::PreconditionFailed
        | StatusCode::PayloadTooLarge => "STATUS_BAD_REQUEST",
        StatusCode::PermissionDenied | StatusCode::RequestingEntityMissing => "STATUS_PERMISSION_DENIED",
        StatusCode::Forbidden => "STATUS_FORBIDDEN",
        StatusCode::NotFound => "STATUS_NOT_FOUND",
        StatusCode::MethodNotAllowed => "STATUS_METHOD_NOT_ALLOWED",
        StatusCode::NotAcceptable => "STATUS_NOT_ACCEPTABLE",
        StatusCode::RequestTimeout => "STATUS_REQUEST_TIMEOUT",
        StatusCode::Conflict => "STATUS_CONFLICT",
        StatusCode::UnsupportedMediaType => "STATUS_UNSUPPORTED_MEDIA_TYPE",
        StatusCode::InternalServerError => "STATUS_INTERNAL_SERVER_ERROR",
        StatusCode::NotImplemented => "STATUS_NOT_IMPLEMENTED",
        StatusCode::BadGateway => "STATUS_BAD_GATEWAY",
        StatusCode::ServiceUnavailable => "STATUS_SERVICE_UNAVAILABLE",
        StatusCode::GatewayTimeout => "STATUS_GATEWAY_TIMEOUT",
        StatusCode::Deleted => "STATUS_DELETED",
        StatusCode::Expired => "STATUS_EXPIRED",
    }
}

/// Returns the status for a name of the enumeration, with or without `STATUS_`; also accepts CREATED, which other
/// implementations send.
pub fn status_of(name: &str) -> Option<StatusCode> {
    let name = name.strip_prefix("STATUS_").unwrap_or(name);
    if name == "CREATED" {
        return Some(StatusCode::Created);
    }
    StatusCode::ALL.into_iter().find(|status| status_name(*status).strip_prefix("STATUS_") == Some(name))
}

/// Returns an errorInfo: the status and, unless empty, additionalInfo.
pub fn error_info(style: impl Into<Style>, status: StatusCode, info: &str) -> Bytes {
    let mut fields = vec![("statusCode", Value::Text(status_name(status).to_owned()))];
    if !info.is_empty() {
        fields.push(("additionalInfo", Value::Text(info.to_owned())));
    }
    message(style.into(), Struct { name: "ErrorInfo", fields })
}

/// Content of a notification.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotifyContent {
    /// No content (noRepresentation).
    Nothing,
    /// A representation.
    Document(Bytes),
    /// Reason that replaces the representation when the subscription has expired.
    TimeoutReason(String),
}

/// Encodes a `notify` message. A document must be the output of [`crate::encode_representation`] or, in a final
/// notification, of [`error_info`] **in the same format**. The document is embedded as Base64, with the format as
/// xmime:contentType.
pub fn notify(
    style: impl Into<Style>,
    status: StatusCode,
    carried: NotifyContent,
    subscription_reference: &str,
) -> Bytes {
    let style = style.into();
    message(style, notify_body(style.format, status, carried, subscription_reference))
}

/// Builds an unencoded `notify` message for a receiver inside this SCL.
pub fn notify_body(
    format: Format,
    status: StatusCode,
    carried: NotifyContent,
    subscription_reference: &str,
) -> Struct {
    let mut fields = vec![("statusCode", Value::Text(status_name(status).to_owned()))];
    match carried {
        NotifyContent::Nothing => {}
        NotifyContent::Document(bytes) => {
            let content_type = Some(format.media_type().to_owned());
            fields.push(("representation", Value::Binary { content_type, bytes }));
        }
        NotifyContent::TimeoutReason(reason) => fields.push(("timeoutReason", Value::Text(reason))),
    }
    fields.push(("subscriptionReference", Value::Text(subscription_reference.to_owned())));
    Struct { name: "Notify", fields }
}

/// Response to an asynchronous request (docs/standard/bindings.md 7).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ResponseNotify {
    /// Result of the request; CREATED is written as STATUS_OK with a location (docs/standard/sources.md D-2).
    pub status: StatusCode,
    /// Content-Type and body of the response: a resource, raw content, or the [`error_info`] of a failed request.
    pub body: Option<(String, Bytes)>,
    /// Value of Location, absolute.
    pub location: Option<String>,
    /// Value of ETag, with its quotes.
    pub etag: Option<String>,
    /// Value of Last-Modified, an HTTP-date.
    pub last_modified: Option<String>,
}

/// Returns a responseNotify. The body is included in Base64 with its Content-Type as xmime:contentType; the values of
/// headers are included as text.
pub fn response_notify(style: impl Into<Style>, response: ResponseNotify) -> Bytes {
    message(style.into(), response_notify_body(response))
}

/// Builds an unencoded responseNotify for a receiver inside this SCL.
pub fn response_notify_body(response: ResponseNotify) -> Struct {
    let ResponseNotify { status, body, location, etag, last_modified } = response;
    let mut fields = vec![("statusCode", Value::Text(status_name(status).to_owned()))];
    if let Some((content_type, bytes)) = body {
        fields.push(("representation", Value::Binary { content_type: Some(content_type), bytes }));
    }
    let headers = [("locationHeader", location), ("etagHeader", etag), ("lastModifiedHeader", last_modified)];
    fields.extend(headers.into_iter().filter_map(|(name, text)| Some((name, Value::Text(text?)))));
    Struct { name: "ResponseNotify", fields }
}

fn message(style: Style, message: Struct) -> Bytes {
    encode_message(style, &message)
        .expect("ErrorInfo, Notify and ResponseNotify have root elements (tested below)")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Expect, Limits, decode};
    use banyan_model::Body;

    #[test]
    fn every_status_maps_to_a_name_in_the_schema() {
        let schema = banyan_model::tables::enum_def("StatusCode").unwrap();
        for status in StatusCode::ALL {
            assert!(schema.values.iter().any(|(v2, _)| *v2 == status_name(status)), "{status:?}");
        }
    }

    #[test]
    fn a_final_notification_carries_an_error_info_in_its_own_format() {
        for format in [Format::Xml, Format::Json] {
            let inner = error_info(format, StatusCode::Deleted, "subscribed-to resource deleted");
            let outer = notify(
                format,
                StatusCode::Deleted,
                NotifyContent::Document(inner.clone()),
                "/m2m/applications/subscriptions/s1",
            );
            let Body::Message(read) = decode(format, &outer, &Limits::default(), Expect::Message("notify"))
            else {
                panic!("{}", String::from_utf8_lossy(&outer));
            };
            assert_eq!(read.get("statusCode"), Some(&Value::Text("STATUS_DELETED".into())));
            let expected = Value::Binary { content_type: Some(format.media_type().into()), bytes: inner };
            assert_eq!(read.get("representation"), Some(&expected));
        }
    }

    fn answer(status: StatusCode) -> ResponseNotify {
        ResponseNotify { status, body: None, location: None, etag: None, last_modified: None }
    }

    fn read_again(format: Format, written: &Bytes) -> Struct {
        match decode(format, written, &Limits::default(), Expect::Message("responseNotify")) {
            Body::Message(read) => read,
            _ => panic!("{}", String::from_utf8_lossy(written)),
        }
    }

    #[test]
    fn a_successful_create_is_reported_as_ok_with_a_location() {
        for format in [Format::Xml, Format::Json] {
            let created = ResponseNotify {
                location: Some("http://h/m2m/applications/a?x=1&y=<2>".to_owned()),
                etag: Some("\"v1\"".to_owned()),
                last_modified: Some("Fri, 31 May 2013 12:07:00 GMT".to_owned()),
                ..answer(StatusCode::Created)
            };
            let read = read_again(format, &response_notify(format, created.clone()));
            let text = |text: Option<String>| text.map(Value::Text);
            assert_eq!(read.get("statusCode"), Some(&Value::Text("STATUS_OK".into())));
            assert_eq!(read.get("locationHeader").cloned(), text(created.location));
            assert_eq!(read.get("etagHeader").cloned(), text(created.etag));
            assert_eq!(read.get("lastModifiedHeader").cloned(), text(created.last_modified));
            assert_eq!(read.get("representation"), None);
        }
    }

    #[test]
    fn a_response_carries_a_body_of_any_media_type() {
        for format in [Format::Xml, Format::Json] {
            let refused = error_info(Format::Json, StatusCode::NotFound, "no such resource");
            for (status, content_type, bytes) in [
                (StatusCode::NotFound, "application/json", refused),
                (StatusCode::Ok, "image/png", Bytes::from_static(b"\x89PNG\r\n\0")),
            ] {
                let body = Some((content_type.to_owned(), bytes.clone()));
                let read =
                    read_again(format, &response_notify(format, ResponseNotify { body, ..answer(status) }));
                assert_eq!(read.get("statusCode"), Some(&Value::Text(status_name(status).into())));
                let expected = Value::Binary { content_type: Some(content_type.into()), bytes };
                assert_eq!(read.get("representation"), Some(&expected));
                assert_eq!(read.fields.len(), 2);
            }
        }
    }
}
