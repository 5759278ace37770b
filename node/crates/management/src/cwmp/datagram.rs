//! Datagrams for devices behind NAT (TR-069 annex G): STUN responses (RFC 3489), with which a device discovers its
//! public address and keeps it alive, and connection requests to that address. Both must be sent from the same port, or
//! the NAT drops them.

use aws_lc_rs::hmac;
use data_encoding::HEXLOWER;
use form_urlencoded::byte_serialize;
use std::net::{IpAddr, SocketAddr};

const BINDING_REQUEST: [u8; 2] = [0x00, 0x01];
const BINDING_RESPONSE: [u8; 2] = [0x01, 0x01];
const MAPPED_ADDRESS: u8 = 0x01;
const RESPONSE_ADDRESS: u8 = 0x02;
const SOURCE_ADDRESS: u8 = 0x04;
const CHANGED_ADDRESS: u8 = 0x05;
/// Size of the STUN header in bytes: type, length and transaction id.
const HEAD: usize = 20;

/// Returns the response to a STUN binding request that `from` sent to `server`, and its destination; `None` for any
/// other datagram. The response omits `server` if it is a wildcard address, which a device could not compare with its
/// server's address.
pub fn stun_answer(request: &[u8], from: SocketAddr, server: SocketAddr) -> Option<(Vec<u8>, SocketAddr)> {
    let (head, attributes) = request.split_at_checked(HEAD)?;
    let length = usize::from(u16::from_be_bytes([head[2], head[3]]));
    if head[..2] != BINDING_REQUEST || length != attributes.len() {
        return None;
    }
    // A dual-stack socket reports IPv4 addresses as ::ffff:a.b.c.d, of which a device would read only the leading
    // zeros.
    let [device, server] = [from, server].map(|end| SocketAddr::new(end.ip().to_canonical(), end.port()));
    let mut body = attribute(MAPPED_ADDRESS, device);
    if !server.ip().is_unspecified() {
        body.extend([SOURCE_ADDRESS, CHANGED_ADDRESS].into_iter().flat_map(|kind| attribute(kind, server)));
    }
    let length = u16::try_from(body.len()).ok()?.to_be_bytes();
    let response = [&BINDING_RESPONSE, &length, &head[4..], &body].concat();
    // A device measures its NAT binding timeout by requesting the response on another port. The response never goes to
    // another host.
    let requested_receiver = response_address(attributes).filter(|address| address.ip() == device.ip());
    Some((response, SocketAddr::new(from.ip(), requested_receiver.unwrap_or(from).port())))
}

fn attribute(kind: u8, address: SocketAddr) -> Vec<u8> {
    let (family, bytes) = match address.ip() {
        IpAddr::V4(ip) => (1, ip.octets().to_vec()),
        IpAddr::V6(ip) => (2, ip.octets().to_vec()),
    };
    let length = if family == 1 { 8 } else { 20 };
    [&[0, kind, 0, length, 0, family], &address.port().to_be_bytes()[..], &bytes].concat()
}

fn response_address(mut attributes: &[u8]) -> Option<SocketAddr> {
    loop {
        let (head, rest) = attributes.split_first_chunk::<4>()?;
        let (value, after) = rest.split_at_checked(usize::from(u16::from_be_bytes([head[2], head[3]])))?;
        if let ([0, RESPONSE_ADDRESS], [_, 1, port @ .., a, b, c, d]) = (&head[..2], value) {
            let port = u16::from_be_bytes(port.try_into().ok()?);
            return Some(SocketAddr::from(([*a, *b, *c, *d], port)));
        }
        attributes = after;
    }
}

/// Returns a connection request for this address. `now` is the Unix time in seconds. `random` must differ between
/// requests but stay the same for retransmissions.
pub fn connection_request(
    address: SocketAddr,
    (user, password): (&str, &str),
    now: u64,
    random: u32,
) -> String {
    let nonce = format!("{random:08x}");
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, password.as_bytes());
    let mac = hmac::sign(&key, format!("{now}{random}{user}{nonce}").as_bytes());
    let signature = HEXLOWER.encode(mac.as_ref());
    let user: String = byte_serialize(user.as_bytes()).collect();
    format!("GET http://{address}?ts={now}&id={random}&un={user}&cn={nonce}&sig={signature} HTTP/1.1\r\n\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const HERE: ([u8; 4], u16) = ([192, 0, 2, 7], 3478);
    const FROM: ([u8; 4], u16) = ([198, 51, 100, 1], 0x1234);

    fn request(attributes: &[u8]) -> Vec<u8> {
        let length = u8::try_from(attributes.len()).expect("a short request");
        [&[0, 1, 0, length], &[9; 16][..], attributes].concat()
    }

    fn answer(request: &[u8]) -> Option<(Vec<u8>, SocketAddr)> {
        stun_answer(request, FROM.into(), HERE.into())
    }

    #[test]
    fn a_device_learns_its_public_address() {
        let named = [&[0xC0, 0x01, 0, 20][..], b"dslforum.org/TR-111 "].concat();
        for attributes in [&[][..], &named] {
            let (answer, to) = answer(&request(attributes)).expect("an answer");
            assert_eq!(to, FROM.into());
            assert_eq!(answer[..4], [1, 1, 0, 36]);
            assert_eq!(answer[4..20], [9; 16], "the same transaction");
            assert_eq!(answer[20..32], [0, 1, 0, 8, 0, 1, 0x12, 0x34, 198, 51, 100, 1]);
        }
        for other in [&b"GET / HTTP/1.1\r\n\r\n"[..], &request(&[])[..19], &[request(&[]), vec![0]].concat()]
        {
            assert_eq!(answer(other), None, "{other:?}");
        }
    }

    #[test]
    fn a_response_can_go_to_another_port_but_not_to_another_host() {
        let to = |ip: [u8; 4]| {
            let attribute = [&[0, 2, 0, 8, 0, 1, 0, 80][..], &ip].concat();
            answer(&request(&attribute)).expect("an answer").1
        };
        assert_eq!(to([198, 51, 100, 1]), SocketAddr::from(([198, 51, 100, 1], 80)));
        assert_eq!(to([203, 0, 113, 9]), FROM.into());
        for broken in [&[0, 2, 0, 9, 0, 1][..], &[0, 2, 0, 3, 0, 1, 0], &[0, 2]] {
            assert_eq!(answer(&request(broken)).expect("an answer").1, FROM.into(), "{broken:?}");
        }
    }

    #[test]
    fn an_ipv4_device_gets_ipv4_addresses() {
        let mapped =
            |(ip, port): ([u8; 4], u16)| SocketAddr::new(Ipv4Addr::from(ip).to_ipv6_mapped().into(), port);
        let elsewhere = [0, 2, 0, 8, 0, 1, 0, 80, 198, 51, 100, 1];
        for (attributes, port) in [(&[][..], FROM.1), (&elsewhere, 80)] {
            let request = request(attributes);
            let (answer, to) = stun_answer(&request, mapped(FROM), mapped(HERE)).expect("an answer");
            assert_eq!(answer, stun_answer(&request, FROM.into(), HERE.into()).expect("an answer").0);
            assert_eq!(to, mapped((FROM.0, port)), "the socket knows it in this form");
        }
    }

    #[test]
    fn a_response_omits_a_wildcard_server_address() {
        for here in ["0.0.0.0:3478", "[::]:3478"] {
            let here = here.parse().expect("an address");
            let (answer, _) = stun_answer(&request(&[]), FROM.into(), here).expect("an answer");
            assert_eq!((&answer[..4], answer.len()), (&[1, 1, 0, 12][..], 32));
        }
    }

    #[test]
    fn a_connection_request_is_signed() {
        let request = connection_request(FROM.into(), ("a&b", "key"), 1_700_000_000, 7);
        // Computed with `printf '17000000007a&b00000007' | openssl dgst -sha1 -hmac key`.
        let expected = "GET http://198.51.100.1:4660?ts=1700000000&id=7&un=a%26b&cn=00000007&sig=b829eb17f70a981198ec3cb8e664bd729e80745d HTTP/1.1\r\n\r\n";
        assert_eq!(request, expected);
    }
}
