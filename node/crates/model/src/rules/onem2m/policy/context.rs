//! Rule conditions on the time and the source address of a request (`acco`).

use super::Circumstances;
use crate::{
    Timestamp,
    saf::schedule::{self, Cron},
    time::civil,
};
use std::net::IpAddr;

/// Time windows and networks. A request must match one entry of each non-empty list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Context {
    /// `actw`: `second minute hour day month weekday year`, in UTC.
    pub windows: Vec<String>,
    /// `acip`: IP addresses, each with an optional prefix length.
    pub networks: Vec<String>,
}

impl Context {
    pub(super) fn holds(&self, circumstances: &Circumstances) -> bool {
        let is_in_time = |now| self.windows.iter().any(|window| is_open(window, now) == Some(true));
        let is_near = |source| self.networks.iter().any(|network| contains(network, source) == Some(true));
        (self.windows.is_empty() || circumstances.now.is_some_and(is_in_time))
            && (self.networks.is_empty() || circumstances.source.is_some_and(is_near))
    }
}

/// Returns true if the text is a valid time window.
pub fn is_window(text: &str) -> bool {
    is_open(text, Timestamp(0)).is_some()
}

/// Returns true if the text is a valid IP address or CIDR range.
pub fn is_network(text: &str) -> bool {
    contains(text, IpAddr::from([0; 4])).is_some()
}

/// Returns whether `now` is in the window; `None` if the window is invalid.
fn is_open(window: &str, now: Timestamp) -> Option<bool> {
    let fields: Vec<&str> = window.split_ascii_whitespace().collect();
    let [seconds, minutes @ .., years] = fields.as_slice() else { return None };
    let seconds = schedule::field(seconds, 0, 59)?;
    let minutes = Cron::parse(&minutes.join(" "))?;
    let (year, ..) = civil(now.0.div_euclid(86_400_000));
    let mut is_year = false;
    for years in years.split(',') {
        let (first, last) = years.split_once('-').unwrap_or((years, years));
        is_year |= years == "*" || (first.parse().ok()?..=last.parse().ok()?).contains(&year);
    }
    Some(is_year && minutes.is_open(now) && seconds >> now.0.div_euclid(1_000).rem_euclid(60) & 1 == 1)
}

/// Returns whether `source` is in the network; `None` if the network is invalid.
fn contains(network: &str, source: IpAddr) -> Option<bool> {
    let bits = |address| match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()), 32_u32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    };
    let (address, length) =
        network.split_once('/').map_or((network, None), |(address, length)| (address, Some(length)));
    let (address, width) = bits(address.parse().ok()?);
    let free = width.checked_sub(length.map_or(Ok(width), str::parse).ok()?)?;
    let (source, source_width) = bits(source.to_canonical());
    Some(source_width == width && (address ^ source).checked_shr(free).unwrap_or(0) == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_has_seven_fields() {
        // 23 June 2026, 13:01:22.
        let open = |window| is_open(window, Timestamp(1_782_219_682_153));
        assert_eq!(["* * * * * * *", "20-30 0-30 8-18 * 6 * 2020,2025-2027"].map(open), [Some(true); 2]);
        assert_eq!(["0 * * * * * *", "* * 14 * * * *", "* * * * * * 2027"].map(open), [Some(false); 3]);
        assert_eq!(["* * * * *", "61 * * * * * *", "* * * * * * soon", ""].map(open), [None; 4]);
    }

    #[test]
    fn a_network_is_an_address_and_a_length() {
        for source in ["10.1.2.3", "::ffff:10.1.2.3"] {
            let has = |network| contains(network, source.parse().expect("an address"));
            assert_eq!(["10.0.0.0/8", "10.1.2.3", "0.0.0.0/0"].map(has), [Some(true); 3]);
            assert_eq!(["10.1.2.4", "11.0.0.0/8", "::/0"].map(has), [Some(false); 3]);
            assert_eq!(["10.0.0.0/33", "ten", "10.0.0.0/"].map(has), [None; 3]);
        }
    }
}
