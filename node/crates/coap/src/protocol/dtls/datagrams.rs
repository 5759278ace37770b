//! The stream through which OpenSSL reads and writes datagrams.

use super::hello::{records, renumber};
use bytes::Bytes;
use std::io::{self, Read, Write};

/// Maximum size of a datagram with handshake messages.
pub(super) const MTU: u16 = 1_200;

/// The network as OpenSSL sees it: one datagram that has arrived, and those to be sent.
#[derive(Default)]
pub(super) struct Datagrams {
    pub(super) input: Option<Bytes>,
    pub(super) output: Vec<Vec<u8>>,
    /// Added to the sequence numbers of the unencrypted records in the output.
    pub(super) sequence_offset: u64,
    /// The limit for the content of records, if the handshake has negotiated one.
    pub(super) fragment_bytes_max: Option<usize>,
    /// The sequence number after that of the last encrypted record in the output.
    pub(super) next_encrypted: u64,
}

impl Read for Datagrams {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let datagram = self.input.take().filter(|datagram| datagram.len() <= buffer.len());
        let datagram = datagram.ok_or(io::ErrorKind::WouldBlock)?;
        buffer[..datagram.len()].copy_from_slice(&datagram);
        Ok(datagram.len())
    }
}

impl Write for Datagrams {
    fn write(&mut self, datagram: &[u8]) -> io::Result<usize> {
        let granted = records(datagram).find_map(|record| record.fragment_bytes_max());
        self.fragment_bytes_max = self.fragment_bytes_max.or(granted);
        let encrypted = records(datagram).filter(|record| record.ciphertext().is_some());
        self.next_encrypted =
            encrypted.map(|record| record.sequence() + 1).fold(self.next_encrypted, u64::max);
        let renumbered = renumber(datagram, self.sequence_offset);
        match self.output.last_mut() {
            // OpenSSL retransmits each message of a flight in its own datagram, which multiplies the risk of loss.
            Some(last) if last.len() + renumbered.len() <= usize::from(MTU) => last.extend(renumbered),
            _ => self.output.push(renumbered),
        }
        Ok(datagram.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
