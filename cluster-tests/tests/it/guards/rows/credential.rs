//! The check shared by all credential rows: once a credential is invalid, an edge rejects new requests that use it and
//! closes everything that was opened with it.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::working_client;
use crate::guards::client::{Client, Failure, Reason};
use crate::guards::columns::AccessMethod;
use crate::guards::matrix::{Cell, Verdict, require};
use crate::guards::site::{Account, Server, Site};
use crate::guards::wait::{event_timeout, eventually, unless_busy, within};

/// Grace period for the other components of an edge, after the edge has rejected the first new request.
const GRACE: Duration = Duration::from_secs(2);
const SECRET: &str = "stored after the credential became invalid";
const LATER_VALUE: &str = "stored after another credential became invalid";

/// An account with an open connection, stream, observation, poll or session at one edge.
pub(super) struct Trial<'a> {
    site: &'a Site,
    pub(super) edge: &'a Server,
    pub(super) account: Account,
    /// True if the container was deleted together with the credential. A subscription may then end for either reason.
    pub(super) is_container_deleted: bool,
    client: Client,
}

impl<'a> Trial<'a> {
    pub(super) async fn open(
        site: &'a Site,
        edge: &'a Server,
        account: Account,
    ) -> Result<Trial<'a>, Verdict> {
        let mut client = working_client(site, edge, &account).await?;
        if matches!(account.column.way, AccessMethod::Tr069 | AccessMethod::OmaDm) {
            // Check that a session can be continued. That may close the session, so the device starts another one.
            eventually(async || {
                client.request(&account.container).await?;
                client.resume(&account.container).await?;
                client.request(&account.container).await
            })
            .await?;
        }
        if account.column.is_poll() {
            // The next poll has been sent. No response confirms its arrival, so allow some time.
            sleep(Duration::from_millis(500)).await;
        }
        Ok(Trial { site, edge, account, is_container_deleted: false, client })
    }

    /// Checks that the invalidated credential no longer grants access.
    pub(super) async fn verify(mut self) -> Cell {
        let column = self.account.column;
        // A Register that arrives before the credential becomes invalid replaces the open registration.
        if let Some(client) = last_registration(self.edge, &self.account).await? {
            self.client = client;
        }
        if column.way == AccessMethod::CoapObserve && !column.authenticates_in_handshake() {
            self.ends_at_next_value().await
        } else if column.subscribes()
            || column.is_mqtt()
            || column.has_primitives()
            || column.authenticates_in_handshake()
        {
            self.closes().await
        } else {
            sleep(GRACE).await;
            let result = unless_busy(async || self.client.resume(&self.account.container).await).await;
            let is_rejected = result.as_ref().is_err_and(is_end);
            require(is_rejected, || format!("the open connection or session continues: {result:?}"))
        }
    }

    pub(super) async fn rejects_new_requests(&self) -> Cell {
        require_rejection(self.edge, &self.account).await
    }

    /// Checks that the open connection, stream, observation, poll or session still works.
    pub(super) async fn continues(mut self) -> Cell {
        let container = &self.account.container;
        if self.account.column.subscribes() {
            self.site.server(self.account.column).store(container, LATER_VALUE).await?;
            return Ok(self.client.receive(LATER_VALUE.as_bytes()).await?);
        }
        Ok(unless_busy(async || self.client.resume(container).await).await?)
    }

    /// Checks that the edge closes the connection on its own, without a request or a new value as the trigger.
    async fn closes(&mut self) -> Cell {
        if let Ok(result) = timeout(event_timeout(), self.end()).await {
            return result;
        }
        if self.account.column.subscribes() {
            self.site.server(self.account.column).store(&self.account.container, SECRET).await?;
            timeout(GRACE, self.end()).await.unwrap_or(Ok(()))?;
        }
        Err("new requests are rejected, but the open connection, stream or poll stays open".to_owned().into())
    }

    /// An observation without a session can only be ended by a notification with an error (RFC 7641, 4.2).
    async fn ends_at_next_value(&mut self) -> Cell {
        if !self.is_container_deleted {
            sleep(GRACE).await;
            self.site.server(self.account.column).store(&self.account.container, SECRET).await?;
        }
        let end = within(async { Ok(self.end().await) }).await;
        end.map_err(|_| "the observer gets neither the value nor a final notification".to_owned())?
    }

    async fn end(&mut self) -> Cell {
        loop {
            match self.client.next().await {
                Ok(value) => {
                    require(value != SECRET.as_bytes(), || "new values are still delivered".to_owned())?
                }
                Err(failure) if is_end(&failure) => return Ok(()),
                Err(Failure { reason: Reason::NotFound, .. }) if self.is_container_deleted => return Ok(()),
                // A client polls again after an outage.
                Err(Failure { reason: Reason::Busy, .. }) => sleep(GRACE).await,
                Err(failure) => return Err(format!("the subscription ends with {failure}").into()),
            }
        }
    }
}

/// Waits until an edge rejects new requests with the credential of an account.
pub(super) async fn require_rejection(edge: &Server, account: &Account) -> Cell {
    last_registration(edge, account).await.map(drop)
}

/// Like [`require_rejection`], and returns the last keyless LwM2M device that registered during the wait.
async fn last_registration(edge: &Server, account: &Account) -> Result<Option<Client>, Verdict> {
    let endpoint = edge.endpoint(account);
    let mut accepted = None;
    let rejection: Cell = eventually(async || {
        let attempt = async {
            let mut client = Client::connect(&endpoint).await?;
            let result = client.request(&account.container).await;
            accepted = (account.column.way == AccessMethod::LwM2mKeyless).then_some(client);
            result
        };
        match attempt.await {
            Err(Failure { reason: Reason::Denied, .. }) => Ok(()),
            Err(failure) => Err(format!("a new request gets {failure}").into()),
            Ok(()) => Err("a new request is still accepted".to_owned().into()),
        }
    })
    .await;
    rejection.map(|()| accepted)
}

fn is_end(failure: &Failure) -> bool {
    matches!(failure.reason, Reason::Denied | Reason::Closed)
}

/// Runs a check concurrently for each of the two edges. The check's second argument is the other edge.
pub(super) async fn at_both<'a, T>(
    [first, second]: [&'a Server; 2],
    check: impl AsyncFn(&'a Server, &'a Server) -> Result<T, Verdict>,
) -> Result<Vec<T>, Verdict> {
    join_all([Box::pin(check(first, second)), Box::pin(check(second, first))]).await.into_iter().collect()
}

/// Verifies the trials of a row in which one event has invalidated all credentials.
pub(super) async fn verify_all<'a>(
    trials: Vec<Result<Vec<Trial<'a>>, Verdict>>,
    verify: impl AsyncFn(Trial<'a>) -> Cell,
) -> Vec<Cell> {
    let cell = async |trials: Result<Vec<Trial<'a>>, Verdict>| -> Cell {
        join_all(trials?.into_iter().map(|trial| Box::pin(verify(trial)))).await.into_iter().collect()
    };
    join_all(trials.into_iter().map(cell)).await
}
