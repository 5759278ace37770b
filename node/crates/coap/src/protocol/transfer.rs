//! Block-wise transfers of outgoing requests and their responses (RFC 7959).

use super::{Block, Code, Link, LinkError, Message, blocks::fitting_size, option};
use bytes::{Bytes, BytesMut};
use std::time::Duration;

/// The limits of one request with its blocks.
#[derive(Clone, Copy, Debug)]
pub struct TransferLimits {
    /// Size of the blocks that are sent, unless the peer wants smaller ones: a power of two from 16 to 1,024.
    pub block_bytes: usize,
    /// Maximum size of the response payload.
    pub answer_bytes_max: usize,
    /// Response timeout for each block.
    pub timeout: Duration,
}

impl Link {
    /// Sends a request of any length, and returns the complete response.
    ///
    /// # Errors
    /// [`LinkError`].
    pub async fn exchange(&self, mut request: Message, limits: TransferLimits) -> Result<Message, LinkError> {
        let payload = std::mem::take(&mut request.payload);
        let first = self.upload(&request, &payload, limits).await?;
        request.remove(option::OBSERVE);
        request.token = Bytes::new();
        self.download(&request, first, limits).await
    }

    async fn upload(
        &self,
        request: &Message,
        payload: &Bytes,
        limits: TransferLimits,
    ) -> Result<Message, LinkError> {
        let mut size = fitting_size(limits.block_bytes, request);
        let mut offset = 0;
        loop {
            let end = payload.len().min(offset + size);
            let block = Block { offset, size, has_more: end < payload.len() };
            let mut part = request.clone();
            part.payload = payload.slice(offset..end);
            if offset > 0 || block.has_more {
                block.write(option::BLOCK1, &mut part);
            }
            if offset == 0 && block.has_more {
                part.set_number(option::SIZE1, u32::try_from(payload.len()).unwrap_or(u32::MAX));
            }
            let response = self.request(part, limits.timeout).await?;
            let wanted_size = Block::of(&response, option::BLOCK1).map_or(size, |block| block.size.min(size));
            if response.code == Code::TOO_LARGE && wanted_size < size {
                offset = 0;
            } else if response.code.is_success() && block.has_more {
                offset = end;
            } else {
                return Ok(response);
            }
            size = wanted_size;
        }
    }

    /// Fetches the rest of a response that starts with `first`, using the peer's block size.
    ///
    /// # Errors
    /// [`LinkError`].
    pub async fn download(
        &self,
        request: &Message,
        mut first: Message,
        limits: TransferLimits,
    ) -> Result<Message, LinkError> {
        let Some(mut block) = Block::of(&first, option::BLOCK2) else { return Ok(first) };
        let mut payload = BytesMut::new();
        let mut part = first.payload.clone();
        loop {
            if block.offset != payload.len() || (block.has_more && part.len() != block.size) {
                return Err(LinkError::Blocks("the response blocks have inconsistent offsets or sizes"));
            }
            if payload.len() + part.len() > limits.answer_bytes_max {
                return Err(LinkError::Blocks("the response is too long"));
            }
            payload.extend_from_slice(&part);
            if !block.has_more {
                first.payload = payload.freeze();
                first.remove(option::BLOCK2);
                return Ok(first);
            }
            let mut question = request.clone();
            Block { offset: payload.len(), has_more: false, ..block }.write(option::BLOCK2, &mut question);
            let next = self.request(question, limits.timeout).await?;
            if !next.code.is_success() {
                return Ok(next);
            }
            if next
                .value(option::ETAG)
                .is_some_and(|tag| first.value(option::ETAG).is_some_and(|own| own != tag))
            {
                return Err(LinkError::Blocks("the response changed during the block-wise transfer"));
            }
            block = Block::of(&next, option::BLOCK2)
                .ok_or(LinkError::Blocks("a response block has no Block2 option"))?;
            part = next.payload;
        }
    }
}
