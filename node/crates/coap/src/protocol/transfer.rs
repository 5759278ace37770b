//! Block-wise transfers of outgoing requests and their responses (RFC 7959).

use super::{Block, Code, Link, LinkError, Message, blocks::fitting_size, matching::TokenOrigin, option};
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
    pub async fn exchange(&self, request: Message, limits: TransferLimits) -> Result<Message, LinkError> {
        self.upload_from(request, &mut 0, limits).await
    }

    /// Sends the payload of a request from `offset` on, and returns the complete response.
    ///
    /// `offset` always holds the number of bytes that the peer has acknowledged, so a failed or dropped upload can be
    /// resumed. If the peer already has all bytes, the last block is sent again.
    ///
    /// # Errors
    /// [`LinkError`].
    pub async fn upload_from(
        &self,
        mut request: Message,
        offset: &mut usize,
        limits: TransferLimits,
    ) -> Result<Message, LinkError> {
        // Older versions of Zephyr identify an upload by its token, so all blocks share one.
        let mut origin = TokenOrigin::assign(&mut request);
        let length = request.payload.len();
        let mut size = self.upload_block_bytes(&request, limits);
        let start = if *offset < length { *offset / 16 * 16 } else { length.saturating_sub(1) / size * size };
        while !start.is_multiple_of(size) {
            size /= 2;
        }
        *offset = start;
        loop {
            let end = length.min(*offset + size);
            let block = Block { offset: *offset, size, has_more: end < length };
            let mut part = request.clone();
            part.payload = request.payload.slice(block.offset..end);
            if block.offset > 0 || block.has_more {
                block.write(option::BLOCK1, &mut part);
            }
            if block.offset == 0 && block.has_more {
                part.set_number(option::SIZE1, u32::try_from(length).unwrap_or(u32::MAX));
            }
            let response = self.request_with_token(part, origin, limits.timeout).await?;
            origin = TokenOrigin::Reused;
            // The peer wants proof that the request is fresh (RFC 9175 2.3).
            if response.code == Code::UNAUTHORIZED
                && request.value(option::ECHO).is_none()
                && let Some(echo) = response.value(option::ECHO)
            {
                request.add(option::ECHO, echo.clone());
                continue;
            }
            size = Block::of(&response, option::BLOCK1).map_or(size, |wanted| wanted.size.min(size));
            if response.code == Code::TOO_LARGE && size < block.size {
                // A peer that rejects a size in the middle of an upload may have discarded the earlier blocks.
                if block.offset != start {
                    *offset = 0;
                }
                continue;
            }
            if response.code.is_success() {
                *offset = end;
            }
            if !response.code.is_success() || !block.has_more {
                return self
                    .download(&request, response, TransferLimits { block_bytes: size, ..limits })
                    .await;
            }
        }
    }

    fn upload_block_bytes(&self, request: &Message, limits: TransferLimits) -> usize {
        self.block_bytes(fitting_size(limits.block_bytes, request), request)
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
        let mut request = request.clone();
        request.remove(option::OBSERVE);
        request.token = Bytes::new();
        // The payload of a FETCH selects the response, so each request repeats it, unless it was uploaded in blocks
        // (RFC 7959 3.3).
        if request.code != Code::FETCH || request.payload.len() > self.upload_block_bytes(&request, limits) {
            request.payload = Bytes::new();
        }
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
            Block { offset: payload.len(), has_more: false, ..block }.write(option::BLOCK2, &mut request);
            let next = self.request(request.clone(), limits.timeout).await?;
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
