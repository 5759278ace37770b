//! All members of the cluster, asked at once: each reports its own state and that of the groups that it leads.

use crate::{CtlError, NodeArguments, TIMEOUT};
use banyan_client::cluster;
use banyan_proto::v1::{DirectoryState, NodeStatus};
use std::collections::{BTreeSet, HashMap};
use tokio::task::JoinSet;

/// The members of the cluster and the latest answer of each.
pub(crate) struct Members<'a> {
    node: &'a NodeArguments,
    addresses: BTreeSet<String>,
    pub(crate) answers: Vec<NodeStatus>,
    /// The newest one that a member has sent.
    directory: Option<DirectoryState>,
}

impl<'a> Members<'a> {
    /// Asks a node for the members, then all of them.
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

    /// Asks all members at once. A member that does not answer counts as leading nothing.
    pub(crate) async fn ask(&mut self) {
        let mut questions = JoinSet::new();
        let request = cluster::status_after(self.directory.as_ref());
        for address in &self.addresses {
            let member = self.node.at(address);
            questions.spawn(async move { member.status(request).await });
        }
        self.answers.clear();
        while let Some(answer) = questions.join_next().await {
            self.answers.extend(answer.ok().and_then(Result::ok));
        }
        self.directory = cluster::directory(&self.answers).or(self.directory.take());
    }

    /// Returns the newest directory that a member has.
    pub(crate) fn directory(&self) -> Option<DirectoryState> {
        self.directory.clone()
    }

    /// Returns for each group the address of the member that reports to lead it in the newest term.
    pub(crate) fn leaders(&self) -> HashMap<u64, &str> {
        let leaders = cluster::leaders(&self.answers).into_iter();
        leaders.map(|(group, (_, node))| (group, node.address.as_str())).collect()
    }

    /// Returns the arguments that reach a member.
    pub(crate) fn at(&self, address: &str) -> NodeArguments {
        self.node.at(address)
    }
}
