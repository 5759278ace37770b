//! Seeds: all random choices of a test depend on one number. A failure prints that number with the command that
//! reproduces the test.

use banyan_testkit::form;
use rand::SeedableRng;
use rand::rngs::StdRng;

/// The seed of a test or run. If it is dropped during a panic, it prints the command that reproduces the run.
#[derive(Debug)]
pub struct Seed {
    command: String,
    value: u64,
}

impl Seed {
    /// Returns the [seed of this run](form::seed) for a test.
    pub fn of(test: &'static str) -> Seed {
        let value = form::seed();
        let long = if form::is_long() { format!("{}=1 ", form::LONG) } else { String::new() };
        let command = format!(
            "{long}BANYAN_SEED={value} cargo test -p cluster-tests --test it -- --exact {test} --include-ignored --nocapture"
        );
        Seed { command, value }
    }

    /// Creates a seed with this value and the command that reproduces its run.
    pub fn new(value: u64, command: String) -> Seed {
        Seed { command, value }
    }

    /// Returns the command that reproduces the run.
    pub fn command(&self) -> &str {
        &self.command
    }

    /// Returns a generator that depends on the seed and on the number of the caller.
    pub fn rng(&self, caller: u64) -> StdRng {
        StdRng::seed_from_u64(self.value ^ caller.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }
}

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("\nseed {}; to reproduce: {}", self.value, self.command);
        }
    }
}

/// Returns a size that an environment variable can increase, for the long variants: `value_of("BANYAN_CATCH_UP_WRITES",
/// 3_000)`.
///
/// # Panics
/// The variable is not a number.
pub fn value_of(variable: &str, short: u64) -> u64 {
    match std::env::var(variable) {
        Ok(text) => text
            .replace('_', "")
            .parse()
            .unwrap_or_else(|_| panic!("{variable}: expected a number, got {text:?}")),
        Err(_) => short,
    }
}
