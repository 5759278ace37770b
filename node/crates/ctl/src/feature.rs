//! `banyan ctl feature`: lists the features of newer releases and the members that support them, and enables features.

use crate::{CtlError, NodeArguments, output::Output, place, table};
use banyan_proto::{
    release::{Release, has},
    v1::{DirectoryState, Feature, NodeInfo, place_question::Kind},
};
use clap::Subcommand;
use serde::Serialize;

/// Features of newer releases.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// List all features, whether the cluster uses them, and which members do not support them
    List {
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Enable a feature immediately, instead of waiting until every member has supported it for a while. This cannot be
    /// undone: releases without the feature can no longer join
    ///
    /// Example: banyan ctl feature enable placement
    Enable {
        /// Name of the feature, as `banyan ctl feature list` shows it
        feature: String,
        #[command(flatten)]
        node: NodeArguments,
    },
}

pub(crate) async fn run(command: Command, output: Output) -> Result<(), CtlError> {
    match command {
        Command::List { node } => {
            let listed = list(&place::directory(&node).await?);
            output.print(serde_json::json!({ "features": listed }), || {
                let rows = listed.iter().map(FeatureRow::row).collect();
                table::table(&["FEATURE", "SINCE", "STATE"], rows)
            })
        }
        Command::Enable { feature, node } => {
            place::place(&node, Kind::Enable(feature.clone())).await?;
            let json = serde_json::json!({ "enabled": feature });
            output.print(json, || format!("enabled feature {feature}\n"))
        }
    }
}

/// A row of the list.
#[derive(Serialize, Debug, PartialEq)]
struct FeatureRow {
    name: String,
    /// The first release that supports the feature.
    since: String,
    in_use: bool,
    /// Members that do not support the feature.
    lacking: Vec<OutdatedMember>,
}

#[derive(Serialize, Debug, PartialEq)]
struct OutdatedMember {
    node: String,
    address: String,
    release: String,
}

/// Returns the features that are in use or supported by any member, sorted by name.
fn list(state: &DirectoryState) -> Vec<FeatureRow> {
    let known_features = state.members.iter().flat_map(|member| &member.features);
    let mut features: Vec<&Feature> = state.features.iter().chain(known_features).collect();
    features.sort_unstable_by_key(|feature| &feature.name);
    features.dedup_by_key(|feature| &feature.name);
    let lacking = |feature: &Feature| {
        let lacks = |member: &&NodeInfo| !Release::from(*member).knows(&feature.name);
        let outdated = |member: &NodeInfo| OutdatedMember {
            node: format!("{:016x}", member.node),
            address: member.address.clone(),
            release: member.version.clone(),
        };
        state.members.iter().filter(lacks).map(outdated).collect()
    };
    let row = |feature: &Feature| FeatureRow {
        name: feature.name.clone(),
        since: feature.release.clone(),
        in_use: has(&state.features, &feature.name),
        lacking: lacking(feature),
    };
    features.into_iter().map(row).collect()
}

impl FeatureRow {
    fn row(&self) -> Vec<String> {
        let lacking = self.lacking.iter().map(|one| format!("{} ({})", one.address, one.release));
        let state = match (self.in_use, self.lacking.is_empty()) {
            (true, _) => "in use".to_owned(),
            (false, true) => "supported by every member, not in use yet".to_owned(),
            (false, false) => format!("not supported by {}", lacking.collect::<Vec<_>>().join(", ")),
        };
        vec![self.name.clone(), self.since.clone(), state]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_shows_features_in_use_and_the_members_that_block_the_others() {
        let feature = |name: &str| Feature { name: name.to_owned(), release: "0.2.0".to_owned() };
        let member = |node, version: &str, features: &[&str]| NodeInfo {
            node,
            address: format!("node-{node}:7000"),
            version: version.to_owned(),
            features: features.iter().map(|name| feature(name)).collect(),
            ..Default::default()
        };
        let state = DirectoryState {
            members: vec![
                member(1, "0.1.0", &["a"]),
                member(2, "0.2.0", &["c", "b", "a"]),
                member(3, "0.2.0", &["a", "b"]),
            ],
            features: vec![feature("a")],
            ..Default::default()
        };
        let rows: Vec<String> = list(&state).iter().map(|listed| listed.row().join(" | ")).collect();
        assert_eq!(
            rows,
            [
                "a | 0.2.0 | in use",
                "b | 0.2.0 | not supported by node-1:7000 (0.1.0)",
                "c | 0.2.0 | not supported by node-1:7000 (0.1.0), node-3:7000 (0.2.0)",
            ]
        );
        let later = DirectoryState { members: state.members[2..].to_vec(), ..state };
        assert_eq!(list(&later)[1].row()[2], "supported by every member, not in use yet");
    }
}
