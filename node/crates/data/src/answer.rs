//! A long answer, read part by part.

use crate::{DataError, edge::Edge, print::Row};
use banyan_http::AnswerBody;
use bytes::{Bytes, BytesMut};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;
use std::{
    io::{self, IsTerminal},
    time::Duration,
};

/// Octets that are read before rows are made of them: rows of one part have columns of the same width.
const PART: usize = 64 << 10;
/// Interval at which the display of the progress moves.
const TICK: Duration = Duration::from_millis(200);

/// The answer. While standard output goes elsewhere, a terminal shows how much has arrived.
pub(crate) struct Answer<'a> {
    edge: &'a Edge,
    body: AnswerBody,
    /// Octets behind the last complete line.
    rest: BytesMut,
    /// The last part that has arrived.
    last: Bytes,
    progress: ProgressBar,
}

impl Answer<'_> {
    pub(crate) fn new(edge: &Edge, body: AnswerBody) -> Answer<'_> {
        let progress = if io::stdout().is_terminal() {
            ProgressBar::hidden()
        } else {
            // It is hidden, too, if standard error is no terminal.
            ProgressBar::no_length()
        };
        let template = "{spinner} {bytes}, {bytes_per_sec}, {elapsed}";
        progress.set_style(ProgressStyle::with_template(template).expect("a template that is written here"));
        if !progress.is_hidden() {
            progress.enable_steady_tick(TICK);
        }
        let mut answer = Answer::without_progress(edge, body);
        answer.progress = progress;
        answer
    }

    pub(crate) fn without_progress(edge: &Edge, body: AnswerBody) -> Answer<'_> {
        Answer { edge, body, rest: BytesMut::new(), last: Bytes::new(), progress: ProgressBar::hidden() }
    }

    /// Returns the next octets; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, DataError> {
        let part = self.body.next().await.map_err(|source| match cause(&self.last) {
            Some(why) => DataError::Busy { edge: self.edge.origin.clone(), why },
            None => self.edge.silent(source),
        })?;
        self.last = part.clone().unwrap_or_default();
        self.progress.inc(part.as_ref().map_or(0, |part| part.len() as u64));
        Ok(part)
    }

    /// Returns the next rows of an answer that has one in each line; `None` at the end.
    pub(crate) async fn rows(&mut self) -> Result<Option<Vec<Row>>, DataError> {
        let mut is_whole = false;
        // A line with the cause of an error is no row; the error follows it.
        while !is_whole && (self.rest.len() < PART || cause(&self.last).is_some()) {
            match self.next().await? {
                Some(part) => self.rest.extend_from_slice(&part),
                None => is_whole = true,
            }
        }
        let complete = match self.rest.iter().rposition(|octet| *octet == b'\n') {
            _ if is_whole => self.rest.len(),
            Some(end) => end + 1,
            None => return Err(self.edge.unexpected("a line without an end")),
        };
        let lines = self.rest.split_to(complete);
        let lines = lines[..].split(|octet| *octet == b'\n').filter(|line| !line.trim_ascii().is_empty());
        let rows = lines.map(serde_json::from_slice).collect::<Result<Vec<Row>, _>>();
        let rows = rows.map_err(|error| self.edge.unexpected(error))?;
        Ok((!rows.is_empty()).then_some(rows))
    }
}

/// Returns the cause that an edge gives in the last line before it aborts a response with readings.
fn cause(part: &[u8]) -> Option<String> {
    let line = part.trim_ascii_end().rsplit(|byte| *byte == b'\n').next()?;
    let line: Value = serde_json::from_slice(line).ok()?;
    Some(line.get("error")?.as_str()?.to_owned())
}

impl Drop for Answer<'_> {
    fn drop(&mut self) {
        self.progress.finish_and_clear();
    }
}
