//! Checks of the record layer for any input. The fuzz target `dtls_records` includes this file.

use super::{
    channel::{Channel, Content},
    cipher::{Cipher, RecordKeys},
    hello::records,
};
use bytes::Bytes;
use std::collections::HashSet;

/// Reads the input as a datagram, and then as records that the peer has sealed.
pub(super) fn check(input: &[u8]) {
    let Some((choice, datagram)) = input.split_first() else { return };
    let cipher = [Cipher::Ccm8, Cipher::Ccm, Cipher::Gcm][usize::from(choice % 3)];
    // Both directions have the same key, so the server's keys also seal for the client.
    let keys = RecordKeys::new(cipher, &[7; 40]).expect("a whole key block");
    let mut channel = Channel::with_keys(keys.clone(), 1, None);
    channel.limit_sending(8);
    let mut accepted = HashSet::new();
    for record in records(datagram) {
        assert!(matches!(channel.read(record, &Bytes::new()), Content::Foreign), "a forgery was accepted");
        let Some(content) = record.ciphertext() else { continue };
        let Some(mut sealed) = keys.seal(record.content_type(), record.sequence(), content) else { continue };
        for _ in 0..2 {
            if let Content::Message(message) = read(&mut channel, &sealed) {
                assert_eq!(message, content);
                assert!(accepted.insert(record.sequence()), "a replay was accepted");
            }
        }
        let at = usize::from(*choice) % sealed.len();
        sealed[at] ^= 1;
        assert!(matches!(read(&mut channel, &sealed), Content::Foreign), "byte {at} is not protected");
    }
    channel.shut_down();
    let mut sent = HashSet::new();
    for record in channel.output.iter().flat_map(|datagram| records(datagram)) {
        assert!(keys.open(record).is_some() && record.sequence() < 8 && sent.insert(record.sequence()));
    }
}

fn read(channel: &mut Channel, datagram: &[u8]) -> Content {
    records(datagram).next().map_or(Content::Foreign, |record| channel.read(record, &Bytes::new()))
}

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn any_records_are_read_safely(
        choice: u8,
        parts in proptest::collection::vec((20..24_u8, 0..100_u64, proptest::collection::vec(0..3_u8, 0..40)), 0..30),
    ) {
        let record = |(content_type, sequence, body): (u8, u64, Vec<u8>)| {
            [&super::hello::session_header(content_type, sequence, body.len()).unwrap()[..], &body].concat()
        };
        check(&[choice].into_iter().chain(parts.into_iter().flat_map(record)).collect::<Vec<_>>());
    }
}
