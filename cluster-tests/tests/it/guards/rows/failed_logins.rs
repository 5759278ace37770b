//! Failed logins count against the source's rate limit: the request limit, or the handshake limit if the handshake
//! authenticates the client.

use super::prepare;
use super::rate::stays_within_limit;
use crate::guards::client::{Client, Failure, Reason};
use crate::guards::columns::{Column, Transport};
use crate::guards::matrix::{Cell, exempt};
use crate::guards::site::{Server, Site};
use crate::guards::wait::eventually;

pub(super) async fn check(site: &Site, by_requests: &Server, by_handshakes: &Server, column: Column) -> Cell {
    exempt(column.authenticates_by_address(), "the credential is a source address in the settings")?;
    let edge = if column.authenticates_in_handshake() { by_handshakes } else { by_requests };
    let server = site.gateway_or(edge, column);
    let account = site.account(column).await?;
    let container = &account.container;
    prepare(site, &account).await?;
    eventually(async || Client::attempt(&server.endpoint(&account), container).await).await?;

    if column.transport == Transport::Dtls {
        // The edge drops a handshake with a wrong key, just as it drops one above the limit. The limit applies before
        // the key is known, so the correct key can be used to measure it.
        let endpoint = server.endpoint(&account);
        return stays_within_limit(async || Ok(Client::connect(&endpoint).await.is_ok())).await;
    }
    let wrong = server.endpoint(&site.with_wrong_secret(&account));
    let is_denied = async || match Client::attempt(&wrong, container).await {
        Err(Failure { reason: Reason::Denied, .. }) => Ok(true),
        Err(Failure { reason: Reason::Throttled | Reason::Busy | Reason::Closed, .. }) => Ok(false),
        Err(failure) => Err(format!("a wrong secret gets {failure}")),
        // A poll counts as accepted if its response is late.
        Ok(_) if column.is_poll() => Ok(false),
        Ok(_) => Err("a wrong secret is accepted".to_owned()),
    };
    let never = || "a wrong secret is never rejected as such".to_owned();
    eventually(async || is_denied().await?.then_some(()).ok_or_else(never)).await?;
    stays_within_limit(is_denied).await
}
