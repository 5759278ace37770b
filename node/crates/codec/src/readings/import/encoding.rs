//! Decodes the text of a file, and recognizes files that are not text.

use super::{Context, quoted};
use crate::{
    readings::place::ErrorLocation,
    text_encoding::{EncodedText, Evidence, sample},
};
use banyan_model::Refusal;
use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;

const SIGNATURES: [(&[u8], &str); 5] = [
    (b"PK\x03\x04", "an Excel workbook or a ZIP archive; save the sheet as CSV, or unpack the archive"),
    (b"\xD0\xCF\x11\xE0", "an Excel workbook; save the sheet as CSV"),
    (b"\x1F\x8B", "compressed with gzip; decompress it, or send it with Content-Encoding: gzip"),
    (b"PAR1", "a Parquet file; convert it to CSV"),
    (b"%PDF-", "a PDF document; download the data as CSV"),
];

/// Returns the reason for rejecting a format that usually holds readings, but cannot be imported.
pub(super) fn unsupported_format(media_type: Option<&str>, bytes: &[u8]) -> Option<String> {
    let bytes = bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(bytes).trim_ascii();
    let is_image = media_type.is_some_and(|declared| declared.starts_with("image/"));
    let is_xml = matches!(bytes, [b'<', b'?' | b'!' | b'a'..=b'z' | b'A'..=b'Z', .., b'>']) && !is_image;
    let signature = SIGNATURES.iter().find(|(start, _)| bytes.starts_with(start)).map(|(_, what)| *what);
    let what = signature.or(is_xml.then_some("XML or HTML; convert it to CSV or JSON"))?;
    Some(format!("the content is {what}. To store it without readings, send it to contentInstances"))
}

/// Returns the text of a file, or `None` if it is binary.
pub(super) fn decode<'b>(
    media_type: Option<&str>,
    bytes: &'b [u8],
    context: &mut Context<'_>,
) -> Result<Option<Cow<'b, str>>, Refusal> {
    let encoded = EncodedText::of_content(bytes, context.options.encoding, || charset(media_type));
    let EncodedText { bytes, encoding, evidence } = encoded;
    let sample = sample(bytes);
    let is_control = |byte: &u8| matches!(byte, 0..=8 | 0x0e..=0x19 | 0x1c..=0x1f);
    if evidence != Evidence::Explicit
        && sample.iter().filter(|byte| is_control(byte)).count() * 20 > sample.len()
    {
        return Ok(None);
    }
    let options = context.options;
    let remedy = || {
        format!(
            "save the file as UTF-8, or name its encoding, as in {}",
            options.spelled("encoding", "windows-1251")
        )
    };
    match evidence {
        Evidence::Explicit | Evidence::ValidUtf8 | Evidence::Declared => {}
        _ if sample.iter().any(is_control) => return Ok(None),
        Evidence::Western => {}
        _ if !bytes.contains(&b'\n') || options.allows_opaque => return Ok(None),
        _ => return Err(ErrorLocation::Top.reject(format_args!("unknown text encoding; {}", remedy()))),
    }
    let text = encoding.decode_without_bom_handling_and_without_replacement(bytes);
    let text = text.ok_or_else(|| {
        ErrorLocation::Top.reject(format_args!("not valid {}; {}", encoding.name(), remedy()))
    })?;
    if encoding != UTF_8 {
        context.understood("encoding", encoding.name());
    }
    // A rejection would stop recurring imports whose series already have these names.
    if let Some(word) = encoded.misread_word() {
        context.report.note(format!("{} suggests another encoding; {}", quoted(&word), remedy()));
    }
    // Classic Mac OS ends lines with a carriage return, and DOS ends files with Ctrl-Z.
    let is_legacy = text.ends_with('\u{1a}') || text.contains('\r') && !text.contains('\n');
    Ok(Some(if is_legacy {
        text.trim_end_matches('\u{1a}').replace("\r\n", "\n").replace('\r', "\n").into()
    } else {
        text
    }))
}

fn charset(media_type: Option<&str>) -> Option<&'static Encoding> {
    let mut parameters = media_type?.split(';').filter_map(|parameter| parameter.split_once('='));
    let (_, label) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))?;
    Encoding::for_label_no_replacement(label.trim().trim_matches('"').as_bytes())
}
