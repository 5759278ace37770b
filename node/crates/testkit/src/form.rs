//! The short and the long form of tests that repeat a fault or generate their inputs.

use std::{
    hash::{BuildHasher, RandomState},
    sync::OnceLock,
};

/// The environment variable that selects the long form.
pub const LONG: &str = "BANYAN_LONG_TESTS";
/// The environment variable that overrides [`seed`].
pub const SEED: &str = "BANYAN_SEED";

/// Returns true if [`LONG`] is set to anything but `0` or the empty string.
pub fn is_long() -> bool {
    std::env::var_os(LONG).is_some_and(|value| !value.is_empty() && value != "0")
}

/// Returns the size for the selected form, such as a number of rounds.
pub fn size<T>(short: T, long: T) -> T {
    if is_long() { long } else { short }
}

/// Returns the seed for a test's random choices, and prints it so that a failure can be reproduced.
///
/// The seed is the value of [`SEED`] if that is set. Otherwise it is constant in the short form, so that an unrelated
/// change cannot fail on a new input, and random for each process in the long form.
pub fn seed() -> u64 {
    static CHOSEN: OnceLock<u64> = OnceLock::new();
    let seed = *CHOSEN.get_or_init(|| match std::env::var_os(SEED) {
        Some(value) => {
            let value = value.to_string_lossy();
            value.parse().unwrap_or_else(|error| panic!("{SEED}={value} is not an unsigned integer: {error}"))
        }
        None => size(1, RandomState::new().hash_one(())),
    });
    eprintln!("{SEED}={seed}");
    seed
}
