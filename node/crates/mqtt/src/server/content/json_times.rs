//! Recognizes JSON without timestamps, which is much cheaper than parsing it.

/// Returns false only if the JSON has no member from which [`banyan_codec::readings`] takes a time.
pub(super) fn may_have_times(json: &[u8]) -> bool {
    // An escape sequence can hide a name. Without any, every name is the text between two quotes.
    json.contains(&b'\\') || json.split(|byte| *byte == b'"').skip(1).step_by(2).any(is_time_name)
}

/// Returns true for a message of OwnTracks that has a time.
pub(super) fn is_owntracks(json: &[u8]) -> bool {
    json.first() == Some(&b'{')
        && [&b"\"tst\":"[..], b"\"_type\":"].iter().all(|name| memchr::memmem::find(json, name).is_some())
}

fn is_time_name(text: &[u8]) -> bool {
    const NAMES: [&[u8]; 7] = [b"t", b"bt", b"ts", b"time", b"datetime", b"timestamp", b"received_at"];
    NAMES.iter().any(|name| text.eq_ignore_ascii_case(name))
}
