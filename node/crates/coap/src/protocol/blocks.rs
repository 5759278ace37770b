//! Block-wise transfers of incoming requests and their responses (RFC 7959).
//!
//! One edge reassembles an upload, and caches a response for its later blocks. Another edge rejects the rest of the
//! upload, and regenerates the response; the ETag shows whether the response has changed.

use super::{Code, Message, mapping::entity_tag, option};
use banyan_net::{Budget, Share, TenantId, TenantMemory};
use bytes::{Bytes, BytesMut};
use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

/// Maximum number of stored uploads, and of cached responses. A new one evicts the least recently used.
const TRANSFERS_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("more than 0");
/// How long a transfer waits for its next block. All retransmissions of a message take 93 s.
const KEPT_FOR: Duration = Duration::from_secs(100);
/// How long the next notification waits for an observer to request another block of the previous one.
const DOWNLOAD_IDLE_MAX: Duration = Duration::from_secs(15);
/// Maximum size of all cached notifications. They have their own budget, so that dead observers cannot fail requests.
const NOTIFICATIONS_BYTES_MAX: usize = 16 << 20;
/// Space for options next to a 1,024-byte block. With the CoAP and DTLS headers, a message has at most 1,152 bytes (RFC
/// 7252 4.6).
const OPTION_BYTES_MAX: usize = 48;

/// The value of a Block1 or Block2 option.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Block {
    /// The offset of the block's first byte, a multiple of `size`.
    pub offset: usize,
    /// A power of two from 16 to 1,024.
    pub size: usize,
    /// True if further blocks follow.
    pub has_more: bool,
}

impl Block {
    /// Reads an option of a message.
    pub fn of(message: &Message, number: u16) -> Option<Block> {
        let value = message.number(number).filter(|value| *value < 1 << 24)? as usize;
        // The value 7 means several 1,024-byte blocks in one TCP message.
        let size = 16 << (value & 7).min(6);
        Some(Block { offset: (value >> 4) * size, size, has_more: value & 8 != 0 })
    }

    /// Sets this block as an option of a message.
    pub fn write(self, number: u16, message: &mut Message) {
        let value = (self.offset / self.size) << 4
            | usize::from(self.has_more) << 3
            | (self.size.ilog2() as usize - 4);
        message.set_number(number, u32::try_from(value).unwrap_or(u32::MAX));
    }

    /// Returns this block of a response. `has_more` is ignored.
    pub fn cut(mut self, response: &Message) -> Message {
        self.size = fitting_size(self.size, response);
        let length = response.payload.len();
        if self.offset == 0 && length <= self.size {
            return response.clone();
        }
        if self.offset >= length {
            return Message::diagnostic(
                Code::BAD_OPTION,
                "Block2: the block is past the end of the response",
            );
        }
        let end = length.min(self.offset + self.size);
        let mut part = response.clone();
        part.payload = response.payload.slice(self.offset..end);
        Block { has_more: end < length, ..self }.write(option::BLOCK2, &mut part);
        if self.offset == 0 {
            part.set_number(option::SIZE2, u32::try_from(length).unwrap_or(u32::MAX));
        } else {
            part.remove(option::OBSERVE);
        }
        part
    }
}

/// The next step for a request message.
#[derive(PartialEq, Eq, Debug)]
pub enum Step {
    /// The request is complete and can be executed.
    CarryOut(Message),
    /// The server sends this reply.
    Reply(Message),
}

/// The transfers of all peers. The key of a transfer identifies the peer and the options of its request.
pub struct Blocks {
    uploads: Transfers<Upload>,
    answers: Transfers<Download>,
    budget: Budget,
    notifications_budget: Budget,
    body_bytes_max: usize,
}

type Transfers<T> = Mutex<LruCache<u64, Transfer<T>>>;

struct Transfer<T> {
    content: T,
    share: Share,
    last_used: Instant,
}

#[derive(Default)]
struct Upload {
    body: BytesMut,
    format: Option<u32>,
    /// Only the first block has If-None-Match (RFC 7959 2.10).
    if_none_match: bool,
}

struct Download {
    response: Message,
    /// Closes when the response leaves the cache.
    cached: watch::Sender<()>,
}

impl Blocks {
    /// Creates empty tables, whose contents count against `budget`.
    pub fn new(budget: Budget, body_bytes_max: usize) -> Blocks {
        let uploads = Mutex::new(LruCache::sparse(TRANSFERS_MAX));
        Blocks {
            uploads,
            answers: Mutex::new(LruCache::sparse(TRANSFERS_MAX)),
            budget,
            notifications_budget: Budget::new(NOTIFICATIONS_BYTES_MAX),
            body_bytes_max,
        }
    }

    /// Processes a request message. `size` is the largest block to send to the peer.
    pub fn receive(&self, key: u64, request: &Message, size: usize) -> Step {
        self.receive_from(TenantId::ANONYMOUS, key, request, size)
    }

    pub(super) fn receive_from(&self, tenant: TenantId, key: u64, request: &Message, size: usize) -> Step {
        if let Some(block) = wanted_block(request, size).filter(|block| block.offset > 0) {
            let mut answers = self.answers.lock();
            if let Some(answer) = answers.get_mut(&key) {
                answer.last_used = Instant::now();
                let reply = block.cut(&answer.content.response);
                if request.code == Code::GET && !has_more(&reply) {
                    answers.pop(&key);
                }
                return Step::Reply(reply);
            }
            // Only a GET is safe to execute again.
            if request.code != Code::GET {
                return Step::Reply(Message::diagnostic(
                    Code::INCOMPLETE,
                    "Block2: the response is not cached on this edge",
                ));
            }
        }
        match Block::of(request, option::BLOCK1) {
            Some(block) => self.collect(tenant, key, request, block),
            None if request.payload.len() > self.body_bytes_max => Step::Reply(self.too_large()),
            None => Step::CarryOut(request.clone()),
        }
    }

    /// Returns the first or the requested block of a response, and caches the response for later blocks.
    pub fn answer(&self, key: u64, request: &Message, response: Message, size: usize) -> Message {
        self.respond_to(TenantId::ANONYMOUS, key, request, response, size)
    }

    pub(super) fn respond_to(
        &self,
        tenant: TenantId,
        key: u64,
        request: &Message,
        mut response: Message,
        size: usize,
    ) -> Message {
        let block = wanted_block(request, size).unwrap_or(Block { offset: 0, size, has_more: false });
        let mut reply =
            if response.code.is_success() { tag_and_cut(block, &mut response) } else { response.clone() };
        if has_more(&reply) {
            let mut share = Share::default();
            if let Err(refusal) =
                TenantMemory::new(&self.budget, tenant).grow(&mut share, response.payload.len())
            {
                return Message::diagnostic(Code::SERVICE_UNAVAILABLE, refusal.info);
            }
            keep(&self.answers, key, Download { response, cached: watch::Sender::new(()) }, share);
        }
        if let Some(last) = Block::of(request, option::BLOCK1).filter(|_| reply.code.is_success()) {
            last.write(option::BLOCK1, &mut reply);
        }
        reply
    }

    /// Returns the first block of a notification, and caches the notification in place of the response to the
    /// observer's request (RFC 7959 2.6). Without a key or free memory, later blocks come from the current state.
    pub(crate) fn notification(&self, key: Option<u64>, mut response: Message, size: usize) -> Message {
        if !response.code.is_success() {
            return response;
        }
        let mut first = tag_and_cut(Block { offset: 0, size, has_more: false }, &mut response);
        // A slice would keep the whole payload in memory while the observer is unresponsive.
        first.payload = Bytes::copy_from_slice(&first.payload);
        if let Some(key) = key {
            self.answers.lock().pop(&key);
            let mut share = Share::default();
            if has_more(&first) && self.notifications_budget.grow(&mut share, response.payload.len()).is_ok()
            {
                keep(&self.answers, key, Download { response, cached: watch::Sender::new(()) }, share);
            }
        }
        first
    }

    /// Waits until the peer has fetched the last block of a cached response, or has stopped fetching. Calls `on_wait`
    /// unless the download is already complete.
    pub(crate) async fn downloaded(&self, key: u64, on_wait: impl Fn()) {
        let progress = || {
            let answers = self.answers.lock();
            let answer = answers.peek(&key)?;
            Some((answer.last_used + DOWNLOAD_IDLE_MAX, answer.content.cached.subscribe()))
        };
        while let Some((deadline, mut cached)) = progress().filter(|(deadline, _)| *deadline > Instant::now())
        {
            on_wait();
            if timeout_at(deadline, cached.changed()).await.is_ok() {
                return;
            }
        }
    }

    /// Removes expired transfers.
    pub(super) fn sweep(&self) {
        sweep(&self.uploads);
        sweep(&self.answers);
    }

    fn collect(&self, tenant: TenantId, key: u64, request: &Message, block: Block) -> Step {
        let refuse = |code, why: &str| Step::Reply(Message::diagnostic(code, why));
        // Block 0 restarts an upload.
        let earlier = self.uploads.lock().pop(&key).filter(|_| block.offset > 0);
        let (Upload { mut body, format, if_none_match }, mut share) =
            earlier.map(|upload| (upload.content, upload.share)).unwrap_or_default();
        if block.offset > body.len() {
            return refuse(Code::INCOMPLETE, "Block1: earlier blocks are missing; restart the upload");
        }
        // Some clients specify the format in only one block.
        let own_format = request.number(option::CONTENT_FORMAT);
        if format.zip(own_format).is_some_and(|(earlier, own)| earlier != own) {
            return refuse(Code::INCOMPLETE, "Block1: the Content-Format has changed; restart the upload");
        }
        let format = format.or(own_format);
        let if_none_match = if_none_match || request.value(option::IF_NONE_MATCH).is_some();
        let length = request.payload.len();
        if block.has_more && (length == 0 || !length.is_multiple_of(block.size)) {
            return refuse(Code::BAD_REQUEST, "Block1: the payload length does not match the block size");
        }
        let announced = request.number(option::SIZE1).unwrap_or(0) as usize;
        if announced.max(block.offset + length) > self.body_bytes_max {
            return Step::Reply(self.too_large());
        }
        if let Err(refusal) = TenantMemory::new(&self.budget, tenant).grow(&mut share, block.offset + length)
        {
            return refuse(Code::SERVICE_UNAVAILABLE, &refusal.info);
        }
        // A peer that switches to smaller blocks resends part of the body.
        body.truncate(block.offset);
        body.extend_from_slice(&request.payload);
        if !block.has_more {
            let mut whole = request.clone();
            whole.payload = body.freeze();
            if let Some(format) = format {
                whole.set_number(option::CONTENT_FORMAT, format);
            }
            if if_none_match && whole.value(option::IF_NONE_MATCH).is_none() {
                whole.add(option::IF_NONE_MATCH, Bytes::new());
            }
            return Step::CarryOut(whole);
        }
        keep(&self.uploads, key, Upload { body, format, if_none_match }, share);
        let mut reply = Message::new(Code::CONTINUE);
        block.write(option::BLOCK1, &mut reply);
        Step::Reply(reply)
    }

    fn too_large(&self) -> Message {
        let mut reply =
            Message::diagnostic(Code::TOO_LARGE, format!("body: larger than {} bytes", self.body_bytes_max));
        reply.set_number(option::SIZE1, u32::try_from(self.body_bytes_max).unwrap_or(u32::MAX));
        reply
    }
}

/// Returns a block of a response. A response with several blocks gets an ETag if it has none.
fn tag_and_cut(block: Block, response: &mut Message) -> Message {
    if response.payload.len() > fitting_size(block.size, response) && response.value(option::ETAG).is_none() {
        response.add(option::ETAG, entity_tag(&response.payload));
    }
    block.cut(response)
}

fn has_more(reply: &Message) -> bool {
    Block::of(reply, option::BLOCK2).is_some_and(|block| block.has_more)
}

/// Returns `size`, or less if a block of that size does not fit together with the message's options.
pub(super) fn fitting_size(size: usize, message: &Message) -> usize {
    // Any block may get an ETag, which must not change the block size.
    let options = message.options().filter(|(number, _)| *number != option::ETAG);
    let option_bytes: usize = options.map(|(_, value)| value.len() + 2).sum();
    if option_bytes > OPTION_BYTES_MAX { size.min(512) } else { size }
}

/// Returns the requested block, with its size capped at `size`.
fn wanted_block(request: &Message, size: usize) -> Option<Block> {
    Block::of(request, option::BLOCK2).map(|block| Block { size: block.size.min(size), ..block })
}

fn keep<T>(transfers: &Transfers<T>, key: u64, content: T, share: Share) {
    transfers.lock().put(key, Transfer { content, share, last_used: Instant::now() });
}

fn sweep<T>(transfers: &Transfers<T>) {
    let mut transfers = transfers.lock();
    while transfers.peek_lru().is_some_and(|(_, transfer)| transfer.last_used.elapsed() > KEPT_FOR) {
        transfers.pop_lru();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(offset: usize, size: usize, has_more: bool, length: usize) -> Message {
        let mut message = Message::new(Code::POST);
        message.payload = vec![u8::try_from(offset / 16).unwrap(); length].into();
        Block { offset, size, has_more }.write(option::BLOCK1, &mut message);
        message
    }

    /// Sends 16-byte blocks, and returns the result of each.
    fn upload(blocks: &Blocks, parts: &[(usize, bool)]) -> String {
        let step = |(number, has_more): &(usize, bool)| match blocks.receive(
            1,
            &part(16 * number, 16, *has_more, 16),
            512,
        ) {
            Step::Reply(reply) => reply.code.to_string(),
            Step::CarryOut(whole) => format!("{:?}", whole.payload.iter().step_by(16).collect::<Vec<_>>()),
        };
        parts.iter().map(step).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_upload_is_complete_or_rejected() {
        for (parts, expected) in [
            (&[(0, true), (1, true), (2, false)][..], "2.31 2.31 [0, 1, 2]"),
            (&[(0, true), (2, false)], "2.31 4.08"),
            (&[(1, false)], "4.08"),
            (&[(0, true), (1, true), (0, true), (1, false)], "2.31 2.31 2.31 [0, 1]"),
            (&[(0, true), (1, true), (2, true), (3, true), (4, true)], "2.31 2.31 2.31 2.31 4.13"),
        ] {
            assert_eq!(upload(&Blocks::new(Budget::new(1 << 20), 64), parts), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_upload_releases_its_memory() {
        let blocks = Blocks::new(Budget::new(1_024), 64);
        let other_peer = || blocks.receive(2, &part(0, 16, true, 16), 512);
        assert_eq!(upload(&blocks, &[(0, true)]), "2.31");
        assert!(matches!(other_peer(), Step::Reply(reply) if reply.code == Code::SERVICE_UNAVAILABLE));
        tokio::time::advance(2 * KEPT_FOR).await;
        blocks.sweep();
        assert!(matches!(other_peer(), Step::Reply(reply) if reply.code == Code::CONTINUE));
    }

    #[test]
    fn a_block_leaves_room_for_long_options() {
        for (location_bytes, length, size) in [(10, 2_000, 1_024), (100, 2_000, 512), (100, 1_000, 512)] {
            let blocks = Blocks::new(Budget::new(1 << 20), 64);
            let mut response = Message::diagnostic(Code::CREATED, "x".repeat(length));
            response.add(option::LOCATION_PATH, "y".repeat(location_bytes));
            let mut request = Message::new(Code::POST);
            assert_eq!(blocks.answer(1, &request, response, 1_024).payload.len(), size);
            Block { offset: size, size, has_more: false }.write(option::BLOCK2, &mut request);
            assert!(
                matches!(blocks.receive(1, &request, 1_024), Step::Reply(reply) if reply.code == Code::CREATED)
            );
        }
    }

    #[test]
    fn a_write_is_not_executed_again_for_a_block_of_its_response() {
        let blocks = Blocks::new(Budget::new(1 << 20), 64);
        let mut request = Message::new(Code::POST);
        let first = blocks.answer(1, &request, Message::diagnostic(Code::CREATED, "x".repeat(20)), 16);
        assert_eq!(Block::of(&first, option::BLOCK2), Some(Block { offset: 0, size: 16, has_more: true }));
        Block { offset: 16, size: 16, has_more: false }.write(option::BLOCK2, &mut request);
        assert!(matches!(blocks.receive(1, &request, 16), Step::Reply(reply) if reply.payload == "xxxx"));
        assert!(
            matches!(blocks.receive(2, &request, 16), Step::Reply(reply) if reply.code == Code::INCOMPLETE)
        );
    }
}
