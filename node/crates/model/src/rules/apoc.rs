//! Retargeting to an application: finds the aPoCPath that covers a path below the application, and the URI to send the
//! request to (docs/standard/procedures.md 12; TS 102 921 10.3.2.23). The longest match wins
//! (docs/standard/sources.md D-22); a leading `/` of a path is ignored.

pub use crate::renamed::apoc::*;

use crate::{Path, Representation, ResourceType, Value};

/// aPocHandling of sclBase: the part of a path that must match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MatchDepth {
    /// The whole path; one that ends with `/` matches exactly one further segment.
    Shallow,
    /// The path and everything below it.
    Deep,
}

impl MatchDepth {
    /// Returns aPocHandling of sclBase; SHALLOW if it is absent.
    pub fn of(scl_base: Option<&Representation>) -> MatchDepth {
        match scl_base.and_then(|scl_base| scl_base.text("aPocHandling")) {
            Some("DEEP") => MatchDepth::Deep,
            _ => MatchDepth::Shallow,
        }
    }
}

/// Returns true if a resource is an application with aPoC and aPoCPaths.
pub fn is_open(resource: &Representation) -> bool {
    resource.resource_type == ResourceType::Application
        && resource.get("aPoC").is_some()
        && resource.get("aPoCPaths").is_some()
}

/// The destination of a request that is retargeted to an application.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ApplicationRoute {
    /// aPoC followed by the path, without a query.
    pub uri: String,
    /// accessRightID of the aPoCPath.
    pub access_right: Option<String>,
}

/// Finds the aPoCPath that covers `rest`, the segments below the application. `None`: no path covers it.
pub fn open(application: &Representation, rest: &[String], handling: MatchDepth) -> Option<ApplicationRoute> {
    let base = application.text("aPoC")?.trim_end_matches('/');
    let Some(Value::Struct(paths)) = application.get("aPoCPaths") else { return None };
    let entries = paths.all("aPoCPath").filter_map(|entry| match entry {
        Value::Struct(entry) => Some(entry),
        _ => None,
    });
    let matching =
        entries.filter_map(|entry| Some((matched_segments(entry.text("path")?, rest, handling)?, entry)));
    let (_, entry) = matching.max_by_key(|(length, _)| *length)?;
    Some(ApplicationRoute {
        uri: format!("{base}{}", Path::from_segments(rest.to_vec())),
        access_right: entry.text("accessRightID").map(str::to_owned),
    })
}

/// Returns the number of segments of a path that covers `rest`. A path that names the last segment is longer than one
/// that ends with `/`.
fn matched_segments(path: &str, rest: &[String], handling: MatchDepth) -> Option<usize> {
    let pattern = Path::parse(path)?;
    let segments = pattern.segments();
    let is_open_ended = path.ends_with('/');
    let opens = !segments.is_empty()
        && rest.starts_with(segments)
        && match handling {
            MatchDepth::Deep => true,
            MatchDepth::Shallow => rest.len() == segments.len() + usize::from(is_open_ended),
        };
    opens.then_some(segments.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Struct;

    fn application(paths: &[&str]) -> Representation {
        let entry = |path: &&str| {
            let fields = vec![
                ("path", Value::Text((*path).to_owned())),
                ("accessRightID", Value::Text(format!("/m2m/accessRights/{}", path.replace('/', "_")))),
            ];
            ("aPoCPath", Value::Struct(Struct { name: "APoCPath", fields }))
        };
        let mut application = Representation::new(ResourceType::Application);
        application.set("aPoC", Value::Text("http://app.example.org:9000/meter/".to_owned()));
        let paths = Struct { name: "APoCPaths", fields: paths.iter().map(entry).collect() };
        application.set("aPoCPaths", Value::Struct(paths));
        application
    }

    /// Checks which of the paths covers `rest`, with SHALLOW and with DEEP.
    #[track_caller]
    fn check(paths: &[&str], rest: &str, shallow: Option<&str>, deep: Option<&str>) {
        let application = application(paths);
        let rest_segments = Path::parse(rest).expect("a path").segments().to_vec();
        for (handling, expected) in [(MatchDepth::Shallow, shallow), (MatchDepth::Deep, deep)] {
            let opened = open(&application, &rest_segments, handling);
            let right = expected.map(|path| format!("/m2m/accessRights/{}", path.replace('/', "_")));
            assert_eq!(
                opened.as_ref().and_then(|opened| opened.access_right.clone()),
                right,
                "{rest} {handling:?}"
            );
            if let Some(opened) = opened {
                assert_eq!(opened.uri, format!("http://app.example.org:9000/meter/{rest}"));
            }
        }
    }

    #[test]
    fn shallow_matches_the_path_or_one_more_segment_and_deep_everything_below() {
        check(&["led"], "led", Some("led"), Some("led"));
        check(&["led"], "led/1", None, Some("led"));
        check(&["led/"], "led", None, Some("led/"));
        check(&["led/"], "led/1", Some("led/"), Some("led/"));
        check(&["led/"], "led/1/on", None, Some("led/"));
        check(&["/led"], "led", Some("/led"), Some("/led"));
        check(&["led"], "ledger", None, None);
        check(&["a%20b"], "a%20b", Some("a%20b"), Some("a%20b"));
        check(&[], "led", None, None);
        check(&["/"], "led", None, None);
    }

    #[test]
    fn the_longest_match_wins() {
        check(&["a/", "a/b/", "a"], "a/b/c", Some("a/b/"), Some("a/b/"));
        check(&["a/b", "a/"], "a/b", Some("a/b"), Some("a/b"));
    }

    #[test]
    fn without_an_apoc_no_path_matches() {
        let mut application = application(&["led"]);
        application.remove("aPoC");
        assert_eq!(open(&application, &["led".to_owned()], MatchDepth::Deep), None);
    }
}
