//! Timeouts, buffer sizes and fragmentation.

use super::*;
use bytes::Buf;
use proptest::{collection::vec, prelude::*, sample::Index};

#[test]
fn a_client_may_be_idle_for_one_and_a_half_times_its_keep_alive() {
    let mut bench = Bench::accepted(V3_1_1, &[]);
    let seconds = |bench: &Bench| bench.wire.lost_at().map(|at| (at - bench.now).as_secs());
    assert_eq!(seconds(&bench), Some(90));
    bench.now += Duration::from_secs(89);
    bench.read(&[0xc0, 0, 0xc0, 0]).unwrap();
    assert_eq!(seconds(&bench), Some(90), "a complete packet that waits has no timeout");
    assert_eq!(bench.read(&[0x30]), Ok(Some(Packet::PingRequest)));
    assert_eq!(bench.read(&[]), Ok(None));
    assert_eq!(seconds(&bench), Some(30), "a packet must end in time");
    bench.now += Duration::from_secs(20);
    assert_eq!(bench.read(&[9]), Ok(None));
    assert_eq!(seconds(&bench), Some(10), "more bytes do not extend the timeout");
    bench.wire.resume(bench.now);
    assert_eq!(seconds(&bench), Some(30));

    let mut bench = Bench::new();
    bench.packet(&packet(0x10, &[&text("MQTT"), &[4, 2, 0, 0], &text("plug")]));
    assert_eq!(seconds(&bench), None);
}

#[test]
fn a_packet_that_is_too_large_is_rejected_by_its_header() {
    for level in VERSIONS {
        // The header has four bytes.
        let header = |first: u8, length: usize| [vec![first], variable_integer(length - 4)].concat();
        assert_eq!(Bench::accepted(level, &[]).read(&header(0x30, PACKET_BYTES_MAX)), Ok(None));
        check_faults(level, &[0x30, 0x82].map(|first| (header(first, PACKET_BYTES_MAX + 1), 0x95)));
    }
}

#[test]
fn buffers_are_released_after_a_large_packet() {
    let large = packet(0x30, &[&text("t"), &[0; 90_000]]);
    for (next, capacity_max) in [(&[][..], 1_000), (&[0xc0], 20_000)] {
        let mut bench = Bench::accepted(V3_1_1, &[]);
        assert_eq!(bench.read(&large[..10]), Ok(None));
        assert!(bench.wire.input().capacity() < 20_000, "a header alone does not allocate the packet");
        let Ok(Some(Packet::Publish(message, _))) = bench.read(&[&large[10..], next].concat()) else {
            panic!()
        };
        assert!(message.payload.is_unique());
        assert_eq!(bench.read(&[]), Ok(None));
        assert!(bench.wire.input().capacity() < capacity_max);
    }

    let mut wire = Bench::accepted(V3_1_1, &[]).wire;
    wire.output().extend_from_slice(&large[..20_000]);
    assert!(!wire.has_room() && wire.has_room_for_responses());
    wire.output().extend_from_slice(&large);
    assert!(!wire.has_room_for_responses());
    wire.output().advance(20_000 + large.len());
    assert!(wire.has_room() && !wire.output().try_reclaim(1));
    assert!(size_of::<Wire>() <= 256, "{}", size_of::<Wire>());
}

#[test]
fn a_read_that_fills_the_buffer_is_followed_by_a_larger_one() {
    let mut bench = Bench::accepted(V3_1_1, &[]);
    let idle = bench.wire.input().capacity();
    bench.wire.input().extend_from_slice(&[0xc0, 0].repeat(idle / 2));
    while bench.wire.read(bench.now).unwrap().is_some() {}
    assert!(bench.wire.input().capacity() >= 16 << 10);
    bench.packet(&[0xc0, 0]);
    assert_eq!(bench.wire.input().capacity(), idle);
}

#[test]
fn the_debug_output_omits_the_buffers() {
    let mut wire = Bench::new().wire;
    wire.input().extend_from_slice(b"secret");
    assert!(!format!("{wire:?}").contains("secret"));
}

/// Returns a CONNECT, and valid packets to follow it.
fn conversation(level: u8) -> Vec<Vec<u8>> {
    let list = |list: &[u8]| properties(level, &[list]);
    let message = b"\x01\x01\x02\0\0\0\x09\x03\0\x01a\x08\0\x01r\x09\0\x01c\x26\0\x01k\0\x01v";
    let will = [list(message), text("state"), text("off")].concat();
    vec![
        connect(
            level,
            0xce,
            b"\x11\0\0\0\x09\x27\0\0\0\x40",
            &[&text("plug"), &will, &text("u"), &text("p")],
        ),
        packet(0x32, &[&text("a/b"), &[0, 1], &list(message), b"21.5"]),
        packet(0x35, &[&text("a"), &[0, 2], &list(b"\x23\0\x01")]),
        packet(0x62, &[&[0, 2]]),
        packet(0x50, &[&[0, 2]]),
        packet(0x82, &[&[0, 3], &list(b"\x0b\x01"), &text("a/#"), &[1], &text("$share/g/+"), &[2]]),
        packet(0xa2, &[&[0, 4], &list(b""), &text("a/#")]),
        packet(0xc0, &[]),
        packet(0x30, &[&text("log"), &list(b""), &[b'x'; 130]]),
        packet(0xe0, &[]),
    ]
}

#[test]
fn a_valid_conversation_is_decoded_in_fragments_of_any_length() {
    for level in VERSIONS {
        let packets = conversation(level);
        for length in [1, 2, 7, 64, 255] {
            assert_eq!(pieces::check(&[vec![0, length], packets.concat()].concat()), packets.len());
        }
    }
    // The bytes after an empty packet are not part of it.
    assert_eq!(pieces::check(b"\x00\x01\x10\x00\x00\x04MQTT\x04\x02\x00\x3c"), 0);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn a_corrupt_conversation_has_the_same_result_however_it_is_fragmented(
        level in V3_1..=V5,
        length in any::<u8>(),
        changes in vec((any::<Index>(), prop_oneof![0..0x2b_u8, any::<u8>()]), 1..4),
    ) {
        let mut bytes = conversation(level).concat();
        for (position, byte) in changes {
            *position.get_mut(&mut bytes) = byte;
        }
        pieces::check(&[vec![0, length], bytes].concat());
    }
}
