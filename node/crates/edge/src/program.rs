//! The process entry point that `banyan edge` and `banyan-edge` share: logging, settings and exit code.

use crate::{Arguments, Config, Edge};
use banyan_http::ready;
use banyan_program::{core_dumps, exit_reason, log_filter, log_lines, open_files, output, signals};
use std::{error::Error, process::ExitCode};

/// Target of this module's log lines, which filters and searches rely on.
const TARGET: &str = "banyan_edge";

/// Runs an edge until a signal stops it, or executes `--check`, `--print-config` or `--ready`. Call it once per
/// process, outside a runtime.
///
/// Returns 0 after a shutdown by signal. On failure, reports the reason and returns 1.
pub fn run(arguments: Arguments) -> ExitCode {
    log_lines::start(log_filter::directives("info"), arguments.log_json, log_lines::stderr);
    if let Some(problem) = log_filter::problem() {
        tracing::error!(target: TARGET, problem, "RUST_LOG is invalid");
    }
    core_dumps::off();
    open_files::raise();
    let log_json = arguments.log_json;
    let is_typed = arguments.check || arguments.print_config || arguments.ready;
    match start(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if is_typed && !log_json {
                exit_reason::print_always(&*failure);
            } else if log_json || !exit_reason::print(&*failure) {
                let advice = exit_reason::advice(&*failure);
                tracing::error!(target: TARGET, error = &*failure, advice, "banyan-edge exiting");
            }
            ExitCode::FAILURE
        }
    }
}

fn start(arguments: Arguments) -> Result<(), Box<dyn Error>> {
    let Arguments { check, print_config, ready, .. } = arguments;
    let config = arguments.settings()?;
    if ready {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        return Ok(runtime.block_on(ready::ask(config.admin))?);
    }
    if print_config {
        return Ok(output::print(config.to_file()?)?);
    }
    config.validate()?;
    if check {
        return Ok(output::print("settings are valid\n")?);
    }
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    if config.worker_threads > 0 {
        runtime.worker_threads(config.worker_threads);
    }
    runtime.enable_all().build()?.block_on(serve(config))
}

async fn serve(config: Config) -> Result<(), Box<dyn Error>> {
    let stop = signals::stop()?;
    let exporting = banyan_trace::start(env!("CARGO_PKG_NAME"))?;
    let edge = Edge::bind(config).await?;
    edge.serve(stop).await?;
    if let Some(exporting) = exporting {
        exporting.end().await;
    }
    Ok(())
}
