//! Shows how many devices a command will change, and asks before it does.

use crate::{CtlError, output::Output, registry::failed};
use banyan_client::{internal::check_selector, registry::Registry};
use banyan_program::output::note;
use clap::Args;
use serde_json::Value;
use std::io::{self, BufRead, IsTerminal};

/// The options of every command with a selector.
#[derive(Args, Debug, Clone, Copy)]
pub(crate) struct Review {
    /// Show the number of matching devices, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation on a terminal
    #[arg(long, short = 'y')]
    yes: bool,
    /// Accept what looks like a typing error, such as a condition with != whose key no device has
    #[arg(long)]
    pub(crate) force: bool,
}

impl Review {
    /// Returns true if one of the options is given.
    pub(crate) fn is_used(self) -> bool {
        self.dry_run || self.yes || self.force
    }

    /// Rejects a selector that looks mistyped, and returns warnings about it.
    pub(crate) async fn check(
        self,
        registry: &Registry,
        conditions: &[String],
    ) -> Result<Vec<String>, CtlError> {
        if self.force {
            return Ok(Vec::new());
        }
        check_selector(registry, conditions, "pass --force").await.map_err(failed)
    }

    /// Shows a preview as `Preview::to_json` returns it. Returns false after a dry run, and an error if the operator declines.
    pub(crate) fn confirm(self, preview: &Value, question: &str, output: Output) -> Result<bool, CtlError> {
        let summary = summary(preview);
        if self.dry_run {
            return output
                .print(preview, || format!("{summary}\ndry run; nothing was changed\n"))
                .map(|()| false);
        }
        note(summary);
        // A script that captures the output has nobody to ask, even if it was started from a terminal.
        let is_attended =
            io::stdin().is_terminal() && io::stdout().is_terminal() && io::stderr().is_terminal();
        if self.yes || !is_attended || preview["matches"] == 0 {
            return Ok(true);
        }
        note(format_args!("{question} [y/N]"));
        let mut typed = String::new();
        io::stdin().lock().read_line(&mut typed).map_err(CtlError::Print)?;
        if matches!(typed.trim().to_lowercase().as_str(), "y" | "yes") {
            Ok(true)
        } else {
            Err(CtlError::NotPlaced("not confirmed; nothing was changed".to_owned()))
        }
    }
}

fn summary(preview: &Value) -> String {
    let texts = |key: &str| preview[key].as_array().into_iter().flatten().filter_map(Value::as_str);
    let matches = preview["matches"].as_u64().unwrap_or_default();
    let examples: Vec<String> = texts("examples").map(|name| name.escape_debug().to_string()).collect();
    let count = match matches {
        0 => "no device matches".to_owned(),
        1 => format!("1 device matches: {}", examples.concat()),
        _ if matches == examples.len() as u64 => format!("{matches} devices match: {}", examples.join(", ")),
        _ => format!("{matches} devices match, such as {}", examples.join(", ")),
    };
    texts("warnings").map(|warning| format!("warning: {warning}\n")).chain([count]).collect()
}
