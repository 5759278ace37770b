//! `banyan ctl device add` and `rotate`: the commands that give a device a secret.

use super::root_keys;
use crate::{
    CtlError, NodeArguments, keys,
    output::Output,
    preset::read_secret_file,
    registry::{self, failed},
};
use banyan_client::registry::Registry;
use banyan_proto::v1::{DeviceSecret, DeviceValue, RegistryStatus};
use banyan_registry::{Protocol, import::NewDevice, secrets, values};
use clap::Args;
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

#[derive(Args, Debug)]
pub(crate) struct Add {
    /// Name of the device
    #[arg(value_name = "DEVICE")]
    scl: String,
    /// User name or PSK identity; for OMA DM, the device ID, such as IMEI:493005100592800. Default: the device's name
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// commonName of the device's certificate, if it has one
    #[arg(long, value_name = "NAME")]
    common_name: Option<String>,
    /// tr069, oma-dm, lwm2m, mqtt, coap or http. Default: tr069 for a new device
    #[arg(long)]
    protocol: Option<Protocol>,
    /// A label for the device; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = values::parse)]
    label: Vec<DeviceValue>,
    #[command(flatten)]
    secret: SecretArguments,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Args, Debug)]
pub(crate) struct Rotate {
    /// Name of the device
    device: String,
    /// Revoke the old secret immediately, instead of when the device first uses the new one
    #[arg(long)]
    now: bool,
    #[command(flatten)]
    secret: SecretArguments,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Args, Debug)]
struct SecretArguments {
    /// File with the password, or for lwm2m and coap with the key in hexadecimal. `-` is standard input. Default: a
    /// random secret
    #[arg(long, value_name = "FILE", conflicts_with = "out")]
    secret_file: Option<PathBuf>,
    /// File to write the random secret to, readable only by its owner; must not exist. `-` is standard output
    #[arg(long, default_value = "-", value_name = "FILE")]
    out: PathBuf,
}

pub(super) async fn add(add: Add, output: Output) -> Result<(), CtlError> {
    let Add { scl: name, user, common_name, protocol, label: labels, secret, node } = add;
    let (tree, registry) = registry::open(&node).await?;
    let user = user.unwrap_or_else(|| name.clone());
    let file = secret.create_file()?;
    let added = async {
        if !registry.is_in_use() {
            let protocol = protocol.unwrap_or(Protocol::Tr069);
            if protocol.is_managed() && labels.is_empty() && secret.secret_file.is_none() {
                let logins = (name.as_str(), user.as_str(), common_name.as_deref());
                let (is_new, password) = root_keys::add(&tree, logins, protocol, &node).await?;
                return Ok(((is_new, is_new), password));
            }
        }
        let new_secret = secret.read(&registry, &name, protocol).await?;
        let mut device = NewDevice::named(&name);
        (device.protocol, device.labels, device.secret) = (protocol, labels, Some(new_secret.clone()));
        device.logins.user = if user == name { String::new() } else { user.clone() };
        device.logins.certificate = common_name.unwrap_or_default();
        let result = registry.add(device).await.map_err(failed)?;
        if result.is_blocked {
            let why = format!(
                "{name} stays blocked, because the secret is not new; run `banyan ctl device unblock {name}`"
            );
            return Err(CtlError::NotPlaced(why));
        }
        Ok((
            (result.created_scl, result.status() == RegistryStatus::Created),
            Zeroizing::new(new_secret.password),
        ))
    };
    let ((created_scl, is_new), password) = secret.keep_file_if(added.await, &file)?;
    let mut result = json!({ "scl": name, "user": user, "created_scl": created_scl });
    let password = secret.hand_over(file, &password, &mut result)?;
    output.print(result, || {
        let device = if is_new { "created" } else { "already exists" };
        let what = if protocol.is_none_or(Protocol::is_managed) { "scl   " } else { "device" };
        format!("{what}    {device}\nuser      {user}\npassword  {password}\n")
    })
}

pub(super) async fn rotate(
    Rotate { device, now, secret, node }: Rotate,
    output: Output,
) -> Result<(), CtlError> {
    let (_, registry) = registry::open(&node).await?;
    let file = secret.create_file()?;
    let rotated = async {
        let new_secret = secret.read(&registry, &device, None).await?;
        let result = registry.rotate(&device, new_secret.clone(), now).await.map_err(failed)?;
        Ok((result, Zeroizing::new(new_secret.password)))
    };
    let (stored, password) = secret.keep_file_if(rotated.await, &file)?;
    let protocol = Protocol::stored(&stored.protocol);
    let is_revoked = now || protocol.uses_key() && !stored.has_pending_key;
    let mut result = json!({ "device": device, "revoked_old_secret": is_revoked });
    let password = secret.hand_over(file, &password, &mut result)?;
    output.print(result, || {
        let old = match protocol {
            Protocol::Lwm2m if is_revoked && !now => {
                "revoked; the device has no bootstrap key, so it is offline until you give it the new key"
            }
            _ if is_revoked => "revoked",
            Protocol::Lwm2m => {
                "valid until the device uses the new one, which it fetches after its next update"
            }
            Protocol::Tr069 => {
                "valid until the device uses the new one, which it receives in its next session"
            }
            _ => "valid until the device uses the new one",
        };
        format!("password      {password}\nold password  {old}\n")
    })
}

impl SecretArguments {
    /// Creates the output file first, so that no secret is issued that cannot be saved.
    fn create_file(&self) -> Result<Option<File>, CtlError> {
        (self.out != Path::new("-")).then(|| keys::create(&self.out)).transpose()
    }

    fn keep_file_if<T>(&self, result: Result<T, CtlError>, file: &Option<File>) -> Result<T, CtlError> {
        if result.is_err() && file.is_some() {
            fs::remove_file(&self.out).map_err(|source| CtlError::File { file: self.out.clone(), source })?;
        }
        result
    }

    /// Returns the secret in the file, or a random one.
    async fn read(
        &self,
        registry: &Registry,
        device: &str,
        protocol: Option<Protocol>,
    ) -> Result<DeviceSecret, CtlError> {
        registry.check_in_use().map_err(failed)?;
        let Some(file) = &self.secret_file else { return secrets::generate().map_err(|_| CtlError::Random) };
        let text = read_secret_file(file)?;
        let protocol = match protocol {
            Some(protocol) => Some(protocol),
            None => registry
                .device(device)
                .await
                .map_err(failed)?
                .and_then(|view| Some(Protocol::stored(&view.record?.protocol))),
        };
        let secret = if protocol.is_some_and(Protocol::uses_key) {
            secrets::parse("", text.trim())
        } else {
            secrets::parse(&text, "")
        };
        let secret = secret.and_then(|secret| secret.ok_or_else(|| "the file is empty".to_owned()));
        secret.map_err(|why| CtlError::NotPlaced(format!("{}: {why}", file.display())))
    }

    /// Writes a random secret to its file or into the result. Returns what a table shows in its place.
    fn hand_over(&self, file: Option<File>, password: &str, result: &mut Value) -> Result<String, CtlError> {
        Ok(match (&self.secret_file, file) {
            (Some(given), _) => format!("from {}", given.display()),
            (None, Some(file)) => {
                keys::write(file, &self.out, &format!("{password}\n"))?;
                format!("in {}", self.out.display())
            }
            (None, None) => {
                result["password"] = json!(password);
                password.to_owned()
            }
        })
    }
}
