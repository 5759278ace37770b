//! Finds the boundaries of requests on an HTTP/1 connection, more strictly than hyper does.
//!
//! hyper accepts what RFC 9112 lets a recipient repair: Content-Length together with Transfer-Encoding, a repeated
//! Content-Length, lines that end with a bare LF. A proxy between the client and this server may repair these
//! differently, which allows request smuggling: one client's body becomes another's request. The scanner rejects
//! everything ambiguous, byte by byte and before hyper has seen the end of the head. It stores at most one short value
//! of a head.
//!
//! One repair is allowed, because device sketches that are widely used in courses need it: the empty line that ends a
//! header may be a bare LF (`\r\n\n`). A proxy that does not end the header there sees a longer request than this
//! server. Such a request is therefore the last on its connection: the following bytes are never read as another
//! client's request, and the response announces that the connection closes. This server then sees a prefix of the
//! header that the proxy has checked, never a line that the proxy has not seen as a line. That is why a bare LF after
//! any other line is rejected.
//!
//! Invariants: the verdict depends only on the bytes, not on how they were split into reads; accepted requests have
//! exactly one framing, the same as hyper's. hyper limits the length of lines and heads.
//! Standard: RFC 9112 2.2, 5, 6 and 7.1. HTTP/2 is recognized by its preface and passed through.

/// An ambiguity in a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error("request line: expected method SP target SP HTTP/1.x")]
    RequestLine,
    #[error("header: a line does not end with CR LF (nc -C sends both)")]
    LineEnd,
    #[error("header: line folding is not supported")]
    Fold,
    #[error("header: invalid name; expected a token followed by a colon")]
    Name,
    #[error("header: the value contains control characters")]
    Control,
    #[error("Content-Length: not a valid number")]
    Length,
    #[error("Content-Length: given twice")]
    LengthTwice,
    #[error("Content-Length: not allowed together with Transfer-Encoding")]
    LengthAndCoding,
    #[error("Transfer-Encoding: only a single chunked coding is supported, and only with HTTP/1.1")]
    Coding,
    #[error("chunk: invalid size line")]
    ChunkSize,
    #[error("chunk: the data does not match the declared size")]
    ChunkEnd,
    #[error("trailer: must not contain Content-Length or Transfer-Encoding")]
    Trailer,
    /// Not a fault of the preceding requests: the connection closes after their responses.
    #[error("unexpected data after the last request")]
    AfterLast,
}

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const VERSION: &[u8] = b"HTTP/1.";
/// Maximum length of a chunk size line. Chunk extensions are ignored.
const CHUNK_LINE_MAX: u16 = 256;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ScanState {
    /// The number of bytes that match the HTTP/2 preface; nothing else has been read yet.
    Preface(u8),
    /// HTTP/2.
    Opaque,
    /// Before a request line; one empty line is skipped here.
    Between,
    EmptyLine,
    RequestLine,
    Method,
    TargetStart,
    Target,
    Version(u8),
    VersionEnd,
    LineEnd,
    LineStart,
    Name,
    Value,
    SectionEnd,
    Body(u64),
    SizeStart,
    Size,
    Extension,
    SizeEnd,
    Data(u64),
    DataEnd,
    DataLineEnd,
    /// After the last request.
    Over,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Field {
    Other,
    Length,
    Coding,
}

/// The first bytes of a name or value. Longer texts match nothing that the scanner looks for.
#[derive(Clone, Copy, Debug)]
struct TextPrefix {
    octets: [u8; 24],
    length: u8,
}

impl TextPrefix {
    const EMPTY: TextPrefix = TextPrefix { octets: [0; 24], length: 0 };

    /// Returns false if the byte does not fit.
    fn push(&mut self, byte: u8) -> bool {
        let at = usize::from(self.length);
        let fits = at < self.octets.len();
        if fits {
            self.octets[at] = byte;
            self.length += 1;
        }
        fits
    }

    fn get(&self) -> &[u8] {
        &self.octets[..usize::from(self.length)]
    }
}

/// Scanner for one connection.
#[derive(Debug)]
pub(super) struct Scanner {
    at: ScanState,
    heads: u64,
    /// HTTP/1.0, which has no Transfer-Encoding.
    old: bool,
    in_trailers: bool,
    /// True from the end of a head after which no other request is read.
    is_last: bool,
    field: Field,
    short: TextPrefix,
    too_long: bool,
    length: Option<u64>,
    chunked: bool,
    chunk: u64,
    chunk_line: u16,
}

impl Scanner {
    pub(super) fn new() -> Scanner {
        Scanner {
            at: ScanState::Preface(0),
            heads: 0,
            old: false,
            in_trailers: false,
            is_last: false,
            field: Field::Other,
            short: TextPrefix::EMPTY,
            too_long: false,
            length: None,
            chunked: false,
            chunk: 0,
            chunk_line: 0,
        }
    }

    /// Returns the number of complete heads; HTTP/2's preface counts as one.
    pub(super) fn heads(&self) -> u64 {
        self.heads
    }

    /// True if a head has started and is not yet complete.
    pub(super) fn in_head(&self) -> bool {
        match self.at {
            ScanState::Preface(seen) => seen > 0,
            ScanState::EmptyLine
            | ScanState::RequestLine
            | ScanState::Method
            | ScanState::TargetStart
            | ScanState::Target
            | ScanState::Version(_)
            | ScanState::VersionEnd => true,
            ScanState::LineEnd
            | ScanState::LineStart
            | ScanState::Name
            | ScanState::Value
            | ScanState::SectionEnd => !self.in_trailers,
            _ => false,
        }
    }

    /// True if nothing but the end of a line was read since the last request.
    pub(super) fn is_between(&self) -> bool {
        use ScanState::{Between, EmptyLine, Over, Preface, RequestLine};
        matches!(self.at, Preface(0) | Between | EmptyLine | RequestLine | Over)
    }

    /// True if the connection closes after the request whose head was read last.
    pub(super) fn is_last(&self) -> bool {
        self.is_last
    }

    /// Returns the state after a request.
    fn after_request(&self) -> ScanState {
        if self.is_last { ScanState::Over } else { ScanState::Between }
    }

    /// Returns bytes that make hyper reject the connection in the scanner's current state.
    pub(super) fn poison(&self) -> &'static [u8] {
        match self.at {
            // Any other byte would be part of the extension.
            ScanState::Extension => b"\n",
            // Includes the end of the head, since hyper parses a head only when it is complete.
            _ => b"\0\r\n\r\n",
        }
    }

    /// Scans bytes. `Err` contains the position of the first byte that must be withheld, and the reason.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<(), (usize, Fault)> {
        let mut next = 0;
        while next < bytes.len() {
            next += match self.at {
                ScanState::Opaque => return Ok(()),
                ScanState::Body(left) => {
                    let (count, left) = take(left, bytes.len() - next);
                    self.at = if left == 0 { self.after_request() } else { ScanState::Body(left) };
                    count
                }
                ScanState::Data(left) => {
                    let (count, left) = take(left, bytes.len() - next);
                    self.at = if left == 0 { ScanState::DataEnd } else { ScanState::Data(left) };
                    count
                }
                ScanState::Value if self.field == Field::Other => {
                    let plain = bytes[next..].iter().take_while(|&&octet| is_text(octet)).count();
                    if let Some(&octet) = bytes.get(next + plain) {
                        self.step(octet).map_err(|fault| (next + plain, fault))?;
                        plain + 1
                    } else {
                        plain
                    }
                }
                ScanState::Target => {
                    let plain = bytes[next..].iter().take_while(|&&octet| is_target(octet)).count();
                    if let Some(&octet) = bytes.get(next + plain) {
                        self.step(octet).map_err(|fault| (next + plain, fault))?;
                        plain + 1
                    } else {
                        plain
                    }
                }
                ScanState::Preface(seen) => {
                    self.preface(usize::from(seen), bytes[next]).map_err(|fault| (next, fault))?;
                    1
                }
                _ => {
                    self.step(bytes[next]).map_err(|fault| (next, fault))?;
                    1
                }
            };
        }
        Ok(())
    }

    fn preface(&mut self, seen: usize, byte: u8) -> Result<(), Fault> {
        if byte == PREFACE[seen] {
            self.at = ScanState::Preface(self::octet(seen + 1));
            if seen + 1 == PREFACE.len() {
                self.heads += 1;
                self.at = ScanState::Opaque;
            }
            return Ok(());
        }
        // The connection is HTTP/1 after all: rescan the bytes that looked like the preface.
        self.at = ScanState::Between;
        PREFACE[..seen].iter().chain([&byte]).try_for_each(|&byte| self.step(byte))
    }

    fn step(&mut self, byte: u8) -> Result<(), Fault> {
        self.at = match (self.at, byte) {
            (ScanState::Over, _) => return Err(Fault::AfterLast),
            // `echo` appends a newline to a body. Nothing after it is read, so nothing is ambiguous.
            (ScanState::Between, b'\n') if self.heads > 0 => return Err(Fault::AfterLast),
            (ScanState::Between, b'\r') => ScanState::EmptyLine,
            (ScanState::EmptyLine, b'\n') => ScanState::RequestLine,
            (ScanState::Between | ScanState::RequestLine | ScanState::Method, byte) if is_token(byte) => {
                ScanState::Method
            }
            (ScanState::Between | ScanState::RequestLine, b'\n' | b'\r') | (ScanState::EmptyLine, _) => {
                return Err(Fault::LineEnd);
            }
            (ScanState::Method, b' ') => ScanState::TargetStart,
            (ScanState::TargetStart | ScanState::Target, byte) if is_target(byte) => ScanState::Target,
            (ScanState::Target, b' ') => ScanState::Version(0),
            (ScanState::Version(seen), byte) => self.version(seen, byte)?,
            (ScanState::VersionEnd, b'\r') => ScanState::LineEnd,
            (ScanState::VersionEnd, b'\n') => return Err(Fault::LineEnd),
            (
                ScanState::Between
                | ScanState::RequestLine
                | ScanState::Method
                | ScanState::TargetStart
                | ScanState::Target,
                _,
            )
            | (ScanState::VersionEnd, _) => return Err(Fault::RequestLine),

            (ScanState::LineEnd, b'\n') => ScanState::LineStart,
            (ScanState::LineStart, b'\r') => ScanState::SectionEnd,
            (ScanState::LineStart, b'\n') if !self.in_trailers => {
                self.is_last = true;
                self.section_ended()
            }
            (ScanState::LineStart, byte) if is_token(byte) => {
                (self.short, self.too_long) = (TextPrefix::EMPTY, false);
                self.too_long |= !self.short.push(byte.to_ascii_lowercase());
                ScanState::Name
            }
            (ScanState::LineStart, b' ' | b'\t') => return Err(Fault::Fold),
            (ScanState::LineStart, b'\n')
            | (ScanState::LineEnd | ScanState::SectionEnd | ScanState::SizeEnd, _)
                if byte != b'\n' || self.at == ScanState::LineStart =>
            {
                return Err(Fault::LineEnd);
            }
            (ScanState::Name, byte) if is_token(byte) => {
                self.too_long |= !self.short.push(byte.to_ascii_lowercase());
                ScanState::Name
            }
            (ScanState::Name, b':') => self.named()?,
            (ScanState::LineStart | ScanState::Name, _) => return Err(Fault::Name),
            (ScanState::Value, b'\r') => {
                self.value()?;
                ScanState::LineEnd
            }
            (ScanState::Value, b'\n') => return Err(Fault::LineEnd),
            (ScanState::Value, byte) if is_text(byte) => {
                let leads = matches!(byte, b' ' | b'\t') && self.short.length == 0;
                if self.field != Field::Other && !leads && !self.short.push(byte) {
                    return Err(if self.field == Field::Length { Fault::Length } else { Fault::Coding });
                }
                ScanState::Value
            }
            (ScanState::Value, _) => return Err(Fault::Control),
            (ScanState::SectionEnd, _) => self.section_ended(),

            (ScanState::SizeStart | ScanState::Size, byte) if byte.is_ascii_hexdigit() => {
                self.chunk_digit(byte)?
            }
            (ScanState::Size | ScanState::Extension, b'\r') => ScanState::SizeEnd,
            (ScanState::Size, b';') => ScanState::Extension,
            (ScanState::SizeStart | ScanState::Size, _) => return Err(Fault::ChunkSize),
            (ScanState::Extension, byte) if is_text(byte) => {
                self.chunk_line += 1;
                if self.chunk_line > CHUNK_LINE_MAX {
                    return Err(Fault::ChunkSize);
                }
                ScanState::Extension
            }
            (ScanState::Extension, _) => return Err(Fault::ChunkSize),
            (ScanState::SizeEnd, _) if self.chunk > 0 => ScanState::Data(self.chunk),
            (ScanState::SizeEnd, _) => {
                self.in_trailers = true;
                ScanState::LineStart
            }
            (ScanState::DataEnd, b'\r') => ScanState::DataLineEnd,
            (ScanState::DataLineEnd, b'\n') => {
                (self.chunk, self.chunk_line) = (0, 0);
                ScanState::SizeStart
            }
            (ScanState::DataEnd | ScanState::DataLineEnd, _) => return Err(Fault::ChunkEnd),
            // These states are handled in larger steps, or rejected above.
            (
                ScanState::Body(_)
                | ScanState::Data(_)
                | ScanState::Opaque
                | ScanState::Preface(_)
                | ScanState::LineEnd,
                _,
            ) => self.at,
        };
        Ok(())
    }

    fn version(&mut self, seen: u8, byte: u8) -> Result<ScanState, Fault> {
        match VERSION.get(usize::from(seen)) {
            Some(&expected) if byte == expected => Ok(ScanState::Version(seen + 1)),
            None if matches!(byte, b'0' | b'1') => {
                self.old = byte == b'0';
                Ok(ScanState::VersionEnd)
            }
            _ => Err(Fault::RequestLine),
        }
    }

    fn named(&mut self) -> Result<ScanState, Fault> {
        self.field = match self.short.get() {
            b"content-length" if !self.too_long => Field::Length,
            b"transfer-encoding" if !self.too_long => Field::Coding,
            _ => Field::Other,
        };
        self.short = TextPrefix::EMPTY;
        match self.field {
            Field::Length | Field::Coding if self.in_trailers => Err(Fault::Trailer),
            Field::Length if self.length.is_some() => Err(Fault::LengthTwice),
            Field::Length if self.chunked => Err(Fault::LengthAndCoding),
            Field::Coding if self.length.is_some() => Err(Fault::LengthAndCoding),
            Field::Coding if self.chunked || self.old => Err(Fault::Coding),
            _ => Ok(ScanState::Value),
        }
    }

    fn value(&mut self) -> Result<(), Fault> {
        let value = self.short.get().trim_ascii_end();
        match self.field {
            Field::Other => {}
            Field::Length => {
                let digits = !value.is_empty() && value.iter().all(u8::is_ascii_digit);
                let number = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
                self.length = Some(number.filter(|_| digits).ok_or(Fault::Length)?);
            }
            Field::Coding if value.eq_ignore_ascii_case(b"chunked") => self.chunked = true,
            Field::Coding => return Err(Fault::Coding),
        }
        Ok(())
    }

    fn section_ended(&mut self) -> ScanState {
        let in_trailers = std::mem::take(&mut self.in_trailers);
        let chunked = std::mem::take(&mut self.chunked);
        let length = self.length.take();
        self.field = Field::Other;
        if in_trailers {
            return self.after_request();
        }
        self.heads += 1;
        match length {
            _ if chunked => {
                (self.chunk, self.chunk_line) = (0, 0);
                ScanState::SizeStart
            }
            Some(length) if length > 0 => ScanState::Body(length),
            _ => self.after_request(),
        }
    }

    fn chunk_digit(&mut self, byte: u8) -> Result<ScanState, Fault> {
        let digit = char::from(byte).to_digit(16).map_or(0, u64::from);
        let size = self.chunk.checked_mul(16).and_then(|size| size.checked_add(digit));
        self.chunk = size.ok_or(Fault::ChunkSize)?;
        self.chunk_line += 1;
        if self.chunk_line > CHUNK_LINE_MAX { Err(Fault::ChunkSize) } else { Ok(ScanState::Size) }
    }
}

/// Returns how many of the `left` bytes are available, and how many remain after them.
fn take(left: u64, available: usize) -> (usize, u64) {
    let count = usize::try_from(left).unwrap_or(usize::MAX).min(available);
    (count, left - count as u64)
}

fn octet(number: usize) -> u8 {
    u8::try_from(number).unwrap_or(u8::MAX)
}

fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

/// Accepts non-ASCII bytes, which hyper validates and which do not affect the framing. A fragment is not allowed (RFC
/// 9112 3.2); hyper drops it, but a proxy may not.
fn is_target(byte: u8) -> bool {
    byte > b' ' && byte != 0x7f && byte != b'#'
}

fn is_text(byte: u8) -> bool {
    byte == b'\t' || byte >= b' ' && byte != 0x7f
}
