//! The operator revokes a token, or the keys of an M2M node.

use super::credential::{Trial, at_both};
use crate::guards::columns::Column;
use crate::guards::matrix::Cell;
use crate::guards::site::{Server, Site};

pub(super) async fn check(site: &Site, edges: [&Server; 2], column: Column) -> Cell {
    let check = async |edge, _| {
        let trial = Trial::open(site, edge, site.cluster_account(column, None).await?).await?;
        site.revoke(&trial.account).await?;
        trial.verify().await
    };
    at_both(edges, check).await.map(drop)
}
