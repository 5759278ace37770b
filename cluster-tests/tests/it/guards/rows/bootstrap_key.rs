//! The bootstrap credential of an LwM2M device grants nothing but a bootstrap, and its identity is no user name.

use super::credential::require_rejection;
use super::registry::has_devices;
use super::working_client;
use crate::guards::columns::{AccessMethod, Column};
use crate::guards::matrix::{Cell, exempt};
use crate::guards::site::Site;

pub(super) async fn check(site: &Site, column: Column) -> Cell {
    has_devices(column)?;
    exempt(
        !matches!(column.way, AccessMethod::Http | AccessMethod::Coap | AccessMethod::LwM2m),
        "an LwM2M device is an scl, and uses only LwM2M and the resource tree",
    )?;
    let (account, bootstrap_logins) = site.import_with_bootstrap_key(column).await?;
    site.create_resources(&account).await?;
    working_client(site, site.edge(), &account).await?;
    for (login, what) in bootstrap_logins.into_iter().zip(["the bootstrap key", "the device's own secret"]) {
        require_rejection(site.edge(), &account.with_login(login))
            .await
            .map_err(|verdict| verdict.context(what))?;
    }
    Ok(())
}
