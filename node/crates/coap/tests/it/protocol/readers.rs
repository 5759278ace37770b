//! The checks of the CoAP fuzz targets.

use banyan_coap::protocol::{Block, BlockStep, Blocks, Code, Message, mapping, option};
use banyan_net::Budget;
use bytes::{Bytes, BytesMut};

const BODY_BYTES_MAX: usize = 4_096;

/// Panics if a datagram or a frame does not survive a round trip, or cannot be translated.
pub(crate) fn message(bytes: &[u8]) {
    if let Ok(message) = Message::from_datagram(Bytes::copy_from_slice(bytes)) {
        assert_eq!(Message::from_datagram(message.to_datagram()).ok().as_ref(), Some(&message));
        if let Err(refusal) = mapping::to_http(&message) {
            assert!(!refusal.code.is_success());
        }
    }
    if let Ok(Some(message)) = Message::from_stream(&mut BytesMut::from(bytes), 1 << 20) {
        let again = Message::from_stream(&mut BytesMut::from(&message.to_frame()[..]), 1 << 20);
        assert_eq!(again.ok().flatten(), Some(message));
    }
}

/// Interprets every five bytes as a block of one of two uploads. Panics if an upload completes with a gap or is too
/// large.
pub(crate) fn blocks(bytes: &[u8]) {
    let blocks = Blocks::new(Budget::new(1 << 20), BODY_BYTES_MAX);
    let content = |range: std::ops::Range<usize>| {
        range.map(|position| (position % 251).to_le_bytes()[0]).collect::<Vec<u8>>()
    };
    for [peer, high, low, sixteens, wanted] in bytes.as_chunks().0 {
        let mut request = Message::new(Code::POST);
        request.set_number(option::BLOCK1, u16::from_be_bytes([*high, *low]).into());
        if peer & 2 != 0 {
            request.set_number(option::BLOCK2, (*wanted).into());
        }
        let start = Block::of(&request, option::BLOCK1).map_or(0, |block| block.offset);
        request.payload = content(start..start + 16 * usize::from(*sixteens) + usize::from(peer >> 6)).into();
        let key = u64::from(peer & 1);
        if let BlockStep::CarryOut(mut whole) = blocks.receive(key, &request, 512) {
            assert!(whole.payload.len() <= BODY_BYTES_MAX);
            assert_eq!(whole.payload, content(0..start + request.payload.len()));
            whole.code = Code::CHANGED;
            assert!(blocks.answer(key, &request, whole, 512).payload.len() <= 512);
        }
    }
}
