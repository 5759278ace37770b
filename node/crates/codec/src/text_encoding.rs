//! Detects the text encoding of readings, device files and definitions.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use std::borrow::Cow;

/// Number of leading bytes from which the kind of a file is judged.
const SAMPLE_BYTES: usize = 4_096;
/// The quotation marks, dashes, no-break space and common signs of Windows-1252.
const PUNCTUATION: &[u8] =
    b"\x80\x84\x85\x91\x92\x93\x94\x95\x96\x97\x99\xA0\xA1\xAB\xAE\xB0\xB2\xB3\xBB\xBF";
/// Letters of Windows-1250 that Windows-1252 reads as signs, or does not define.
const CENTRAL_EUROPEAN: &[u8] = b"\x8D\x8F\x9D\xA3\xA5\xAF\xB3\xB9\xBC\xBE";

/// Pairs of characters that Western spelling avoids, and that Windows-1252 shows for common pairs of Windows-1250: any
/// character of the first string before any of the second.
const MISREAD_PAIRS: [(&str, &str); 8] = [
    ("è", "aáeéíký"),  // č
    ("áíý", "èìòù"),   // č, ě, ň, ů
    ("ø", "áí"),       // ř
    ("ì", "jkøšž"),    // ě
    ("ñ", "c"),        // ń
    ("œ", "cwæ"),      // ś
    ("ã", "cdlmnrtu"), // ă
    ("aei", "º"),      // ş
];
/// Longer sequences of the same kind: ţa, ţi, eň, aň, ňsk, ńsk, ić, vič, ův, měs, yőr. A space is the end of a word.
const MISREAD_PARTS: [&str; 11] =
    ["þa ", "þi ", "eò ", "aò ", "òsk", "ñsk", "iæ ", "viè ", "ùv ", "mìs", "yõr"];

/// Bytes with their detected encoding.
#[derive(Clone, Copy)]
pub struct EncodedText<'b> {
    /// The bytes after the byte order mark.
    pub bytes: &'b [u8],
    /// The encoding; Windows-1252 if nothing indicates another one.
    pub encoding: &'static Encoding,
    /// What indicates the encoding.
    pub evidence: Evidence,
}

/// What indicates an encoding, in order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Evidence {
    /// A byte order mark, the user's option, or the zero bytes of UTF-16.
    Explicit,
    /// The bytes are valid UTF-8. Clients and editors often declare another encoding for such text.
    ValidUtf8,
    /// A media type or an XML declaration.
    Declared,
    /// The bytes beyond ASCII stand alone or in pairs, like accented letters.
    Western,
    /// There are also longer runs, which are punctuation or part of a word in Latin script.
    PossiblyWestern,
    /// The text is probably in another script. Only its ASCII parts may be used.
    Missing,
}

impl Evidence {
    /// Returns true if the encoding is only assumed to be Windows-1252.
    pub fn is_guess(self) -> bool {
        matches!(self, Evidence::Western | Evidence::PossiblyWestern | Evidence::Missing)
    }
}

impl<'b> EncodedText<'b> {
    /// Detects the encoding of a file that must be text. `named` is the user's option, and `declared` returns the
    /// encoding that the file claims to have.
    pub fn of_file(
        bytes: &'b [u8],
        named: Option<&'static Encoding>,
        declared: impl FnOnce() -> Option<&'static Encoding>,
    ) -> EncodedText<'b> {
        // Text has zero bytes only in UTF-16, so its first character suffices.
        let wide = match bytes {
            [1..=127, 0, ..] => Some(UTF_16LE),
            [0, 1..=127, ..] => Some(UTF_16BE),
            _ => None,
        };
        let mut text = EncodedText::of_content(bytes, named.or(wide), declared);
        if text.misread_word().is_some() {
            text.evidence = Evidence::Missing;
        }
        text
    }

    /// Like [`EncodedText::of_file`], for content that may be binary.
    pub(crate) fn of_content(
        bytes: &'b [u8],
        named: Option<&'static Encoding>,
        declared: impl FnOnce() -> Option<&'static Encoding>,
    ) -> EncodedText<'b> {
        if let Some((encoding, length)) = Encoding::for_bom(bytes) {
            return EncodedText { bytes: &bytes[length..], encoding, evidence: Evidence::Explicit };
        }
        let (encoding, evidence) = if let Some(encoding) = named.or_else(|| utf_16(sample(bytes))) {
            (encoding, Evidence::Explicit)
        } else if str::from_utf8(bytes).is_ok() {
            (UTF_8, Evidence::ValidUtf8)
        } else if let Some(encoding) = declared().filter(|declared| *declared != UTF_8) {
            (encoding, Evidence::Declared)
        } else if bytes.split(u8::is_ascii).all(is_accent) {
            (WINDOWS_1252, Evidence::Western)
        } else if words(bytes).all(is_western_word) {
            (WINDOWS_1252, Evidence::PossiblyWestern)
        } else {
            (WINDOWS_1252, Evidence::Missing)
        };
        EncodedText { bytes, encoding, evidence }
    }

    /// Returns the first word which shows that the assumed encoding is wrong.
    pub(crate) fn misread_word(self) -> Option<Cow<'b, str>> {
        let assumed = self.evidence.is_guess().then_some(self.bytes)?;
        words(assumed).filter(|word| !word.is_ascii()).find_map(|word| {
            let text = WINDOWS_1252.decode_without_bom_handling(word).0;
            (is_misread_as_western(word) || has_foreign_spelling(&text)).then_some(text)
        })
    }

    /// Returns the text, with U+FFFD for invalid bytes.
    pub fn decode_lossy(self) -> Cow<'b, str> {
        self.encoding.decode_without_bom_handling(self.bytes).0
    }
}

/// Returns the bytes from which the kind of a file is judged.
pub(crate) fn sample(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(SAMPLE_BYTES)]
}

/// Recognizes UTF-16 without a byte order mark: a table is mostly ASCII, so every other byte is zero.
fn utf_16(sample: &[u8]) -> Option<&'static Encoding> {
    let is_ascii_at = |index: usize| {
        let is_ascii = |unit: &&[u8]| unit[1 - index] == 0 && unit[index].is_ascii_graphic();
        sample.len() >= 16 && sample.chunks_exact(2).filter(is_ascii).count() * 3 > sample.len()
    };
    [UTF_16LE, UTF_16BE]
        .into_iter()
        .enumerate()
        .find(|(index, _)| is_ascii_at(*index))
        .map(|(_, found)| found)
}

/// Returns true if a run of bytes beyond ASCII is as short as those of accented letters. In other scripts such bytes
/// form whole words.
fn is_accent(run: &[u8]) -> bool {
    run.len() < 2 || run.len() == 2 && str::from_utf8(run).is_err()
}

/// Returns true if each run of bytes beyond ASCII in a word consists of punctuation and a few accented letters.
fn is_western_word(word: &[u8]) -> bool {
    let letters_max = if word.iter().any(u8::is_ascii) { 4 } else { 1 };
    word.split(u8::is_ascii).filter(|run| !is_accent(run)).all(|run| {
        // Latin letters and punctuation in UTF-8 show that the file mixes two encodings.
        let is_utf_8 = matches!(run, [0xC2..=0xC5 | 0xE2, ..]) && str::from_utf8(run).is_ok();
        let mut letters = run.iter().filter(|byte| !PUNCTUATION.contains(byte));
        !is_utf_8 && letters.clone().count() <= letters_max && letters.all(|byte| *byte >= 0xC0)
    })
}

/// Returns true if a word is two letters of another script, or has a sign before two lowercase letters, like `Wroc³aw`.
fn is_misread_as_western(word: &[u8]) -> bool {
    let is_lowercase = |byte: &u8| byte.is_ascii_lowercase() || *byte >= 0xE0;
    matches!(word, [0xC0..=0xFF, 0xC0..=0xFF])
        || word
            .windows(3)
            .any(|part| CENTRAL_EUROPEAN.contains(&part[0]) && part[1..].iter().all(is_lowercase))
}

/// Returns true for a word like `Plzeò`, whose letters are Western but whose spelling is not.
fn has_foreign_spelling(word: &str) -> bool {
    let word = word.to_lowercase() + " ";
    let is_misread = |(one, next): (char, char)| {
        MISREAD_PAIRS.iter().any(|(first, second)| first.contains(one) && second.contains(next))
    };
    word.chars().zip(word.chars().skip(1)).any(is_misread)
        || MISREAD_PARTS.iter().any(|part| word.contains(part))
        || word.contains(['š', 'ž']) && word.contains(['è', 'ì', 'ò', 'ù', 'æ', 'ø', 'ð', 'ï'])
}

fn words(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split(|byte| byte.is_ascii() && !byte.is_ascii_alphabetic())
}
