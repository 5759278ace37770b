//! The limits on the number of readings and of labels in one value.

use super::working_client;
use crate::guards::client::{Failure, Reason, Value};
use crate::guards::columns::{AccessMethod, Column};
use crate::guards::matrix::{Cell, Verdict, exempt, require};
use crate::guards::site::Site;
use crate::guards::wait::eventually;

const READINGS_MAX: usize = 10_000;
const LABELS_MAX: usize = 100;

/// A value with too many readings must be rejected. It must not be acknowledged and then be missing from `readings`, except over
/// MQTT, where the payload must not affect delivery (docs/mqtt.md).
pub(super) async fn readings(site: &Site, column: Column) -> Cell {
    exempt(column.way == AccessMethod::InfluxWrite, "an import is split into batches")?;
    exempt(!column.stores(), "the client stores no value in a container")?;
    let is_instance = matches!(column.way, AccessMethod::Http | AccessMethod::Coap) || column.is_onem2m();
    exempt(is_instance, "contentInstances accepts any content, with or without readings (docs/readings.md)")?;
    let server = site.server(column);
    let account = site.account(column).await?;
    let container = &account.container;
    let mut client = working_client(site, server, &account).await?;
    let list = |number: u8, count| {
        Value::new("application/json", format!("[{}]", vec![number.to_string(); count].join(",")))
    };
    let has_reading = async |number: u8| -> Result<bool, Verdict> {
        let lines = server.get(&(container.path() + "/readings?format=jsonl")).await?;
        Ok(String::from_utf8_lossy(&lines).contains(&format!("\"value\":{number}")))
    };
    eventually(async || client.write(container, &list(6, 3)).await).await?;
    require(has_reading(6).await?, || "a list of three values has no readings".to_owned())?;
    match client.write(container, &list(7, READINGS_MAX + 1)).await {
        Ok(()) if column.is_mqtt() => {
            eventually(async || client.write(container, &list(8, 3)).await).await?;
            require(has_reading(8).await?, || "the next message has no readings".to_owned())
        }
        Err(failure) if column.is_mqtt() => {
            Err(format!("a message with 10,001 readings gets {failure}").into())
        }
        Ok(()) => require(has_reading(7).await?, || {
            "10,001 readings are acknowledged, but `readings` has none".to_owned()
        }),
        Err(Failure { reason: Reason::TooLarge | Reason::Invalid, .. }) => Ok(()),
        Err(failure) => Err(format!("10,001 readings get {failure}").into()),
    }
}

pub(super) async fn labels(site: &Site, column: Column) -> Cell {
    exempt(!column.is_onem2m() || !column.stores(), "only a value that oneM2M stores has labels")?;
    let account = site.account(column).await?;
    let mut client = working_client(site, site.server(column), &account).await?;
    let value = |labels| Value { labels, ..Value::text("1") };
    eventually(async || client.write(&account.container, &value(LABELS_MAX)).await).await?;
    let result = client.write(&account.container, &value(LABELS_MAX + 1)).await;
    let is_rejected = result.as_ref().is_err_and(|failure| failure.reason == Reason::Invalid);
    require(is_rejected, || format!("101 labels get {result:?}"))
}
