use super::*;
use banyan_codec::readings::{FleetLayout, FleetWriter, Format, duration};
use banyan_influxql::{Budget, Database, Epoch, Execution, Response};
use banyan_model::{
    Content, Path, ResponsePrimitive,
    readings::{MeasuredInstance, MeasuredSpan, ReadingsPage, ReadingsPlace, ReadingsQuery},
    value::ContentForm,
};
use futures_util::future::BoxFuture;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::collections::BTreeMap;

const HOUR: i64 = 3_600_000;
/// 2026-03-27T00:00:00Z, two days before the clocks change in Berlin.
const START: i64 = 1_774_569_600_000;
const PAGE_INSTANCES: usize = 7;

struct Fleet(BTreeMap<Path, Vec<MeasuredInstance>>);

impl Fleet {
    fn generate(rng: &mut StdRng) -> Fleet {
        let mut container = |index: usize| {
            let (mut time, mut level) = (START, rng.random_range(0..1_000_000));
            let mut instance = |sequence: u64| {
                time += rng.random_range(1..6 * HOUR);
                level = if rng.random_ratio(1, 15) { 0 } else { level + rng.random_range(0..500) };
                let text = format!(
                    r#"{{"ts":{time},"kWh":{}.{:02},"t":{}}}"#,
                    level / 100,
                    level % 100,
                    rng.random_range(-9..9)
                );
                MeasuredInstance {
                    id: sequence.to_string(),
                    sequence,
                    creation_time: Timestamp(time),
                    span: Some(MeasuredSpan::at(Timestamp(time))),
                    content: Content {
                        content_type: Some("application/json".to_owned()),
                        bytes: text.into(),
                        form: ContentForm::Text,
                    },
                }
            };
            (
                Path::parse(&format!("/applications/m{index}/containers/energy")).unwrap(),
                (0..40).map(&mut instance).collect(),
            )
        };
        Fleet((0..9).map(&mut container).collect())
    }

    fn read(&self, container: &Path, after: Option<ReadingsPlace>) -> ReadingsPage {
        let rest = &self.0[container][after.map_or(0, |place| place.sequence as usize + 1)..];
        let instances = rest[..rest.len().min(PAGE_INSTANCES)].to_vec();
        let last = instances.last().filter(|_| rest.len() > PAGE_INSTANCES);
        ReadingsPage {
            next: last.map(|last| ReadingsPlace { time: last.first(), sequence: last.sequence }),
            instances,
        }
    }

    fn open(&self, path: &Path) -> Container {
        Container { path: path.clone(), page: self.read(path, None), ..Container::default() }
    }
}

impl PageSource for Fleet {
    fn page<'a>(
        &'a self,
        container: &'a Path,
        query: ReadingsQuery,
    ) -> BoxFuture<'a, Result<ReadingsPage, ResponsePrimitive>> {
        Box::pin(async move { Ok(self.read(container, query.after)) })
    }
}

async fn read_at_edge(rows: &mut Rows, container: Container, part: &mut Vec<FleetRows>) {
    rows.open(container);
    while rows.is_open() {
        rows.advance(part).await.unwrap();
    }
}

/// Returns the rows of a query. With `rng`, three nodes evaluate most containers, and otherwise the edge reads all of them.
async fn evaluate(
    fleet: &Arc<Fleet>,
    query: &v1::FleetQuery,
    (readings, selection): (&Selection, &RowSelection),
    mut rng: Option<&mut StdRng>,
) -> Vec<FleetRows> {
    let scl = Scl {
        id: "nscl".to_owned(),
        base: "/m2m".to_owned(),
        authorities: Vec::new(),
        founded_at: Timestamp(0),
    };
    let mut edge = Rows::new(fleet.clone(), scl.clone(), readings.clone(), selection.clone());
    let mut nodes = [(); 3].map(|()| Evaluator::new(query, fleet.clone(), scl.clone()).unwrap());
    let mut part = Vec::new();
    for path in fleet.0.keys() {
        let mut container = fleet.open(path);
        if let Some(rng) = &mut rng {
            let is_late = rng.random_ratio(1, 4);
            let outcome = nodes[rng.random_range(0..3)].add(fleet.open(path), || is_late).await;
            assert_eq!(outcome == Evaluated::Abandoned, is_late);
            match outcome {
                Evaluated::Added => continue,
                Evaluated::Totals(totals) => {
                    let sent = v1::FleetContainer::from(Container {
                        path: path.clone(),
                        totals,
                        ..Container::default()
                    });
                    container = sent.try_into().unwrap();
                }
                Evaluated::Abandoned => {}
            }
        }
        read_at_edge(&mut edge, container, &mut part).await;
    }
    for result in nodes.into_iter().filter_map(Evaluator::finish) {
        edge.add_partial(result, &mut part).unwrap();
    }
    part.extend(edge.next_combined(usize::MAX));
    part
}

/// Compares the cells of two responses. The last digits of a floating-point sum depend on the order of its terms.
fn assert_same(actual: &str, expected: &str, seed: u64) {
    let [actual, expected] =
        [actual, expected].map(|text| text.split([',', '\n', '[', ']']).collect::<Vec<_>>());
    assert!(expected.len() >= 10, "seed {seed}: {expected:?}");
    assert_eq!(actual.len(), expected.len(), "seed {seed}");
    for (one, other) in actual.into_iter().zip(expected) {
        let numbers = one.parse::<f64>().ok().zip(other.parse::<f64>().ok());
        let is_close = numbers.is_some_and(|(one, other)| (one - other).abs() < 1e-7);
        assert!(one == other || is_close, "seed {seed}: {one} instead of {other}");
    }
}

#[tokio::test]
async fn summaries_do_not_depend_on_which_node_or_edge_evaluates_a_container() {
    for seed in 0..60 {
        let mut rng = StdRng::seed_from_u64(seed);
        let fleet = Arc::new(Fleet::generate(&mut rng));
        let every = duration(["6h", "1d", "P1M"][seed as usize % 3]).unwrap();
        let interval = Interval::new(every).unwrap().in_zone(TimeZone::parse("Europe/Berlin").unwrap());
        let interval = with_offset(interval, rng.random_range(0..3) * HOUR as u32);
        let mut columns = vec![Column::First, Column::Sum, Column::Increase];
        columns.extend((seed % 8 < 4).then_some(Column::Consumption));
        let (layout, rows) = match COMBINATIONS.get(seed as usize % 5) {
            Some(&(combination, _)) => (
                FleetLayout::Combined(columns.clone()),
                RowSelection::Combined { interval, columns, combination },
            ),
            None => (FleetLayout::Totals(columns.clone()), RowSelection::Summaries { interval, columns }),
        };
        let readings = Selection::default();
        let query = v1::FleetQuery { summarizing: summarizing(&readings, &rows), ..Default::default() };
        let response = async |rng| {
            let rows = evaluate(&fleet, &query, (&readings, &rows), rng).await;
            String::from_utf8(FleetWriter::new(Format::Csv, &layout).write(&rows)).unwrap()
        };

        assert_same(&response(Some(&mut rng)).await, &response(None).await, seed);
    }
}

#[tokio::test]
async fn a_statement_does_not_depend_on_which_node_or_edge_aggregates_a_container() {
    let statements = [
        "SELECT count(t), sum(t), mean(kWh), spread(t) FROM /./ WHERE time > '2026-03-28' GROUP BY time(7h)",
        "SELECT min(t), max(t), first(kWh), last(kWh) FROM /./ WHERE kWh > 100 GROUP BY *",
        "SELECT max(t) FROM /./",
        "SELECT consumption(kWh) FROM /./ GROUP BY time(1d) tz('Europe/Berlin')",
    ];
    for (seed, text) in (0..20).zip(statements.into_iter().cycle()) {
        let mut rng = StdRng::seed_from_u64(seed);
        let fleet = Arc::new(Fleet::generate(&mut rng));
        let response = async |rng| {
            let statement = banyan_influxql::parse(text, Timestamp(START + 200 * HOUR)).unwrap().remove(0);
            let mut execution = Execution::new(statement, Database::parse("#").ok()).unwrap();
            let (selection, mut query) =
                (selection_of(execution.scans().remove(0)), v1::FleetQuery::default());
            assert!(delegate(&selection, &mut query));
            let (mut response, mut budget) = (Response::new(Epoch::default()), Budget::new(|_| true));
            for rows in evaluate(&fleet, &query, (&selection.readings, &selection.rows), rng).await {
                execution.add(&rows, &mut budget).unwrap();
            }
            assert!(execution.has_rows());
            execution.finish(&mut response, &mut budget).unwrap();
            response.finish()
        };

        assert_same(&response(Some(&mut rng)).await, &response(None).await, seed);
    }
}
