//! The limits on the size of a request, and of a stored value.

use super::working_client;
use crate::guards::client::{Reason, Value};
use crate::guards::columns::{AccessMethod, Column};
use crate::guards::matrix::{Cell, exempt, require};
use crate::guards::site::{Server, Site};
use crate::guards::wait::eventually;

pub(super) const CONTENT_BYTES_MAX: usize = 32 << 10;
const REQUEST_BYTES_MAX: usize = 8 << 10;
/// The request size limit of TR-069, which is not configurable.
const FIXED_BYTES_MAX: usize = 4 << 20;
const OMA_DM_BYTES_MAX: usize = 256 << 10;

pub(super) fn settings() -> String {
    format!("limits.body_bytes_max = {REQUEST_BYTES_MAX}\nmqtt.packet_bytes_max = {REQUEST_BYTES_MAX}")
}

pub(super) async fn request(site: &Site, edge: &Server, column: Column) -> Cell {
    let has_no_body = matches!(
        column.way,
        AccessMethod::Bootstrap
            | AccessMethod::Deletion
            | AccessMethod::Fleet
            | AccessMethod::InfluxSelect
            | AccessMethod::InfluxShow
    );
    exempt(column.subscribes() || has_no_body, "the client sends no value")?;
    let server = site.gateway_or(edge, column);
    let limit = match column.way {
        AccessMethod::OmaDm => OMA_DM_BYTES_MAX,
        AccessMethod::Tr069 => FIXED_BYTES_MAX,
        _ => REQUEST_BYTES_MAX,
    };
    rejects(site, server, column, [REQUEST_BYTES_MAX / 2, limit + 1], &[Reason::TooLarge]).await
}

/// ETSI M2M has no status code for an oversized value, so it reports a bad request.
pub(super) async fn content(site: &Site, column: Column) -> Cell {
    exempt(
        !column.stores() && column.way != AccessMethod::InfluxWrite,
        "the client stores no value in a container",
    )?;
    let expected: &[Reason] = if column.is_mqtt() {
        &[Reason::Invalid, Reason::TooLarge, Reason::Busy]
    } else {
        &[Reason::Invalid, Reason::TooLarge]
    };
    rejects(site, site.server(column), column, [CONTENT_BYTES_MAX / 2, CONTENT_BYTES_MAX + 1], expected).await
}

async fn rejects(
    site: &Site,
    server: &Server,
    column: Column,
    [fits, too_large]: [usize; 2],
    expected: &[Reason],
) -> Cell {
    let account = site.account(column).await?;
    let container = &account.container;
    let mut client = working_client(site, server, &account).await?;
    eventually(async || client.write(container, &Value::text(&"a".repeat(fits))).await).await?;
    let result = client.write(container, &Value::text(&"b".repeat(too_large))).await;
    let is_rejected = result.as_ref().is_err_and(|failure| expected.contains(&failure.reason));
    require(is_rejected, || format!("{too_large} bytes get {result:?}, not one of {expected:?}"))?;
    if column.stores() {
        let latest =
            site.server(column).get(&(container.path() + "/contentInstances/latest/content")).await?;
        require(latest.len() < too_large, || "the rejected value was stored".to_owned())?;
    }
    Ok(())
}
