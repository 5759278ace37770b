//! Log directives from `RUST_LOG`, with common aliases for the level names.

mod moved_targets;

pub use moved_targets::with_moved_targets;

use tracing_subscriber::EnvFilter;

/// Aliases for levels. The filter would otherwise treat them as module names and log nothing else.
const LEVELS: [(&str, &str); 4] =
    [("warning", "warn"), ("err", "error"), ("information", "info"), ("none", "off")];

/// Minimum similarity between a misspelled level and the intended one, from 0 to 1.
const SIMILARITY_MIN: f64 = 0.5;

/// Returns the directives in `RUST_LOG`, or `default` if it is unset, empty or invalid.
pub fn directives(default: &str) -> String {
    std::env::var(EnvFilter::DEFAULT_ENV)
        .ok()
        .and_then(|text| read(&text))
        .map(|directives| with_moved_targets(&directives))
        .unwrap_or_else(|| default.to_owned())
}

/// Returns a description of any problem with `RUST_LOG`. Log it at error level, because a misspelled level hides all
/// other lines.
pub fn problem() -> Option<String> {
    std::env::var(EnvFilter::DEFAULT_ENV).ok().and_then(|text| diagnose(&text))
}

fn diagnose(text: &str) -> Option<String> {
    if text.trim().is_empty() {
        return None;
    }
    if read(text).is_none() {
        return Some(format!(
            "ignored invalid filter \"{text}\"; expected directives such as \"info\" or \"warn,banyan=debug\""
        ));
    }
    text.split(',').map(|directive| directive.trim().to_lowercase()).find_map(|written| {
        let alike = ["off", "error", "warn", "info", "debug", "trace"]
            .map(|level| (strsim::normalized_damerau_levenshtein(&written, level), level));
        let (likeness, level) = alike.into_iter().max_by(|one, other| one.0.total_cmp(&other.0))?;
        let is_level = likeness == 1.0 || LEVELS.iter().any(|(alias, _)| *alias == written);
        (likeness >= SIMILARITY_MIN && !is_level).then(|| {
            format!("unknown level \"{written}\" is treated as a module name; did you mean \"{level}\"?")
        })
    })
}

fn read(text: &str) -> Option<String> {
    let directives = text.split(',').map(str::trim).filter(|directive| !directive.is_empty());
    let directives = directives.map(|directive| {
        let level = LEVELS.iter().find(|(name, _)| directive.eq_ignore_ascii_case(name));
        level.map_or(directive, |(_, level)| level)
    });
    let directives = directives.collect::<Vec<_>>().join(",");
    // Errors are always logged, so that a process reports why it exits. A level in the directives overrides this
    // default.
    let all = format!("error,{directives}");
    (!directives.is_empty() && EnvFilter::try_new(&all).is_ok()).then_some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_aliases_are_accepted_and_errors_are_always_logged() {
        for (text, expected) in [
            ("warning", Some("error,warn")),
            (" Warning , banyan=debug ", Some("error,warn,banyan=debug")),
            ("INFO", Some("error,INFO")),
            ("none", Some("error,off")),
            ("banyan_edge=debug", Some("error,banyan_edge=debug")),
            (r"[{path=\w+}]=debug", Some(r"error,[{path=\w+}]=debug")),
            ("inof", Some("error,inof")),
            ("", None),
            ("banyan=loud", None),
        ] {
            assert_eq!(read(text).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn a_misspelled_level_is_reported() {
        for (text, expected) in [
            ("inof", Some("\"info\"")),
            ("banyan=debug,wran", Some("\"warn\"")),
            ("Debgu", Some("\"debug\"")),
            ("banyan=loud", Some("ignored")),
            ("warning", None),
            ("INFO", None),
            ("none", None),
            ("", None),
            ("tonic", None),
            ("banyan,openraft,hyper,h2,tokio,rustls", None),
            ("banyan_edge=debug,warn", None),
        ] {
            let problem = diagnose(text);
            let is_right = match expected {
                Some(part) => problem.as_ref().is_some_and(|problem| problem.contains(part)),
                None => problem.is_none(),
            };
            assert!(is_right, "{text}: {problem:?}");
        }
    }

    #[test]
    fn a_level_replaces_the_one_before_it() {
        for (directives, expected) in
            [("error,off", "off"), ("error,warn", "warn"), ("error,inof", "inof=trace,error")]
        {
            assert_eq!(EnvFilter::new(directives).to_string(), expected);
        }
    }
}
