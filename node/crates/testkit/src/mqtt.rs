//! The encoding of MQTT packets, written independently of the product's codec.

/// Returns a packet: its first byte, its remaining length and the parts of its body.
pub fn packet(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [&[first][..], &variable_integer(body.len()), &body].concat()
}

/// Returns a string with its length.
pub fn text(text: &str) -> Vec<u8> {
    [&u16::try_from(text.len()).expect("a string has at most 65,535 bytes").to_be_bytes(), text.as_bytes()]
        .concat()
}

/// Returns a number in groups of seven bits, the lowest first.
pub fn variable_integer(mut value: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}
