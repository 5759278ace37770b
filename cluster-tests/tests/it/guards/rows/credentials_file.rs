//! An entry of the `--credentials` file gets a new secret, or is deleted, while the edges run.

use super::credential::{Trial, at_both, verify_all};
use crate::guards::client::Client;
use crate::guards::matrix::{Cell, Verdict, exempt, for_all_columns};
use crate::guards::site::{Server, Site};
use crate::guards::wait::eventually;

const NEW_SECRET: &str = "the-new-secret";

pub(super) async fn changed(site: &Site, edges: [&Server; 2]) -> Vec<Cell> {
    let trials = edit(site, edges, Some(NEW_SECRET)).await;
    verify_all(trials, async |trial| {
        let new = trial.account.with_secret(NEW_SECRET);
        let endpoint = trial.edge.endpoint(&new);
        trial.verify().await?;
        eventually(async || Client::attempt(&endpoint, &new.container).await).await?;
        Ok(())
    })
    .await
}

pub(super) async fn deleted(site: &Site, edges: [&Server; 2]) -> Vec<Cell> {
    verify_all(edit(site, edges, None).await, Trial::verify).await
}

/// Opens a trial for each column and edge, then changes all their entries in one write of the file.
async fn edit<'a>(
    site: &'a Site,
    edges: [&'a Server; 2],
    secret: Option<&str>,
) -> Vec<Result<Vec<Trial<'a>>, Verdict>> {
    let trials = for_all_columns(async |column| {
        exempt(column.is_gateway(), "a gateway has no credentials file")?;
        exempt(column.authenticates_by_address(), "the credential is a source address in the settings")?;
        exempt(column.is_mid(), "the credentials file is not valid on mId")?;
        at_both(edges, async |edge, _| Trial::open(site, edge, site.listed_account(column).await?).await)
            .await
    })
    .await;
    for trial in trials.iter().flatten().flatten() {
        site.listed.set(&trial.account.container.owner, secret);
    }
    site.listed.save();
    trials
}
