//! Accounts whose credentials are in the device registry, and the operator's changes to them.

use std::io::Write;

use data_encoding::HEXLOWER;
use serde_json::json;

use super::accounts::{new_token, next_number};
use super::{Account, Server, Site};
use crate::guards::client::Login;
use crate::guards::columns::{AccessMethod, Column, Transport};

/// The value of the label `region` of every imported device.
pub(crate) const REGION: &str = "north";

/// The kinds of credential in a device file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CredentialKind {
    /// A password or a pre-shared key, with the device's name as the user.
    Secret,
    /// A password or a pre-shared key, with another user name.
    SecretWithUser,
    FactoryToken,
    /// A token that an edge first looks up among the tokens of `banyan ctl token create`.
    BanyanToken,
    Certificate,
}

/// The interface through which the operator changes a device.
#[derive(Clone, Copy)]
pub(crate) enum Operator<'a> {
    Ctl,
    Http(&'a Server),
}

impl Account {
    /// Returns the account with another random password or pre-shared key.
    pub(crate) fn with_new_secret(&self) -> Account {
        self.with_login(new_secret(self.column, self.name().to_owned()))
    }
}

impl Site {
    /// Returns an account for [`Site::import`]. The cluster does not know the account yet.
    pub(crate) fn factory_account(&self, column: Column, kind: CredentialKind) -> Account {
        let prefix = if column.is_managed_device() { "scls/device" } else { "applications/Capp" };
        let account = Account::new(column, format!("/m2m/{prefix}{}", next_number()));
        let login = match kind {
            CredentialKind::Secret => new_secret(column, account.name().to_owned()),
            CredentialKind::SecretWithUser => new_secret(column, format!("user-{}", account.name())),
            CredentialKind::FactoryToken => Login::Token(random_text()),
            CredentialKind::BanyanToken => Login::Token(new_token()),
            CredentialKind::Certificate => self.new_certificate(&common_name(&account)),
        };
        account.with_login(login)
    }

    /// Issues a certificate that names no entity by itself.
    pub(crate) fn new_certificate(&self, common_name: &str) -> Login {
        self.factory.issue(common_name, u64::from(next_number()) + 2, |_| {});
        Login::certificate(&self.factory, common_name, &self.factory)
    }

    /// Imports devices with their credentials in one run of `banyan ctl device import`.
    pub(crate) async fn import(&self, accounts: impl Iterator<Item = &Account>) -> Result<(), String> {
        let line = |account: &Account| {
            let credential = match &account.login {
                Login::Password { user, password } => format!("{user},{password},,,"),
                Login::Key { identity, key } => format!("{identity},,{},,", HEXLOWER.encode(key)),
                Login::Token(token) => format!(",,,{token},"),
                Login::Certificate { .. } => format!(",,,,{}", common_name(account)),
                Login::Address => unreachable!("the registry stores no addresses"),
            };
            format!("{},{},{credential},{REGION}\n", account.name(), protocol(account))
        };
        let lines: String = accounts.map(line).collect();
        let file = self
            .write_file(&format!("name,protocol,user,password,key_hex,token,certificate,region\n{lines}"));
        self.ctl(&["device", "import", &file]).await.map(drop)
    }

    /// Imports an LwM2M device. Returns it, and its bootstrap identity with the bootstrap key and with the device's own secret.
    pub(crate) async fn import_with_bootstrap_key(
        &self,
        column: Column,
    ) -> Result<(Account, [Login; 2]), String> {
        let [password, bootstrap_key] = [random_text(), random_text()];
        let account =
            Account::new(column, format!("/m2m/scls/device{}", next_number())).with_secret(&password);
        let (name, key_hex) = (account.name(), HEXLOWER.encode(bootstrap_key.as_bytes()));
        let file = format!(
            "name,protocol,password,bootstrap_identity,bootstrap_key_hex\n{name},lwm2m,{password},bs-{name},{key_hex}\n"
        );
        self.edge().request("POST", "/m2m/devices", "text/csv", &file, &[200]).await?;
        let logins = [bootstrap_key, password].map(|secret| match column.transport {
            Transport::Dtls => Login::Key { identity: format!("bs-{name}"), key: secret.into() },
            _ => Login::Password { user: format!("bs-{name}"), password: secret },
        });
        Ok((account, logins))
    }

    /// Creates a record without credentials for an application. An scl can be blocked without one.
    pub(crate) async fn register(&self, account: &Account) -> Result<(), String> {
        if account.is_scl() {
            return Ok(());
        }
        let file = format!("name,protocol\n{},{}\n", account.name(), protocol(account));
        self.server(account.column).request("POST", "/m2m/devices", "text/csv", &file, &[200]).await.map(drop)
    }

    /// Runs `block`, `unblock` or `delete` on a device.
    pub(crate) async fn change_device(
        &self,
        operator: Operator<'_>,
        command: &str,
        account: &Account,
    ) -> Result<(), String> {
        let path = record_path(account);
        match operator {
            Operator::Ctl => self.ctl(&["device", command, account.name()]).await.map(drop),
            Operator::Http(edge) if command == "delete" => edge.delete(&path).await,
            Operator::Http(edge) => edge.post(&format!("{path}/{command}"), &json!({})).await,
        }
    }

    /// Replaces the credential of a device immediately, and returns the account with the new credential.
    pub(crate) async fn rotate_device(
        &self,
        operator: Operator<'_>,
        account: &Account,
    ) -> Result<Account, String> {
        let name = account.name();
        let login = match &account.login {
            // A rotation leaves a certificate valid; only an import replaces the commonName.
            Login::Certificate { .. } => {
                let renewed = format!("renewed-{name}");
                let file = format!("name,protocol,certificate\n{name},{},{renewed}\n", protocol(account));
                self.edge().request("POST", "/m2m/devices?rotate=true", "text/csv", &file, &[200]).await?;
                return Ok(account.with_login(self.new_certificate(&renewed)));
            }
            Login::Password { user, .. } | Login::Key { identity: user, .. } => {
                new_secret(account.column, user.clone())
            }
            _ => new_secret(account.column, name.to_owned()),
        };
        let (field, secret) = match &login {
            Login::Key { key, .. } => ("key_hex", HEXLOWER.encode(key)),
            Login::Password { password, .. } => ("password", password.clone()),
            _ => unreachable!("a secret is a key or a password"),
        };
        match operator {
            Operator::Ctl => {
                let file = self.write_file(&secret);
                self.ctl(&["device", "rotate", name, "--now", "--secret-file", &file]).await?;
            }
            Operator::Http(edge) => {
                edge.post(&(record_path(account) + "/rotate"), &json!({field: secret, "now": true})).await?;
            }
        }
        Ok(account.with_login(login))
    }

    /// Writes a new file in the site's directory, and returns its path.
    pub(super) fn write_file(&self, text: &str) -> String {
        let mut file = tempfile::NamedTempFile::new_in(&self.directory).expect("the directory is writable");
        file.write_all(text.as_bytes()).expect("the file is writable");
        file.keep().expect("the file can be kept").1.display().to_string()
    }
}

/// Returns the path of a device's record in the HTTP API.
pub(crate) fn record_path(account: &Account) -> String {
    format!("/m2m/devices/{}", account.name())
}

/// Returns the protocol with which a device is added. Every scl that has no session protocol is an LwM2M device.
pub(super) fn protocol(account: &Account) -> &'static str {
    match account.column.way {
        AccessMethod::Tr069 => "tr069",
        AccessMethod::OmaDm => "oma-dm",
        _ if account.is_scl() => "lwm2m",
        _ if account.column.is_mqtt() => "mqtt",
        _ if account.column.is_coap() => "coap",
        _ => "http",
    }
}

/// Returns the commonName of a device's first certificate, which differs from the device's name.
pub(super) fn common_name(account: &Account) -> String {
    format!("serial-{}", account.name())
}

fn new_secret(column: Column, user: String) -> Login {
    if column.transport == Transport::Dtls {
        Login::Key { identity: user, key: rand::random::<[u8; 16]>().to_vec() }
    } else {
        Login::Password { user, password: random_text() }
    }
}

/// Returns hexadecimal digits, which `banyan ctl device rotate` requires of a CoAP device's password.
fn random_text() -> String {
    format!("{:032x}", rand::random::<u128>())
}
