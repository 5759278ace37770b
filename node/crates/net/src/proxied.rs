//! Connections behind a layer 4 load balancer, which prepends a PROXY protocol header with the client's address.

use crate::{AcceptFuture, Channel, ConnectionSlot, Peer, Source};
use ppp::{v1, v2};
use std::{io, net::SocketAddr, sync::Arc};
use tokio::{io::AsyncReadExt, net::TcpStream};

/// Signature of a version 2 header.
const VERSION_2: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
/// Number of bytes before the addresses in a version 2 header. The last two contain the length of the rest.
const HEADER_2: usize = 16;
/// Maximum length of a version 1 header, which is one line.
const LINE_MAX: usize = 107;

/// Reads a load balancer's PROXY header before the handshake of the inner channel.
#[derive(Debug)]
pub struct Proxied(pub Arc<dyn Channel>);

impl Channel for Proxied {
    fn accept(&self, mut socket: TcpStream, balancer: SocketAddr) -> AcceptFuture<'_> {
        Box::pin(async move {
            let header = read(&mut socket).await?;
            // A load balancer's health check has no client address.
            let address = client(&header)?.unwrap_or(balancer);
            ConnectionSlot::current().set_source(Source::of(address));
            let (stream, peer) = self.0.accept(socket, address).await?;
            Ok((stream, Peer { address, ..peer }))
        })
    }

    fn shakes_hands(&self) -> bool {
        self.0.shakes_hands()
    }
}

/// Reads a header and nothing after it.
async fn read(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut header = vec![0; VERSION_2.len()];
    socket.read_exact(&mut header).await?;
    if header == VERSION_2 {
        header.resize(HEADER_2, 0);
        socket.read_exact(&mut header[VERSION_2.len()..]).await?;
        let length = u16::from_be_bytes([header[HEADER_2 - 2], header[HEADER_2 - 1]]);
        header.resize(HEADER_2 + usize::from(length), 0);
        socket.read_exact(&mut header[HEADER_2..]).await?;
    } else {
        while header.starts_with(b"PROXY ") && !header.ends_with(b"\n") && header.len() < LINE_MAX {
            header.push(socket.read_u8().await?);
        }
    }
    Ok(header)
}

/// Returns the client's address, or `None` if the load balancer connects on its own behalf.
fn client(header: &[u8]) -> io::Result<Option<SocketAddr>> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "missing or invalid PROXY protocol header");
    if header.starts_with(VERSION_2) {
        let header = v2::Header::try_from(header).map_err(|_| invalid())?;
        return Ok(match header.addresses {
            _ if header.command == v2::Command::Local => None,
            v2::Addresses::IPv4(of) => Some((of.source_address, of.source_port).into()),
            v2::Addresses::IPv6(of) => Some((of.source_address, of.source_port).into()),
            v2::Addresses::Unspecified | v2::Addresses::Unix(_) => None,
        });
    }
    Ok(match v1::Header::try_from(header).map_err(|_| invalid())?.addresses {
        v1::Addresses::Tcp4(of) => Some((of.source_address, of.source_port).into()),
        v1::Addresses::Tcp6(of) => Some((of.source_address, of.source_port).into()),
        v1::Addresses::Unknown => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Plain, slots::Slots};
    use tokio::{io::AsyncWriteExt, net::TcpListener};

    /// Returns the peer's address and the bytes after the header, or `None` if the header was rejected.
    async fn accept(sent: &[u8]) -> Option<(String, Vec<u8>)> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut client = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("a listener");
        client.write_all(sent).await.expect("a reader");
        client.shutdown().await.expect("a reader");
        let (socket, _) = listener.accept().await.expect("a client");
        let balancer = SocketAddr::from(([10, 0, 0, 1], 7));
        let slot = Slots::new(1).open();
        let (mut stream, peer) =
            slot.handle().scope(Proxied(Arc::new(Plain)).accept(socket, balancer)).await.ok()?;
        assert_eq!(slot.handle().source(), Some(Source::of(peer.address)));
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).await.expect("the end");
        Some((peer.address.to_string(), rest))
    }

    #[tokio::test]
    async fn the_proxy_header_provides_the_client_address() {
        let version_2 = |command: u8, family: u8, addresses: &[u8]| {
            let length = u16::try_from(addresses.len()).expect("short").to_be_bytes();
            [VERSION_2, &[command, family][..], &length, addresses, b"rest"].concat()
        };
        let v4 = [192, 0, 2, 1, 10, 0, 0, 9, 0x30, 0x39, 0x07, 0x5b];
        for (sent, expected) in [
            (b"PROXY TCP4 192.0.2.1 10.0.0.9 12345 1883\r\nrest".to_vec(), Some("192.0.2.1:12345")),
            (b"PROXY TCP6 2001:db8::1 2001:db8::2 1 2\r\nrest".to_vec(), Some("[2001:db8::1]:1")),
            (b"PROXY UNKNOWN\r\nrest".to_vec(), Some("10.0.0.1:7")),
            (version_2(0x21, 0x11, &v4), Some("192.0.2.1:12345")),
            (version_2(0x20, 0x00, &[]), Some("10.0.0.1:7")),
            (version_2(0x20, 0x11, &v4), Some("10.0.0.1:7")),
            (b"\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0".to_vec(), None),
            (b"GET / HTTP/1.1\r\n\r\n".to_vec(), None),
            (b"PROXY TCP4 nowhere\r\n".to_vec(), None),
            ([b"PROXY ".as_slice(), &[b'x'; 200]].concat(), None),
            (b"PROXY".to_vec(), None),
        ] {
            let expected = expected.map(|address| (address.to_owned(), b"rest".to_vec()));
            assert_eq!(accept(&sent).await, expected, "{}", sent.escape_ascii());
        }
    }
}
