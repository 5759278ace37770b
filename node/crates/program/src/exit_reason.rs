//! Formats the error with which a process exits as a human-readable message.

use crate::{error_chain::causes, log_lines::Lines};
use rustix::process::getuid;
use std::{
    error::Error,
    io::{self, IsTerminal, Write},
    iter,
};

/// Messages of intermediate causes that add nothing to the causes below them.
const REDUNDANT_CAUSES: [&str; 4] =
    ["no connection", "transport error", "tcp connect error", "error trying to connect: tcp connect error"];

/// Prints `error: ...` and returns true if stderr is a terminal. Otherwise, the caller should log the error.
pub fn print(failure: &(dyn Error + 'static)) -> bool {
    let is_terminal = io::stderr().is_terminal();
    if is_terminal {
        print_always(failure);
    }
    is_terminal
}

/// Prints `error: ...` even if stderr is not a terminal, for interactive commands that write no log.
pub fn print_always(failure: &(dyn Error + 'static)) {
    // If stderr is closed, the exit code still reports the failure.
    let _ = Lines(io::stderr()).write_all(format!("error: {}\n", sentence(failure)).as_bytes());
}

/// Returns an error with its deduplicated causes and any known remedy, separated by colons.
pub fn sentence(failure: &(dyn Error + 'static)) -> String {
    let mut texts = vec![failure.to_string()];
    for text in
        causes(failure).map(ToString::to_string).filter(|text| !REDUNDANT_CAUSES.contains(&text.as_str()))
    {
        // Some errors repeat their causes.
        if !texts.iter().any(|earlier| earlier.contains(&text)) {
            texts.push(text);
        }
    }
    texts.extend(advice(failure));
    texts.join(": ")
}

/// Returns a remedy for an operating system error, whose own message names neither a setting nor a fix.
pub fn advice(failure: &(dyn Error + 'static)) -> Option<String> {
    let refusals =
        iter::once(failure).chain(causes(failure)).filter_map(|error| error.downcast_ref::<io::Error>());
    refusals.map(io::Error::kind).find_map(|kind| match kind {
        io::ErrorKind::AddrInUse => {
            Some("stop the process that uses this port, or change the address in the settings".to_owned())
        }
        io::ErrorKind::AddrNotAvailable => {
            Some("the address is not assigned to this machine; change it in the settings".to_owned())
        }
        io::ErrorKind::PermissionDenied => Some(format!("the process runs as user {}", getuid().as_raw())),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fmt;

    #[derive(Debug)]
    struct Layer(&'static str, Option<Box<Layer>>);

    impl fmt::Display for Layer {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(self.0)
        }
    }

    impl Error for Layer {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            self.1.as_deref().map(|cause| cause as &dyn Error)
        }
    }

    #[test]
    fn a_message_includes_each_cause_once() {
        let layers =
            ["node-0 is not reachable", "transport error", "refused: too busy", "refused", "too busy"];
        let chain = layers.iter().rev().fold(None, |cause, text| Some(Box::new(Layer(text, cause))));
        assert_eq!(sentence(&*chain.unwrap()), "node-0 is not reachable: refused: too busy");
    }

    #[test]
    fn a_message_ends_with_the_remedy() {
        let taken = io::Error::from(io::ErrorKind::AddrInUse);
        assert!(
            sentence(&taken)
                .ends_with(": stop the process that uses this port, or change the address in the settings")
        );
        assert_eq!(advice(&io::Error::from(io::ErrorKind::TimedOut)), None);
    }
}
