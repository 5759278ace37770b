//! A device is imported with the hash of its password. Only the password authenticates it, and a block closes its
//! connection.

use futures_util::future::join_all;

use super::credential::{Trial, require_rejection};
use super::registry::has_devices;
use crate::guards::columns::{AccessMethod, Column, Role, Transport, columns};
use crate::guards::matrix::{Cell, Verdict, exempt, for_all_columns};
use crate::guards::site::{Account, CredentialKind, HashFile, Operator, Server, Site};

pub(super) async fn row(site: &Site, edges: [&Server; 2]) -> Vec<Cell> {
    let fleets = for_all_columns(async |column| devices(site, column)).await;
    let imported = site.import_hashes(fleets.iter().flatten().flatten()).await;
    let cell = async |fleet: Result<Vec<(HashFile, Account)>, Verdict>| -> Cell {
        for (file, account) in fleet? {
            imported.clone()?;
            let result = Box::pin(check(site, edges, file, account)).await;
            result.map_err(|verdict| verdict.context(&format!("{file:?}")))?;
        }
        Ok(())
    };
    join_all(fleets.into_iter().map(cell)).await
}

/// Returns a device for every kind of file on one MQTT column. The other columns take turns with the kinds.
fn devices(site: &Site, column: Column) -> Result<Vec<(HashFile, Account)>, Verdict> {
    has_devices(column)?;
    exempt(column.transport == Transport::Dtls, "DTLS needs the key itself, which a hash does not reveal")?;
    exempt(column.way == AccessMethod::OmaDm, "an OMA DM server authenticates itself with the password")?;
    let turn = columns().take_while(|other| *other != column).count() % HashFile::ALL.len();
    let has_all = column == Column::first(Role::Edge, AccessMethod::MqttSubscribe);
    let files = if has_all { &HashFile::ALL[..] } else { &HashFile::ALL[turn..=turn] };
    let device = |file: &HashFile| {
        (*file, site.factory_account(column, CredentialKind::Secret).with_secret(file.password()))
    };
    Ok(files.iter().map(device).collect())
}

async fn check(site: &Site, [edge, other]: [&Server; 2], file: HashFile, account: Account) -> Cell {
    site.create_resources(&account).await?;
    let trial = Trial::open(site, edge, account.clone()).await?;
    // The first edge has already verified the right password, and the other has not.
    for edge in [edge, other] {
        for wrong in [file.hash(), "wrong", ""] {
            let rejection = require_rejection(edge, &account.with_secret(wrong)).await;
            rejection.map_err(|verdict| verdict.context(&format!("the password {wrong:?}")))?;
        }
    }
    site.change_device(Operator::Http(other), "block", &account).await?;
    trial.verify().await
}
