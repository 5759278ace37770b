//! Binds a gateway's name to a new M2M node in the key group.
//!
//! The node ID is random, so the certificate of a removed gateway never authenticates its successor. Every step can be
//! repeated.

use super::settings::KEY_INDEX;
use crate::{
    CtlError, NodeArguments,
    device::root_keys,
    keys::{self, SOURCE},
    new_files::{NewFile, SECRET},
    registry::failed,
    sealed::Secret,
    tree::Tree,
};
use aws_lc_rs::rand;
use banyan_client::registry::Registry;
use banyan_model::{Path as ResourcePath, entity::normal, security::M2mNodeId};
use banyan_proto::v1::{
    ImportKeys, ListedNode, ProvisionedKey, RevokeKeys, keys_answer::Kind as Answer,
    keys_question::Kind as Question,
};
use banyan_registry::{Protocol, device::has_credentials};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use std::{fs, path::Path};

/// The file that exists while an enrollment is unfinished.
const PENDING_FILE: &str = "unfinished.json";

/// The connections to the cluster.
pub(super) struct Cluster<'a> {
    pub(super) node: &'a NodeArguments,
    pub(super) tree: &'a Tree,
    pub(super) registry: &'a Registry,
}

/// The changes that the cluster needs for a gateway.
#[derive(Deserialize, Serialize)]
pub(super) struct Enrollment {
    name: String,
    node: String,
    /// The M2M node of a removed gateway that still owns the name.
    predecessor: Option<String>,
    /// Identifies the cluster and the options for which the files were written.
    options: String,
}

impl Enrollment {
    /// Checks that the name is unused or belongs to a removed gateway, and chooses the M2M node.
    pub(super) async fn plan(
        name: &str,
        link: &str,
        options: String,
        cluster: &Cluster<'_>,
    ) -> Result<Enrollment, CtlError> {
        let owner = cluster.owner(name).await?;
        let scl = cluster.tree.retrieve(&ResourcePath::scl_base().child("scls").child(name)).await?;
        let device = if cluster.registry.is_in_use() {
            cluster.registry.device(name).await.map_err(failed)?
        } else {
            None
        };
        let record = device.and_then(|device| device.record);
        if record
            .as_ref()
            .is_some_and(|record| has_credentials(record) || !Protocol::stored(&record.protocol).is_managed())
        {
            return Err(CtlError::NotPlaced(format!("{name} is the name of a device; choose another name")));
        }
        if owner.as_ref().map_or(scl.is_some() || record.is_some(), |owner| !owner.barred) {
            return Err(CtlError::NotPlaced(format!(
                "{name} already exists; to replace its credentials and keep its data, run `banyan ctl device remove {name}` first"
            )));
        }
        if let Some(registered) = scl.as_ref().and_then(|scl| scl.text("link"))
            && normal(registered) != normal(link)
        {
            return Err(CtlError::NotPlaced(format!(
                "{name} is registered as {registered}, not as {link}; pass the registered address with --public-uri"
            )));
        }
        let mut node = M2mNodeId([0; 16]);
        rand::fill(&mut node.0).map_err(|_| CtlError::Random)?;
        let predecessor = owner.map(|owner| HEXLOWER.encode(&owner.node));
        Ok(Enrollment { name: name.to_owned(), node: node.to_string(), predecessor, options })
    }

    /// Returns the unfinished enrollment in a directory, if there is one.
    pub(super) async fn resume(
        directory: &Path,
        options: &str,
        cluster: &Cluster<'_>,
    ) -> Result<Option<Enrollment>, CtlError> {
        let file = directory.join(PENDING_FILE);
        if !file.exists() {
            return Ok(None);
        }
        let enrollment: Enrollment = serde_json::from_str(&keys::read(&file)?)
            .map_err(|error| CtlError::File { file, source: error.into() })?;
        let rejected = |why| {
            CtlError::NotPlaced(format!(
                "{} has an unfinished `gateway add {}`, {why}",
                directory.display(),
                enrollment.name
            ))
        };
        if enrollment.options != options {
            return Err(rejected("with other options; repeat that command, or choose another directory"));
        }
        if let Some(owner) = cluster.owner(&enrollment.name).await? {
            let expected =
                if owner.barred { enrollment.predecessor.as_ref() } else { Some(&enrollment.node) };
            if expected != Some(&HEXLOWER.encode(&owner.node)) {
                return Err(rejected(
                    "but the gateway has been added or removed since; choose another directory",
                ));
            }
        }
        Ok(Some(enrollment))
    }

    /// Returns the file for [`Enrollment::resume`], which must be written last.
    pub(super) fn file(&self, directory: &Path) -> NewFile {
        NewFile {
            path: directory.join(PENDING_FILE),
            mode: SECRET,
            content: serde_json::json!(self).to_string(),
        }
    }

    pub(super) fn node(&self) -> Result<M2mNodeId, CtlError> {
        parse_node(&self.node)
    }

    /// Makes the changes. A gateway that bootstraps has no root key yet.
    pub(super) async fn complete(
        &self,
        directory: &Path,
        link: &str,
        root_key: Option<Secret>,
        cluster: &Cluster<'_>,
    ) -> Result<(), CtlError> {
        // From now on, grants below this link name the gateway's applications, even without `authorities`.
        let entered = cluster.tree.client.enter_link(link, &self.name, cluster.tree.deadline()).await;
        entered.map_err(|error| CtlError::NotPlaced(error.to_string()))?;
        if let Some(predecessor) = &self.predecessor {
            cluster.release_name(parse_node(predecessor)?).await?;
        }
        cluster.import(self.node()?, &self.name, root_key).await?;
        // The registry still blocks the name of a removed gateway.
        if root_keys::status(cluster.tree, &self.name).await?.is_removed {
            cluster.registry.unblock(&self.name).await.map_err(failed)?;
        }
        let file = directory.join(PENDING_FILE);
        fs::remove_file(&file).map_err(|source| CtlError::File { file, source })
    }
}

fn parse_node(text: &str) -> Result<M2mNodeId, CtlError> {
    M2mNodeId::parse(text).ok_or_else(|| CtlError::NoSuchNode(text.to_owned()))
}

impl Cluster<'_> {
    /// Returns the M2M node that owns an SCL-ID.
    async fn owner(&self, name: &str) -> Result<Option<ListedNode>, CtlError> {
        if !root_keys::status(self.tree, name).await?.is_known {
            return Ok(None);
        }
        Ok(keys::all(self.node).await?.into_iter().find(|node| node.scl_id == name))
    }

    /// Renames a revoked M2M node to its ID. Renaming lets a node bootstrap, so the node is then revoked again.
    async fn release_name(&self, node: M2mNodeId) -> Result<(), CtlError> {
        self.import(node, &node.to_string(), None).await?;
        let revoke = RevokeKeys { node: node.0.to_vec().into(), index: None, source: SOURCE.to_owned() };
        match self.node.keys(Question::Revoke(revoke)).await? {
            None => Ok(()),
            Some(_) => Err(self.node.unexpected()),
        }
    }

    async fn import(&self, node: M2mNodeId, name: &str, root_key: Option<Secret>) -> Result<(), CtlError> {
        let key = ProvisionedKey {
            node: node.0.to_vec().into(),
            index: KEY_INDEX,
            kmr: root_key.map(|key| key.to_vec()).unwrap_or_default().into(),
            scl_id: Some(name.to_owned()),
            ..ProvisionedKey::default()
        };
        let import = ImportKeys { keys: vec![key], source: SOURCE.to_owned() };
        let Some(Answer::Imported(imported)) = self.node.keys(Question::Import(import)).await? else {
            return Err(self.node.unexpected());
        };
        match imported.refused.as_slice() {
            [why] if why.is_empty() => Ok(()),
            [why] => Err(CtlError::NotPlaced(why.clone())),
            _ => Err(self.node.unexpected()),
        }
    }
}
