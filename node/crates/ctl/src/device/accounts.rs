//! `banyan ctl device add` and `remove`: manage the devices that may authenticate (decision 55).
//!
//! A device gets a root key like any M2M node, and its password is derived from that key. The key is stored only in the
//! cluster.

use crate::{
    CtlError, NodeArguments,
    keys::{self, SOURCE},
    output::Output,
    tree::{Tree, missing},
};
use aws_lc_rs::{digest, rand};
use banyan_client::keys::DeviceStatus;
use banyan_http::identity::{certificate_alias, device_password};
use banyan_model::{
    Body, Method, Path as ResourcePath, Representation, ResourceType, Value, security::KEY_OCTETS,
};
use banyan_proto::v1::{AddDevice, ProvisionedKey, RemoveDevice, keys_question::Kind as Question};
use clap::{Args, ValueEnum};
use data_encoding::HEXLOWER;
use serde_json::json;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Args, Debug)]
pub(crate) struct Add {
    /// ID of the device's scl
    scl: String,
    /// User name of the device; for OMA DM, the device ID, such as IMEI:493005100592800. Default: the ID of its scl
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// commonName of the device's certificate, if it has one
    #[arg(long, value_name = "NAME")]
    common_name: Option<String>,
    /// Management protocol of the device
    #[arg(long, value_enum, default_value_t = Protocol::Tr069)]
    protocol: Protocol,
    /// File to write the password to, readable only by its owner; must not exist. `-` is standard output
    #[arg(long, default_value = "-", value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Protocol {
    Tr069,
    OmaDm,
    /// The user is the DTLS PSK identity, and the password is the key in hexadecimal
    Lwm2m,
}

impl Protocol {
    /// Returns the value of mgmtProtocolType.
    fn name(self) -> &'static str {
        match self {
            Protocol::Tr069 => "BBF_TR069",
            // ETSI M2M has no value for LwM2M.
            Protocol::OmaDm | Protocol::Lwm2m => "OMA_DM",
        }
    }
}

pub(super) async fn add(add: Add, output: Output) -> Result<(), CtlError> {
    let Add { scl, user, common_name, protocol, out, node } = add;
    let user = user.unwrap_or_else(|| scl.clone());
    // Create the file first, so that no password is issued that cannot be saved.
    let file = if out == Path::new("-") { None } else { Some(keys::create(&out)?) };
    let creation = async {
        let is_new = create_scl(&scl, protocol, &node).await?;
        let aliases = [Some(scl.clone()), Some(user.clone()), common_name.as_deref().map(certificate_alias)];
        Ok((is_new, create_password(&scl, aliases.into_iter().flatten().collect(), protocol, &node).await?))
    };
    let (is_new, password) = match creation.await {
        Ok(result) => result,
        Err(error) => {
            if file.is_some() {
                std::fs::remove_file(&out).map_err(|source| CtlError::File { file: out.clone(), source })?;
            }
            return Err(error);
        }
    };
    let password_text = match file {
        Some(file) => {
            keys::write(file, &out, &format!("{}\n", *password))?;
            format!("in {}", out.display())
        }
        None => password.to_string(),
    };
    let mut result = json!({ "scl": scl, "user": user, "created_scl": is_new });
    if out == Path::new("-") {
        result["password"] = json!(*password);
    }
    output.print(result, || {
        let scl = if is_new { "created" } else { "already exists" };
        format!("scl       {scl}\nuser      {user}\npassword  {password_text}\n")
    })
}

/// Creates the device's scl; returns false if it already exists.
async fn create_scl(id: &str, protocol: Protocol, node: &NodeArguments) -> Result<bool, CtlError> {
    let tree = Tree::open(node).await?;
    let scls = ResourcePath::scl_base().child("scls");
    if tree.retrieve(&scls.child(id)).await?.is_some() {
        return Ok(false);
    }
    let mut scl = Representation::new(ResourceType::Scl);
    let texts =
        [("sclId", id), ("link", &link(id)), ("mgmtProtocolType", protocol.name()), ("sclType", "GSCL")];
    for (name, text) in texts {
        scl.set(name, Value::Text(text.to_owned()));
    }
    tree.ask(Method::Create, &scls, Body::Representation(scl)).await.map(|_| true)
}

/// Returns the `link` attribute for a device. A device has no resources of its own, so the link only has to be unique.
/// Host names are case-insensitive and IDs are not, so the host is a hash of the ID.
fn link(id: &str) -> String {
    let digest = digest::digest(&digest::SHA256, id.as_bytes());
    format!("http://{}.invalid/m2m", HEXLOWER.encode(&digest.as_ref()[..16]))
}

/// Creates a root key for a device and returns the password derived from it.
async fn create_password(
    scl: &str,
    alias: Vec<String>,
    protocol: Protocol,
    node: &NodeArguments,
) -> Result<Zeroizing<String>, CtlError> {
    let mut key = Zeroizing::new([0; KEY_OCTETS]);
    rand::fill(key.as_mut()).map_err(|_| CtlError::Random)?;
    let provisioned = ProvisionedKey {
        kmr: key.to_vec().into(),
        scl_id: Some(scl.to_owned()),
        alias,
        ..ProvisionedKey::default()
    };
    // A DTLS server chooses the key before the client has authenticated, so two keys cannot be valid at the same time.
    let revokes_previous = matches!(protocol, Protocol::Lwm2m);
    let add = AddDevice { key: Some(provisioned), revokes_previous, source: SOURCE.to_owned() };
    match node.keys(Question::AddDevice(add)).await? {
        None => Ok(Zeroizing::new(device_password(key.as_slice()))),
        Some(_) => Err(node.unexpected()),
    }
}

pub(super) async fn remove(scl: &str, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let tree = Tree::open(node).await?;
    let path = ResourcePath::scl_base().child("scls").child(scl);
    // A mistyped name must not look like a successful removal.
    if tree.retrieve(&path).await?.is_none() && !status(&tree, scl).await?.is_known {
        return Err(missing(&path));
    }
    let remove = RemoveDevice {
        scl_id: scl.to_owned(),
        entity: tree.scl.address(&path),
        only_if_added: false,
        source: SOURCE.to_owned(),
    };
    match node.keys(Question::RemoveDevice(remove)).await? {
        None => output
            .print(json!({ "removed": scl }), || format!("removed {scl}; it can no longer authenticate\n")),
        Some(_) => Err(node.unexpected()),
    }
}

/// Returns the device's status in the key group.
pub(super) async fn status(tree: &Tree, scl: &str) -> Result<DeviceStatus, CtlError> {
    let status = tree.client.device_status(scl, tree.deadline()).await;
    status.map_err(|error| CtlError::NotPlaced(error.to_string()))
}
