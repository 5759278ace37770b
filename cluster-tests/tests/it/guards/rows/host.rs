//! A server in open mode on the loopback interface rejects a foreign Host header. In DNS rebinding, a web page whose
//! name resolves to the loopback address sends such a Host, with the matching Origin.

use super::working_client;
use crate::guards::client::{Client, Failure, Reason};
use crate::guards::columns::{Column, Transport};
use crate::guards::matrix::{Cell, exempt};
use crate::guards::site::Site;
use crate::guards::wait::eventually;

pub(super) async fn check(site: &Site, column: Column) -> Cell {
    exempt(column.is_closed_to_browsers(), "a browser cannot speak this protocol")?;
    exempt(column.transport != Transport::Tcp, "a browser checks the host name against the TLS certificate")?;
    exempt(column.is_mid(), "on mId, Host names the SCL that a request is forwarded to")?;
    let server = site.server(column);
    let account = site.account(column).await?;
    drop(working_client(site, server, &account).await?);
    let mut endpoint = server.endpoint(&account);
    endpoint.host = format!("other.test:{}", endpoint.address.port());
    endpoint.origin = Some(format!("http://{}", endpoint.host));
    eventually(async || match Client::attempt(&endpoint, &account.container).await {
        Err(Failure { reason: Reason::Denied | Reason::NotFound, .. }) => Ok(()),
        result => Err(format!("Host: {} gets {:?}", endpoint.host, result.map(drop)).into()),
    })
    .await
}
