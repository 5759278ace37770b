//! Arithmetic on the digits of readings.

use super::{Number, number::POWERS_OF_TEN};
use std::cmp::Ordering;

/// A number that is exact as long as it has at most 23 digits before the point and 15 after it. The difference of two large
/// meter readings would otherwise show floating-point noise.
#[derive(Clone, Copy)]
pub(super) enum Decimal {
    /// `units` counts steps of the last possible decimal, and `decimals` is the number of decimals to show.
    Exact {
        units: i128,
        decimals: u32,
    },
    Rounded(f64),
}

const DECIMALS_MAX: u32 = 15;
const SHARE_DECIMALS: u32 = 3;

impl Decimal {
    pub(super) const ZERO: Decimal = Decimal::Exact { units: 0, decimals: 0 };

    #[inline]
    pub(super) fn of(number: &Number) -> Decimal {
        match number.short_digits() {
            Some((digits, decimals)) => Decimal::of_short(digits, decimals),
            None => Decimal::of_long(number).unwrap_or_else(|| Decimal::Rounded(number.to_f64())),
        }
    }

    /// Takes the result of [`Number::short_digits`].
    #[inline]
    pub(super) fn of_short(digits: i64, decimals: u32) -> Decimal {
        Decimal::Exact { units: i128::from(digits) * step(decimals), decimals }
    }

    /// Returns `None` if there are too many decimals.
    pub(super) fn exact(units: i128, decimals: u32) -> Option<Decimal> {
        (decimals <= DECIMALS_MAX).then_some(Decimal::Exact { units, decimals })
    }

    fn of_long(number: &Number) -> Option<Decimal> {
        let (whole, fraction) = number.as_str().split_once('.').unwrap_or((number.as_str(), ""));
        let decimals = u32::try_from(fraction.len()).ok().filter(|decimals| *decimals <= DECIMALS_MAX)?;
        let digits: i128 = [whole, fraction].concat().parse().ok()?;
        Some(Decimal::Exact { units: digits.checked_mul(step(decimals))?, decimals })
    }

    #[inline]
    pub(super) fn plus(self, other: Decimal) -> Decimal {
        if let (
            Decimal::Exact { units: one, decimals: first },
            Decimal::Exact { units: two, decimals: second },
        ) = (self, other)
            && let Some(units) = one.checked_add(two)
        {
            return Decimal::Exact { units, decimals: first.max(second) };
        }
        Decimal::Rounded(self.to_f64() + other.to_f64())
    }

    #[inline]
    pub(super) fn minus(self, other: Decimal) -> Decimal {
        self.plus(match other {
            Decimal::Exact { units, decimals } if units > i128::MIN => {
                Decimal::Exact { units: -units, decimals }
            }
            other => Decimal::Rounded(-other.to_f64()),
        })
    }

    /// Returns the growth of a counter from `previous` to this value, or `None` if the counter was reset.
    #[inline]
    pub(super) fn growth_from(self, previous: Decimal) -> Option<Decimal> {
        self.compare(previous).is_ge().then(|| self.minus(previous))
    }

    /// Returns `part / whole` of a number that is not negative, with up to [`SHARE_DECIMALS`] further decimals.
    pub(super) fn share(self, part: i64, whole: i64) -> Decimal {
        match self {
            _ if part == whole => self,
            Decimal::Exact { decimals, .. } if part == 0 => Decimal::Exact { units: 0, decimals },
            Decimal::Exact { units, decimals } if let Some(product) = units.checked_mul(part.into()) => {
                let finest = (decimals + SHARE_DECIMALS).min(DECIMALS_MAX);
                let units = (product / i128::from(whole) + step(finest) / 2) / step(finest) * step(finest);
                let needed = (decimals..finest).find(|decimals| units % step(*decimals) == 0);
                Decimal::Exact { units, decimals: needed.unwrap_or(finest) }
            }
            _ => Decimal::Rounded(self.to_f64() * (part as f64 / whole as f64)),
        }
    }

    /// Returns true if this number shows at least as many decimals as the other one.
    pub(super) fn has_decimals_of(self, other: Decimal) -> bool {
        match (self, other) {
            (Decimal::Exact { decimals: own, .. }, Decimal::Exact { decimals, .. }) => own >= decimals,
            _ => true,
        }
    }

    #[inline]
    pub(super) fn compare(self, other: Decimal) -> Ordering {
        match (self, other) {
            (Decimal::Exact { units: one, .. }, Decimal::Exact { units: two, .. }) => one.cmp(&two),
            _ => self.to_f64().partial_cmp(&other.to_f64()).unwrap_or(Ordering::Equal),
        }
    }

    pub(super) fn divided_by(self, count: u64) -> Decimal {
        if count == 1 { self } else { Decimal::Rounded(self.to_f64() / count as f64) }
    }

    /// Returns `None` if the number has overflowed.
    pub(super) fn to_number(self) -> Option<Number> {
        let Decimal::Exact { units, decimals } = self else { return Number::from_f64(self.to_f64()) };
        Some(Number::from_digits(units / step(decimals), decimals))
    }

    #[inline]
    pub(super) fn to_f64(self) -> f64 {
        match self {
            Decimal::Exact { units, .. } => units as f64 / step(0) as f64,
            Decimal::Rounded(number) => number,
        }
    }
}

/// Returns the units in one step of a number's last decimal.
#[inline]
fn step(decimals: u32) -> i128 {
    POWERS_OF_TEN[(DECIMALS_MAX - decimals) as usize].into()
}
