//! A long response, read in chunks.

use crate::{DataError, edge::Edge};
use banyan_http::AnswerBody;
use bytes::{Bytes, BytesMut};
use indicatif::{ProgressBar, ProgressStyle};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{
    io::{self, IsTerminal},
    time::Duration,
};

/// Number of bytes to buffer before parsing rows. The rows of one chunk share their column widths.
const PART: usize = 64 << 10;
/// Maximum size of a row, in case the server is not an edge. JSON needs up to six bytes for each byte of a value.
const ROW_BYTES_MAX: usize = 1 << 30;
/// Interval at which the progress display is redrawn.
const TICK: Duration = Duration::from_millis(200);

/// A response body. While standard output is redirected, the terminal shows how much has been received.
pub(crate) struct Answer<'a> {
    edge: &'a Edge,
    body: AnswerBody,
    /// Bytes after the last complete line.
    rest: BytesMut,
    /// The last chunk received.
    last: Bytes,
    progress: ProgressBar,
}

impl Answer<'_> {
    pub(crate) fn new(edge: &Edge, body: AnswerBody) -> Answer<'_> {
        let progress = if io::stdout().is_terminal() {
            ProgressBar::hidden()
        } else {
            // The bar is also hidden if standard error is not a terminal.
            ProgressBar::no_length()
        };
        let template = "{spinner} {bytes}, {bytes_per_sec}, {elapsed}";
        progress.set_style(ProgressStyle::with_template(template).expect("the template is a valid constant"));
        if !progress.is_hidden() {
            progress.enable_steady_tick(TICK);
        }
        let mut response = Answer::without_progress(edge, body);
        response.progress = progress;
        response
    }

    pub(crate) fn without_progress(edge: &Edge, body: AnswerBody) -> Answer<'_> {
        Answer { edge, body, rest: BytesMut::new(), last: Bytes::new(), progress: ProgressBar::hidden() }
    }

    /// Returns the next chunk; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, DataError> {
        let part = self.body.next().await.map_err(|source| match cause(&self.last) {
            Some(why) => DataError::Busy { edge: self.edge.origin.clone(), why },
            None => self.edge.silent(source),
        })?;
        self.last = part.clone().unwrap_or_default();
        self.progress.inc(part.as_ref().map_or(0, |part| part.len() as u64));
        Ok(part)
    }

    /// Returns the next rows of a JSON Lines response; `None` at the end.
    pub(crate) async fn rows<R: DeserializeOwned>(&mut self) -> Result<Option<Vec<R>>, DataError> {
        // Length of the complete lines in `rest`.
        let mut complete = 0;
        // Before an edge aborts a response, it sends the cause as a last line. That line is not a row, so keep reading
        // until the stream fails.
        while complete < PART || cause(&self.last).is_some() {
            let Some(part) = self.next().await? else {
                complete = self.rest.len();
                break;
            };
            if let Some(end) = part.iter().rposition(|byte| *byte == b'\n') {
                complete = self.rest.len() + end + 1;
            }
            self.rest.extend_from_slice(&part);
            if self.rest.len() - complete > ROW_BYTES_MAX {
                return Err(self.edge.unexpected("unterminated line"));
            }
        }
        let lines = self.rest.split_to(complete);
        let lines = lines[..].split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
        let rows = lines.map(serde_json::from_slice).collect::<Result<Vec<R>, _>>();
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
