//! OpenSSL's DTLS client without a socket, so that a test chooses the source and the edge of each record, and a checker for the
//! nonces on the wire.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::mem;
use std::net::SocketAddr;
use std::time::Duration;

use openssl::ssl::{ErrorCode, Ssl, SslContext, SslMethod, SslOptions, SslStream};
use tokio::net::UdpSocket;
use tokio::time::timeout;

const HEADER_BYTES: usize = 13;
const NONCE_BYTES: usize = 8;
/// OpenSSL retransmits its last flight when it is called again after its timer has expired.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// A session with a pre-shared key and the suite that CoAP requires. It never starts a second handshake.
pub struct Session {
    stream: SslStream<Wire>,
    /// All encrypted records that the edges have sent.
    pub nonces: Nonces,
}

/// The encrypted records of one key.
#[derive(Clone, Default)]
pub struct Nonces(Vec<Vec<u8>>);

#[derive(Default)]
struct Wire {
    input: Option<Vec<u8>>,
    output: Vec<Vec<u8>>,
}

impl Session {
    /// Prepares the handshake.
    pub fn new(identity: &str, key: &[u8]) -> Session {
        let mut context = SslContext::builder(SslMethod::dtls_client()).expect("OpenSSL has DTLS");
        context.set_security_level(0);
        context.set_cipher_list("PSK-AES128-CCM8").expect("OpenSSL has the suite");
        context.set_options(SslOptions::NO_QUERY_MTU);
        let identity = [identity.as_bytes(), &[0]].concat();
        let key = key.to_vec();
        context.set_psk_client_callback(move |_, _, identity_buffer, key_buffer| {
            identity_buffer[..identity.len()].copy_from_slice(&identity);
            key_buffer[..key.len()].copy_from_slice(&key);
            Ok(key.len())
        });
        let mut ssl = Ssl::new(&context.build()).expect("a valid context");
        ssl.set_mtu(1_400).expect("a valid size");
        Session {
            stream: SslStream::new(ssl, Wire::default()).expect("a valid client"),
            nonces: Nonces::default(),
        }
    }

    /// Completes the handshake with an edge. The caller sets the timeout.
    pub async fn connect(&mut self, socket: &UdpSocket, edge: SocketAddr) {
        let mut buffer = [0; 2_048];
        while let Err(error) = self.stream.connect() {
            assert_eq!(error.code(), ErrorCode::WANT_READ, "{error}");
            for datagram in mem::take(&mut self.stream.get_mut().output) {
                socket.send_to(&datagram, edge).await.expect("the edge has a route");
            }
            if let Ok(length) = timeout(POLL_EVERY, socket.recv(&mut buffer)).await {
                self.push(&buffer[..length.expect("the socket is open")]);
            }
        }
    }

    /// Returns the record with a message.
    pub fn seal(&mut self, message: &[u8]) -> Vec<u8> {
        self.stream.ssl_write(message).expect("the session is open");
        mem::take(&mut self.stream.get_mut().output).concat()
    }

    /// Returns the message in a datagram, unless OpenSSL drops it. Panics if the edge has closed the session.
    pub fn open(&mut self, datagram: &[u8]) -> Option<Vec<u8>> {
        self.push(datagram);
        let mut message = vec![0; datagram.len()];
        let length = self.stream.ssl_read(&mut message);
        let length =
            length.inspect_err(|error| assert_eq!(error.code(), ErrorCode::WANT_READ, "{error}")).ok()?;
        message.truncate(length);
        Some(message)
    }

    fn push(&mut self, datagram: &[u8]) {
        self.nonces.add(datagram);
        self.stream.get_mut().input = Some(datagram.to_vec());
    }
}

impl Nonces {
    fn add(&mut self, mut datagram: &[u8]) {
        while let Some(header) = datagram.first_chunk::<HEADER_BYTES>() {
            let (record, rest) =
                datagram.split_at(HEADER_BYTES + usize::from(u16::from_be_bytes([header[11], header[12]])));
            self.0.extend((header[3..5] != [0, 0]).then(|| record.to_vec()));
            datagram = rest;
        }
    }

    /// Returns the number of different records. The copy of a whole record repeats no encryption.
    ///
    /// # Errors
    /// Two different records have the same nonce.
    pub fn check(&self) -> Result<usize, String> {
        let mut by_nonce = HashMap::new();
        for record in &self.0 {
            let nonce = &record[HEADER_BYTES..][..NONCE_BYTES];
            if *by_nonce.entry(nonce).or_insert(record) != record {
                return Err(format!("two DTLS records have the nonce {nonce:02x?}"));
            }
        }
        Ok(by_nonce.len())
    }

    /// Returns the records as if an edge had sent the last one with the nonce of the first.
    #[must_use]
    pub fn with_planted_repetition(&self) -> Nonces {
        let mut planted = self.clone();
        if let [first, .., last] = &mut planted.0[..] {
            last[HEADER_BYTES..][..NONCE_BYTES].copy_from_slice(&first[HEADER_BYTES..][..NONCE_BYTES]);
        }
        planted
    }
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.input.take().ok_or(io::ErrorKind::WouldBlock)?.as_slice().read(buffer)
    }
}

impl Write for Wire {
    fn write(&mut self, datagram: &[u8]) -> io::Result<usize> {
        self.output.push(datagram.to_vec());
        Ok(datagram.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
