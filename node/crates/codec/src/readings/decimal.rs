//! Arithmetic on the digits of readings.

use super::Number;
use std::cmp::Ordering;

/// A number that is exact as long as it has at most 38 digits. The difference of two large meter readings would
/// otherwise show floating-point noise.
#[derive(Clone, Copy)]
pub(super) enum Decimal {
    Exact { digits: i128, decimals: u32 },
    Rounded(f64),
}

/// Maximum number of decimals of an exact number.
const DECIMALS_MAX: usize = 30;

impl Decimal {
    pub(super) const ZERO: Decimal = Decimal::Exact { digits: 0, decimals: 0 };

    pub(super) fn of(number: &Number) -> Decimal {
        let text = number.as_str().as_bytes();
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        let (mut digits, mut decimals) = (0_i128, 0);
        for (index, byte) in unsigned.iter().enumerate() {
            match byte {
                b'0'..=b'9' if index < 38 => digits = 10 * digits + i128::from(byte - b'0'),
                b'.' if unsigned.len() - index - 1 <= DECIMALS_MAX => decimals = unsigned.len() - index - 1,
                _ => return Decimal::Rounded(number.to_f64()),
            }
        }
        Decimal::Exact {
            digits: if unsigned.len() < text.len() { -digits } else { digits },
            decimals: decimals as u32,
        }
    }

    pub(super) fn plus(self, other: Decimal) -> Decimal {
        let exact = self.aligned(other).and_then(|(one, two, decimals)| {
            Some(Decimal::Exact { digits: one.checked_add(two)?, decimals })
        });
        exact.unwrap_or_else(|| Decimal::Rounded(self.to_f64() + other.to_f64()))
    }

    /// Returns the growth of a counter from `previous` to this value, or `None` if the counter was reset.
    pub(super) fn growth_from(self, previous: Decimal) -> Option<Decimal> {
        let negated = match previous {
            Decimal::Exact { digits, decimals } if digits > i128::MIN => {
                Decimal::Exact { digits: -digits, decimals }
            }
            other => Decimal::Rounded(-other.to_f64()),
        };
        self.compare(previous).is_ge().then(|| self.plus(negated))
    }

    pub(super) fn compare(self, other: Decimal) -> Ordering {
        match self.aligned(other) {
            Some((one, two, _)) => one.cmp(&two),
            None => self.to_f64().partial_cmp(&other.to_f64()).unwrap_or(Ordering::Equal),
        }
    }

    pub(super) fn divided_by(self, count: u64) -> Decimal {
        if count == 1 { self } else { Decimal::Rounded(self.to_f64() / count as f64) }
    }

    /// Returns `None` if the number has overflowed.
    pub(super) fn to_number(self) -> Option<Number> {
        let Decimal::Exact { digits, decimals } = self else { return Number::from_f64(self.to_f64()) };
        let decimals = decimals as usize;
        let text = format!("{:01$}", digits.unsigned_abs(), decimals + 1);
        let (whole, fraction) = text.split_at(text.len() - decimals);
        let [sign, point] = [if digits < 0 { "-" } else { "" }, if decimals > 0 { "." } else { "" }];
        Number::from_json(&[sign, whole, point, fraction].concat())
    }

    /// Returns the digits of two exact numbers with the same number of decimals, and that number.
    fn aligned(self, other: Decimal) -> Option<(i128, i128, u32)> {
        let (
            Decimal::Exact { digits: one, decimals: first },
            Decimal::Exact { digits: two, decimals: second },
        ) = (self, other)
        else {
            return None;
        };
        match first.cmp(&second) {
            Ordering::Equal => Some((one, two, first)),
            Ordering::Less => Some((one.checked_mul(10_i128.pow(second - first))?, two, second)),
            Ordering::Greater => Some((one, two.checked_mul(10_i128.pow(first - second))?, first)),
        }
    }

    fn to_f64(self) -> f64 {
        match self {
            Decimal::Exact { digits, decimals } => digits as f64 / 10_f64.powi(decimals as i32),
            Decimal::Rounded(number) => number,
        }
    }
}
