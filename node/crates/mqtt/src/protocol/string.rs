//! Rules for the strings in a packet (MQTT 5, 1.5.4).
//!
//! Other protocols can store text that MQTT cannot carry. A client may treat a packet with such text as malformed and close
//! its connection, as Mosquitto's clients do.

/// Returns true if the text can be sent as an MQTT string.
pub fn is_valid(text: &str) -> bool {
    // Nearly all text is printable ASCII. Without an early exit, the compiler vectorizes this check.
    let is_printable =
        text.bytes().fold(true, |is_printable, byte| is_printable & matches!(byte, b' '..=b'~'));
    u16::try_from(text.len()).is_ok() && (is_printable || text.chars().all(is_allowed))
}

/// Returns false for control characters and Unicode noncharacters.
pub fn is_allowed(character: char) -> bool {
    let is_noncharacter =
        matches!(character, '\u{fdd0}'..='\u{fdef}') || u32::from(character) & 0xfffe == 0xfffe;
    !character.is_control() && !is_noncharacter
}
