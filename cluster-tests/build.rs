//! Gives each cluster test a thread, because it waits there for its share of the machine (`tests/it/support.rs`). With one thread for
//! each core, tests that mostly wait would run one after another.

fn main() {
    // Cargo also sets this variable when it runs the package's tests. `--test-threads` overrides it.
    println!("cargo::rustc-env=RUST_TEST_THREADS=256");
    println!("cargo::rerun-if-changed=build.rs");
}
