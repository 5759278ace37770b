//! Meters whose readings are imported, written through InfluxDB's API and deleted, while a client queries all of them in one
//! request. Each response must have every acknowledged reading, and none that was deleted or never sent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use banyan_model::Timestamp;
use banyan_net::percent;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::task::JoinHandle;

use super::Run;
use super::report::Tally;
use super::round_context::{RoundContext, create, is_running, until_success};
use crate::body;
use crate::device::Device;
use crate::oracle::{Answer, judge};

pub(super) const APPLICATIONS: [&str; 2] = ["meter0", "meter1"];
const WRITE_DELAY: Duration = Duration::from_millis(200);
const QUERY_DELAY: Duration = Duration::from_millis(700);
/// 2026-01-05T00:00:00Z. The reading with the value `n` is `n` seconds later.
const START_MS: i64 = 1_767_571_200_000;
/// The operations of a writer, in turn. A deletion removes the first of the two readings of the write before it.
const OPERATIONS: [&str; 3] = ["CSV import", "InfluxDB write", "deletion of readings"];
const READINGS: &str = "/m2m/readings?container=%2B/meter";
/// The nodes aggregate this statement. Each interval has at most one reading.
const SUMS: &str = r#"SELECT sum("kWh"), sum("energy.kWh") FROM meter WHERE time >= '2026-01-05' AND time < '2026-01-06'
    GROUP BY time(1s), application fill(none)"#;

/// The container and the value of a reading.
type Key = (String, i64);

/// What a reading's writer knows. An operation with an unknown outcome may take effect at any time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Stored,
    Deleted,
    Unknown,
}

type Ledger = Arc<Mutex<BTreeMap<Key, State>>>;

pub(super) struct Meters {
    ledger: Ledger,
    writers: Vec<JoinHandle<[Tally; OPERATIONS.len()]>>,
    reader: JoinHandle<(Tally, Result<usize, String>)>,
}

impl Meters {
    pub(super) async fn start(context: &RoundContext<'_>) -> Meters {
        let ledger = Ledger::default();
        let mut writers = Vec::new();
        for name in APPLICATIONS {
            let application = context.register(name, None, None).await;
            let containers = format!("{application}/containers");
            create(
                &mut context.cluster.device(&application),
                &containers,
                &body::container("meter", None, None),
            )
            .await;
            let device = context.device(&application);
            writers.push(tokio::spawn(write(device, Arc::clone(&ledger), Arc::clone(&context.stop))));
        }
        let reader =
            tokio::spawn(read(context.device("/m2m"), Arc::clone(&ledger), Arc::clone(&context.stop)));
        Meters { ledger, writers, reader }
    }

    pub(super) async fn end(self, run: &mut Run<'_>) {
        for writer in self.writers {
            let tallies = writer.await.expect("a writer does not panic");
            OPERATIONS.into_iter().zip(tallies).for_each(|(kind, tally)| run.report.count(kind, tally));
        }
        let (tally, verdict) = self.reader.await.expect("the reader does not panic");
        run.report.count("fleet query", tally);
        let mut device = run.cluster.device("/m2m");
        let query = async || query(&mut device, &self.ledger).await.map_err(|outcome| format!("{outcome:?}"));
        let last = until_success("a fleet query", query).await;
        if let Some(count) = run.judge("fleet queries", verdict.and_then(|earlier| Ok(earlier + last?))) {
            run.report.count_checked("readings in fleet queries", count);
        }
    }
}

async fn write(mut device: Device, ledger: Ledger, stop: Arc<AtomicBool>) -> [Tally; OPERATIONS.len()] {
    let readings = format!("{}/containers/meter/readings", device.from());
    let container = format!("{}/meter", device.from().rsplit('/').next().unwrap_or_default());
    let time = |value: i64| Timestamp(START_MS + 1_000 * value);
    let note = |values: &[i64], state: State| {
        ledger.lock().extend(values.iter().map(|value| ((container.clone(), *value), state)));
    };
    let mut tallies = <[Tally; OPERATIONS.len()]>::default();
    let mut is_previous_stored = false;
    for (operation, first) in
        (0..OPERATIONS.len()).cycle().zip((0..).step_by(2)).take_while(|_| is_running(&stop))
    {
        let pair = [first, first + 1];
        let (method, path, body, values, state) = match operation {
            0 => {
                let rows = pair.map(|value| format!("{};{value},0\r\n", time(value))).concat();
                ("POST", readings.clone(), format!("Zeit;kWh\r\n{rows}"), &pair[..], State::Stored)
            }
            1 => {
                let lines = pair.map(|value| format!("energy kWh={value} {}\n", time(value).0)).concat();
                ("POST", format!("/write?db={container}&precision=ms"), lines, &pair[..], State::Stored)
            }
            // A write with an unknown outcome could follow its deletion.
            _ if !is_previous_stored => continue,
            _ => {
                let path = format!("{readings}?since={}&until={}", time(first - 2), time(first - 1));
                ("DELETE", path, String::new(), &[first - 2][..], State::Deleted)
            }
        };
        note(values, State::Unknown);
        let outcome =
            judge(&device.request(method, &path, &[("content-type", "text/csv")], body.as_bytes()).await);
        tallies[operation].add(&outcome);
        is_previous_stored = outcome == Answer::Acknowledged;
        if is_previous_stored {
            note(values, state);
        } else {
            device.switch_edge();
        }
        tokio::time::sleep(WRITE_DELAY).await;
    }
    tallies
}

/// Queries until `stop` is set. Returns the number of checked readings, or the first violation.
async fn read(mut device: Device, ledger: Ledger, stop: Arc<AtomicBool>) -> (Tally, Result<usize, String>) {
    let mut tally = Tally::default();
    let mut checked = Ok(0);
    while is_running(&stop) {
        let next = Instant::now() + QUERY_DELAY;
        match query(&mut device, &ledger).await {
            Ok(verdict) => {
                tally.add(&Answer::Acknowledged);
                checked = checked.and_then(|earlier| Ok(earlier + verdict?));
            }
            Err(outcome) => tally.add(&outcome),
        }
        tokio::time::sleep_until(next.into()).await;
    }
    (tally, checked)
}

/// Returns the verdict on queries for all readings, for the newest, and for InfluxQL aggregates, or the reason why there is none.
async fn query(device: &mut Device, ledger: &Ledger) -> Result<Result<usize, String>, Answer> {
    let before = ledger.lock().clone();
    let all = fetch(device, READINGS, parse).await?;
    let newest = fetch(device, &format!("{READINGS}&newest=1"), parse).await?;
    let sums =
        fetch(device, &format!("/query?db=%2B/meter&epoch=ms&q={}", percent::encode(SUMS)), parse_sums)
            .await?;
    let after = ledger.lock();
    Ok(all.and_then(|all| {
        Ok(check(&all, &before, &after)?
            + check(&sums?, &before, &after)?
            + check_newest(&newest?, before, &after)?)
    }))
}

async fn fetch(
    device: &mut Device,
    path: &str,
    parse: fn(&[u8]) -> Result<Vec<Key>, String>,
) -> Result<Result<Vec<Key>, String>, Answer> {
    let reply = device.request("GET", path, &[], b"").await;
    match (judge(&reply), reply) {
        (Answer::Acknowledged, Ok(reply)) => Ok(parse(&reply.body)),
        (outcome, _) => {
            device.switch_edge();
            Err(outcome)
        }
    }
}

fn parse(body: &[u8]) -> Result<Vec<Key>, String> {
    let rows: Vec<Value> =
        serde_json::from_slice(body).map_err(|error| format!("invalid response: {error}"))?;
    let key = |row: &Value| {
        let value = row["value"].as_f64()? as i64;
        let is_on_time = Timestamp::parse(row["time"].as_str()?)?.0 == START_MS + 1_000 * value;
        is_on_time.then_some((row["container"].as_str()?.to_owned(), value))
    };
    rows.iter().map(|row| key(row).ok_or_else(|| format!("invalid reading: {row}"))).collect()
}

/// Returns the reading in each interval of [`SUMS`]. One that a node has added twice has the wrong time.
fn parse_sums(body: &[u8]) -> Result<Vec<Key>, String> {
    let document: Value =
        serde_json::from_slice(body).map_err(|error| format!("invalid response: {error}"))?;
    let result = &document["results"][0];
    if !result.is_object() || result.get("error").is_some() {
        return Err(format!("no result: {document}"));
    }
    let mut keys = Vec::new();
    for series in result["series"].as_array().into_iter().flatten() {
        let container = format!("{}/meter", series["tags"]["application"].as_str().unwrap_or_default());
        for row in series["values"].as_array().into_iter().flatten() {
            let value = row[1].as_f64().or(row[2].as_f64()).map(|value| value as i64);
            let value = value.filter(|value| row[0].as_i64() == Some(START_MS + 1_000 * value));
            keys.push((container.clone(), value.ok_or_else(|| format!("invalid sum: {row}"))?));
        }
    }
    Ok(keys)
}

/// Compares the rows of a response with what the writers knew before the request and after the response.
fn check(rows: &[Key], before: &BTreeMap<Key, State>, after: &BTreeMap<Key, State>) -> Result<usize, String> {
    let mut missing: BTreeMap<&Key, State> = after.iter().map(|(key, state)| (key, *state)).collect();
    for key in rows {
        missing.remove(key).ok_or_else(|| format!("{key:?} is repeated, or was never sent"))?;
        if before.get(key) == Some(&State::Deleted) {
            return Err(format!("{key:?} was deleted"));
        }
    }
    match missing.into_iter().find(|(key, state)| *state == State::Stored && before.get(*key) == Some(state))
    {
        Some((key, _)) => Err(format!("{key:?} was acknowledged, but is missing")),
        None => Ok(rows.len()),
    }
}

/// Like [`check`], but a reading may be missing if the response has a newer one with its name.
fn check_newest(
    rows: &[Key],
    mut before: BTreeMap<Key, State>,
    after: &BTreeMap<Key, State>,
) -> Result<usize, String> {
    // Each operation writes its own name.
    let operation = |value: i64| value / 2 % OPERATIONS.len() as i64;
    before.retain(|(container, value), _| {
        !rows.iter().any(|(own, newest)| {
            own == container && newest > value && operation(*newest) == operation(*value)
        })
    });
    check(rows, &before, after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_repeated_deleted_and_invented_readings_are_violations() {
        let key = |value: i64| ("a/meter".to_owned(), value);
        let ledger =
            BTreeMap::from([(key(0), State::Stored), (key(1), State::Deleted), (key(2), State::Unknown)]);
        let verdict =
            |values: &[i64]| check(&values.iter().copied().map(key).collect::<Vec<_>>(), &ledger, &ledger);
        assert_eq!([verdict(&[0]), verdict(&[2, 0])], [Ok(1), Ok(2)]);
        for values in [&[2][..], &[0, 0], &[0, 1], &[0, 3]] {
            assert!(verdict(values).is_err(), "{values:?}");
        }
    }

    #[test]
    fn an_outdated_reading_and_a_missing_name_are_violations() {
        let key = |value: i64| ("a/meter".to_owned(), value);
        let ledger = BTreeMap::from([1, 3, 7].map(|value| (key(value), State::Stored)));
        assert_eq!(check_newest(&[key(3), key(7)], ledger.clone(), &ledger), Ok(2));
        for rows in [&[key(1), key(3)][..], &[key(7)]] {
            assert!(check_newest(rows, ledger.clone(), &ledger).is_err(), "{rows:?}");
        }
    }
}
