//! Only pages from the origins in `cors.origins` can use a listener from a browser.

use super::prepare;
use crate::guards::client::{Client, Failure, Reason};
use crate::guards::columns::Column;
use crate::guards::matrix::{Cell, Verdict, exempt, require};
use crate::guards::site::{Server, Site};
use crate::guards::wait::eventually;

const ALLOWED: &str = "http://192.0.2.1:3000";
const FOREIGN: [&str; 4] = ["http://other.test", "http://192.0.2.123", "https://192.0.2.1:3000", "null"];

pub(super) const SETTINGS: &str = "cors.origins = ['http://192.0.2.1:*']";

pub(super) async fn check(site: &Site, edge: &Server, column: Column) -> Cell {
    exempt(column.is_closed_to_browsers(), "a browser cannot speak this protocol")?;
    let server = site.gateway_or(edge, column);
    let account = site.account(column).await?;
    let container = &account.container;
    prepare(site, &account).await?;
    // Returns `None` if the request is rejected, and otherwise whether the page may read the response.
    let is_usable = async |origin: Option<&str>| -> Result<Option<bool>, Verdict> {
        let mut endpoint = server.endpoint(&account);
        endpoint.origin = origin.map(str::to_owned);
        let text = format!("value {}", rand::random::<u32>());
        if column.is_poll() {
            site.server(column).store(container, &text).await?;
        }
        let result = async {
            if !column.is_poll() {
                return Client::attempt(&endpoint, container).await;
            }
            let mut client = Client::connect(&endpoint).await?;
            client.subscribe(container).await?;
            client.receive(text.as_bytes()).await?;
            Ok(client)
        };
        match result.await {
            Ok(client) => Ok(Some(client.is_readable_by_page())),
            Err(Failure { reason: Reason::Denied, .. }) => Ok(None),
            Err(failure) => Err(failure.into()),
        }
    };
    // Listeners for SCLs and devices allow no origins.
    let has_origins = !column.is_mid() && !column.is_managed_device();
    let control = eventually(async || is_usable(has_origins.then_some(ALLOWED)).await).await?;
    require(control == Some(has_origins), || format!("the positive control is not accepted: {control:?}"))?;
    for origin in FOREIGN {
        let result = eventually(async || is_usable(Some(origin)).await).await?;
        require(result != Some(true), || format!("a page from {origin} is allowed"))?;
    }
    Ok(())
}
