//! Runs a transcript. Each line is a step, and the steps alternate between the edges:
//!
//! ```text
//! [soon] WHO METHOD[;ty] /PATH [Header:value ...] [BODY] => CODE [header:pattern ...] [JSON | text, !text, ...]
//! notified /PATH => JSON
//! quiet /PATH
//! ```
//!
//! `WHO` is a release 3 origin, `old:` and an origin that sends no release and no request id, `etsi:` and a `From`
//! value, or `-` for no header at all. For the last two, `CODE` is the HTTP status. `soon` retries a step until it
//! passes. `notified` consumes the next request to `$URL/PATH`, and `quiet` asserts that there is no further one.
//!
//! The response must contain the JSON: `null` matches a missing member, `*` in a string matches any characters, and
//! `"?NAME"` captures a string as `$NAME`. Without JSON, the response must contain each listed text, and none that is
//! prefixed with `!`.

use std::collections::HashMap;
use std::fmt::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use banyan_model::onem2m::filter::fits;
use cluster_tests::onem2m::Application;
use cluster_tests::subscriber::Subscriber;
use serde_json::Value as Json;
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait before concluding that no notification will arrive.
const QUIET: Duration = Duration::from_millis(500);

struct Player {
    receiver: Subscriber,
    /// Number of consumed notifications, by path.
    taken: HashMap<String, usize>,
    variables: Vec<(String, String)>,
}

/// Stops at the first step that fails, because the later ones depend on it and would wait for their timeouts.
pub(crate) async fn play(file: &Path, edges: &[String]) -> Result<(), String> {
    let receiver = Subscriber::start().await;
    let variables = vec![("$URL".to_owned(), receiver.contact(""))];
    let mut player = Player { receiver, taken: HashMap::new(), variables };
    let text = std::fs::read_to_string(file).expect("a transcript");
    for (at, line) in text.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    {
        let line = player
            .variables
            .iter()
            .rev()
            .fold(line.to_owned(), |line, (name, value)| line.replace(name, value));
        let (step, deadline) = line
            .strip_prefix("soon ")
            .map_or((&*line, Instant::now()), |step| (step, Instant::now() + TIMEOUT));
        while let Err(fault) = player.step(step, &edges[at % edges.len()]).await {
            if Instant::now() >= deadline {
                return Err(format!(
                    "{}:{}: {step}\n    but: {fault}",
                    file.file_name().expect("a name").display(),
                    at + 1
                ));
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

impl Player {
    async fn step(&mut self, step: &str, edge: &str) -> Result<(), String> {
        let (action, expected) = step.split_once(" => ").unwrap_or((step, ""));
        let (who, request) = action.split_once(' ').ok_or("no step")?;
        if who == "notified" || who == "quiet" {
            let taken = self.taken.entry(request.to_owned()).or_default();
            let within = if who == "quiet" { QUIET } else { TIMEOUT };
            return match (self.receiver.wait(request, within, |all| all.len() > *taken).await, who) {
                (Ok(all), "notified") => {
                    *taken += 1;
                    let body = &all[*taken - 1].body;
                    self.compare(expected, body)
                }
                (Ok(all), _) => Err(all[*taken].body.clone()),
                (Err(_), "quiet") => Ok(()),
                (Err(_), _) => Err("nothing came".to_owned()),
            };
        }
        let (head, body) = request.split_at(request.find(['{', '<']).unwrap_or(request.len()));
        let mut words = head.split_whitespace();
        let (method, path) = words.next().zip(words.next()).ok_or("no request")?;
        let (method, number) = method
            .split_once(';')
            .map_or((method, String::new()), |(method, ty)| (method, format!(";ty={ty}")));
        let mut headers = words.fold(String::new(), |lines, header| lines + header + "\r\n");
        if !headers.contains("Content-Type") && (!body.is_empty() || !number.is_empty()) {
            let format = if body.starts_with('<') { "xml" } else { "json" };
            write!(headers, "Content-Type: application/{format}{number}\r\n")
                .expect("writing to a String cannot fail");
        }
        let (mut client, is_http) = match who.split_once(':') {
            Some(("old", origin)) => {
                (Application::with_headers(edge, format!("X-M2M-Origin: {origin}\r\n")), false)
            }
            Some(("etsi", from)) => (Application::with_headers(edge, format!("From: {from}\r\n")), true),
            _ if who == "-" => (Application::with_headers(edge, String::new()), true),
            _ => (Application::new(edge, who), false),
        };
        let response =
            client.send(method, &path[1..], &headers, body).await.map_err(|error| error.to_string())?;
        let (code, mut expected) = expected.split_once(' ').unwrap_or((expected, ""));
        let actual = if is_http { response.status } else { response.code };
        if actual.to_string() != code {
            return Err(format!("{actual} {}", response.text));
        }
        while expected.starts_with("x-m2m-") || expected.starts_with("content-") {
            let (header, rest) = expected.split_once(' ').unwrap_or((expected, ""));
            let (name, pattern) = header.split_once(':').ok_or("no header")?;
            let value =
                response.headers.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value);
            if !fits(pattern, value) {
                return Err(format!("{name}: {value}"));
            }
            expected = rest;
        }
        self.compare(expected, &response.text)
    }

    fn compare(&mut self, expected: &str, actual: &str) -> Result<(), String> {
        let is_there = if expected.starts_with('{') {
            let expected =
                serde_json::from_str(expected).map_err(|error| format!("the transcript: {error}"))?;
            self.contains(&serde_json::from_str(actual).unwrap_or_default(), &expected)
        } else {
            expected.split(", ").all(|text| {
                text.strip_prefix('!').map_or(actual.contains(text), |text| !actual.contains(text))
            })
        };
        if is_there { Ok(()) } else { Err(actual.to_owned()) }
    }

    fn contains(&mut self, actual: &Json, expected: &Json) -> bool {
        match (actual, expected) {
            (Json::Object(_), Json::Object(members)) => {
                members.iter().all(|(name, member)| self.contains(&actual[name], member))
            }
            (Json::Array(actual), Json::Array(items)) => {
                actual.len() == items.len()
                    && actual.iter().zip(items).all(|(actual, item)| self.contains(actual, item))
            }
            (Json::String(actual), Json::String(pattern)) => match pattern.strip_prefix('?') {
                Some(name) => {
                    self.variables.push((format!("${name}"), actual.clone()));
                    true
                }
                None => fits(pattern, actual),
            },
            _ => actual == expected,
        }
    }
}
