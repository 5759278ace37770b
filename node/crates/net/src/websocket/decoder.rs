//! Decodes a client's frames in place, in the read buffer.

use super::frame;
use bytes::BytesMut;
use std::io::Cursor;
use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{CloseCode, Control, Data, OpCode},
};

/// Maximum payload of a control frame.
const CONTROL_MAX: u64 = 125;
/// Number of unsent bytes above which pings are ignored, because the client is not reading.
const OUTPUT_MAX: usize = 4 << 10;

/// Decoder state for a client's frame stream.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    /// A partial frame header.
    header: Vec<u8>,
    /// The frame that is being read.
    frame: Option<Frame>,
    /// True between the first and the final frame of a fragmented message.
    is_fragmented: bool,
    /// True if the current or last message is text.
    is_text: bool,
    /// The code with which to reply, once the client has sent its close frame.
    close_code: Option<CloseCode>,
}

/// The result of decoding up to the end of a message.
pub(super) struct MessagePart {
    /// Number of bytes that were consumed.
    pub(super) read: usize,
    /// Number of payload bytes, which are now at the start of the buffer.
    pub(super) written: usize,
    pub(super) is_last: bool,
}

#[derive(Debug)]
struct Frame {
    opcode: OpCode,
    /// The masking key, rotated so that its first byte applies to the next payload byte.
    mask: [u8; 4],
    /// Payload bytes that have not arrived yet.
    missing: u64,
    /// Payload of a control frame.
    control: Vec<u8>,
}

/// The reason why a connection must be closed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FrameError {
    pub(super) code: CloseCode,
    pub(super) why: &'static str,
}

impl Decoder {
    /// Moves the payload to the start of the buffer, and returns its length. Responses to control frames are appended
    /// to `output`.
    pub(super) fn decode(&mut self, bytes: &mut [u8], output: &mut BytesMut) -> Result<usize, FrameError> {
        let mut read = 0;
        let mut written = 0;
        loop {
            let part = self.decode_message(&mut bytes[read..], output)?;
            if self.is_text {
                let why = "text frames are not supported; send binary frames (binaryType)";
                return Err(FrameError { code: CloseCode::Unsupported, why });
            }
            bytes.copy_within(read..read + part.written, written);
            read += part.read;
            written += part.written;
            if !part.is_last {
                return Ok(written);
            }
        }
    }

    /// Like [`Decoder::decode`], but accepts text, and stops at the end of a message.
    pub(super) fn decode_message(
        &mut self,
        bytes: &mut [u8],
        output: &mut BytesMut,
    ) -> Result<MessagePart, FrameError> {
        let mut read = 0;
        let mut written = 0;
        loop {
            if let Some(frame) = self.frame.take_if(|frame| frame.missing == 0) {
                if matches!(frame.opcode, OpCode::Data(_)) && !self.is_fragmented {
                    return Ok(MessagePart { read, written, is_last: true });
                }
                self.answer(&frame, output);
                continue;
            }
            if self.is_closed() || read == bytes.len() {
                return Ok(MessagePart { read, written, is_last: false });
            }
            let Some(frame) = &mut self.frame else {
                self.header.push(bytes[read]);
                read += 1;
                self.frame = begin(&self.header, &mut self.is_fragmented)?;
                if let Some(frame) = &self.frame {
                    if let OpCode::Data(data @ (Data::Text | Data::Binary)) = frame.opcode {
                        self.is_text = data == Data::Text;
                    }
                    self.header.clear();
                }
                continue;
            };
            let rest = bytes.len() - read;
            let length = usize::try_from(frame.missing).map_or(rest, |missing| missing.min(rest));
            let payload = read..read + length;
            unmask(&mut bytes[payload.clone()], frame.mask);
            frame.mask.rotate_left(length % 4);
            frame.missing -= length as u64;
            read = payload.end;
            if let OpCode::Control(_) = frame.opcode {
                frame.control.extend_from_slice(&bytes[payload]);
            } else {
                bytes.copy_within(payload, written);
                written += length;
            }
        }
    }

    /// True once the client has closed the connection.
    pub(super) fn is_closed(&self) -> bool {
        self.close_code.is_some()
    }

    pub(super) fn close_code(&self) -> Option<CloseCode> {
        self.close_code
    }

    pub(super) fn is_text(&self) -> bool {
        self.is_text
    }

    /// Returns the number of payload bytes that the current data frame has announced but not yet delivered.
    pub(super) fn missing(&self) -> usize {
        let frame = self.frame.as_ref().filter(|frame| matches!(frame.opcode, OpCode::Data(_)));
        frame.map_or(0, |frame| usize::try_from(frame.missing).unwrap_or(usize::MAX))
    }

    fn answer(&mut self, complete: &Frame, output: &mut BytesMut) {
        match complete.opcode {
            OpCode::Control(Control::Close) => {
                // The reply echoes the client's code (RFC 6455, 5.5.1).
                let code = complete
                    .control
                    .first_chunk()
                    .map_or(CloseCode::Normal, |code| u16::from_be_bytes(*code).into());
                self.close_code = Some(if code.is_allowed() { code } else { CloseCode::Protocol });
            }
            OpCode::Control(Control::Ping) if output.len() < OUTPUT_MAX => {
                frame(OpCode::Control(Control::Pong), &complete.control, output);
            }
            _ => {}
        }
    }
}

/// Works on whole words, which the compiler vectorizes.
fn unmask(payload: &mut [u8], mask: [u8; 4]) {
    let (words, rest) = payload.as_chunks_mut();
    for word in words {
        *word = (u32::from_ne_bytes(*word) ^ u32::from_ne_bytes(mask)).to_ne_bytes();
    }
    rest.iter_mut().zip(mask).for_each(|(byte, key)| *byte ^= key);
}

/// Starts a frame if its header is complete.
fn begin(header: &[u8], is_fragmented: &mut bool) -> Result<Option<Frame>, FrameError> {
    let fault = |why| FrameError { code: CloseCode::Protocol, why };
    let parsed = FrameHeader::parse(&mut Cursor::new(header)).map_err(|_| fault("unknown frame opcode"))?;
    let Some((FrameHeader { is_final, rsv1, rsv2, rsv3, opcode, mask }, missing)) = parsed else {
        return Ok(None);
    };
    if rsv1 || rsv2 || rsv3 {
        return Err(fault("frame uses an extension that was not negotiated"));
    }
    let mask = mask.ok_or_else(|| fault("a client must mask its frames"))?;
    if let OpCode::Data(data) = opcode {
        // RFC 6455, 5.4.
        let was_fragmented = std::mem::replace(is_fragmented, !is_final);
        if data == Data::Continue && !was_fragmented {
            return Err(fault("a continuation frame has no message to continue"));
        }
        if data != Data::Continue && was_fragmented {
            return Err(fault("a message starts before the previous one is complete"));
        }
    }
    match opcode {
        OpCode::Control(_) if !is_final || missing > CONTROL_MAX => {
            Err(fault("control frame is fragmented or too long"))
        }
        _ => Ok(Some(Frame { opcode, mask, missing, control: Vec::new() })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn masked(first: u8, payload: &[u8], mask: [u8; 4]) -> Vec<u8> {
        let mut bytes = vec![first];
        match payload.len() {
            length @ 0..126 => bytes.push(0x80 | length as u8),
            length => {
                bytes.push(0x80 | 126);
                bytes.extend((length as u16).to_be_bytes());
            }
        }
        bytes.extend(mask);
        bytes.extend(payload.iter().zip(mask.iter().cycle()).map(|(octet, key)| octet ^ key));
        bytes
    }

    proptest! {
        #[test]
        fn the_payload_does_not_depend_on_read_boundaries(
            payloads in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 1..5),
            mask: [u8; 4],
            cut in 1..400_usize,
        ) {
            let mut frames = Vec::new();
            for payload in &payloads {
                frames.extend(masked(0x82, payload, mask));
                frames.extend(masked(0x89, b"ping", mask));
            }
            let mut decoder = Decoder::default();
            let mut output = BytesMut::new();
            let mut payload = Vec::new();
            for bytes in frames.chunks_mut(cut) {
                let length = decoder.decode(bytes, &mut output).unwrap();
                payload.extend_from_slice(&bytes[..length]);
            }
            prop_assert_eq!(payload, payloads.concat());
            prop_assert_eq!(output.len(), payloads.len() * 6);
        }
    }

    #[test]
    fn protocol_violations_close_the_connection() {
        for (bytes, code) in [
            (vec![0x82, 1, 0], CloseCode::Protocol),
            (masked(0xc2, b"compressed", [0; 4]), CloseCode::Protocol),
            (masked(0x83, b"reserved", [0; 4]), CloseCode::Protocol),
            (masked(0x09, b"half a ping", [0; 4]), CloseCode::Protocol),
            (masked(0x89, &[0; 126], [0; 4]), CloseCode::Protocol),
            (masked(0x80, b"continues nothing", [0; 4]), CloseCode::Protocol),
            (
                [masked(0x82, b"complete", [0; 4]), masked(0x00, b"more", [0; 4])].concat(),
                CloseCode::Protocol,
            ),
            ([masked(0x02, b"half", [0; 4]), masked(0x82, b"another", [0; 4])].concat(), CloseCode::Protocol),
            (masked(0x81, b"text", [0; 4]), CloseCode::Unsupported),
        ] {
            let fault = Decoder::default().decode(&mut bytes.clone(), &mut BytesMut::new()).unwrap_err();
            assert_eq!(fault.code, code, "{bytes:02x?}");
        }
    }

    #[test]
    fn a_control_frame_may_interrupt_a_fragmented_message() {
        let frames = [(0x02, b"a"), (0x89, b"?"), (0x00, b"b"), (0x80, b"c"), (0x82, b"d")];
        let mut bytes = frames.map(|(first, payload)| masked(first, payload, [7; 4])).concat();
        let length = Decoder::default().decode(&mut bytes, &mut BytesMut::new()).unwrap();
        assert_eq!(&bytes[..length], b"abcd");
    }

    #[test]
    fn a_client_that_does_not_read_gets_no_further_pongs() {
        let mut decoder = Decoder::default();
        let mut output = BytesMut::new();
        for _ in 0..1_000 {
            assert_eq!(decoder.decode(&mut masked(0x89, &[0; 125], [1; 4]), &mut output), Ok(0));
        }
        assert!(output.len() < OUTPUT_MAX + 200);
    }
}
