//! Writes the position of a device into the locationContainers of applications.
//!
//! A locationContainer of type LOCATION_SERVER_BASED receives the position of the device whose scl is in its
//! searchStrings, provided that its application may read the device's `deviceInfo`. A gateway hosts that object itself, so
//! the permission to read its scl decides instead.

use super::{
    hooks::Hooks,
    now,
    stored::{TreeClient, check_status},
};
use crate::metrics::DeviceMetrics;
use banyan_client::Client;
use banyan_edge_core::outbound::{Delivery, Outbound};
use banyan_management::location::Position;
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, Scl, StatusCode, Timestamp,
    Value,
    query::DEVICE_INFO,
    value::{Content, ContentForm},
};
use banyan_program::error_chain::with_causes;
use banyan_proto::v1::{DeliveryJob, EdgeAbility, delivery_job::What};
use futures_util::future::BoxFuture;
use http::StatusCode as StatusCodeOfHttp;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tracing::{info, warn};

const MEDIA_TYPE: &str = "application/json";

/// Queries the operator's location server for device positions.
pub(crate) struct Locator {
    pub(crate) client: Client,
    pub(crate) scl: Scl,
    pub(crate) hooks: Arc<Hooks>,
    pub(crate) metrics: Arc<DeviceMetrics>,
}

impl Outbound for Locator {
    fn ability(&self) -> EdgeAbility {
        EdgeAbility::Positions
    }

    fn deliver<'a>(&'a self, job: &'a DeliveryJob, limit: Duration) -> BoxFuture<'a, Delivery> {
        Box::pin(async move {
            let Some(What::Locate(scl)) = &job.what else {
                return Delivery::failed(
                    job.job,
                    "the delivery job is not a position query".to_owned(),
                    "undeliverable",
                );
            };
            match self.locate(&job.contact, scl, limit).await {
                Ok(status) => Delivery::answered(job.job, status),
                Err(failure) => {
                    warn!(scl, failure, "failed to update a position from the location server");
                    Delivery::failed(job.job, failure, "unanswered")
                }
            }
        })
    }
}

impl Locator {
    /// Stores the position of the device of this scl for the applications that requested it. `device` is its identifier
    /// at the location server. Returns the HTTP status that describes the result.
    ///
    /// # Errors
    /// Returns the reason for the log.
    async fn locate(&self, device: &str, scl: &str, limit: Duration) -> Result<StatusCodeOfHttp, String> {
        let now = Timestamp(i64::try_from(now()).unwrap_or(i64::MAX).saturating_mul(1_000));
        let path =
            self.scl.local_path(scl).ok_or_else(|| format!("{scl} is not the address of a local scl"))?;
        let response = self.hooks.position(device, path.name().unwrap_or_default(), now, limit).await;
        let counters = &self.metrics.positions;
        let position = match response {
            Ok(Some(position)) => position,
            Ok(None) => {
                counters.unknown.inc();
                return Ok(StatusCodeOfHttp::NOT_FOUND);
            }
            Err(error) => {
                counters.failed.inc();
                return Err(with_causes(&error));
            }
        };
        let tree = TreeClient::new(&self.client, &self.scl, Instant::now() + limit);
        tree.write_position(&path, &position, "server").await?;
        counters.found.inc();
        Ok(StatusCodeOfHttp::OK)
    }
}

impl TreeClient<'_> {
    /// Adds an instance with the position to every container that requested it. `source` names the origin of the
    /// position.
    ///
    /// # Errors
    /// Returns the error that the tree reported.
    pub(crate) async fn write_position(
        &self,
        device: &Path,
        position: &Position,
        source: &str,
    ) -> Result<(), String> {
        for container in self.discover(self.scl.address(device)).await? {
            if self.wants_position(&container, device).await? {
                let content = content(position, source);
                let instances = container.child("contentInstances");
                let latest = instances.child("latest").child("content");
                let latest = self.send_request(Method::Retrieve, &latest, Body::None).await?;
                if matches!(latest.body, Body::Raw { bytes, .. } if bytes == content.bytes) {
                    continue;
                }
                let mut instance = Representation::new(ResourceType::ContentInstance);
                instance.set("content", Value::Content(content));
                check_status(
                    &self.send_request(Method::Create, &instances, Body::Representation(instance)).await?,
                )?;
            }
        }
        Ok(())
    }

    /// Returns true if the container is filled by the SCL and its application may read the device.
    async fn wants_position(&self, container: &Path, device: &Path) -> Result<bool, String> {
        let application = match container.segments() {
            [applications, application, ..] if applications == "applications" => application.as_str(),
            _ => return Ok(false),
        };
        let response = self.send_request(Method::Retrieve, container, Body::None).await?;
        let is_filled_here = matches!(&response.body, Body::Representation(container)
            if container.text("locationContainerType") == Some("LOCATION_SERVER_BASED"));
        if !is_filled_here {
            return Ok(false);
        }
        let application = Path::scl_base().child("applications").child(application);
        let device_info = device.child("mgmtObjs").child(DEVICE_INFO);
        let is_missing = self.send_request(Method::Retrieve, &device_info, Body::None).await?.status
            == StatusCode::NotFound;
        let target = if is_missing { device.clone() } else { device_info };
        let request = RequestPrimitive::new(Method::Retrieve, target, Entity(self.scl.address(&application)));
        let may_read = self.send(request).await?.status == StatusCode::Ok;
        if !may_read {
            info!(%container, %device, "position withheld: the application may not read the device");
        }
        Ok(may_read)
    }
}

fn content(position: &Position, source: &str) -> Content {
    let Position { latitude, longitude, accuracy, time } = position;
    let accuracy = accuracy.map_or(String::new(), |metres| format!(",\"acc\":{metres}"));
    // The time comes from the device, and a quotation mark in it would end the JSON string.
    let time: String = time.chars().filter(|c| c.is_ascii_alphanumeric() || "-:.+".contains(*c)).collect();
    let text = format!(
        "{{\"lat\":{latitude},\"lon\":{longitude}{accuracy},\"time\":\"{time}\",\"src\":\"{source}\"}}"
    );
    Content { content_type: Some(MEDIA_TYPE.to_owned()), bytes: text.into(), form: ContentForm::Binary }
}
