//! Credentials are revoked while the edges cannot reach the node. If the node also restarts in that time, it can no
//! longer tell the edges which credentials were revoked.

use std::time::Duration;

use cluster_tests::fault::Signal;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::credential::{Trial, at_both, verify_all};
use crate::guards::matrix::{Cell, for_all_columns};
use crate::guards::site::{Server, Site};

/// How long the edges run without the node.
const OUTAGE: Duration = Duration::from_secs(2);

pub(super) async fn row(site: &Site, edges: [&Server; 2], during_outage: impl AsyncFnOnce()) -> Vec<Cell> {
    let trials = for_all_columns(async |column| {
        at_both(edges, async |edge, _| {
            Trial::open(site, edge, site.cluster_account(column, None).await?).await
        })
        .await
    })
    .await;
    let link = site.link.as_ref().expect("the site has a link");
    link.cut();
    sleep(OUTAGE).await;
    // The node also sends requests to itself through the link, so restore the link and freeze the edges for the rest of
    // the outage.
    site.signal_edges(Signal::Stop);
    link.restore();
    for result in join_all(trials.iter().flatten().flatten().map(|trial| site.revoke(&trial.account))).await {
        result.expect("the node revokes credentials without the edges");
    }
    during_outage().await;
    site.signal_edges(Signal::Continue);
    // From here on, a rejection is not caused by the outage.
    for edge in edges {
        edge.get("/m2m").await.expect("the edge reaches the node again");
    }
    verify_all(trials, Trial::verify).await
}
