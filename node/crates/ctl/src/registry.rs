//! Access to the device registry, for `banyan ctl device`, `preset` and `audit`.

use crate::{CtlError, NodeArguments, TIMEOUT, tree::Tree};
use banyan_client::{
    RequestError,
    registry::{Registry, RegistryError},
};
use banyan_proto::v1::{DeviceValue, EditValues};
use banyan_registry::values;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for one query or one batch, which outlasts the loss of a leader.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Connects to the cluster. The registry may not be in use.
pub(crate) async fn open(node: &NodeArguments) -> Result<(Tree, Registry), CtlError> {
    let tree = Tree::open(node).await?;
    let mut maps = tree.client.map();
    if timeout(TIMEOUT, maps.wait_for(Option::is_some)).await.is_err() {
        return Err(CtlError::Timeout(node.node.clone()));
    }
    let registry = Registry::new(tree.client.clone(), REGISTRY_TIMEOUT);
    Ok((tree, registry))
}

/// Converts an error into one with the right exit code.
pub(crate) fn failed(error: impl Into<RegistryError>) -> CtlError {
    match error.into() {
        RegistryError::Request(RequestError::Refused(why)) => CtlError::NotPlaced(why),
        RegistryError::Request(error) => CtlError::NotDone(format!(
            "{error}; the command may have taken effect in part, and can be run again"
        )),
        error => CtlError::NotPlaced(error.to_string()),
    }
}

/// One argument that changes a label or a value.
#[derive(Clone, Debug)]
pub(crate) enum Edit {
    Set(DeviceValue),
    Remove(String),
}

/// Parses `KEY=VALUE`, or `KEY-` to remove a key.
pub(crate) fn edit(text: &str) -> Result<Edit, String> {
    match (values::parse(text), text.strip_suffix('-')) {
        (Ok(value), _) => Ok(Edit::Set(value)),
        (Err(_), Some(key)) if !key.is_empty() => Ok(Edit::Remove(key.to_owned())),
        _ => Err("expected KEY=VALUE, or KEY- to remove a key".to_owned()),
    }
}

pub(crate) fn edits(edits: Vec<Edit>) -> EditValues {
    let mut all = EditValues::default();
    for edit in edits {
        match edit {
            Edit::Set(value) => all.set.push(value),
            Edit::Remove(key) => all.removed.push(key),
        }
    }
    all
}
