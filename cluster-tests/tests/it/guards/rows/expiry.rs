//! A token, a key or a certificate expires.

use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio::time::{sleep_until, timeout};

use super::credential::{Trial, at_both};
use crate::guards::matrix::{Cell, Verdict, for_all_columns};
use crate::guards::site::{Account, Server, Site};

/// The next longer lifetime is tried if the positive control does not finish in time, as can happen on a busy machine.
const LIFETIMES_S: [u64; 3] = [10, 30, 120];
/// Maximum number of trials that are opened concurrently, so that credentials do not expire while waiting in a queue.
pub(super) const OPENING_MAX: usize = 8;

pub(super) async fn row(site: &Site, edges: [&Server; 2]) -> Vec<Cell> {
    let opening = Semaphore::new(OPENING_MAX);
    for_all_columns(async |column| {
        let account = async |lifetime| site.cluster_account(column, Some(lifetime)).await;
        at_both(edges, async |edge, _| check(site, edge, &account, &opening).await).await.map(drop)
    })
    .await
}

/// `account` creates an account whose credential has the given lifetime.
pub(super) async fn check(
    site: &Site,
    edge: &Server,
    account: impl AsyncFn(Duration) -> Result<Account, Verdict>,
    opening: &Semaphore,
) -> Cell {
    let permit = opening.acquire().await;
    for lifetime in LIFETIMES_S.map(Duration::from_secs) {
        let account = account(lifetime).await?;
        let expired = Instant::now() + lifetime;
        if let Ok(Ok(trial)) = timeout(lifetime, Trial::open(site, edge, account)).await {
            drop(permit);
            sleep_until(expired.into()).await;
            return trial.verify().await;
        }
    }
    Err("a credential with a lifetime does not work before it expires".to_owned().into())
}
