//! A client without permission gets the same response for a resource that exists and for one that does not.

use super::working_client;
use crate::guards::client::{Client, Failure, Login, Target};
use crate::guards::columns::{AccessMethod, Column};
use crate::guards::matrix::{Cell, exempt, require};
use crate::guards::site::{Account, Server, Site};
use crate::guards::wait::eventually;

pub(super) async fn check(site: &Site, column: Column) -> Cell {
    let names_nothing =
        column.way == AccessMethod::Bootstrap || column.is_lwm2m() && column.authenticates_by_address();
    exempt(names_nothing, "the client names neither a resource nor a user")?;
    let server = site.server(column);
    let owner = site.account(column).await?;
    drop(working_client(site, server, &owner).await?);
    if column.is_managed_device() {
        return users(site, server, &owner).await;
    }
    let stranger = site.account(column).await?;
    drop(working_client(site, server, &stranger).await?);
    let existing = &owner.container;
    let no_container = Target { name: "missing".to_owned(), ..existing.clone() };
    let no_owner = Target { owner: format!("{}missing", existing.owner), ..existing.clone() };
    let responses = async |target: &Target| -> Result<String, Failure> {
        let mut client = Client::connect(&server.endpoint(&stranger)).await?;
        let mut responses = vec![client.request(target).await];
        if column.reads() {
            responses.push(client.read(target).await.map(drop));
        }
        // A response may repeat the names in the request.
        let text = format!("{responses:?}").replace(target.owner_name(), "OWNER");
        Ok(text.replace(&format!("/{}", target.name), "/NAME"))
    };
    eventually(async || {
        let hidden = responses(existing).await?;
        // MQTT grants a subscription to a container that does not exist yet.
        require(column.is_mqtt() && column.subscribes() || !hidden.contains("Ok("), || {
            format!("an unauthorized client gets {hidden}")
        })?;
        for missing in [&no_container, &no_owner] {
            let other = responses(missing).await?;
            require(hidden == other, || {
                format!("an existing resource gets {hidden}, a missing one {other}")
            })?;
        }
        Ok(())
    })
    .await
}

/// A device sends only its user name, so a wrong secret must be indistinguishable from an unknown user.
async fn users(site: &Site, server: &Server, account: &Account) -> Cell {
    let known = server.endpoint(&site.with_wrong_secret(account));
    let mut unknown = known.clone();
    if let Login::Password { user: name, .. } | Login::Key { identity: name, .. } = &mut unknown.login {
        name.push_str("missing");
    }
    eventually(async || {
        let known = Client::attempt(&known, &account.container).await.map(drop);
        let unknown = Client::attempt(&unknown, &account.container).await.map(drop);
        require(known.is_err() && known == unknown, || {
            format!("a known user gets {known:?}, an unknown one {unknown:?}")
        })
    })
    .await
}
