//! An edge cannot look up a credential, because it cannot reach the node. A client may have to retry, but is never told
//! that its credential is wrong, neither during the outage nor from a cache afterwards. Open sessions stay.

use std::cell::Cell as Flag;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::time::sleep;

use super::credential::Trial;
use super::registry::has_devices;
use crate::guards::client::{Client, Reason};
use crate::guards::columns::{AccessMethod, Column, Transport};
use crate::guards::matrix::{Cell, Verdict, for_all_columns, require};
use crate::guards::site::{Account, CredentialKind, Site};
use crate::guards::wait::event_timeout;

/// Longer than the timeout of every lookup, so that each one fails.
const OUTAGE: Duration = Duration::from_secs(7);
const RETRY: Duration = Duration::from_secs(1);

/// The accounts of one column, with a description of each one's credential.
#[derive(Default)]
struct Clients<'a> {
    /// Accounts that the edge has never seen.
    new: Vec<(String, Account)>,
    open: Vec<(String, Trial<'a>)>,
}

pub(super) async fn row(site: &Site) -> Vec<Cell> {
    let devices = for_all_columns(async |column| Ok(devices(site, column))).await;
    let imported = site.import(devices.iter().flatten().flatten().flat_map(|(_, pair)| pair)).await;
    let clients = for_all_columns(async |column| {
        imported.clone()?;
        let own = devices.iter().flatten().flatten().filter(|(_, [account, _])| account.column == column);
        Clients::prepare(site, column, own.cloned().collect()).await
    })
    .await;
    let link = site.link.as_ref().expect("the site has a link");
    let is_cut = Flag::new(true);
    link.cut();
    let outage = async {
        sleep(OUTAGE).await;
        is_cut.set(false);
        link.restore();
    };
    let cell = async |clients: Result<Clients<'_>, Verdict>| -> Cell {
        let Clients { new, open } = clients?;
        let retry = async |(kind, account): &(String, Account)| {
            is_postponed(site, account, &is_cut).await.map_err(|verdict| verdict.context(kind))
        };
        join_all(new.iter().map(|new| Box::pin(retry(new)))).await.into_iter().collect::<Cell>()?;
        for (kind, trial) in open {
            trial.continues().await.map_err(|verdict| verdict.context(&format!("{kind}, open session")))?;
        }
        Ok(())
    };
    tokio::join!(outage, join_all(clients.into_iter().map(|clients| Box::pin(cell(clients))))).1
}

/// Returns two devices for each way in which the registry looks up a credential of the column.
fn devices(site: &Site, column: Column) -> Vec<(CredentialKind, [Account; 2])> {
    let is_secure = matches!(column.transport, Transport::Tls | Transport::Dtls);
    let kinds = [
        (CredentialKind::Secret, true),
        (CredentialKind::FactoryToken, !column.is_managed_device() && column.transport == Transport::Tcp),
        (CredentialKind::Certificate, is_secure && column.way != AccessMethod::OmaDm),
    ];
    let kinds = kinds.into_iter().filter(|(_, applies)| *applies && has_devices(column).is_ok());
    kinds.map(|(kind, _)| (kind, [(); 2].map(|()| site.factory_account(column, kind)))).collect()
}

impl<'a> Clients<'a> {
    async fn prepare(
        site: &'a Site,
        column: Column,
        devices: Vec<(CredentialKind, [Account; 2])>,
    ) -> Result<Clients<'a>, Verdict> {
        let mut pairs = Vec::new();
        match site.cluster_account(column, None).await {
            Err(Verdict::NotApplicable(_)) if !devices.is_empty() => {}
            first => {
                let pair = [first?, site.cluster_account(column, None).await?];
                pairs.push(("the cluster's token or key".to_owned(), pair));
            }
        }
        for (kind, pair) in devices {
            for account in &pair {
                site.create_resources(account).await?;
            }
            pairs.push((format!("{kind:?}"), pair));
        }
        let mut clients = Clients::default();
        for (kind, [new, known]) in pairs {
            // A fleet's stream closes with any credential if a shard is unreachable, and its client resumes it.
            if column.way != AccessMethod::FleetEvents {
                clients.open.push((kind.clone(), Trial::open(site, site.edge(), known).await?));
            }
            clients.new.push((kind, new));
        }
        Ok(clients)
    }
}

/// Retries a request until it succeeds, which must happen after the outage and without a rejection.
async fn is_postponed(site: &Site, account: &Account, is_cut: &Flag<bool>) -> Cell {
    let endpoint = site.edge().endpoint(account);
    let container = &account.container;
    let deadline = Instant::now() + OUTAGE + event_timeout();
    loop {
        let attempt = async {
            let mut client = Client::connect(&endpoint).await?;
            client.prepare(container).await?;
            client.request(container).await
        };
        match Box::pin(attempt).await {
            Ok(()) => return require(!is_cut.get(), || "a request succeeds during the outage".to_owned()),
            Err(failure) if failure.reason == Reason::Denied && !failure.is_unfinished_handshake() => {
                let time = if is_cut.get() { "during" } else { "after" };
                return Err(format!("{time} the outage, a request gets {failure}").into());
            }
            Err(failure) if Instant::now() > deadline => {
                return Err(format!("a request still gets {failure}").into());
            }
            Err(_) => sleep(RETRY).await,
        }
    }
}
