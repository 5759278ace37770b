//! Entities with a credential and a container. Each check has its own, with its own source address.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use banyan_http::identity::{device_key, device_password};
use banyan_program::clock;
use banyan_proto::v1::keys_question::Kind;
use banyan_proto::v1::{CreateToken, ImportKeys, ProvisionedKey, RevokeKeys, RevokeToken};
use banyan_testkit::certificates::{Factory, alt_names};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use data_encoding::HEXLOWER;
use futures_util::future::try_join_all;
use serde_json::{Value as Json, json};

use super::Site;
use super::registry::{common_name, protocol};
use crate::guards::client::{Login, Target, container_name};
use crate::guards::columns::{AccessMethod, Column, Transport, columns};
use crate::guards::matrix::{Cell, Verdict, exempt};

/// The source addresses of LwM2M devices without a key.
pub(super) const KEYLESS_NETWORK: &str = "127.192.0.0/11";

#[derive(Clone, Debug)]
pub(crate) struct Account {
    pub(crate) column: Column,
    pub(crate) login: Login,
    /// The only address in use in its /24 network, because handshakes are limited per network.
    pub(crate) source: IpAddr,
    pub(crate) container: Target,
    /// The id of the M2M node that holds the account's key.
    node: [u8; 16],
}

impl Account {
    pub(crate) fn name(&self) -> &str {
        self.container.owner_name()
    }

    /// Returns the account with the secret of an entry in the credentials file.
    pub(crate) fn with_secret(&self, secret: &str) -> Account {
        let name = self.name().to_owned();
        let login = match self.column.transport {
            _ if self.column.authenticates_by_address() => Login::Address,
            Transport::Dtls => Login::Key { identity: name, key: secret.into() },
            _ => Login::Password { user: name, password: secret.to_owned() },
        };
        Account { login, ..self.clone() }
    }

    /// Returns the account with another credential.
    pub(crate) fn with_login(&self, login: Login) -> Account {
        Account { login, ..self.clone() }
    }

    pub(super) fn is_scl(&self) -> bool {
        self.container.owner.starts_with("/m2m/scls/")
    }

    pub(super) fn new(column: Column, entity: String) -> Account {
        let [high, low] = next_number().to_be_bytes();
        // See `KEYLESS_NETWORK`.
        let first = if column.way == AccessMethod::LwM2mKeyless { 192 } else { 100 };
        Account {
            column,
            login: Login::Address,
            source: Ipv4Addr::new(127, first + high, low, 1).into(),
            container: Target { owner: entity, name: container_name(column).to_owned() },
            node: rand::random(),
        }
    }

    /// Returns the login that uses a root key, or the secret derived from that key.
    fn login_of_key(&self, root_key: &[u8], index: u64) -> Login {
        let name = self.name().to_owned();
        match self.column.transport {
            Transport::TlsPsk => {
                let identity = format!("kmr/{}/{index}@mas.example.com", HEXLOWER.encode(&self.node));
                Login::Key { identity, key: root_key.to_vec() }
            }
            Transport::Dtls => Login::Key { identity: name, key: device_key(root_key).to_vec() },
            _ => Login::Password { user: name, password: device_password(root_key) },
        }
    }
}

impl Site {
    /// Creates an account whose credential is in the cluster if the column accepts that, or else in the settings.
    pub(crate) async fn account(&self, column: Column) -> Result<Account, Verdict> {
        if let Some(account) =
            self.reserved.borrow_mut().extract_if(.., |account| account.column == column).next()
        {
            return Ok(account);
        }
        let is_listed = self.options.is_open && column.way != AccessMethod::OmaDm
            || accepts_cluster_credential(column).is_err();
        if is_listed { self.listed_account(column).await } else { self.cluster_account(column, None).await }
    }

    /// Creates the next `count` accounts of each gateway column, before a limit also slows down the operator.
    pub(crate) async fn reserve_gateway_accounts(&self, count: usize) {
        let columns = (0..count).flat_map(|_| columns()).filter(|column| column.is_gateway());
        let accounts = try_join_all(columns.map(|column| self.listed_account(column))).await;
        self.reserved.replace(accounts.expect("the gateway creates resources"));
    }

    /// Creates an account whose credential is in the settings or in the credentials file.
    pub(crate) async fn listed_account(&self, column: Column) -> Result<Account, Verdict> {
        if column.way == AccessMethod::LwM2mKeyless {
            let account = Account::new(column, format!("/m2m/scls/keyless{}", next_number()));
            self.create_resources(&account).await?;
            return Ok(account);
        }
        let (entity, secret, source) = self
            .listed
            .take(column.is_managed_device() || column.is_mid() || column.way == AccessMethod::Mcc);
        let mut account = Account::new(column, entity).with_secret(&secret);
        account.source = source.unwrap_or(account.source);
        self.create_resources(&account).await?;
        Ok(account)
    }

    /// Creates an account with a token, a key or a certificate that the cluster can revoke.
    pub(crate) async fn cluster_account(
        &self,
        column: Column,
        lifetime: Option<Duration>,
    ) -> Result<Account, Verdict> {
        accepts_cluster_credential(column)?;
        let has_key = column.is_managed_device() || column.authenticates_in_handshake();
        let prefix =
            if has_key || column.way == AccessMethod::Mcc { "scls/scl" } else { "applications/Capp" };
        let mut account = Account::new(column, format!("/m2m/{prefix}{}", next_number()));
        self.create_resources(&account).await?;
        account.login = if has_key {
            self.import_key(&account, lifetime).await?
        } else {
            self.create_token(&account, lifetime).await?
        };
        Ok(account)
    }

    /// Creates an application for which Banyan stores no credential.
    pub(crate) async fn application(&self, column: Column) -> Result<Account, String> {
        let account = Account::new(column, format!("/m2m/applications/Capp{}", next_number()));
        self.create_resources(&account).await?;
        Ok(account)
    }

    /// Creates the token of a CSE that has not registered.
    pub(crate) async fn unregistered_cse(&self, column: Column) -> Result<Account, Verdict> {
        let account = Account::new(column, format!("/m2m/scls/cse{}", next_number()));
        Ok(account.with_login(self.create_token(&account, None).await?))
    }

    /// Creates an account with `banyan ctl device add`.
    pub(crate) async fn device_account(&self, column: Column) -> Result<Account, Verdict> {
        accepts_cluster_credential(column)?;
        let account =
            self.add_device(&Account::new(column, format!("/m2m/scls/device{}", next_number()))).await?;
        self.create_resources(&account).await?;
        Ok(account)
    }

    /// Runs `banyan ctl device add`, and returns the account with the new password.
    pub(crate) async fn add_device(&self, account: &Account) -> Result<Account, String> {
        let output = self.ctl(&["device", "add", account.name(), "--protocol", protocol(account)]).await?;
        let password =
            output.lines().find_map(|line| line.strip_prefix("password")).unwrap_or_default().trim();
        let mut account = account.with_secret(password);
        if let Login::Key { key, .. } = &mut account.login {
            *key = HEXLOWER.decode(password.as_bytes()).map_err(|_| format!("no password in {output:?}"))?;
        }
        Ok(account)
    }

    /// Runs `banyan ctl keys rotate`, and returns the account with the new root key.
    pub(crate) async fn rotate_key(&self, account: &Account) -> Result<Account, String> {
        let output = self.ctl(&["keys", "rotate", &HEXLOWER.encode(&account.node), "--out", "-"]).await?;
        let line =
            output.lines().find_map(|line| serde_json::from_str::<Json>(line).ok()).unwrap_or_default();
        let key = line["kmr"].as_str().and_then(|key| HEXLOWER.decode(key.as_bytes()).ok());
        let (key, index) = key.zip(line["index"].as_u64()).ok_or_else(|| format!("no key in {output:?}"))?;
        Ok(Account { login: account.login_of_key(&key, index), ..account.clone() })
    }

    /// Revokes the token, or all keys, of a [`Site::cluster_account`].
    pub(crate) async fn revoke(&self, account: &Account) -> Result<(), String> {
        let source = "test".to_owned();
        self.keys(match &account.login {
            Login::Token(token) => {
                let named = HEXLOWER.encode(digest(&SHA256, token.as_bytes()).as_ref());
                Kind::RevokeToken(RevokeToken { named, source })
            }
            _ => Kind::Revoke(RevokeKeys { node: account.node.to_vec().into(), index: None, source }),
        })
        .await
    }

    /// Returns the account with a wrong secret, or with a certificate of another CA.
    pub(crate) fn with_wrong_secret(&self, account: &Account) -> Account {
        let login = match account.login.clone() {
            Login::Token(_) => Login::Token(new_token()),
            Login::Password { user, .. } => Login::Password { user, password: "wrong".to_owned() },
            Login::Key { identity, key } => Login::Key { identity, key: vec![7; key.len()] },
            Login::Certificate { .. } => {
                let other = Factory::with_name("other");
                let name = common_name(account);
                if account.column.is_mid() {
                    other.issue_device(&name, 2, &account.node);
                } else {
                    other.issue(&name, 2, |_| {});
                }
                Login::certificate(&other, &name, &self.factory)
            }
            Login::Address => unreachable!("an address has no secret"),
        };
        Account { login, ..account.clone() }
    }

    pub(crate) async fn create_token(
        &self,
        account: &Account,
        lifetime: Option<Duration>,
    ) -> Result<Login, String> {
        let token = new_token();
        let request = CreateToken {
            digest: digest(&SHA256, token.as_bytes()).as_ref().to_vec().into(),
            entity: account.container.owner.clone(),
            label: String::new(),
            lifetime_ms: lifetime.map_or(0, |lifetime| lifetime.as_millis() as u64),
            source: "test".to_owned(),
        };
        self.keys(Kind::CreateToken(request)).await?;
        Ok(Login::Token(token))
    }

    /// Registers the M2M node of an scl, with a root key or with a certificate.
    async fn import_key(&self, account: &Account, lifetime: Option<Duration>) -> Result<Login, String> {
        let has_certificate = account.column.transport == Transport::TlsCertificate;
        let expiry = lifetime.map(|lifetime| clock::since_1970() + lifetime);
        let root_key: [u8; 32] = rand::random();
        let mut key = ProvisionedKey {
            node: account.node.to_vec().into(),
            scl_id: Some(account.name().to_owned()),
            ..ProvisionedKey::default()
        };
        if !has_certificate {
            key.index = 1;
            key.kmr = root_key.to_vec().into();
            key.expires_ms = expiry.map_or(0, |expiry| expiry.as_millis() as i64);
            key.alias = vec![account.name().to_owned()];
        }
        self.keys(Kind::Import(ImportKeys { keys: vec![key], source: "test".to_owned() })).await?;
        if !has_certificate {
            return Ok(account.login_of_key(&root_key, 1));
        }
        self.factory.issue(account.name(), u64::from(next_number()) + 2, |certificate| {
            let uri = format!("urn:example:node:{}", HEXLOWER.encode(&account.node));
            certificate.subject_alt_names = alt_names(&[&uri]);
            if let Some(expiry) = expiry {
                certificate.not_after = rcgen::date_time_ymd(1970, 1, 1) + expiry;
            }
        });
        Ok(Login::certificate(&self.factory, account.name(), &self.factory))
    }

    /// Creates the scl or the application of an account, and its container.
    pub(crate) async fn create_resources(&self, account: &Account) -> Result<(), String> {
        let _turn = self.turn().await;
        let server = self.server(account.column);
        let Target { owner, name } = &account.container;
        let id = account.name();
        if account.is_scl() {
            let protocol = if account.column.way == AccessMethod::Tr069 { "BBF_TR069" } else { "OMA_DM" };
            let link = format!("http://{id}.invalid/m2m");
            let mut scl = json!({"sclId": id, "link": link, "mgmtProtocolType": protocol, "sclType": "GSCL"});
            if account.column.way == AccessMethod::LwM2mKeyless {
                scl["searchStrings"] = json!({"searchString": ["lwm2m/keyless"]});
            }
            server.create("/m2m/scls", &json!({"scl": scl})).await?;
        } else {
            server.create("/m2m/applications", &json!({"application": {"appId": id}})).await?;
        }
        server.create(&format!("{owner}/containers"), &json!({"container": {"id": name}})).await
    }
}

/// Exempts the columns that do not accept tokens or keys stored in the cluster.
fn accepts_cluster_credential(column: Column) -> Cell {
    exempt(column.is_gateway(), "the cluster's tokens and keys are not valid at a gateway")?;
    exempt(column.authenticates_by_address(), "the credential is a source address in the settings")?;
    let is_application_key = column.is_onem2m() && column.transport == Transport::Dtls;
    exempt(is_application_key, "oneM2M is for applications, whose pre-shared keys are not in the cluster")
}

pub(super) fn new_token() -> String {
    format!("bny_{}", BASE64_URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>()))
}

pub(super) fn next_number() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
