//! The summaries of one container with columns that depend on readings outside the selected period.

use super::{Binding, expiry};
use crate::{
    Handler, Response, ResponseBody,
    handler::{FleetSelection, Selection},
    identity::Identity,
    readings::{self, ChunkWriter},
};
use banyan_codec::readings::{Column, FleetRows, Writer};
use banyan_model::{RequestPrimitive, ResponsePrimitive};
use banyan_net::Peer;
use http::request::Parts;

pub(super) fn reads_around_period(selection: &Selection, columns: &[Column]) -> bool {
    columns.contains(&Column::Consumption) || columns.contains(&Column::Increase) && selection.since.is_some()
}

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
    /// Serves these summaries. A fleet query computes them, because it can read around its period.
    pub(super) async fn counter_totals(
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
}
