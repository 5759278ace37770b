//! `banyan ctl device add` and `remove` for a cluster that does not use the device registry yet (decision 55).
//!
//! A device gets a root key like any M2M node, and its password is derived from that key.

use crate::{
    CtlError, NodeArguments,
    keys::SOURCE,
    tree::{Tree, missing},
};
use aws_lc_rs::rand;
use banyan_client::keys::DeviceStatus;
use banyan_http::identity::{certificate_alias, device_password};
use banyan_model::{Body, Method, security::KEY_OCTETS};
use banyan_proto::v1::{AddDevice, ProvisionedKey, RemoveDevice, keys_question::Kind as Question};
use banyan_registry::{Protocol, device};
use zeroize::Zeroizing;

/// Adds a device by its scl, its user and its commonName. Returns true if the scl is new, and the password.
pub(super) async fn add(
    tree: &Tree,
    (scl, user, common_name): (&str, &str, Option<&str>),
    protocol: Protocol,
    node: &NodeArguments,
) -> Result<(bool, Zeroizing<String>), CtlError> {
    let path = protocol.path(scl);
    let is_new = tree.retrieve(&path).await?.is_none();
    if is_new {
        let body = Body::Representation(device::new_scl(scl, protocol));
        tree.ask(Method::Create, &path.parent().unwrap_or_default(), body).await?;
    }
    let aliases = [scl.to_owned(), user.to_owned()].into_iter().chain(common_name.map(certificate_alias));
    Ok((is_new, create_password(scl, aliases.collect(), protocol, node).await?))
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
    let add = AddDevice {
        key: Some(provisioned),
        revokes_previous: protocol.uses_key(),
        source: SOURCE.to_owned(),
    };
    match node.keys(Question::AddDevice(add)).await? {
        None => Ok(Zeroizing::new(device_password(key.as_slice()))),
        Some(_) => Err(node.unexpected()),
    }
}

pub(super) async fn remove(tree: &Tree, scl: &str, node: &NodeArguments) -> Result<(), CtlError> {
    let path = Protocol::Tr069.path(scl);
    // A mistyped name must not look like a successful removal.
    if tree.retrieve(&path).await?.is_none() && !status(tree, scl).await?.is_known {
        return Err(missing(&path));
    }
    let remove = RemoveDevice {
        scl_id: scl.to_owned(),
        entity: tree.scl.address(&path),
        only_if_added: false,
        source: SOURCE.to_owned(),
    };
    match node.keys(Question::RemoveDevice(remove)).await? {
        None => Ok(()),
        Some(_) => Err(node.unexpected()),
    }
}

/// Returns the device's status in the key group.
pub(crate) async fn status(tree: &Tree, scl: &str) -> Result<DeviceStatus, CtlError> {
    let status = tree.client.device_status(scl, tree.deadline()).await;
    status.map_err(|error| CtlError::NotPlaced(error.to_string()))
}
