//! Numbers that preserve their digits: 21.50 stays 21.50.

use compact_str::{CompactString, format_compact};
use std::fmt;

/// A finite number with its original digits, in JSON syntax.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Number(CompactString);

/// The powers of ten up to 10^15.
pub(super) const POWERS_OF_TEN: [i64; 16] = {
    let mut powers = [1; 16];
    let mut index = 1;
    while index < powers.len() {
        powers[index] = 10 * powers[index - 1];
        index += 1;
    }
    powers
};

/// The result of parsing text as a number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum NumberText {
    Number(Number),
    /// `nan` and `inf`, which devices send for an unresponsive sensor.
    NoValue,
    /// A number that overflows `f64`.
    TooLarge,
    Other,
}

/// Meaning of a comma in a number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CommaMeaning {
    /// `21,5` is 21.5, but `1,000` is ambiguous and not treated as a number.
    Unclear,
    /// `1,000` is 1.
    Decimal,
}

impl Number {
    /// Parses a JSON number. Returns `None` if it overflows `f64`.
    pub(super) fn from_json(text: &str) -> Option<Number> {
        let number = Number(text.into());
        let is_short =
            text.len() <= 300 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-'));
        (is_short || number.to_f64().is_finite()).then_some(number)
    }

    /// Returns the short JSON number without an exponent that a text starts with. Most values are such numbers.
    #[inline]
    pub(super) fn plain_prefix(text: &str) -> Option<Number> {
        let bytes = text.as_bytes();
        let digits_end =
            |start: usize| start + bytes[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        let start = usize::from(bytes.first() == Some(&b'-'));
        let mut end = digits_end(start);
        let is_whole = matches!(bytes[start..end], [_] | [b'1'..=b'9', ..]);
        if let [b'.', b'0'..=b'9', ..] = bytes[end..] {
            end = digits_end(end + 1);
        }
        (is_whole && end <= 300).then(|| Number(text[..end].into()))
    }

    /// Returns the number that a text is, if it is a short JSON number without an exponent.
    pub(super) fn plain(text: &str) -> Option<Number> {
        Number::plain_prefix(text).filter(|number| number.0.len() == text.len())
    }

    /// Returns the digits of a number without its point, and how many follow the point, unless it has an exponent or more
    /// than 15 characters. An `f64` holds such digits exactly.
    #[inline]
    pub(super) fn short_digits(&self) -> Option<(i64, u32)> {
        let text = Some(self.0.as_bytes()).filter(|text| text.len() <= 15)?;
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        let (mut digits, mut decimals) = (0, 0);
        for (index, byte) in unsigned.iter().enumerate() {
            match byte {
                b'0'..=b'9' => digits = 10 * digits + i64::from(byte - b'0'),
                b'.' => decimals = unsigned.len() - index - 1,
                _ => return None,
            }
        }
        Some((if unsigned.len() < text.len() { -digits } else { digits }, decimals as u32))
    }

    /// Returns the number whose last `decimals` digits follow the point.
    pub(super) fn from_digits(digits: i128, decimals: u32) -> Number {
        let mut text = format_compact!("{:01$}", digits.unsigned_abs(), decimals as usize + 1);
        if decimals > 0 {
            text.insert(text.len() - decimals as usize, '.');
        }
        if digits < 0 {
            text.insert(0, '-');
        }
        Number(text)
    }

    /// Returns milliseconds as seconds.
    pub(super) fn from_millis(millis: i64) -> Number {
        let sign = if millis < 0 { "-" } else { "" };
        let millis = millis.unsigned_abs();
        let digits = format!("{sign}{}.{:03}", millis / 1_000, millis % 1_000);
        Number(digits.trim_end_matches('0').trim_end_matches('.').into())
    }

    /// Converts a computed value, rounding away floating-point noise.
    pub(super) fn from_f64(number: f64) -> Option<Number> {
        let rounded: f64 = format!("{number:.13e}").parse().ok()?;
        // Adding 0.0 turns -0.0 into 0.0.
        rounded.is_finite().then(|| Number(format!("{}", rounded + 0.0).into()))
    }

    /// Returns the sum, with as many decimals as the more precise operand.
    pub(super) fn plus(&self, other: &Number) -> Option<Number> {
        let decimals = |number: &Number| {
            let decimals = number.0.split_once('.').map_or(0, |(_, fraction)| fraction.len());
            (!number.0.contains(['e', 'E'])).then_some(decimals)
        };
        let sum = self.to_f64() + other.to_f64();
        match (decimals(self), decimals(other)) {
            (Some(one), Some(two)) if one.max(two) <= 12 && sum.abs() < 1e15 => {
                Some(Number(format!("{sum:.*}", one.max(two)).into()))
            }
            _ => Number::from_f64(sum),
        }
    }

    /// Returns the nearest `f64`.
    #[inline]
    pub fn to_f64(&self) -> f64 {
        // Both operands are exact, so the quotient is correctly rounded. Zero may be negative.
        match self.short_digits() {
            Some((digits, decimals)) if digits != 0 => {
                digits as f64 / POWERS_OF_TEN[decimals as usize] as f64
            }
            _ => self.0.parse().unwrap_or(f64::INFINITY),
        }
    }

    /// Returns the number in JSON syntax.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Reverses [`Number::as_str`].
pub fn parse_number(text: &str) -> Option<Number> {
    Number::plain(text).or_else(|| Number::from_json(text))
}

impl From<u64> for Number {
    fn from(number: u64) -> Number {
        Number(number.to_string().into())
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl NumberText {
    /// Parses a number leniently, including `+5`, `.5`, `5.` and `21,5`. Text with leading zeros is treated as a serial
    /// number, not a number.
    pub(super) fn read(text: &str, comma: CommaMeaning) -> NumberText {
        if let Some(number) = Number::plain(text) {
            return NumberText::Number(number);
        }
        let (sign, digits) = match text.as_bytes() {
            [b'-', ..] => ("-", &text[1..]),
            [b'+', ..] => ("", &text[1..]),
            _ => ("", text),
        };
        if ["nan", "inf", "infinity"].iter().any(|word| digits.eq_ignore_ascii_case(word)) {
            return NumberText::NoValue;
        }
        let exponent_at = digits.find(['e', 'E']).unwrap_or(digits.len());
        let (mantissa, exponent) = digits.split_at(exponent_at);
        let (whole, fraction) = match mantissa.split_once(['.', ',']) {
            Some((whole, fraction)) => (whole, fraction),
            None => (mantissa, ""),
        };
        let is_grouped = || {
            mantissa.contains(',')
                && fraction.len() == 3
                && matches!(whole.len(), 1..=3)
                && !whole.starts_with('0')
        };
        let is_number = is_digits(whole)
            && is_digits(fraction)
            && !(whole.is_empty() && fraction.is_empty())
            && (whole.len() < 2 || !whole.starts_with('0'))
            && is_exponent(exponent)
            && !(comma == CommaMeaning::Unclear && is_grouped());
        if !is_number {
            return NumberText::Other;
        }
        let whole = if whole.is_empty() { "0" } else { whole };
        let point = if fraction.is_empty() { "" } else { "." };
        match Number::from_json(&[sign, whole, point, fraction, exponent].concat()) {
            Some(number) => NumberText::Number(number),
            None => NumberText::TooLarge,
        }
    }
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns true for an empty string, or `e` followed by an optional sign and digits.
fn is_exponent(text: &str) -> bool {
    let digits = text.strip_prefix(['e', 'E']).map(|power| power.strip_prefix(['+', '-']).unwrap_or(power));
    digits.map_or(text.is_empty(), |digits| !digits.is_empty() && is_digits(digits))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        for (text, expected) in [
            ("21.50", Some("21.50")),
            ("21,5", Some("21.5")),
            ("-0,125", Some("-0.125")),
            ("0,125", Some("0.125")),
            ("1234,567", Some("1234.567")),
            ("1,000", None),
            ("-999,999", None),
            ("1,000.5", None),
            ("+5", Some("5")),
            (".5", Some("0.5")),
            ("5.", Some("5")),
            ("1e3", Some("1e3")),
            ("1E-3", Some("1E-3")),
            ("0", Some("0")),
            ("007", None),
            ("", None),
            ("-", None),
            (".", None),
            ("1e", None),
            ("1.2.3", None),
            ("0x1F", None),
            ("1 000", None),
            ("５", None),
        ] {
            let expected =
                expected.map_or(NumberText::Other, |digits| NumberText::Number(Number(digits.into())));
            assert_eq!(NumberText::read(text, CommaMeaning::Unclear), expected, "{text}");
        }
        assert_eq!(
            NumberText::read("1,000", CommaMeaning::Decimal),
            NumberText::Number(Number("1.000".into()))
        );
    }

    #[test]
    fn missing_values_are_distinguished_from_overflow() {
        for text in ["nan", "NaN", "-nan", "inf", "-Infinity"] {
            assert_eq!(NumberText::read(text, CommaMeaning::Unclear), NumberText::NoValue, "{text}");
        }
        assert_eq!(NumberText::read("1e999", CommaMeaning::Unclear), NumberText::TooLarge);
    }

    #[test]
    fn sums_and_means_have_no_floating_point_noise() {
        let sum = |one, two| Number(one).plus(&Number(two)).map(|sum| sum.to_string());
        assert_eq!(sum("0.1".into(), "0.20".into()).as_deref(), Some("0.30"));
        assert_eq!(sum("20".into(), "1e1".into()).as_deref(), Some("30"));
        assert_eq!(sum("1e308".into(), "1e308".into()), None);
        let mean = |number| Number::from_f64(number).map(|mean| mean.to_string());
        assert_eq!(mean((21.5 + 21.6 + 21.7) / 3.0).as_deref(), Some("21.6"));
        assert_eq!(mean(-0.0).as_deref(), Some("0"));
        assert_eq!(mean(f64::NAN), None);
    }
}
