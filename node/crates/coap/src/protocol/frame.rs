//! Message framing over TCP (RFC 8323 3.2).

use super::{Code, FormatError, Message};
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// For each nibble above 12: the size of the extended length in bytes, and the base that is added to it.
const EXTENSIONS: [(usize, u64); 3] = [(1, 13), (2, 269), (4, 65_805)];

impl Message {
    /// Removes the next message from the start of a stream. Returns `None` while the message is incomplete.
    ///
    /// # Errors
    /// The message is malformed or longer than `bytes_max`. The stream cannot continue.
    pub fn from_stream(stream: &mut BytesMut, bytes_max: usize) -> Result<Option<Message>, FormatError> {
        const MALFORMED: FormatError = FormatError { confirmable_id: None };
        let Some(&first) = stream.first() else { return Ok(None) };
        let nibble = first >> 4;
        let (extension, base) =
            nibble.checked_sub(13).map_or((0, nibble.into()), |row| EXTENSIONS[usize::from(row)]);
        let Some(mut extended) = stream.get(1..1 + extension) else { return Ok(None) };
        let length = usize::try_from(base + extended.get_uint(extension)).map_err(|_| MALFORMED)?;
        if length > bytes_max {
            return Err(MALFORMED);
        }
        let token_length = usize::from(first & 15);
        if stream.len() < 2 + extension + token_length + length {
            return Ok(None);
        }
        stream.advance(1 + extension);
        let code = Code(stream.get_u8());
        let rest = stream.split_to(token_length + length).freeze();
        Message::after_header(code, token_length, rest).map(Some).ok_or(MALFORMED)
    }

    /// Encodes the message as a TCP frame.
    pub fn to_frame(&self) -> Bytes {
        let mut rest = Vec::new();
        self.write_after_token(&mut rest);
        let length = rest.len() as u64;
        let rows = (13..16_u8).zip(EXTENSIONS);
        let (nibble, (extension, base)) = rows
            .rev()
            .find(|(_, (_, base))| length >= *base)
            .unwrap_or((length.to_be_bytes()[7], (0, length)));
        let mut frame = Vec::with_capacity(16 + rest.len());
        frame.put_u8(nibble << 4 | self.token_length());
        frame.put_uint(length - base, extension);
        frame.put_u8(self.code.0);
        frame.put_slice(&self.token);
        frame.put_slice(&rest);
        frame.into()
    }
}
