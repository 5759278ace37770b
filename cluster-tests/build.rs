//! Gives each cluster test its own thread, on which the test waits for its share of the machine
//! (`tests/it/support.rs`). With one thread per core, tests that mostly wait would run sequentially.

fn main() {
    // Cargo also sets this variable when it runs the package's tests. `--test-threads` overrides it.
    println!("cargo::rustc-env=RUST_TEST_THREADS=256");
    println!("cargo::rerun-if-changed=build.rs");
}
