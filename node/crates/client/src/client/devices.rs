//! Managed devices: the part of their sessions that is stored in the resource tree.

use super::{Client, response, unexpected};
use crate::{RequestError, target::RequestTarget};
use banyan_model::{Path, Representation, ResponsePrimitive, query::DeviceState};
use banyan_proto::{
    convert,
    v1::{self, answer},
};
use tokio::time::Instant;

impl Client {
    /// Returns the stored session state of the managed device that owns this mgmtObjs collection.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn device(&self, mgmt_objs: &Path, deadline: Instant) -> Result<DeviceState, RequestError> {
        let target = RequestTarget::Slot(mgmt_objs.slot());
        match self.internal(target, v1::internal::Kind::Device(mgmt_objs.into()), deadline).await? {
            answer::What::Device(state) => DeviceState::try_from(*state).map_err(RequestError::Answer),
            other => Err(unexpected(&other)),
        }
    }

    /// Requests a session from a managed device, and returns once the device has opened one. If `is_traced` is set, the
    /// body contains the session's messages.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn open_session(
        &self,
        mgmt_objs: &Path,
        is_traced: bool,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, RequestError> {
        let target = RequestTarget::Slot(mgmt_objs.slot());
        let question = v1::OpenSession { device: Some(mgmt_objs.into()), is_traced };
        response(self.internal(target, v1::internal::Kind::OpenSession(question), deadline).await?)
    }

    /// Reports the outcome of a parameter change that [`Client::device`] returned. `fault` is the reason why the device
    /// rejected the change. `messages` contains the session's messages, if they were requested.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn parameters_changed(
        &self,
        mgmt_objs: &Path,
        number: u64,
        fault: Option<String>,
        messages: String,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let target = RequestTarget::Slot(mgmt_objs.slot());
        let report = v1::ParametersChanged { device: Some(mgmt_objs.into()), number, fault, messages };
        let reply = self.internal(target, v1::internal::Kind::ParametersChanged(report), deadline).await?;
        response(reply).map(drop)
    }

    /// Returns the resources with store-and-forward policies below a mgmtObjs collection.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn policies(
        &self,
        mgmt_objs: &Path,
        deadline: Instant,
    ) -> Result<Vec<(Path, Representation)>, RequestError> {
        let target = RequestTarget::Slot(mgmt_objs.slot());
        match self.internal(target, v1::internal::Kind::Policies(mgmt_objs.into()), deadline).await? {
            answer::What::Policies(policies) => convert::policies(policies).map_err(RequestError::Answer),
            other => Err(unexpected(&other)),
        }
    }
}
