//! Readings over HTTP: format negotiation, and the response to a query.

pub(super) use banyan_codec::readings::Format;

use crate::{
    Response, ResponseBody,
    accept::Accept,
    handler::{Lines, ListingError, NextLines, SelectedLines},
    response::{ResponseContext, absolute, set},
};
use banyan_codec::internal::Footprint;
use banyan_codec::readings::{FleetRows, FleetWriter, Totalizer, Writer};
use banyan_model::{Path, Refusal, StatusCode, readings::READINGS};
use banyan_net::percent;
use banyan_program::internal::{is_large, on_query_threads};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http::{HeaderMap, HeaderValue, header, request::Parts};
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;

/// Time for the connection to send the final error line before the response is aborted, which discards any buffered
/// data.
const CAUSE_SENT_WITHIN: Duration = Duration::from_millis(200);

/// Names of the formats in the query, and their media types in Accept.
const FORMATS: [(&str, &str, Format); 5] = [
    ("json", "application/json", Format::Json),
    ("csv", "text/csv", Format::Csv),
    ("jsonl", "application/x-ndjson", Format::JsonLines),
    ("senml", "application/senml+json", Format::SenMl),
    ("excel", "application/vnd.ms-excel", Format::Excel { has_decimal_comma: false }),
];

/// Languages that use a decimal comma (21,5), for which Excel expects semicolons between cells.
const COMMA_LANGUAGES: &str = "af az be bg bs ca cs da de el es et eu fi fo fr gl hr hu hy id is it ka kk lt lv mk nb nl nn no pl pt \
     ro ru sk sl sq sr sv tr uk uz vi";
/// Countries with one of these languages that use a decimal point (21.5).
const POINT_COUNTRIES: &str = "CH LI MX US PR GT HN NI SV PA DO PE";

/// Returns the format that the client requests with the `format` parameter, or else with Accept.
pub(super) fn format(name: Option<&str>, accept: &Accept, headers: &HeaderMap) -> Result<Format, Refusal> {
    let format = match name {
        Some(name) => FORMATS.iter().find(|(known, ..)| *known == name).ok_or_else(|| {
            let names: Vec<&str> = FORMATS.iter().map(|(name, ..)| *name).collect();
            Refusal::attribute("format", format_args!("unknown format; expected one of {}", names.join(", ")))
        })?,
        None => {
            let media_types = FORMATS.map(|(_, media_type, _)| media_type);
            let best = accept.choose_type(&media_types).ok_or_else(|| {
                let info = format!("Accept: must allow one of {}", media_types.join(", "));
                Refusal::new(StatusCode::NotAcceptable, info)
            })?;
            &FORMATS[best]
        }
    };
    Ok(match format.2 {
        Format::Excel { .. } => Format::Excel { has_decimal_comma: has_decimal_comma(headers) },
        format => format,
    })
}

/// Returns true if the client's first language uses a decimal comma.
fn has_decimal_comma(headers: &HeaderMap) -> bool {
    let languages =
        headers.get(header::ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let first = languages.split([',', ';']).next().unwrap_or_default().trim();
    let (language, country) = first.split_once('-').unwrap_or((first, ""));
    let contains = |list: &str, code: &str| list.split(' ').any(|known| known.eq_ignore_ascii_case(code));
    contains(COMMA_LANGUAGES, language) && !contains(POINT_COUNTRIES, country)
}

/// Writes the lines of a response.
pub(super) struct Document {
    writer: Writer,
    /// Aggregates the readings before they are written, if the client has requested additional columns.
    totalizer: Option<Totalizer>,
}

impl Document {
    pub(super) fn new(writer: Writer, totalizer: Option<Totalizer>) -> Document {
        Document { writer, totalizer }
    }
}

/// Writes a document whose rows arrive in parts.
pub(super) trait ChunkWriter: Send + 'static {
    type Part;

    fn write(&mut self, part: Self::Part) -> Vec<u8>;
    fn end(self) -> Vec<u8>;
}

impl ChunkWriter for FleetWriter {
    type Part = Vec<FleetRows>;

    fn write(&mut self, part: Vec<FleetRows>) -> Vec<u8> {
        FleetWriter::write(self, &part)
    }

    fn end(self) -> Vec<u8> {
        FleetWriter::end(self)
    }
}

impl ChunkWriter for Document {
    type Part = Lines;

    fn write(&mut self, lines: Lines) -> Vec<u8> {
        match (lines, &mut self.totalizer) {
            (Lines::Readings(readings), None) => self.writer.readings(&readings),
            (Lines::Readings(readings), Some(totalizer)) => self
                .writer
                .totals(&readings.into_iter().flat_map(|reading| totalizer.add(reading)).collect::<Vec<_>>()),
            (Lines::Summaries(summaries), _) => self.writer.summaries(&summaries),
        }
    }

    fn end(mut self) -> Vec<u8> {
        let mut end =
            self.totalizer.map(|mut totalizer| self.writer.totals(&totalizer.end())).unwrap_or_default();
        end.extend(self.writer.end());
        end
    }
}

impl Footprint for Lines {
    fn footprint(&self) -> usize {
        match self {
            Lines::Readings(readings) => readings.footprint(),
            Lines::Summaries(summaries) => summaries.footprint(),
        }
    }
}

/// Returns the memory of the lines that [`response`] makes wait for the query threads; `None` if it writes them immediately.
pub(super) fn waiting_bytes(lines: &SelectedLines) -> Option<usize> {
    Some(lines.first.footprint()).filter(|bytes| is_large(*bytes))
}

/// Writes the readings that a client has selected.
pub(super) async fn response(
    lines: SelectedLines,
    mut document: Document,
    container: &Path,
    head: &Parts,
    context: &ResponseContext,
) -> Result<Response, Refusal> {
    let is_large = waiting_bytes(&lines).is_some();
    let SelectedLines { first, rest, next } = lines;
    let format = document.writer.format();
    let mut beginning = document.writer.begin();
    for part in first {
        let write = async move { (document.write(part), document) };
        let written = if is_large { on_query_threads(write).await } else { Ok(write.await) };
        let chunk;
        (chunk, document) = written.map_err(|why| Refusal::new(StatusCode::InternalServerError, why))?;
        beginning.extend(chunk);
    }
    let body = match rest {
        None => {
            beginning.extend(document.end());
            Bytes::from(beginning).into()
        }
        Some(lines) => ResponseBody::stream(beginning.into(), chunks(lines, document, format)),
    };
    let mut response = with_headers(body, format, format.media_type(), container);
    if let Some(next) = next {
        let address =
            format!("{}?{}", head.uri.path(), next_query(head.uri.query().unwrap_or_default(), next));
        set(response.headers_mut(), header::LINK, format!("<{}>; rel=\"next\"", absolute(&address, context)));
    }
    Ok(response)
}

/// Returns the response with the readings of a resource.
pub(super) fn with_headers(
    body: ResponseBody,
    format: Format,
    media_type: &'static str,
    resource: &Path,
) -> Response {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
    headers.insert(header::VARY, HeaderValue::from_static("accept"));
    // Names and texts are untrusted, so a browser must not sniff them as a document.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if let Format::Excel { .. } = format {
        headers.insert(header::VARY, HeaderValue::from_static("accept, accept-language"));
        let name = percent::encode(resource.name().unwrap_or(READINGS));
        set(headers, header::CONTENT_DISPOSITION, format!("attachment; filename*=UTF-8''{name}.csv"));
    }
    response
}

/// The part of a document that is not written yet.
enum Rest<S, W> {
    Parts(S, Box<W>),
    Failed(ListingError),
}

/// Writes the rest of a document as its parts arrive. After an error the last line is `{"error":"..."}` in every
/// format, and the response is aborted, so that no client mistakes it for complete.
pub(super) fn chunks<
    W: ChunkWriter,
    S: Stream<Item = Result<W::Part, ListingError>> + Send + Unpin + 'static,
>(
    parts: S,
    writer: W,
    format: Format,
) -> impl Stream<Item = Result<Bytes, ListingError>> {
    stream::unfold(Some(Rest::Parts(parts, Box::new(writer))), move |rest| async move {
        let (mut parts, mut writer) = match rest? {
            Rest::Parts(parts, writer) => (parts, writer),
            Rest::Failed(error) => {
                sleep(CAUSE_SENT_WITHIN).await;
                return Some((Err(error), None));
            }
        };
        // A part is fetched and written in one step, so that decoded rows never wait for a thread.
        let step = on_query_threads(async move {
            Ok(match parts.next().await.transpose()? {
                Some(part) => (writer.write(part), Some(Rest::Parts(parts, writer))),
                None => (writer.end(), None),
            })
        });
        let (chunk, rest) = step.await.map_err(ListingError).flatten().unwrap_or_else(|error| {
            let line_end = if matches!(format, Format::Json | Format::SenMl) { "\n" } else { "" };
            let line = format!("{line_end}{}\n", json!({ "error": error.0 }));
            (line.into_bytes(), Some(Rest::Failed(error)))
        });
        Some((Ok(chunk.into()), rest))
    })
}

/// Returns the query for the next page. The other parameters stay as the client wrote them.
fn next_query(query: &str, next: NextLines) -> String {
    const CHANGED: [&str; 4] = ["since", "until", "newest", "skip"];
    let name = |pair: &&str| pair.split('=').next().unwrap_or_default().to_owned();
    let kept = query.split('&').filter(|pair| !pair.is_empty() && !CHANGED.contains(&name(pair).as_str()));
    let NextLines { since, until, newest, skip } = next;
    let changed = [
        ("since", since.map(|time| time.to_string())),
        ("until", until.map(|time| time.to_string())),
        ("newest", newest.map(|number| number.to_string())),
        ("skip", (skip > 0).then(|| skip.to_string())),
    ];
    let changed = changed.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?)));
    kept.map(str::to_owned).chain(changed).collect::<Vec<_>>().join("&")
}
