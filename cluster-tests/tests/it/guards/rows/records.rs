//! Only the operator may use device records, presets and the audit log. A device cannot change its own labels.

use serde_json::{Value as Json, json};

use super::working_client;
use crate::guards::client::{Client, Failure, Reason, Target, Value};
use crate::guards::columns::{AccessMethod, Column};
use crate::guards::matrix::{Cell, Verdict, exempt, require};
use crate::guards::site::{Account, CredentialKind, REGION, Site, record_path};
use crate::guards::wait::{eventually, unless_busy};

pub(super) async fn check(site: &Site, column: Column) -> Cell {
    exempt(column.is_gateway(), "`banyan ctl` does not connect to a gateway")?;
    let publishes = column.is_mqtt() && column.stores();
    exempt(
        !publishes && !matches!(column.way, AccessMethod::Http | AccessMethod::Coap),
        "the operation can neither name a path of the registry nor report values",
    )?;
    let other = site.factory_account(column, CredentialKind::Secret);
    let account = if column.is_mid() {
        site.import([&other].into_iter()).await?;
        let account = site.account(column).await?;
        site.edge().post(&(record_path(&account) + "/labels"), &json!({"region": REGION})).await?;
        account
    } else {
        let account = site.factory_account(column, CredentialKind::Secret);
        site.import([&account, &other].into_iter()).await?;
        site.create_resources(&account).await?;
        account
    };
    let mut client = working_client(site, site.edge(), &account).await?;
    if publishes {
        report(site, &mut client, &account).await?;
    } else {
        use_api(site, &mut client, &account, &other).await?;
    }
    let labels = &record(site, &account).await?["labels"];
    require(*labels == json!({"region": REGION}), || format!("the device has changed its labels to {labels}"))
}

/// Reports values that look like labels, and waits until the record has the fact that was reported with them.
async fn report(site: &Site, client: &mut Client, account: &Account) -> Cell {
    let topic = Target { name: "reported".to_owned(), ..account.container.clone() };
    let values = json!({"firmware": "2.0", "region": "south", "labels": {"region": "south"}});
    let message = Value::new("application/json", values.to_string());
    unless_busy(async || client.write(&topic, &message).await).await?;
    eventually(async || {
        let record = record(site, account).await?;
        require(record["firmware"] == "2.0", || format!("the record lacks the reported firmware: {record}"))
    })
    .await
}

/// Sends requests that must fail for the device, and that succeed for the operator.
async fn use_api(site: &Site, client: &mut Client, account: &Account, other: &Account) -> Cell {
    let own = record_path(account);
    let foreign = record_path(other);
    let preset = format!("/m2m/presets/{}", account.name());
    let by_selector = |action: &str| format!("/m2m/devices/{action}?where=name%3D{}", other.name());
    let requests = [
        ("GET", own.clone(), None),
        ("GET", foreign.clone(), None),
        ("GET", "/m2m/devices".to_owned(), None),
        ("GET", "/m2m/presets".to_owned(), None),
        ("GET", "/m2m/audit".to_owned(), None),
        ("GET", "/m2m/mqtt/clients".to_owned(), None),
        ("GET", "/m2m/mqtt/sessions".to_owned(), None),
        ("GET", "/m2m/mqtt/shared-subscriptions".to_owned(), None),
        ("PUT", preset.clone(), Some(json!({"where": ["region=nowhere"], "values": {"interval": 1}}))),
        ("POST", preset, Some(json!({"percent": 50}))),
        ("POST", by_selector("block"), None),
        ("POST", by_selector("unblock"), None),
        ("POST", by_selector("labels"), Some(json!({"region": "east"}))),
        ("POST", format!("{foreign}/labels"), Some(json!({"region": "south"}))),
        ("POST", format!("{foreign}/rotate"), Some(json!({"now": true}))),
        ("POST", format!("{foreign}/block"), Some(json!({}))),
        ("DELETE", foreign, None),
    ];
    for (method, path, body) in &requests {
        let body = body.as_ref().map(Json::to_string).unwrap_or_default();
        rejects(client, account.column, method, path, &body).await?;
        site.edge().request(method, path, "application/json", &body, &[200, 201]).await?;
    }
    // The operator's request fails only for lack of a selector.
    for path in ["/m2m/mqtt/disconnect", "/m2m/mqtt/trace"] {
        rejects(client, account.column, "POST", path, "").await?;
        site.edge().request("POST", path, "application/json", "", &[400]).await?;
    }
    rejects(client, account.column, "POST", &format!("{own}/labels"), r#"{"region": "south"}"#).await?;
    rejects(client, account.column, "PUT", &own, r#"{"labels": {"region": "south"}}"#).await
}

async fn rejects(client: &mut Client, column: Column, method: &'static str, path: &str, body: &str) -> Cell {
    match unless_busy(async || client.call(method, path, body).await).await {
        Err(Failure { reason: Reason::Denied, .. }) => Ok(()),
        // The listeners of mId do not offer the API.
        Err(Failure { reason: Reason::NotFound, .. }) if column.is_mid() => Ok(()),
        result => Err(format!("{method} {path} by a device gets {result:?}").into()),
    }
}

async fn record(site: &Site, account: &Account) -> Result<Json, Verdict> {
    let body = site.edge().get(&record_path(account)).await?;
    Ok(serde_json::from_slice(&body).map_err(|error| format!("invalid JSON in a record: {error}"))?)
}
