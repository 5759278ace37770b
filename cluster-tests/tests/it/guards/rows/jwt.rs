//! An application authenticates with a JWT of the operator's identity provider, until the token expires or the operator
//! blocks the application.

use std::time::Duration;

use tokio::sync::Semaphore;

use super::{block, expiry};
use crate::guards::columns::{AccessMethod, Column, Transport};
use crate::guards::matrix::{Guard, Matrix, Verdict, exempt};
use crate::guards::site::{Account, Issuer, SigningKey, Site};

pub(super) const KEY: SigningKey = ("1", "ES256");

pub(super) async fn rows(matrix: &Matrix, site: &Site, issuer: &Issuer) {
    let opening = Semaphore::new(expiry::OPENING_MAX);
    let expires = async |column| {
        let account = async |lifetime| account(site, issuer, column, lifetime).await;
        expiry::check(site, site.server(column), account, &opening).await
    };
    let is_blocked = async |column| {
        let account = account(site, issuer, column, Duration::from_secs(3_600)).await?;
        block::check(site, site.server(column), site.server(column), account).await
    };
    tokio::join!(matrix.row(Guard::JwtExpiry, expires), matrix.row(Guard::JwtBlock, is_blocked));
}

async fn account(
    site: &Site,
    issuer: &Issuer,
    column: Column,
    lifetime: Duration,
) -> Result<Account, Verdict> {
    let is_scl = column.is_mid() || column.is_managed_device() || column.way == AccessMethod::Mcc;
    exempt(is_scl, "a JWT authenticates only an application")?;
    exempt(column.transport == Transport::Dtls, "the handshake authenticates the client, without a token")?;
    let account = site.application(column).await?;
    Ok(account.with_login(issuer.sign(KEY, &issuer.claims(&account, lifetime))))
}
