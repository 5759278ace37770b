//! Summaries with additional columns. They are computed here from the readings, because an increase needs the readings in
//! ascending order, and one from before the selected period.

use super::Binding;
use crate::{
    Handler,
    handler::{Lines, SelectedLines, Selection},
    identity::Identity,
};
use banyan_codec::readings::{Column, Interval, Totalizer};
use banyan_model::{RequestPrimitive, ResponsePrimitive};

/// Number of readings before `since` among which the base of each increase is searched.
const PRECEDING_MAX: u64 = 10_000;

impl<H: Handler, I: Identity> Binding<H, I> {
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
