//! The sorted readings of one container, starting with the page that a fleet query has returned.

use crate::{PageSource, merge::Run, newest::Newest, selected::Selected};
use banyan_codec::internal::Footprint;
use banyan_codec::readings::Reading;
use banyan_http::handler::Selection;
use banyan_model::{
    Path, ResponsePrimitive,
    name_index::NameTimes,
    readings::{READINGS, ReadingsPage},
};
use std::{collections::HashMap, mem, sync::Arc};

pub(crate) struct Series {
    source: Arc<dyn PageSource>,
    container: Path,
    selected: Selected,
    first_page: Option<ReadingsPage>,
    /// True if no instance after the first page overlaps its last one.
    pub(crate) is_disjoint: bool,
    /// The index of the container, if the query wants the newest readings.
    pub(crate) name_times: NameTimes,
}

/// Finds the last value of each counter before a period. It reads only as far back as the period's quantities require.
pub(crate) struct Bases {
    /// The readings before the period, newest first.
    preceding: Series,
    /// For each name and unit, the newest preceding reading; `None` once the period has had a reading.
    found: HashMap<Quantity, Option<Reading>>,
    /// The readings of the period that wait for the search.
    pub(crate) waiting: Option<Vec<Run>>,
}

type Quantity = (Option<Arc<str>>, Option<Arc<str>>);

impl Series {
    /// The readings are sorted newest first if `selection.newest` is set.
    pub(crate) fn new(
        source: &Arc<dyn PageSource>,
        container: &Path,
        selection: Selection,
        page: ReadingsPage,
    ) -> Series {
        Series {
            source: Arc::clone(source),
            container: container.clone(),
            selected: Selected::new(selection),
            first_page: Some(page),
            is_disjoint: false,
            name_times: NameTimes::new(),
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.selected.is_complete()
    }

    /// Skips the readings that cannot be among the newest of these names. No names stand for all names.
    pub(crate) fn skip_to_missing(&mut self, newest: &Newest, names: &[String]) {
        let selected = &mut self.selected;
        selected.skip_to(newest.newest_missing(names, &self.name_times, selected.position()));
    }

    /// Returns the readings that the next page completes.
    pub(crate) async fn next(&mut self) -> Result<Vec<Run>, ResponsePrimitive> {
        let page = match self.first_page.take() {
            Some(page) => page,
            None => self.source.page(&self.container, self.selected.query()).await.map_err(|response| {
                let info =
                    format!("cannot read the rest of {}: {}", self.container.child(READINGS), response.info);
                ResponsePrimitive { info, ..response }
            })?,
        };
        let mut runs = Vec::new();
        self.selected.add_page(page, mem::take(&mut self.is_disjoint), |run| runs.push(run));
        Ok(runs)
    }
}

impl Footprint for Series {
    fn footprint(&self) -> usize {
        self.selected.footprint()
    }
}

impl Footprint for Bases {
    fn footprint(&self) -> usize {
        self.preceding.footprint() + self.found.capacity() * size_of::<(Quantity, Reading)>()
    }
}

impl Bases {
    pub(crate) fn new(preceding: Series) -> Bases {
        Bases { preceding, found: HashMap::new(), waiting: None }
    }

    /// Reads one earlier page, unless the bases of these readings are known. Returns true if they were.
    pub(crate) async fn search(&mut self, runs: &[Run]) -> Result<bool, ResponsePrimitive> {
        if self.preceding.is_complete()
            || runs.iter().flat_map(numeric_quantities).all(|quantity| self.found.contains_key(&quantity))
        {
            return Ok(true);
        }
        for reading in Run::concat(self.preceding.next().await?).into_iter().filter(is_number) {
            self.found.entry((reading.name.clone(), reading.unit.clone())).or_insert(Some(reading));
        }
        Ok(false)
    }

    /// Returns the preceding readings of the quantities that occur for the first time, after [`Bases::search`] has ended.
    pub(crate) fn of(&mut self, runs: &[Run]) -> Vec<Reading> {
        let mut bases = Vec::new();
        for quantity in runs.iter().flat_map(numeric_quantities) {
            bases.extend(self.found.insert(quantity, None).flatten());
        }
        bases
    }
}

/// Returns the quantities that have numbers, some of them repeatedly.
fn numeric_quantities(run: &Run) -> Vec<Quantity> {
    match run {
        Run::Readings(readings) => readings
            .chunk_by(|one, other| (&one.name, &one.unit) == (&other.name, &other.unit))
            .filter_map(|readings| readings.iter().find(|reading| is_number(reading)))
            .map(|reading| (reading.name.clone(), reading.unit.clone()))
            .collect(),
        Run::Samples(samples) => samples.firsts().map(|reading| (reading.name, reading.unit)).collect(),
    }
}

fn is_number(reading: &Reading) -> bool {
    reading.value.number().is_some()
}
