//! The short and the long form of tests that repeat a fault or generate their inputs.

/// The environment variable that selects the long form.
pub const LONG: &str = "BANYAN_LONG_TESTS";

/// Returns true if [`LONG`] is set to anything but `0` or the empty string.
pub fn is_long() -> bool {
    std::env::var_os(LONG).is_some_and(|value| !value.is_empty() && value != "0")
}

/// Returns the size for the selected form, such as a number of rounds.
pub fn size<T>(short: T, long: T) -> T {
    if is_long() { long } else { short }
}
