//! Logging to stderr, as text or JSON lines.

use banyan_program::{log_filter, log_lines};
use tracing_subscriber::{EnvFilter, filter::Directive, fmt::MakeWriter};

/// Default directives that silence openraft. It logs every election message at `info`, and every failed message to an
/// unresponsive peer at `warn`: thousands per minute. Its API module, `openraft::raft`, logs as errors what it also
/// returns to its caller, including that a replica has stopped during a requested shutdown; the node itself logs why a
/// replica stopped otherwise. These directives apply unless the caller's directives mention openraft.
const QUIET: [&str; 2] = ["openraft=error", "openraft::raft=off"];

/// Starts logging to `lines`, which keeps each event on one line, filtered by `RUST_LOG` (default `info`). Call once
/// per process.
pub fn start<W>(json: bool, lines: W)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    // The aliases of `log_filter` are not applied, so callers get the filter that they wrote.
    let directives = std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_default();
    let is_usable = !directives.is_empty() && EnvFilter::try_new(&directives).is_ok();
    start_with(&log_filter::with_moved_targets(if is_usable { &directives } else { "info" }), json, lines);
}

/// Like [`start`], with the given directives.
pub fn start_with<W>(directives: &str, json: bool, lines: W)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let mut filter = EnvFilter::new(directives);
    if !directives.contains("openraft") {
        let quiet = QUIET.iter().filter_map(|directive| directive.parse::<Directive>().ok());
        filter = quiet.fold(filter, EnvFilter::add_directive);
    }
    log_lines::start(filter, json, lines);
}
