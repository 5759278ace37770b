//! Single messages to the device registry. [`crate::registry`] builds its operations from them.

use super::{Client, RequestIdSource, response};
use crate::{RequestError, target::RequestTarget};
use banyan_model::{Body, RequestId, ResponsePrimitive, StatusCode, path::Slot};
use banyan_program::backoff::Backoff;
use banyan_proto::{
    convert::ConversionError,
    v1::{self, internal::Kind, submission},
};
use bytes::Bytes;
use prost::Message;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Timeout of one attempt to write a batch.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

impl Client {
    /// Sends a query to the leader of the shard that owns a slot.
    pub(crate) async fn query_registry(
        &self,
        slot: Slot,
        kind: v1::registry_query::Kind,
        deadline: Instant,
    ) -> Result<Option<v1::registry_response::Kind>, RequestError> {
        let query = v1::RegistryQuery { slot: slot.0, kind: Some(kind) }.encode_to_vec().into();
        let response = self.internal(RequestTarget::Slot(slot), Kind::RegistryQuery(query), deadline).await?;
        Ok(body::<v1::RegistryResponse>(super::response(response)?)?.kind)
    }

    /// Writes a batch whose first operation is in `slot`, and returns one result for each operation. Retries with the same
    /// request id until the deadline.
    pub(crate) async fn write_registry(
        &self,
        slot: Slot,
        batch: &v1::RegistryBatch,
        deadline: Instant,
    ) -> Result<Vec<v1::RegistryResult>, RequestError> {
        let ticket =
            self.state().sessions.ticket(self.state().shard(RequestTarget::Slot(slot), deadline).await?);
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        loop {
            let until = deadline.min(Instant::now() + ATTEMPT_TIMEOUT);
            let attempt = self.attempt_batch(slot, batch, ticket.id(), until).await;
            let delay = backoff.failed(rand::random());
            match attempt {
                Ok(results) => return Ok(results),
                Err(error @ (RequestError::Refused(_) | RequestError::Answer(_))) => return Err(error),
                Err(error) if Instant::now() + 2 * delay >= deadline => return Err(error),
                Err(_) => sleep(delay).await,
            }
        }
    }

    /// Like [`Client::write_registry`], with a single attempt.
    pub(crate) async fn write_registry_once(
        &self,
        slot: Slot,
        batch: &v1::RegistryBatch,
        deadline: Instant,
    ) -> Result<Vec<v1::RegistryResult>, RequestError> {
        let ticket =
            self.state().sessions.ticket(self.state().shard(RequestTarget::Slot(slot), deadline).await?);
        self.attempt_batch(slot, batch, ticket.id(), deadline).await
    }

    async fn attempt_batch(
        &self,
        slot: Slot,
        batch: &v1::RegistryBatch,
        id: RequestId,
        deadline: Instant,
    ) -> Result<Vec<v1::RegistryResult>, RequestError> {
        let bytes = Bytes::from(batch.encode_to_vec());
        let size = bytes.len();
        let what = submission::What::Internal(v1::Internal { kind: Some(Kind::RegistryBatch(bytes)) });
        let answer =
            self.ask(RequestTarget::Slot(slot), what, size, RequestIdSource::Given(id), deadline).await?;
        let v1::RegistryResults { results } = body(response(answer)?)?;
        if results.len() != batch.operations.len() {
            return Err(ConversionError::Limit("results").into());
        }
        Ok(results)
    }
}

fn body<M: Message + Default>(response: ResponsePrimitive) -> Result<M, RequestError> {
    match response {
        ResponsePrimitive { body: Body::Raw { bytes, .. }, .. } => {
            // Decoding a slice copies the keys. A cached account would otherwise keep a whole receive buffer in memory.
            Ok(M::decode(&bytes[..]).map_err(ConversionError::from)?)
        }
        ResponsePrimitive { status: StatusCode::RequestTimeout, .. } => {
            Err(RequestError::OutcomeUnknown { waited: Duration::ZERO })
        }
        ResponsePrimitive { status, info, .. } if info.is_empty() => {
            Err(RequestError::Refused(format!("{status:?}")))
        }
        ResponsePrimitive { info, .. } => Err(RequestError::Refused(info)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decoded_secret_does_not_keep_the_receive_buffer() {
        let secret =
            v1::DeviceSecret { password: String::new(), key: vec![7; 16].into(), hash: String::new() };
        let buffer = bytes::Bytes::from(secret.encode_to_vec());
        let mut response = ResponsePrimitive::status(StatusCode::Ok);
        response.body = Body::Raw { content_type: String::new(), bytes: buffer.clone() };
        let decoded: v1::DeviceSecret = body(response).unwrap();
        assert!(buffer.is_unique() && decoded == secret);
    }
}
