//! Tests of the CoAP parsers with corrupt input, and of the transports. Real clients are tested in
//! cluster-tests/tests/coap.

mod exchanges;
mod readers;
mod transports;

#[test]
fn a_message_may_be_truncated_or_corrupted_anywhere() {
    let whole = b"\x42\x02\x12\x34to\xb3m2m\x0capplications\x11\x32\x33a=b\xd1\xef\x02\xff{}";
    assert!(banyan_coap::protocol::Message::from_datagram(whole[..].into()).is_ok());
    for position in 0..whole.len() {
        readers::message(&whole[..position]);
        for byte in u8::MIN..=u8::MAX {
            readers::message(&[&whole[..position], &[byte], &whole[position + 1..]].concat());
        }
    }
}

#[test]
fn blocks_may_come_in_any_order_and_size() {
    // The first, second and last block of 16 bytes, and the first and last block of 32 bytes.
    let blocks =
        [[0, 0, 0x08, 1, 0], [0, 0, 0x18, 1, 0], [0, 0, 0x20, 1, 0], [0, 0, 0x09, 2, 0], [0, 0, 0x11, 1, 0]];
    for order in 0..5_usize.pow(4) {
        let places = (0..4).map(|place| order / 5_usize.pow(place) % 5);
        readers::blocks(&places.flat_map(|place| blocks[place]).collect::<Vec<u8>>());
    }
}
