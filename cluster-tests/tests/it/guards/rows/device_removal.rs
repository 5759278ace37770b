//! A managed device is removed with `banyan ctl device remove`, or its scl is deleted.

use super::credential::{Trial, at_both};
use crate::guards::columns::{Column, Transport};
use crate::guards::matrix::{Cell, exempt};
use crate::guards::site::{Server, Site};

/// The device is rejected whichever credential it presents: the password from `device add`, or its factory credential.
pub(super) async fn removed(site: &Site, edges: [&Server; 2], column: Column) -> Cell {
    applies(column)?;
    for has_factory_credential in [false, true] {
        if has_factory_credential && !column.is_managed_device() {
            continue;
        }
        let check = async |edge, _| {
            let account = if has_factory_credential {
                site.listed_account(column).await?
            } else {
                site.device_account(column).await?
            };
            let trial = Trial::open(site, edge, account).await?;
            site.ctl(&["device", "remove", trial.account.name()]).await?;
            trial.verify().await
        };
        at_both(edges, check).await?;
    }
    Ok(())
}

pub(super) async fn deleted(site: &Site, edges: [&Server; 2], column: Column) -> Cell {
    applies(column)?;
    let check = async |edge, other: &Server| {
        let mut trial = Trial::open(site, edge, site.device_account(column).await?).await?;
        other.delete(&trial.account.container.owner).await?;
        trial.is_container_deleted = true;
        trial.verify().await
    };
    at_both(edges, check).await.map(drop)
}

fn applies(column: Column) -> Cell {
    exempt(column.is_gateway(), "`banyan ctl` does not connect to a gateway")?;
    exempt(column.authenticates_by_address(), "the credential is a source address in the settings")?;
    let is_device = column.is_managed_device() || column.transport == Transport::Dtls && !column.is_onem2m();
    exempt(!is_device, "the client is an application or a gateway, not a managed device")
}
