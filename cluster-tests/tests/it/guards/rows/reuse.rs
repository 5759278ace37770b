//! A device is deleted, and another is imported with its name and a new secret. The new device inherits no credential,
//! resource, session, subscription or queued message.

use futures_util::future::join_all;

use super::credential::Trial;
use super::registry::{has_devices, uses_ctl};
use super::{prepare, space};
use crate::guards::client::{Client, Endpoint};
use crate::guards::columns::Column;
use crate::guards::matrix::{Cell, Verdict, exempt, for_all_columns, require};
use crate::guards::site::{Account, CredentialKind, Operator, Server, Site};
use crate::guards::wait::{eventually, unless_busy, within};

const CONTROL: &str = "delivered to the previous device";
const QUEUED: &str = "queued for the previous device";
const UNSUBSCRIBED: &str = "stored before the new device subscribed";
const NEW: &str = "stored for the new device";

struct Row<'a> {
    site: &'a Site,
    edge: &'a Server,
    is_in_space: bool,
}

/// With `is_in_space`, the edge is one of [`space::start_edge`].
pub(super) async fn row(site: &Site, edge: &Server, is_in_space: bool) -> Vec<Cell> {
    let row = Row { site, edge, is_in_space };
    let devices = for_all_columns(async |column| row.device(column)).await;
    let imported = site.import(devices.iter().flatten()).await;
    let delete = async |device: Result<Account, Verdict>| -> Result<_, Verdict> {
        let device = device?;
        imported.clone()?;
        Ok((Box::pin(row.use_and_delete(&device)).await?, device.with_new_secret()))
    };
    let deleted = join_all(devices.into_iter().map(delete)).await;
    let imported = site.import(deleted.iter().flatten().map(|(_, successor)| successor)).await;
    let verify = async |deleted: Result<(Trial<'_>, Account), Verdict>| -> Cell {
        let (trial, successor) = deleted?;
        imported.clone()?;
        trial.verify().await.map_err(|verdict| verdict.context("the previous credential"))?;
        row.inherits_nothing(&successor).await
    };
    join_all(deleted.into_iter().map(|deleted| Box::pin(verify(deleted)))).await
}

impl<'a> Row<'a> {
    fn device(&self, column: Column) -> Result<Account, Verdict> {
        exempt(self.is_in_space && !column.is_mqtt(), "only MQTT has spaces")?;
        has_devices(column)?;
        Ok(self.site.factory_account(column, CredentialKind::Secret))
    }

    /// Returns the open connection of a device that was deleted while messages were waiting for it.
    async fn use_and_delete(&self, device: &Account) -> Result<Trial<'a>, Verdict> {
        let Row { site, edge, is_in_space } = *self;
        let account = self.with_container(device).await?;
        let mut trial = Trial::open(site, edge, account.clone()).await?;
        if account.column.is_mqtt() {
            self.leave_session(&account).await?;
        }
        // An open poll takes the first value, and the second stays in its channel.
        for _ in 0..2 {
            site.edge().store(&account.container, QUEUED).await?;
        }
        let operator = if uses_ctl(device.column) { Operator::Ctl } else { Operator::Http(site.edge()) };
        site.change_device(operator, "delete", device).await?;
        trial.is_container_deleted = !is_in_space;
        Ok(trial)
    }

    /// Leaves a persistent session offline. As the positive control, the session has been resumed with a queued message.
    async fn leave_session(&self, account: &Account) -> Cell {
        let endpoint = self.persistent(account);
        let connect = async || eventually(async || Client::connect(&endpoint).await).await;
        let mut client = connect().await?;
        client.subscribe(&account.container).await?;
        drop(client);
        self.site.edge().store(&account.container, CONTROL).await?;
        let mut client = connect().await?;
        require(client.has_resumed_session(), || "the session is not persistent".to_owned())?;
        Ok(client.receive(CONTROL.as_bytes()).await?)
    }

    async fn inherits_nothing(&self, device: &Account) -> Cell {
        let operator = self.site.edge();
        // The subscriptions and channels of the other protocols are resources below the device's own.
        operator.request("GET", &device.container.path(), "text/plain", "", &[404]).await?;
        let account = self.with_container(device).await?;
        let container = &account.container;
        let column = account.column;
        prepare(self.site, &account).await?;
        let endpoint = self.persistent(&account);
        let mut client = eventually(async || Client::connect(&endpoint).await).await?;
        require(!client.has_resumed_session(), || "the previous device's session is resumed".to_owned())?;
        if !column.subscribes() {
            return Ok(unless_busy(async || client.request(container).await).await?);
        }
        if column.is_mqtt() {
            operator.store(container, UNSUBSCRIBED).await?;
        } else if column.is_coap() {
            // An observation starts with the latest value.
            operator.store(container, NEW).await?;
        }
        unless_busy(async || client.subscribe(container).await).await?;
        operator.store(container, NEW).await?;
        let first = within(client.next()).await?;
        require(first == NEW.as_bytes(), || format!("the new device receives \"{}\"", first.escape_ascii()))
    }

    /// Creates the container that a device uses, and returns the account with that container.
    async fn with_container(&self, device: &Account) -> Result<Account, String> {
        self.site.create_resources(device).await?;
        if self.is_in_space { space::with_topic(self.site, device).await } else { Ok(device.clone()) }
    }

    fn persistent(&self, account: &Account) -> Endpoint {
        Endpoint { session: Some("firmware".to_owned()), ..self.edge.endpoint(account) }
    }
}
