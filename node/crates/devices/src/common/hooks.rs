//! Webhooks: operator-provided services that send an SMS to a device or look up its position
//! (docs/device-management.md).

use crate::config::HookAddresses;
use banyan_http::{Client, SendError};
use banyan_management::{dm, location::Position};
use banyan_model::Timestamp;
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use serde::Deserialize;
use serde_json::json;
use std::time::Duration;

/// The Base64 nonce that every device falls back to when a notification does not match its own nonce.
const COMMON_NONCE: &str = "AAAAAA==";

/// Client for the webhooks.
pub(crate) struct Hooks {
    pub(crate) client: Client,
    pub(crate) addresses: HookAddresses,
}

/// Error from a webhook call.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HookError {
    #[error("{0} is not set")]
    NotSet(&'static str),
    #[error("the webhook did not respond")]
    Send(#[from] SendError),
    #[error("the webhook responded with status {0}")]
    Status(StatusCode),
    #[error("the webhook response is not a GeoJSON Feature with a Point")]
    Answer(#[from] serde_json::Error),
    #[error("the webhook response has invalid coordinates")]
    Place,
}

/// The position of a device as GeoJSON (RFC 7946): a Feature with a Point.
#[derive(Deserialize)]
struct Feature {
    geometry: Point,
    #[serde(default)]
    properties: Properties,
}

#[derive(Deserialize)]
struct Point {
    /// Longitude, latitude and optional altitude.
    coordinates: Vec<f64>,
}

#[derive(Deserialize, Default)]
struct Properties {
    /// Radius in meters.
    accuracy: Option<f64>,
    /// Seconds since the position was determined.
    #[serde(default)]
    age: f64,
}

impl Hooks {
    /// Requests an SMS that wakes the device of this scl. `password` is the device's password, which signs the OMA DM
    /// notification. An error status comes from the webhook, not from the device.
    pub(crate) async fn send_sms(
        &self,
        to: &str,
        scl: &str,
        password: Option<String>,
        limit: Duration,
    ) -> Result<StatusCode, HookError> {
        let uri = self.addresses.wake.as_ref().ok_or(HookError::NotSet("devices.wake_hook"))?;
        let notification = password.map(|password| {
            let account = dm::Account {
                device_secret: String::new(),
                server_id: crate::oma_dm::SERVER_ID.to_owned(),
                server_password: password,
                next_nonce: COMMON_NONCE.to_owned(),
                weakest: dm::Scheme::Md5,
            };
            BASE64_STANDARD.encode(dm::notification(&account, rand::random()))
        });
        let response =
            self.post(uri, &json!({ "to": to, "scl": scl, "notification": notification }), limit).await?;
        match response.status() {
            status if status.is_success() => Ok(status),
            status => Err(HookError::Status(status)),
        }
    }

    /// Queries the position of the device of this scl. `device` is its identifier at the location server. Returns
    /// `None` if the server does not know the position.
    pub(crate) async fn position(
        &self,
        device: &str,
        scl: &str,
        now: Timestamp,
        limit: Duration,
    ) -> Result<Option<Position>, HookError> {
        let uri = self.addresses.position.as_ref().ok_or(HookError::NotSet("devices.location_hook"))?;
        let response = self.post(uri, &json!({ "device": device, "scl": scl }), limit).await?;
        match response.status() {
            StatusCode::NOT_FOUND | StatusCode::NO_CONTENT => Ok(None),
            status if status.is_success() => read(response.body(), now).map(Some),
            status => Err(HookError::Status(status)),
        }
    }

    async fn post(
        &self,
        uri: &Uri,
        body: &serde_json::Value,
        limit: Duration,
    ) -> Result<Response<Bytes>, SendError> {
        let mut request = Request::new(Bytes::from(body.to_string()));
        (*request.method_mut(), *request.uri_mut()) = (http::Method::POST, uri.clone());
        let headers = request.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(authorization) = &self.addresses.authorization {
            headers.insert(header::AUTHORIZATION, authorization.clone());
        }
        self.client.send(request, limit).await
    }
}

fn read(body: &[u8], now: Timestamp) -> Result<Position, HookError> {
    let Feature { geometry, properties } = serde_json::from_slice(body)?;
    let [longitude, latitude, ..] = geometry.coordinates[..] else { return Err(HookError::Place) };
    // An age of more than about 70 years is a mistake.
    let age = Duration::try_from_secs_f64(properties.age).unwrap_or_default().as_millis().min(1 << 41);
    let time = Timestamp(now.0.saturating_sub(i64::try_from(age).unwrap_or_default()));
    Position::new(latitude, longitude, properties.accuracy, &time.to_string()).ok_or(HookError::Place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_with_its_age_is_a_position() {
        let now = Timestamp::parse("2026-12-22T10:00:00Z").expect("a time");
        let read = |text: &str| read(text.as_bytes(), now).ok();
        let text = r#"{"type": "Feature", "geometry": {"type": "Point", "coordinates": [9.25, 48.5, 300]},
            "properties": {"accuracy": 50, "age": 60}}"#;
        let position = read(text).expect("a position");
        assert_eq!((position.latitude, position.longitude, position.accuracy), (48.5, 9.25, Some(50.0)));
        assert_eq!(position.time, "2026-12-22T09:59:00Z");
        let bare = r#"{"geometry": {"coordinates": [9.25, 48.5]}}"#;
        assert_eq!(read(bare).expect("a position").time, "2026-12-22T10:00:00Z");
        for wrong in
            ["", "{}", r#"{"geometry": {"coordinates": [1]}}"#, r#"{"geometry": {"coordinates": [0, 91]}}"#]
        {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
