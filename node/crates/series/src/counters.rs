//! Reads the period of one container, and as much before and after it as the consumption of its counters requires.

use super::{
    merge::Run,
    rows::{FEWER_INTERVALS, too_many_rows},
    series::Series,
};
use banyan_codec::{
    internal::{Consumption, Footprint, TooManyRows, Usages},
    readings::Reading,
};
use banyan_model::{Refusal, ResponsePrimitive, Timestamp};

pub(crate) struct Counters {
    consumption: Consumption,
    /// The readings from the start of the period on, without an end.
    following: Series,
    /// The readings before the period, newest first.
    preceding: Option<Series>,
    until: Option<Timestamp>,
}

impl Counters {
    pub(crate) fn new(
        consumption: Consumption,
        following: Series,
        preceding: Option<Series>,
        until: Option<Timestamp>,
    ) -> Counters {
        Counters { consumption, following, preceding, until }
    }

    /// Reads a page. Returns the bases of the increases that start in it, and its readings that are in the period.
    pub(crate) async fn next(&mut self) -> Result<(Vec<Reading>, Vec<Reading>), ResponsePrimitive> {
        let mut readings = Run::concat(self.following.next().await?);
        while let Some(preceding) = &mut self.preceding
            && !preceding.is_complete()
            && self.consumption.needs_earlier(&readings)
        {
            self.consumption.add_earlier(&Run::concat(preceding.next().await?));
        }
        let bases = self.consumption.add(&readings).map_err(rejection)?;
        readings.retain(|reading| self.until.is_none_or(|until| reading.time < until));
        Ok((bases, readings))
    }

    /// Returns the consumption, or `None` if it needs a further page.
    pub(crate) fn finish(&mut self) -> Result<Option<Usages>, Refusal> {
        let is_complete = self.following.is_complete() || !self.consumption.needs_later();
        is_complete.then(|| self.consumption.finish().map_err(rejection)).transpose()
    }
}

impl Footprint for Counters {
    fn footprint(&self) -> usize {
        let preceding = self.preceding.as_ref().map_or(0, Series::footprint);
        self.consumption.footprint() + self.following.footprint() + preceding
    }
}

fn rejection(_: TooManyRows) -> Refusal {
    too_many_rows(FEWER_INTERVALS)
}
