//! Terminal output of the demo: steps, requests, responses and notifications, in color if supported.

use super::{
    listener::Notification,
    step::{ReceivedResponse, Request},
};
use banyan_program::output::LenientWriter;
use http::{HeaderMap, StatusCode, header};
use std::io::{self, IsTerminal, Write};
use tokio::task::spawn_blocking;

/// Width at which prose is wrapped.
const COLUMNS: usize = 100;
/// Headers that are shown because they belong to the ETSI M2M HTTP binding; the others are plain HTTP.
const SHOWN: [header::HeaderName; 5] =
    [header::LOCATION, header::CONTENT_TYPE, header::ETAG, header::ALLOW, header::RETRY_AFTER];

#[derive(Clone, Copy)]
enum Style {
    Step,
    Request,
    Right,
    Wrong,
    Notification,
    Faint,
}

impl Style {
    /// Select Graphic Rendition parameters of a terminal.
    fn code(self) -> &'static str {
        match self {
            Style::Step => "1",
            Style::Request => "36",
            Style::Right => "32",
            Style::Wrong => "1;31",
            Style::Notification => "35",
            Style::Faint => "2",
        }
    }
}

/// Prints the scenario.
pub(super) struct Printer {
    out: Box<dyn Write + Send>,
    colour: bool,
    steps: usize,
    /// True while a user at a terminal is stepping through the demo.
    is_stepped: bool,
}

impl Printer {
    /// Prints to standard output, in color on a terminal unless `NO_COLOR` is set to a non-empty value.
    pub(super) fn stdout() -> Printer {
        let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let out = io::stdout();
        let is_terminal = out.is_terminal();
        let is_stepped = is_terminal && io::stdin().is_terminal();
        // If standard output is closed, the scenario still runs to its end, where it deletes its resources.
        let printer = Printer::new(Box::new(LenientWriter(out)), is_terminal && !plain);
        Printer { is_stepped, ..printer }
    }

    pub(super) fn new(out: Box<dyn Write + Send>, colour: bool) -> Printer {
        Printer { out, colour, steps: 0, is_stepped: false }
    }

    /// Waits for Enter at a terminal. Does nothing without a terminal, or once the user has chosen to run to the end.
    pub(super) async fn await_reader(&mut self) -> io::Result<()> {
        if !self.is_stepped {
            return Ok(());
        }
        self.line(Style::Faint, 3, "[Enter: continue; a and Enter: run to the end]")?;
        self.out.flush()?;
        let read = spawn_blocking(|| {
            let mut line = String::new();
            io::stdin().read_line(&mut line).map(|_| line)
        });
        // Enter alone gives a line feed. An empty line without one means end of input.
        self.is_stepped = read.await.map_err(io::Error::other)?? == "\n";
        Ok(())
    }

    /// Prints the title of a step and its explanation.
    pub(super) fn step(&mut self, title: &str, why: &str) -> io::Result<()> {
        self.steps += 1;
        writeln!(self.out)?;
        self.line(Style::Step, 0, &format!("{}. {title}", self.steps))?;
        for line in wrap(why, COLUMNS - 3) {
            writeln!(self.out, "   {line}")?;
        }
        self.out.flush()
    }

    /// Prints a separate sentence.
    pub(super) fn note(&mut self, text: &str) -> io::Result<()> {
        writeln!(self.out)?;
        self.line(Style::Step, 0, text)?;
        self.out.flush()
    }

    pub(super) fn request(&mut self, request: &Request) -> io::Result<()> {
        self.line(Style::Request, 3, &format!("> {} {}", request.method, request.path))?;
        self.line(Style::Request, 3, &format!("> From: {}", request.from))?;
        if let Some(media_type) = request.content_type {
            self.line(Style::Request, 3, &format!("> Content-Type: {media_type}"))?;
        }
        self.body(&request.body)
    }

    pub(super) fn answer(&mut self, response: &ReceivedResponse, right: bool) -> io::Result<()> {
        let style = if right { Style::Right } else { Style::Wrong };
        let reason = StatusCode::from_u16(response.status).ok().and_then(|status| status.canonical_reason());
        self.line(style, 3, format!("< {} {}", response.status, reason.unwrap_or_default()).trim_end())?;
        for name in &SHOWN {
            if let Some(value) = text(&response.headers, name) {
                self.line(style, 3, &format!("< {}: {value}", title(name.as_str())))?;
            }
        }
        self.body(&response.text())
    }

    pub(super) fn notification(&mut self, notification: &Notification) -> io::Result<()> {
        let Notification { status_code, subscription, document, .. } = notification;
        self.line(Style::Notification, 3, &format!("< notify {status_code}"))?;
        self.line(Style::Notification, 3, &format!("< subscriptionReference: {subscription}"))?;
        self.body(document)
    }

    fn body(&mut self, body: &str) -> io::Result<()> {
        for line in indent(body).lines() {
            self.line(Style::Faint, 5, line)?;
        }
        self.out.flush()
    }

    /// Control characters are replaced, so that text from a peer cannot control the terminal.
    fn line(&mut self, style: Style, margin: usize, text: &str) -> io::Result<()> {
        let text: String = text.chars().map(|c| if c.is_control() { '\u{FFFD}' } else { c }).collect();
        if self.colour {
            writeln!(self.out, "{:margin$}\x1b[{}m{text}\x1b[0m", "", style.code())
        } else {
            writeln!(self.out, "{:margin$}{text}", "")
        }
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &header::HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// Returns a header name in its customary case: `Content-Type`.
fn title(name: &str) -> String {
    let words = name.split('-').map(|word| word[..1].to_uppercase() + &word[1..]);
    words.collect::<Vec<_>>().join("-")
}

/// Wraps text at whitespace.
fn wrap(text: &str, columns: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= columns => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Puts each element of an XML document on its own line, for display only; elements that contain only text stay in one
/// piece. Text that is not XML is returned as it is.
pub(super) fn indent(document: &str) -> String {
    if !document.trim_start().starts_with('<') {
        return document.to_owned();
    }
    let mut lines: Vec<String> = Vec::new();
    let mut depth = 0_usize;
    let mut rest = document.trim();
    let mut opened = false;
    while let Some(end) = rest.find('>') {
        let (piece, after) = rest.split_at(end + 1);
        let (text, tag) = piece.split_at(piece.find('<').unwrap_or(0));
        rest = after;
        let closing = tag.starts_with("</");
        let alone = tag.ends_with("/>") || tag.starts_with("<?") || tag.starts_with("<!");
        if closing {
            depth = depth.saturating_sub(1);
        }
        match lines.last_mut() {
            // The end tag of an element without children stays on the line of its start tag.
            Some(line) if closing && opened => {
                line.push_str(text);
                line.push_str(tag);
            }
            _ => {
                if !text.trim().is_empty() {
                    lines.push(format!("{:1$}{2}", "", depth * 2, text.trim()));
                }
                lines.push(format!("{:1$}{tag}", "", depth * 2));
            }
        }
        opened = !closing && !alone;
        if opened {
            depth += 1;
        }
    }
    if !rest.trim().is_empty() {
        lines.push(rest.trim().to_owned());
    }
    lines.join("\n")
}
