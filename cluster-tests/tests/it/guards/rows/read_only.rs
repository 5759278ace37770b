//! A demoted cluster acknowledges no value, serves reads, and never tells a client that its credential or request is wrong.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use super::working_client;
use crate::guards::client::{Client, Reason, Value};
use crate::guards::matrix::{Cell, Verdict, exempt, for_all_columns, require};
use crate::guards::site::{Account, Site};
use crate::guards::wait::eventually;

const REJECTED: &str = "rejected";
/// An LwM2M device must get no response, so that it retransmits.
const SILENCE: Duration = Duration::from_secs(3);

pub(super) async fn row(site: &Site) -> Vec<Cell> {
    let accounts = for_all_columns(async |column| {
        exempt(!column.stores(), "the column stores no value")?;
        let account = site.cluster_account(column, None).await?;
        working_client(site, site.edge(), &account).await?;
        Ok(account)
    })
    .await;
    site.ctl(&["demote"]).await.expect("the demotion succeeds");
    let accounts = join_all(accounts.into_iter().map(async |account: Result<Account, Verdict>| {
        let account = account?;
        Box::pin(is_read_only(site, &account)).await.map(|()| account)
    }))
    .await;
    site.ctl(&["promote"]).await.expect("the promotion succeeds");
    join_all(
        accounts
            .into_iter()
            .map(async |account| Box::pin(working_client(site, site.edge(), &account?)).await.map(drop)),
    )
    .await
}

async fn is_read_only(site: &Site, account: &Account) -> Cell {
    let endpoint = site.edge().endpoint(account);
    let container = &account.container;
    let write = async { Client::connect(&endpoint).await?.write(container, &Value::text(REJECTED)).await };
    if account.column.is_lwm2m() {
        let result = timeout(SILENCE, write).await;
        return require(result.is_err(), || format!("the device gets {result:?} instead of no response"));
    }
    let result = write.await;
    let is_temporary =
        result.as_ref().is_err_and(|failure| matches!(failure.reason, Reason::Busy | Reason::Closed));
    require(is_temporary, || format!("a write gets {result:?}"))?;
    // These clients need a session or a service connection, and therefore a write.
    if account.column.is_mqtt() || account.column.has_primitives() || account.column.is_mid() {
        return Ok(());
    }
    let latest = eventually(async || Client::connect(&endpoint).await?.read(container).await).await?;
    require(!String::from_utf8_lossy(&latest).contains(REJECTED), || {
        "the rejected value is stored".to_owned()
    })
}
