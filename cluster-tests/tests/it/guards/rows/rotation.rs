//! A credential is replaced. Once the new one has been used at one edge, the other edge also rejects the old one.

use super::credential::{Trial, at_both};
use crate::guards::client::Client;
use crate::guards::columns::{Column, Transport};
use crate::guards::matrix::{Cell, exempt};
use crate::guards::site::{Server, Site};
use crate::guards::wait::eventually;

pub(super) async fn check(site: &Site, edges: [&Server; 2], column: Column) -> Cell {
    exempt(
        column.transport == Transport::TlsCertificate,
        "the factory issues certificates; Banyan replaces none",
    )?;
    let is_device = column.is_managed_device() || column.transport == Transport::Dtls;
    let check = async |edge: &Server, other: &Server| {
        let old = if is_device {
            site.device_account(column).await?
        } else {
            site.cluster_account(column, None).await?
        };
        let trial = Trial::open(site, edge, old.clone()).await?;
        let mut new = old.clone();
        if is_device {
            new = site.add_device(&old).await?;
        } else if column.is_mid() {
            new = site.rotate_key(&old).await?;
        } else {
            new.login = site.create_token(&old, None).await?;
            site.revoke(&old).await?;
        }
        eventually(async || Client::attempt(&other.endpoint(&new), &new.container).await).await?;
        if column.is_mid() {
            // A service connection outlives a replaced root key, so that a gateway stays connected (docs/security.md).
            trial.rejects_new_requests().await?;
        } else {
            trial.verify().await?;
        }
        eventually(async || Client::attempt(&edge.endpoint(&new), &new.container).await).await?;
        Ok(())
    };
    at_both(edges, check).await.map(drop)
}
