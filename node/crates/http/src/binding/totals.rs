//! Summaries with additional columns. Most are computed here from the readings, because an increase needs the readings in
//! ascending order, and one from before the selected period.

use super::{Binding, expiry};
use crate::{
    Handler, Response, ResponseBody,
    handler::{FleetSelection, Lines, SelectedLines, Selection},
    identity::Identity,
    readings::{self, ChunkWriter},
};
use banyan_codec::readings::{Column, FleetRows, Interval, Totalizer, Writer};
use banyan_model::{RequestPrimitive, ResponsePrimitive};
use banyan_net::Peer;
use http::request::Parts;

/// Number of readings before `since` among which the base of each increase is searched.
const PRECEDING_MAX: u64 = 10_000;

/// Writes the totals of a fleet query for one container, without the column `container`.
struct ContainerTotals(Writer);

impl ChunkWriter for ContainerTotals {
    type Part = Vec<FleetRows>;

    fn write(&mut self, part: Vec<FleetRows>) -> Vec<u8> {
        let chunks = part.iter().map(|rows| match rows {
            FleetRows::Totals { totals, .. } => self.0.totals(totals),
            _ => Vec::new(),
        });
        chunks.collect::<Vec<_>>().concat()
    }

    fn end(self) -> Vec<u8> {
        self.0.end().to_vec()
    }
}

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Serves summaries with `consumption`. A fleet query computes them, because it reads around the period.
    pub(super) async fn consumption(
        &self,
        request: RequestPrimitive,
        selection: FleetSelection,
        writer: Writer,
        head: &Parts,
        peer: &Peer,
    ) -> Result<Response, ResponsePrimitive> {
        let container = request.target.parent().unwrap_or_default();
        let rows = self.handler.fleet(request, Ok(selection)).await?;
        let rows = expiry::until_ended(rows, self.watch_request(head, peer).await?);
        let (format, begin) = (writer.format(), writer.begin());
        let chunks = readings::chunks(Box::pin(rows), ContainerTotals(writer), format);
        let body = ResponseBody::stream(begin.into(), chunks);
        Ok(readings::with_headers(body, format, format.media_type(), &container))
    }

    /// Returns the readings of a selection, and the totalizer for them.
    pub(super) async fn totals(
        &self,
        request: RequestPrimitive,
        selection: Selection,
        interval: Interval,
        columns: &[Column],
    ) -> Result<(SelectedLines, Totalizer), ResponsePrimitive> {
        let mut totalizer = Totalizer::new(interval);
        if selection.since.is_some() && columns.contains(&Column::Increase) {
            let preceding = Selection {
                until: selection.since,
                names: selection.names.clone(),
                newest: Some(PRECEDING_MAX),
                limit: Some(PRECEDING_MAX),
                ..Selection::default()
            };
            for part in self.handler.readings(request.clone(), preceding).await?.first {
                if let Lines::Readings(readings) = part {
                    readings.into_iter().for_each(|reading| totalizer.precede(reading));
                }
            }
        }
        Ok((self.handler.readings(request, Selection { every: None, ..selection }).await?, totalizer))
    }
}
