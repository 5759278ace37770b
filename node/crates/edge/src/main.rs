//! `banyan-edge`: the same as `banyan edge`, without the node code.

use banyan_edge::Arguments;
use clap::{CommandFactory, FromArgMatches};
use std::process::ExitCode;

/// A CREATE makes a few hundred allocations, which mimalloc handles faster than glibc (docs/decisions/0006).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let command = Arguments::command().version(banyan_program::version!());
    let arguments = Arguments::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit());
    banyan_edge::program::run(arguments)
}
