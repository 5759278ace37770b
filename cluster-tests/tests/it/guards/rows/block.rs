//! A block also applies to a device's credentials outside the registry, until the operator unblocks the device.

use super::credential::{Trial, at_both};
use super::working_client;
use crate::guards::columns::Column;
use crate::guards::matrix::{Cell, exempt};
use crate::guards::site::{Account, Operator, Server, Site};

/// The credential is a password, a key or a source address in the settings of the edges.
pub(super) async fn listed(site: &Site, edges: [&Server; 2], column: Column) -> Cell {
    if column.is_gateway() {
        let gateway = site.server(column);
        return check(site, gateway, gateway, site.listed_account(column).await?).await;
    }
    exempt(
        column.is_mid() && !column.authenticates_by_address(),
        "the credentials file is not valid on mId",
    )?;
    at_both(edges, async |edge, other| check(site, edge, other, site.listed_account(column).await?).await)
        .await
        .map(drop)
}

/// The credential is a token, a root key or the certificate of an M2M node.
pub(super) async fn in_cluster(site: &Site, edges: [&Server; 2], column: Column) -> Cell {
    at_both(edges, async |edge, other| {
        check(site, edge, other, site.cluster_account(column, None).await?).await
    })
    .await
    .map(drop)
}

pub(super) async fn check(site: &Site, edge: &Server, other: &Server, account: Account) -> Cell {
    site.register(&account).await?;
    let trial = Trial::open(site, edge, account.clone()).await?;
    site.change_device(Operator::Http(other), "block", &account).await?;
    trial.verify().await?;
    site.change_device(Operator::Http(other), "unblock", &account).await?;
    let accepted = working_client(site, edge, &account).await;
    accepted.map(drop).map_err(|verdict| verdict.context("after unblock"))
}
