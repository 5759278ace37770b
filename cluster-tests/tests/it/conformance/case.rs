//! Cases as data: the notation of the files in `cases/`, which `cluster-tests/tests/it/conformance/README.md` describes.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for an effect that follows a response.
const SOON: Duration = Duration::from_secs(5);

/// A test case: a clause, a descriptive sentence, and the requests with their expectations.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    /// `<file>/<sentence>`.
    pub(crate) name: String,
    pub(crate) clause: String,
    /// The case has literal bodies, so a run in the second representation would be identical.
    pub(crate) once: bool,
    /// The case does not register an application in advance.
    pub(crate) bare: bool,
    pub(crate) steps: Vec<Step>,
}

#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// File and line.
    pub(crate) at: String,
    pub(crate) action: Action,
    pub(crate) expectations: Vec<Expectation>,
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Request {
        request: Request,
        statuses: Vec<u16>,
        within: Option<Duration>,
    },
    /// Starts a request in the background, under a name.
    Start {
        name: String,
        request: Request,
    },
    Finish {
        name: String,
        statuses: Vec<u16>,
    },
    /// Creates a resource that many cases need: an application, container, scl or accessRight.
    Make {
        what: CommonResource,
        name: String,
        rest: String,
    },
    Peer {
        name: String,
    },
    Answers {
        peer: String,
        method: String,
        path: String,
        answer: Answer,
    },
    Gets {
        peer: String,
        method: String,
        path: String,
        within: Duration,
    },
    GetsNothing {
        peer: String,
        within: Duration,
    },
    Let {
        name: String,
        value: String,
    },
    Sleep(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommonResource {
    Application,
    Container,
    Scl,
    Right,
}

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) from: Option<String>,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Body,
}

#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Body,
}

#[derive(Clone, Debug)]
pub(crate) enum Body {
    None,
    /// A body in the notation of [`super::node`], with variables.
    Abstract(String),
    Raw {
        media_type: Option<String>,
        text: String,
    },
}

#[derive(Clone, Debug)]
pub(crate) enum Expectation {
    /// Header and pattern; `None`: the header must be absent.
    Header(String, Option<String>),
    /// The whole body.
    Body(String),
    /// All texts at this path, in order.
    Is(String, Vec<String>),
    /// One of the texts at this path.
    Has(String, String),
    HasNot(String, String),
    Count(String, usize),
    Present(String),
    Absent(String),
    /// Type of the representation.
    Root(String),
    /// additionalInfo contains this word.
    Names(String),
    /// Stores the text at a path, or of a header (`name:`), in a variable.
    Keep(String, String),
}

/// Reads all cases of all files, or those whose name contains `only`.
///
/// # Panics
/// A file cannot be read or parsed.
pub(crate) fn all(only: Option<&str>) -> Vec<Case> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/conformance/cases");
    let mut files: Vec<PathBuf> = std::fs::read_dir(&dir)
        .expect("the cases directory exists")
        .map(|entry| entry.expect("a directory can be listed").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    files.sort();
    let mut cases = Vec::new();
    for file in files {
        let stem = file.file_stem().expect("a file has a name").to_string_lossy().into_owned();
        let text = std::fs::read_to_string(&file).expect("a case file can be read");
        cases.extend(parse(&stem, &text));
    }
    let mut names = std::collections::BTreeSet::new();
    for case in &cases {
        assert!(names.insert(case.name.clone()), "two cases are called {}", case.name);
        assert!(!case.steps.is_empty(), "{} does nothing", case.name);
    }
    cases.retain(|case| only.is_none_or(|only| case.name.contains(only)));
    cases
}

fn parse(file: &str, text: &str) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    let mut clause = String::new();
    for (number, line) in text.lines().enumerate() {
        let at = format!("{file}.txt:{}", number + 1);
        let indented = line.starts_with(' ');
        let line = line.trim();
        if line.is_empty() || line.starts_with("# ") || line == "#" {
            continue;
        }
        let wrong = |why: &str| -> ! { panic!("{at}: {why}: {line}") };
        if let Some(value) = line.strip_prefix("clause ") {
            clause = value.to_owned();
        } else if let Some(sentence) = line.strip_prefix("case ") {
            let name = format!("{file}/{sentence}");
            cases.push(Case { name, clause: clause.clone(), once: false, bare: false, steps: Vec::new() });
        } else {
            let Some(case) = cases.last_mut() else { wrong("no case") };
            match (indented, line) {
                (false, "once") => case.once = true,
                (false, "bare") => case.bare = true,
                (false, _) => {
                    let action = action(line).unwrap_or_else(|why| wrong(&why));
                    case.steps.push(Step { at, action, expectations: Vec::new() });
                }
                (true, _) => {
                    let Some(step) = case.steps.last_mut() else { wrong("no step") };
                    step.expectations.push(expectation(line).unwrap_or_else(|why| wrong(&why)));
                }
            }
        }
    }
    cases
}

fn action(line: &str) -> Result<Action, String> {
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    let split_name = |text: &str| {
        text.split_once(' ')
            .map_or((text.to_owned(), String::new()), |(n, r)| (n.to_owned(), r.trim().to_owned()))
    };
    let make = |what| {
        let (name, rest) = split_name(rest);
        Ok(Action::Make { what, name, rest })
    };
    match word {
        "application" => make(CommonResource::Application),
        "container" => make(CommonResource::Container),
        "scl" => make(CommonResource::Scl),
        "right" => make(CommonResource::Right),
        "peer" => Ok(Action::Peer { name: rest.to_owned() }),
        "sleep" => Ok(Action::Sleep(duration(rest)?)),
        "let" => {
            let (name, value) = rest.split_once(" = ").ok_or("no value")?;
            Ok(Action::Let { name: name.trim_start_matches('$').to_owned(), value: value.to_owned() })
        }
        "start" => {
            let (name, rest) = rest.split_once(": ").ok_or("no name")?;
            Ok(Action::Start { name: name.to_owned(), request: request(rest)? })
        }
        "finish" => {
            let (name, response) = rest.split_once(" -> ").ok_or("no answer")?;
            Ok(Action::Finish { name: name.to_owned(), statuses: statuses(response)? })
        }
        _ if word.chars().all(|c| c.is_ascii_uppercase()) => {
            let (request_text, response) = line.rsplit_once(" -> ").ok_or("no answer")?;
            let (codes, within) = match response.split_once(" within ") {
                Some((codes, within)) => (codes, Some(duration(within)?)),
                None => (response, None),
            };
            Ok(Action::Request { request: request(request_text)?, statuses: statuses(codes)?, within })
        }
        peer => peer_action(peer, rest),
    }
}

fn peer_action(peer: &str, rest: &str) -> Result<Action, String> {
    let peer = peer.to_owned();
    if let Some(within) = rest.strip_prefix("gets nothing within ") {
        return Ok(Action::GetsNothing { peer, within: duration(within)? });
    }
    if let Some(what) = rest.strip_prefix("gets ") {
        let (what, within) = match what.split_once(" within ") {
            Some((what, within)) => (what, duration(within)?),
            None => (what, SOON),
        };
        let (method, path) = what.split_once(' ').ok_or("no path")?;
        return Ok(Action::Gets { peer, method: method.to_owned(), path: path.to_owned(), within });
    }
    if let Some(what) = rest.strip_prefix("answers ") {
        let (what, answer) = what.split_once(" -> ").ok_or("no answer")?;
        let (method, path) = what.split_once(' ').ok_or("no path")?;
        let (status, rest) = answer.split_once(' ').unwrap_or((answer, ""));
        let (headers, rest) = headers(rest)?;
        let answer = Answer { status: code(status)?, headers, body: body(rest)? };
        return Ok(Action::Answers { peer, method: method.to_owned(), path: path.to_owned(), answer });
    }
    Err("not a valid step or peer action".to_owned())
}

fn request(text: &str) -> Result<Request, String> {
    let (method, rest) = text.split_once(' ').ok_or("no path")?;
    let (path, rest) = rest.split_once(' ').unwrap_or((rest, ""));
    let (mut all, mut rest) = headers(rest)?;
    let mut from = None;
    if let Some(after) = rest.strip_prefix("as ") {
        let (who, after) = after.split_once(' ').unwrap_or((after, ""));
        from = Some(who.to_owned());
        let (more, after) = headers(after)?;
        all.extend(more);
        rest = after;
    }
    Ok(Request { method: method.to_owned(), path: path.to_owned(), from, headers: all, body: body(rest)? })
}

type Headers = Vec<(String, String)>;

/// `[Name: value] [Name: value] rest`.
fn headers(text: &str) -> Result<(Headers, &str), String> {
    let mut headers = Vec::new();
    let mut rest = text.trim();
    while let Some(after) = rest.strip_prefix('[') {
        let (header, after) = after.split_once(']').ok_or("unterminated header")?;
        let (name, value) = header.split_once(':').ok_or("a header without a colon")?;
        headers.push((name.to_owned(), value.trim().to_owned()));
        rest = after.trim();
    }
    Ok((headers, rest))
}

fn body(text: &str) -> Result<Body, String> {
    if text.is_empty() {
        return Ok(Body::None);
    }
    let Some(raw) = text.strip_prefix("raw ") else { return Ok(Body::Abstract(text.to_owned())) };
    let (media_type, text) = raw.split_once(" '").ok_or("a raw body must be quoted")?;
    let text = text.strip_suffix('\'').ok_or("a raw body ends with a quote")?;
    let media_type = (media_type != "-").then(|| media_type.to_owned());
    Ok(Body::Raw { media_type, text: text.to_owned() })
}

fn expectation(line: &str) -> Result<Expectation, String> {
    if let Some((name, path)) = line.split_once(" := ") {
        return Ok(Expectation::Keep(name.trim_start_matches('$').to_owned(), path.to_owned()));
    }
    if let Some(word) = line.strip_prefix("names ") {
        return Ok(Expectation::Names(word.to_owned()));
    }
    let binary = |sign: &str| line.split_once(sign).map(|(a, b)| (a.trim().to_owned(), b.trim().to_owned()));
    if let Some((path, value)) = binary(" !~ ") {
        return Ok(Expectation::HasNot(path, value));
    }
    if let Some((path, value)) = binary(" ~ ") {
        return Ok(Expectation::Has(path, value));
    }
    if let Some((path, values)) =
        line.split_once(" =").filter(|(_, values)| values.is_empty() || values.starts_with(' '))
    {
        let values = values.trim();
        return Ok(match path {
            "body" => Expectation::Body(values.to_owned()),
            "/" => Expectation::Root(values.to_owned()),
            _ => Expectation::Is(path.to_owned(), values.split(", ").map(str::to_owned).collect()),
        });
    }
    if let Some((path, count)) = binary(" # ") {
        return Ok(Expectation::Count(path, count.parse().map_err(|_| "not a number")?));
    }
    if let Some(path) = line.strip_suffix(" ?") {
        return Ok(Expectation::Present(path.to_owned()));
    }
    if let Some(path) = line.strip_suffix(" !") {
        return Ok(match path.strip_suffix(':') {
            Some(header) => Expectation::Header(header.to_owned(), None),
            None => Expectation::Absent(path.to_owned()),
        });
    }
    match line.split_once(": ") {
        Some((name, value)) => Ok(Expectation::Header(name.to_owned(), Some(value.to_owned()))),
        None => Err("not an expectation".to_owned()),
    }
}

fn statuses(text: &str) -> Result<Vec<u16>, String> {
    text.trim().split('|').map(code).collect()
}

fn code(text: &str) -> Result<u16, String> {
    text.trim().parse().map_err(|_| format!("{text} is not a valid status"))
}

fn duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    let number = |digits: &str| digits.parse::<u64>().map_err(|_| format!("{text} is not a valid duration"));
    match text.strip_suffix("ms") {
        Some(digits) => Ok(Duration::from_millis(number(digits)?)),
        None => Ok(Duration::from_secs(number(text.strip_suffix('s').ok_or("no unit")?)?)),
    }
}

#[test]
fn at_least_250_cases_parse_and_every_known_failure_exists() {
    let cases = all(None);
    assert!(cases.len() >= 250, "{} cases", cases.len());
    let expected_failures = super::ledger::not_yet();
    for name in expected_failures.keys() {
        assert!(cases.iter().any(|case| case.name == *name), "not_yet.txt lists the unknown case {name}");
    }
}
