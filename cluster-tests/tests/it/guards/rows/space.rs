//! The operator revokes the token of a member of an MQTT space. The edge acts as the root of the space, but the
//! connection still depends on the member's own credential.

use serde_json::json;

use super::credential::Trial;
use crate::guards::client::Target;
use crate::guards::columns::Column;
use crate::guards::matrix::{Cell, exempt};
use crate::guards::site::{Account, Server, Site};

const ROOT: &str = "space";

/// Starts an edge on which every application with a token is a member, and may use the topic that has its name.
pub(super) async fn start_edge(site: &Site) -> Server {
    let space = format!("{{ root = '{ROOT}', members = ['Capp*'], acl = 'pattern readwrite %u' }}");
    site.start_edge(&format!("mqtt.spaces = [{space}]")).await
}

pub(super) async fn check(site: &Site, edge: &Server, column: Column) -> Cell {
    exempt(!column.is_mqtt(), "only MQTT has spaces")?;
    let account = with_topic(site, &site.cluster_account(column, None).await?).await?;
    let trial = Trial::open(site, edge, account).await?;
    site.revoke(&trial.account).await?;
    trial.verify().await
}

/// Creates the container of a member's topic, and returns the account with that container.
pub(super) async fn with_topic(site: &Site, member: &Account) -> Result<Account, String> {
    let mut account = member.clone();
    let name = account.name().to_owned();
    let owner = format!("/m2m/applications/{ROOT}");
    site.edge().create("/m2m/applications", &json!({"application": {"appId": ROOT}})).await?;
    site.edge().create(&format!("{owner}/containers"), &json!({"container": {"id": name}})).await?;
    account.container = Target { owner, name };
    Ok(account)
}
