//! Requests and answers of peers that take several blocks (RFC 7959).
//!
//! An upload is collected at one edge, and an answer is kept there for its further blocks. Another edge refuses the rest of the
//! upload, and makes the answer anew: its ETag tells whether it is still the same.

use super::{Code, Message, mapping::entity_tag, option};
use banyan_net::{Budget, Share};
use bytes::BytesMut;
use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, time::Duration};
use tokio::time::Instant;

/// Limit of uploads, and of answers, that are kept; a further one takes the place of the one that has waited longest.
const TRANSFERS_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("more than 0");
/// Time for which a transfer waits for its next block: all repetitions of a message take 93 s.
const KEPT_FOR: Duration = Duration::from_secs(100);
/// Room for options beside a block of 1,024 octets: with its header and that of DTLS a message has at most 1,152 (RFC 7252 4.6).
const OPTION_BYTES_MAX: usize = 48;

/// The value of a Block1 or Block2 option.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Block {
    /// Position of its first octet, a multiple of its size.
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
        // 7 stands for several blocks of 1,024 octets in one message of TCP.
        let size = 16 << (value & 7).min(6);
        Some(Block { offset: (value >> 4) * size, size, has_more: value & 8 != 0 })
    }

    /// Sets it as an option of a message.
    pub fn write(self, number: u16, message: &mut Message) {
        let value = (self.offset / self.size) << 4
            | usize::from(self.has_more) << 3
            | (self.size.ilog2() as usize - 4);
        message.set_number(number, u32::try_from(value).unwrap_or(u32::MAX));
    }

    /// Returns this block of an answer; `has_more` does not count.
    pub fn cut(mut self, answer: &Message) -> Message {
        self.size = fitting_size(self.size, answer);
        let length = answer.payload.len();
        if self.offset == 0 && length <= self.size {
            return answer.clone();
        }
        if self.offset >= length {
            return Message::diagnostic(Code::BAD_OPTION, "Block2: beyond the end");
        }
        let end = length.min(self.offset + self.size);
        let mut part = answer.clone();
        part.payload = answer.payload.slice(self.offset..end);
        Block { has_more: end < length, ..self }.write(option::BLOCK2, &mut part);
        if self.offset == 0 {
            part.set_number(option::SIZE2, u32::try_from(length).unwrap_or(u32::MAX));
        } else {
            part.remove(option::OBSERVE);
        }
        part
    }
}

/// The next step for a message with a request.
#[derive(PartialEq, Eq, Debug)]
pub enum Step {
    /// The request is complete, and is carried out.
    CarryOut(Message),
    /// The message is answered like this.
    Reply(Message),
}

/// The transfers of all peers. Each has a key that stands for the peer and the options of its request.
pub struct Blocks {
    uploads: Transfers<BytesMut>,
    answers: Transfers<Message>,
    budget: Budget,
    body_bytes_max: usize,
}

type Transfers<T> = Mutex<LruCache<u64, Transfer<T>>>;

struct Transfer<T> {
    content: T,
    share: Share,
    last_used: Instant,
}

impl Blocks {
    /// Creates the tables. What they hold counts towards the budget.
    pub fn new(budget: Budget, body_bytes_max: usize) -> Blocks {
        let uploads = Mutex::new(LruCache::sparse(TRANSFERS_MAX));
        Blocks { uploads, answers: Mutex::new(LruCache::sparse(TRANSFERS_MAX)), budget, body_bytes_max }
    }

    /// Takes a message. `size`: the largest block that the peer shall get.
    pub fn receive(&self, key: u64, request: &Message, size: usize) -> Step {
        if let Some(block) = wanted_block(request, size).filter(|block| block.offset > 0) {
            if let Some(answer) = self.answers.lock().get_mut(&key) {
                answer.last_used = Instant::now();
                return Step::Reply(block.cut(&answer.content));
            }
            // Only a GET may be carried out again.
            if request.code != Code::GET {
                return Step::Reply(Message::diagnostic(Code::INCOMPLETE, "Block2: this answer is not here"));
            }
        }
        match Block::of(request, option::BLOCK1) {
            Some(block) => self.collect(key, request, block),
            None if request.payload.len() > self.body_bytes_max => Step::Reply(self.too_large()),
            None => Step::CarryOut(request.clone()),
        }
    }

    /// Returns the message that begins the answer to a request, or the block that it asks for, and keeps the rest.
    pub fn answer(&self, key: u64, request: &Message, mut answer: Message, size: usize) -> Message {
        let block = wanted_block(request, size).unwrap_or(Block { offset: 0, size, has_more: false });
        if answer.payload.len() > fitting_size(block.size, &answer) && answer.code.is_success() {
            if answer.value(option::ETAG).is_none() {
                answer.add(option::ETAG, entity_tag(&answer.payload));
            }
            let mut share = Share::default();
            if let Err(refusal) = self.budget.grow(&mut share, answer.payload.len()) {
                return Message::diagnostic(Code::SERVICE_UNAVAILABLE, refusal.info);
            }
            keep(&self.answers, key, answer.clone(), share);
        }
        let mut reply = if answer.code.is_success() { block.cut(&answer) } else { answer };
        if let Some(last) = Block::of(request, option::BLOCK1).filter(|_| reply.code.is_success()) {
            last.write(option::BLOCK1, &mut reply);
        }
        reply
    }

    /// Forgets the transfers that have waited too long.
    pub(super) fn sweep(&self) {
        sweep(&self.uploads);
        sweep(&self.answers);
    }

    fn collect(&self, key: u64, request: &Message, block: Block) -> Step {
        let refuse = |code, why: &str| Step::Reply(Message::diagnostic(code, why));
        // Block 0 begins an upload again.
        let earlier = self.uploads.lock().pop(&key).filter(|_| block.offset > 0);
        let (mut body, mut share) = earlier.map(|upload| (upload.content, upload.share)).unwrap_or_default();
        if block.offset > body.len() {
            return refuse(Code::INCOMPLETE, "Block1: earlier blocks are missing; begin again");
        }
        let length = request.payload.len();
        if block.has_more && (length == 0 || !length.is_multiple_of(block.size)) {
            return refuse(Code::BAD_REQUEST, "Block1: the payload does not have the size of the block");
        }
        let announced = request.number(option::SIZE1).unwrap_or(0) as usize;
        if announced.max(block.offset + length) > self.body_bytes_max {
            return Step::Reply(self.too_large());
        }
        if let Err(refusal) = self.budget.grow(&mut share, block.offset + length) {
            return refuse(Code::SERVICE_UNAVAILABLE, &refusal.info);
        }
        // A peer that changes to smaller blocks sends a part again.
        body.truncate(block.offset);
        body.extend_from_slice(&request.payload);
        if !block.has_more {
            let mut whole = request.clone();
            whole.payload = body.freeze();
            return Step::CarryOut(whole);
        }
        keep(&self.uploads, key, body, share);
        let mut reply = Message::new(Code::CONTINUE);
        block.write(option::BLOCK1, &mut reply);
        Step::Reply(reply)
    }

    fn too_large(&self) -> Message {
        let mut reply =
            Message::diagnostic(Code::TOO_LARGE, format!("body: more than {} octets", self.body_bytes_max));
        reply.set_number(option::SIZE1, u32::try_from(self.body_bytes_max).unwrap_or(u32::MAX));
        reply
    }
}

/// Returns `size`, or less if such a block does not fit beside the options of its message.
pub(super) fn fitting_size(size: usize, message: &Message) -> usize {
    // Each block may get an ETag, which must not change its size.
    let options = message.options().filter(|(number, _)| *number != option::ETAG);
    let option_bytes: usize = options.map(|(_, value)| value.len() + 2).sum();
    if option_bytes > OPTION_BYTES_MAX { size.min(512) } else { size }
}

/// Returns the block that a request asks for, in a size of at most `size`.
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

    /// Sends blocks of 16 octets, and returns what becomes of each.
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
    fn an_upload_is_whole_or_refused() {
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
    async fn an_upload_that_is_never_finished_gives_its_memory_back() {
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
            let mut answer = Message::diagnostic(Code::CREATED, "x".repeat(length));
            answer.add(option::LOCATION_PATH, "y".repeat(location_bytes));
            let mut request = Message::new(Code::POST);
            assert_eq!(blocks.answer(1, &request, answer, 1_024).payload.len(), size);
            Block { offset: size, size, has_more: false }.write(option::BLOCK2, &mut request);
            assert!(
                matches!(blocks.receive(1, &request, 1_024), Step::Reply(reply) if reply.code == Code::CREATED)
            );
        }
    }

    #[test]
    fn a_write_is_not_carried_out_again_for_a_block_of_its_answer() {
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
