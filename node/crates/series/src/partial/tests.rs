use super::*;
use banyan_codec::readings::{FleetRows, duration};
use banyan_model::{
    Content, Path, ResponsePrimitive,
    readings::{MeasuredInstance, MeasuredSpan, ReadingsPage, ReadingsPlace, ReadingsQuery},
    value::ContentForm,
};
use futures_util::future::BoxFuture;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::collections::HashMap;

const HOUR: i64 = 3_600_000;
/// 2026-03-27T00:00:00Z, two days before the clocks change in Berlin.
const START: i64 = 1_774_569_600_000;
const PAGE_INSTANCES: usize = 7;

struct Fleet(HashMap<Path, Vec<MeasuredInstance>>);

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
                Path::scl_base().child("containers").child(index.to_string()),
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

async fn read_at_edge(rows: &mut Rows, container: Container) {
    rows.open(container);
    while rows.is_open() {
        rows.advance(&mut Vec::new()).await.unwrap();
    }
}

/// Returns the CSV of the result. Means are sums of floating-point numbers, whose last digits depend on their order.
fn text(mut rows: Rows, columns: &[Column]) -> Vec<String> {
    use banyan_codec::readings::{FleetLayout, FleetWriter, Format};
    let rows: Vec<FleetRows> = rows.next_combined(usize::MAX).into_iter().collect();
    let csv = FleetWriter::new(Format::Csv, &FleetLayout::Combined(columns.to_vec())).write(&rows);
    let rounded = |cell: &str| match cell.parse::<f64>() {
        Ok(number) => format!("{number:.6}"),
        Err(_) => cell.to_owned(),
    };
    let lines = String::from_utf8(csv).unwrap();
    lines.lines().map(|line| line.split(',').map(rounded).collect::<Vec<_>>().join(",")).collect()
}

#[tokio::test]
async fn the_result_does_not_depend_on_which_node_or_edge_combines_a_container() {
    let scl = Scl {
        id: "nscl".to_owned(),
        base: "/m2m".to_owned(),
        authorities: Vec::new(),
        founded_at: Timestamp(0),
    };
    for seed in 0..40 {
        let mut rng = StdRng::seed_from_u64(seed);
        let fleet = Arc::new(Fleet::generate(&mut rng));
        let every = duration(["6h", "1d", "P1M"][seed as usize % 3]).unwrap();
        let interval = Interval::new(every).unwrap().in_zone(TimeZone::parse("Europe/Berlin").unwrap());
        let mut columns = vec![Column::First, Column::Sum, Column::Increase];
        columns.extend((seed % 8 < 4).then_some(Column::Consumption));
        let combination = COMBINATIONS[seed as usize % 4].0;
        let selection = RowSelection::Combined { interval, columns: columns.clone(), combination };
        let new_rows = || Rows::new(fleet.clone(), scl.clone(), Selection::default(), selection.clone());
        let query = v1::FleetQuery {
            combining: combining_query(&Selection::default(), &selection),
            ..Default::default()
        };

        let (mut alone, mut edge) = (new_rows(), new_rows());
        let mut nodes = [(); 3].map(|()| PartialCombiner::new(&query, fleet.clone(), scl.clone()).unwrap());
        for path in fleet.0.keys() {
            read_at_edge(&mut alone, fleet.open(path)).await;
            let is_late = rng.random_ratio(1, 4);
            let is_added = nodes[rng.random_range(0..3)].add(fleet.open(path), || is_late).await;
            assert_eq!(is_added, !is_late);
            if !is_added {
                read_at_edge(&mut edge, fleet.open(path)).await;
            }
        }
        for result in nodes.into_iter().filter_map(PartialCombiner::finish) {
            edge.add_partial(result).unwrap();
        }

        let expected = text(alone, &columns);
        assert!(expected.len() >= 2, "{expected:?}");
        assert_eq!(text(edge, &columns), expected, "seed {seed}");
    }
}
