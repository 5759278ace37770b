//! Managed devices: the tree's part of their sessions.

use super::{Client, response, unexpected};
use crate::{RequestError, target::QuestionTarget};
use banyan_model::{Path, Representation, ResponsePrimitive, query::DeviceState};
use banyan_proto::{
    convert,
    v1::{self, answer},
};
use tokio::time::Instant;

impl Client {
    /// Returns the tree's part of a session with the managed device that has this collection of management objects.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn device(&self, mgmt_objs: &Path, deadline: Instant) -> Result<DeviceState, RequestError> {
        let target = QuestionTarget::Slot(mgmt_objs.slot());
        match self.internal(target, v1::internal::Kind::Device(mgmt_objs.into()), deadline).await? {
            answer::What::Device(state) => DeviceState::try_from(*state).map_err(RequestError::Answer),
            other => Err(unexpected(&other)),
        }
    }

    /// Asks a managed device to open a session; answers when it has. The body has the messages of the session if `is_traced`.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn open_session(
        &self,
        mgmt_objs: &Path,
        is_traced: bool,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, RequestError> {
        let target = QuestionTarget::Slot(mgmt_objs.slot());
        let question = v1::OpenSession { device: Some(mgmt_objs.into()), is_traced };
        response(self.internal(target, v1::internal::Kind::OpenSession(question), deadline).await?)
    }

    /// Reports the outcome of a change of parameters that [`Client::device`] returned. `fault`: why the device refused it;
    /// `messages`: those of the session, if they are wanted.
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
        let target = QuestionTarget::Slot(mgmt_objs.slot());
        let report = v1::ParametersChanged { device: Some(mgmt_objs.into()), number, fault, messages };
        let answer = self.internal(target, v1::internal::Kind::ParametersChanged(report), deadline).await?;
        response(answer).map(drop)
    }

    /// Returns the resources with store-and-forward policies below a collection of management objects.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn policies(
        &self,
        mgmt_objs: &Path,
        deadline: Instant,
    ) -> Result<Vec<(Path, Representation)>, RequestError> {
        let target = QuestionTarget::Slot(mgmt_objs.slot());
        match self.internal(target, v1::internal::Kind::Policies(mgmt_objs.into()), deadline).await? {
            answer::What::Policies(policies) => convert::policies(policies).map_err(RequestError::Answer),
            other => Err(unexpected(&other)),
        }
    }
}
