//! The acknowledged values, each of which must be readable until its retention ends or its device is deleted.

use std::collections::BTreeMap;
use std::time::Instant;

use super::site::Site;
use super::summary;
use crate::invariant::instances;
use crate::oracle::{Answer, Write};

/// An acknowledged value.
pub(super) struct Value {
    /// The container, as queries of many containers name it.
    pub(super) container: String,
    pub(super) content: String,
    /// The day on which the retention starts.
    pub(super) day: u32,
    /// True if the container has no retention.
    pub(super) is_permanent: bool,
    pub(super) has_webhook: bool,
}

impl Value {
    /// Creates a number that identifies its day and its device.
    pub(super) fn new(container: String, day: u32, slot: u32) -> Value {
        Value { container, content: format!("{day}{slot:05}"), day, is_permanent: false, has_webhook: false }
    }

    pub(super) fn to_write(&self, answer: Answer) -> Write {
        let now = Instant::now();
        let content = format!("{} of {}", self.content, self.container);
        Write { sequence: 0, content, sent_at: now, answered_at: now, answer }
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    /// The values of each container, in order.
    containers: BTreeMap<String, Vec<Value>>,
    pub(super) total: usize,
}

impl Ledger {
    pub(super) fn record(&mut self, values: Vec<Value>) {
        self.total += values.len();
        for value in values {
            self.containers.entry(value.container.clone()).or_default().push(value);
        }
    }

    /// Removes the containers of a deleted device, whose values must not be readable afterward.
    pub(super) fn forget(&mut self, prefix: &str) {
        self.containers.retain(|container, _| !container.starts_with(prefix));
    }

    /// Compares the ledger with all readings of the cluster.
    pub(super) async fn audit(&mut self, site: &Site) -> Result<(), String> {
        let stored = site.administrator.get("/m2m/readings?format=jsonl").await.expect(200);
        let histories = self.histories(site.day, site.options.retention_days());
        check(&histories, stored.text())
            .map_err(|why| format!("the readings differ from the retained values: {why}"))
    }

    /// A value may or may not exist on the day on which its retention ends, and must be gone on the next.
    fn histories(&mut self, today: u32, retention_days: u32) -> Vec<Vec<Write>> {
        self.containers.retain(|_, values| {
            values.retain(|value| value.is_permanent || today - value.day <= retention_days);
            !values.is_empty()
        });
        let write = |value: &Value| {
            let is_retained = value.is_permanent || today - value.day < retention_days;
            value.to_write(if is_retained {
                Answer::Acknowledged
            } else {
                Answer::Unknown("expired".to_owned())
            })
        };
        self.containers.values().map(|values| values.iter().map(write).collect()).collect()
    }
}

#[derive(serde::Deserialize)]
struct Row {
    container: String,
    /// Absent in the events of the export feed.
    value: Option<f64>,
}

/// Compares histories with the readings in JSON Lines.
pub(super) fn check(histories: &[Vec<Write>], lines: &str) -> Result<(), String> {
    let mut readings = Vec::new();
    for line in lines.lines() {
        let Row { container, value } =
            serde_json::from_str(line).map_err(|error| format!("{line}: {error}"))?;
        readings.extend(value.map(|value| format!("{value} of {container}")));
    }
    instances::check(histories, &readings).map(drop).map_err(|why| summary(&why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_must_exist_during_its_retention_and_be_gone_a_day_later() {
        for (today, is_stored, is_correct) in [
            (3, true, true),
            (3, false, false),
            (4, true, true),
            (4, false, true),
            (5, true, false),
            (5, false, true),
        ] {
            let mut ledger = Ledger::default();
            ledger.record(vec![Value::new("a/data".to_owned(), 1, 7)]);
            let lines = if is_stored { r#"{"container":"a/data","value":100007}"# } else { "" };
            assert_eq!(check(&ledger.histories(today, 3), lines).is_ok(), is_correct, "day {today}: {lines}");
        }
    }
}
