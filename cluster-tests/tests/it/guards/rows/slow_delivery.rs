//! A rate limit may delay deliveries, but it never drops one and never cancels a subscription.

use super::credential::at_both;
use super::working_client;
use crate::guards::columns::Column;
use crate::guards::matrix::{Cell, exempt};
use crate::guards::site::{Server, Site};

const VALUES: usize = 8;

/// `edges`: one with a limit per identity, and one with a limit per source.
pub(super) async fn check(site: &Site, edges: [&Server; 2], column: Column) -> Cell {
    exempt(column.is_gateway(), "the check stores its values through a second edge, which a gateway lacks")?;
    exempt(!column.subscribes(), "the client does not subscribe")?;
    let check = async |edge, _| {
        let account = site.account(column).await?;
        let mut client = working_client(site, edge, &account).await?;
        let values: Vec<String> = (0..VALUES).map(|number| format!("value {number}")).collect();
        for value in &values {
            site.edge().store(&account.container, value).await?;
        }
        for value in &values {
            let result = client.receive(value.as_bytes()).await;
            result.map_err(|failure| format!("{value} of {VALUES} is not delivered: {failure}"))?;
        }
        Ok(())
    };
    at_both(edges, check).await.map(drop)
}
