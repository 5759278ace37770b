//! Readings from an edge's live stream. A broken stream resumes after the last event, on whichever edge responds.

use crate::{
    DataError,
    address::Address,
    edge::{Edge, NOTHING},
    events::{Event, EventReader},
    print::Row,
};
use banyan_http::AnswerBody;
use banyan_program::{backoff::Backoff, exit_reason, output::note};
use http::Method;
use std::{collections::VecDeque, time::Duration};
use tokio::time::{sleep, timeout};

const EVENTS: &str = "text/event-stream";
/// HTTP status from an edge that does not support live streams.
const NOT_ACCEPTABLE: u16 = 406;
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// An edge sends a keepalive comment after 15 s without readings. After three missed keepalives, the connection counts
/// as broken.
const SILENCE_MAX: Duration = Duration::from_secs(45);

/// The readings of a container as they arrive.
pub(super) struct LiveReadings<'a> {
    edge: &'a Edge,
    container: &'a Address,
    /// `None` until the next stream is open.
    body: Option<AnswerBody>,
    reader: EventReader,
    events: VecDeque<Event>,
    /// The ID of the last event.
    last: Option<String>,
    backoff: Backoff,
    has_trouble: bool,
}

impl<'a> LiveReadings<'a> {
    /// Opens a stream of the readings that arrive from now on; `None` if the edge does not support live streams.
    pub(super) async fn open(
        edge: &'a Edge,
        container: &'a Address,
    ) -> Result<Option<LiveReadings<'a>>, DataError> {
        let mut readings = LiveReadings {
            edge,
            container,
            body: None,
            reader: EventReader::default(),
            events: VecDeque::new(),
            last: None,
            backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX),
            has_trouble: false,
        };
        match readings.connect().await {
            Ok(()) => Ok(Some(readings)),
            // Edges of release 0.2.0 have no route for readings.
            Err(DataError::Refused { status: NOT_ACCEPTABLE, .. } | DataError::Missing(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn connect(&mut self) -> Result<(), DataError> {
        let path = self.edge.readings(self.container, [("lastEventId", self.last.clone())]);
        let response = self.edge.open(Method::GET, &path, EVENTS, NOTHING).await?;
        self.body = Some(response.into_body());
        self.reader = EventReader::default();
        Ok(())
    }

    /// Waits for the next readings. If the connection is lost, retries until an edge responds.
    pub(super) async fn next(&mut self) -> Result<Vec<Row>, DataError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                let rows = self.rows(event)?;
                if !rows.is_empty() {
                    return Ok(rows);
                }
            } else if let Some(body) = &mut self.body {
                match timeout(SILENCE_MAX, body.next()).await {
                    Ok(Ok(Some(part))) => self.events.extend(self.reader.read(&part)),
                    // The stream broke, or the edge is shutting down.
                    _ => self.body = None,
                }
            } else {
                sleep(self.backoff.failed(rand::random())).await;
                self.reconnect().await?;
            }
        }
    }

    async fn reconnect(&mut self) -> Result<(), DataError> {
        match self.connect().await {
            Ok(()) => self.has_trouble = false,
            // Also retry if this edge lacks live streams: during an upgrade, the next attempt may reach a newer edge.
            Err(error)
                if error.exit_code() == 3
                    || matches!(error, DataError::Refused { status: NOT_ACCEPTABLE, .. }) =>
            {
                if !self.has_trouble {
                    note(format_args!("retrying: {}", exit_reason::sentence(&error)));
                }
                self.has_trouble = true;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns the readings in an event.
    fn rows(&mut self, event: Event) -> Result<Vec<Row>, DataError> {
        let Event { id, kind, data } = event;
        if id.is_some() {
            self.last = id;
            self.backoff.succeeded();
        }
        match kind.as_str() {
            "" => {
                let rows = data.iter().map(|line| serde_json::from_str(line));
                rows.collect::<Result<_, _>>().map_err(|error| self.edge.unexpected(error))
            }
            "gap" => {
                note(format_args!("{} batches were deleted before they could be read", data.concat()));
                Ok(Vec::new())
            }
            // If the stream is closing, the response to the next request reports the reason.
            _ => Ok(Vec::new()),
        }
    }
}
