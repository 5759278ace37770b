//! Queries all cluster members concurrently. Each reports its own state and that of the groups that it leads.

use crate::{CtlError, NodeArguments, TIMEOUT};
use banyan_client::cluster;
use banyan_proto::v1::{DirectoryState, NodeStatus};
use std::collections::{BTreeSet, HashMap};
use tokio::task::JoinSet;

/// The cluster members and the latest response from each.
pub(crate) struct Members<'a> {
    node: &'a NodeArguments,
    addresses: BTreeSet<String>,
    pub(crate) answers: Vec<NodeStatus>,
    /// The newest cluster metadata that any member has sent.
    directory: Option<DirectoryState>,
}

impl<'a> Members<'a> {
    /// Fetches the member list from one node, then queries all members.
    pub(crate) async fn find(node: &'a NodeArguments) -> Result<Members<'a>, CtlError> {
        let first = node.ask(TIMEOUT, None).await?;
        let known_members = first.directory.as_ref().map(|directory| directory.members.as_slice());
        let known_addresses = known_members.unwrap_or_default().iter().map(|member| member.address.clone());
        let mut addresses: BTreeSet<String> = known_addresses.collect();
        if addresses.is_empty() {
            addresses.insert(node.node.clone());
        }
        let mut members = Members { node, addresses, answers: Vec::new(), directory: first.directory };
        members.ask().await;
        Ok(members)
    }

    /// Queries all members concurrently. An unresponsive member counts as leading no group.
    pub(crate) async fn ask(&mut self) {
        let mut questions = JoinSet::new();
        let request = cluster::status_after(self.directory.as_ref());
        for address in &self.addresses {
            let member = self.node.at(address);
            questions.spawn(async move { member.status(request).await });
        }
        self.answers.clear();
        while let Some(response) = questions.join_next().await {
            self.answers.extend(response.ok().and_then(Result::ok));
        }
        self.directory = cluster::directory(&self.answers).or(self.directory.take());
    }

    /// Returns the newest cluster metadata that any member has.
    pub(crate) fn directory(&self) -> Option<DirectoryState> {
        self.directory.clone()
    }

    /// Returns the leader address of each group, taken from the member that reports leadership in the highest term.
    pub(crate) fn leaders(&self) -> HashMap<u64, &str> {
        let leaders = cluster::leaders(&self.answers).into_iter();
        leaders.map(|(group, (_, node))| (group, node.address.as_str())).collect()
    }

    /// Returns the connection options for a member.
    pub(crate) fn at(&self, address: &str) -> NodeArguments {
        self.node.at(address)
    }
}
