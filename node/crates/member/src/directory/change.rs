//! Placement changes requested by an operator. The metadata leader validates them against the current state and then
//! proposes them.

use super::{
    Directory, GROUP, KEYS_GROUP, View,
    founding::propose,
    merge::{self, is_merging},
    split::{next_number, refusal},
};
use banyan_model::placement::{NodeId, Shard, is_split};
use banyan_proto::{
    release::{Feature, has},
    v1::{self, directory_command::Kind, place_question},
};
use banyan_raft::ProposeError;

/// Maximum number of proposals for one request; each fails if another change is committed first.
const TRIES_MAX: usize = 16;

/// Reason why a placement was not changed.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum ChangeRefused {
    /// Only the metadata leader can change placement.
    #[error("this node is not the leader of the metadata group")]
    NotLeader {
        /// Address of the leader, if known.
        leader: Option<String>,
    },
    /// The change is impossible; the text gives the remedy.
    #[error("{0}")]
    Refused(String),
    /// The change may or may not have been committed; the caller should retry.
    #[error("the metadata group did not confirm the change: {0}")]
    Unknown(ProposeError),
}

impl Directory {
    /// Commits a change requested by an operator; the nodes execute it afterwards. Requesting the current state is not
    /// an error.
    ///
    /// # Errors
    /// [`ChangeRefused`]; then nothing has changed.
    pub async fn change(&self, question: v1::PlaceQuestion) -> Result<(), ChangeRefused> {
        let nobody = ChangeRefused::NotLeader { leader: None };
        let Some(group) = self.group() else { return Err(nobody) };
        let leadership = *group.leadership().borrow();
        if !leadership.ready {
            return Err(ChangeRefused::NotLeader { leader: self.address_of_other(leadership.leader) });
        }
        let views = self.views();
        for _ in 0..TRIES_MAX {
            let Some(view) = views.borrow().clone() else { return Err(nobody) };
            let Some(command) = command(&view, question.clone())? else { return Ok(()) };
            let splits = match &command {
                Kind::PlanSplit(split) => std::slice::from_ref(split),
                Kind::PlanSplits(many) => &many.splits,
                _ => &[],
            };
            for split in splits {
                self.all_are_up(&view, split.shard)?;
            }
            if let Kind::PlanMerge(merge) = &command {
                self.all_are_up(&view, merge.shard)?;
                self.all_are_up(&view, merge.into)?;
            }
            match propose(group, command).await {
                Ok(true) => return Ok(()),
                // Another change was committed first, so the check was based on an outdated state.
                Ok(false) => {}
                // Nothing was appended, so even a split can be repeated at the next leader.
                Err(ProposeError::NotLeader { leader }) => {
                    return Err(ChangeRefused::NotLeader { leader: self.address_of_other(leader) });
                }
                Err(error) => return Err(ChangeRefused::Unknown(error)),
            }
        }
        Err(refused("the change repeatedly conflicted with concurrent metadata changes: try again"))
    }
}

impl Directory {
    /// Rejects a split or merge if a node with a replica of the shard is unreachable: the new shard would start with
    /// fewer replicas, and a merge needs all of them.
    fn all_are_up(&self, view: &View, shard: u64) -> Result<(), ChangeRefused> {
        let is_away = |node: &&NodeId| **node != self.node() && !self.inner.groups.is_up(**node);
        match find(view, shard)?.replicas.iter().find(is_away) {
            Some(node) => Err(refused(format!(
                "node {:016x} has a replica of shard {shard} and is unreachable: start or replace it first",
                node.0
            ))),
            None => Ok(()),
        }
    }
}

/// Returns the command for a request, or `None` if the state already matches the request.
fn command(view: &View, question: v1::PlaceQuestion) -> Result<Option<Kind>, ChangeRefused> {
    let kind = question.kind.ok_or_else(|| refused("the request specifies no placement change"))?;
    if !matches!(kind, place_question::Kind::Enable(_)) && !view.knows(Feature::Placement) {
        return Err(refused(
            "the feature `placement` is not enabled: upgrade the members that lack it first; `banyan ctl feature list` shows them",
        ));
    }
    match kind {
        place_question::Kind::Enable(feature) => enable(view, &feature),
        place_question::Kind::Prefer(v1::ReplicaOf { shard, node }) => prefer(view, shard, NodeId(node)),
        place_question::Kind::Release(shard) => release(view, shard),
        place_question::Kind::Move(v1::MoveReplica { shard, from, to }) => {
            move_replica(view, shard, NodeId(from), NodeId(to))
        }
        place_question::Kind::Drain(drain) => self::drain(view, drain),
        place_question::Kind::Leave(members) => leave(view, members),
        place_question::Kind::Remove(remove) => self::remove(view, remove),
        place_question::Kind::FoundAnew(shard) => found_anew(view, shard),
        place_question::Kind::Split(v1::SplitShard { shard, at }) => self::split(view, shard, at).map(Some),
        place_question::Kind::Merge(shard) => self::merge(view, shard),
    }
}

fn enable(view: &View, name: &str) -> Result<Option<Kind>, ChangeRefused> {
    if has(&view.state.features, name) {
        return Ok(None);
    }
    if name == Feature::LinkIndexComplete.name() {
        return Err(refused(format!(
            "{name} cannot be enabled manually: the cluster enables it once the index is complete"
        )));
    }
    let mut features = view.state.members.iter().flat_map(|member| &member.features);
    let feature = features.find(|feature| feature.name == name).cloned().ok_or_else(|| {
        refused(format!("no member supports a feature named {name}: `banyan ctl feature list` shows the available features"))
    })?;
    if let Some(member) = view.lacking(name).next() {
        return Err(refused(format!(
            "node {:016x} at {} runs release {}, which does not support {name}: upgrade it to {} or later first",
            member.node, member.address, member.version, feature.release
        )));
    }
    Ok(Some(Kind::Enable(v1::Features { features: vec![feature] })))
}

fn prefer(view: &View, shard: u64, node: NodeId) -> Result<Option<Kind>, ChangeRefused> {
    let shard = find(view, shard)?;
    check_is_member(view, node)?;
    if !shard.replicas.contains(&node) {
        return Err(refused(format!(
            "node {:016x} has no replica of shard {}: move one there first",
            node.0, shard.id.0
        )));
    }
    stays(view, node)?;
    is_not_merging(view, shard)?;
    let new_shard = Shard { pinned: true, ..shard.led_by(node) };
    Ok((new_shard != *shard).then(|| place(shard, &new_shard)))
}

fn release(view: &View, shard: u64) -> Result<Option<Kind>, ChangeRefused> {
    let shard = find(view, shard)?;
    Ok(shard.pinned.then(|| place(shard, &Shard { pinned: false, ..shard.clone() })))
}

fn move_replica(view: &View, shard: u64, from: NodeId, to: NodeId) -> Result<Option<Kind>, ChangeRefused> {
    let shard = find(view, shard)?;
    check_is_member(view, to)?;
    let has_from = shard.replicas.contains(&from);
    let has_to = shard.replicas.contains(&to);
    match (has_from, has_to) {
        (false, true) => return Ok(None),
        (false, false) => {
            return Err(refused(format!("node {:016x} has no replica of shard {}", from.0, shard.id.0)));
        }
        (true, true) => {
            return Err(refused(format!("node {:016x} already has a replica of shard {}", to.0, shard.id.0)));
        }
        (true, false) => {}
    }
    if is_split(&view.map.shards.shards, shard) {
        return Err(refused(format!(
            "shard {} is being split: wait until the split has finished",
            shard.id.0
        )));
    }
    if shard.moving {
        return Err(refused(format!("shard {} is moving: wait until the move has finished", shard.id.0)));
    }
    stays(view, to)?;
    is_not_merging(view, shard)?;
    if shard.former.contains(&to) {
        return Err(refused(format!(
            "node {:016x} still has an old replica of shard {}: wait until it is removed",
            to.0, shard.id.0
        )));
    }
    let replicas = shard.replicas.iter().map(|node| if *node == from { to } else { *node }).collect();
    Ok(Some(place(shard, &shard.placed(replicas))))
}

fn drain(view: &View, drain: v1::DrainMember) -> Result<Option<Kind>, ChangeRefused> {
    check_is_member(view, NodeId(drain.node))?;
    if view.state.draining.contains(&drain.node) == drain.draining {
        return Ok(None);
    }
    if drain.draining {
        can_do_without(view, &[drain.node])?;
    }
    Ok(Some(Kind::Drain(drain)))
}

fn leave(view: &View, members: v1::LeaveMembers) -> Result<Option<Kind>, ChangeRefused> {
    let is_new =
        |node: &u64| view.map.members.contains_key(&NodeId(*node)) && !view.state.leaving.contains(node);
    if !members.nodes.iter().any(is_new) {
        return Ok(None);
    }
    can_do_without(view, &members.nodes)?;
    Ok(Some(Kind::Leave(members)))
}

/// Rejects the change if too few members would remain for the replicas.
fn can_do_without(view: &View, nodes: &[u64]) -> Result<(), ChangeRefused> {
    let stays = |node: &&NodeId| !nodes.contains(&node.0) && !view.state.draining.contains(&node.0);
    let nodes_left = view.map.members.keys().filter(stays).count();
    let needed = most_replicas(view);
    if nodes_left < needed {
        Err(refused(format!(
            "{nodes_left} nodes would be left for {needed} replicas of each shard: add a node first"
        )))
    } else {
        Ok(())
    }
}

fn remove(view: &View, remove: v1::RemoveMember) -> Result<Option<Kind>, ChangeRefused> {
    if view.state.removed.contains(&remove.node) {
        return Ok(None);
    }
    let node = NodeId(remove.node);
    check_is_member(view, node)?;
    let replicas_left = view.placed().filter(|shard| shard.is_on(node)).count();
    if replicas_left > 0 {
        return Err(refused(format!("node {:016x} has {replicas_left} replicas: drain it first", node.0)));
    }
    if !view.state.draining.contains(&node.0) {
        return Err(refused(format!("node {:016x} can still be assigned replicas: drain it first", node.0)));
    }
    Ok(Some(Kind::Remove(remove)))
}

/// Places a lost shard on the members with the fewest replicas, where it starts empty, as in a new cluster.
fn found_anew(view: &View, shard: u64) -> Result<Option<Kind>, ChangeRefused> {
    let shard = find(view, shard)?;
    if !shard.replicas.is_empty() {
        return Err(refused(format!("shard {} still has replicas and cannot be reinitialized", shard.id.0)));
    }
    let has = |node: &NodeId| view.placed().filter(|shard| shard.is_on(*node)).count();
    let may = |node: &NodeId| !view.state.draining.contains(&node.0) && !shard.former.contains(node);
    let mut nodes: Vec<NodeId> = view.map.members.keys().copied().filter(may).collect();
    nodes.sort_by_key(|node| (has(node), *node));
    let factor = view.state.settings.as_ref().map_or(1, |settings| settings.replication_factor.max(1));
    nodes.truncate(usize::try_from(factor).unwrap_or(usize::MAX));
    if nodes.is_empty() {
        return Err(refused("no member can accept a replica: add a node first"));
    }
    let founded =
        Shard { former: shard.former.clone(), ..Shard::founded(shard.id, shard.first, shard.last, nodes) };
    Ok(Some(place(shard, &founded)))
}

fn split(view: &View, shard: u64, at: Option<u64>) -> Result<Kind, ChangeRefused> {
    if shard == GROUP || shard == KEYS_GROUP {
        let name = if shard == GROUP { "the metadata group" } else { "the key group" };
        return Err(refused(format!("{name} has no slots and cannot be split")));
    }
    let shards = &view.map.shards.shards;
    if !view.knows(Feature::Split) {
        return Err(refused(
            "the feature `split` is not enabled: run `banyan ctl feature enable split` once every member supports it",
        ));
    }
    if at == Some(0) {
        return Err(refused("cannot split at slot 0: specify a slot after the shard's first slot"));
    }
    let plan = v1::PlannedSplit { shard, at: at.unwrap_or(0), child: next_number(&view.state, shards) };
    if let Some(shard) = shards.iter().find(|known| known.id.0 == shard) {
        is_not_merging(view, shard)?;
    }
    let together = view.knows(Feature::BulkPlacement);
    match refusal(shards, &plan, together) {
        Some(why) => Err(refused(why)),
        None if together => Ok(Kind::PlanSplits(v1::PlannedSplits { splits: vec![plan] })),
        None => Ok(Kind::PlanSplit(plan)),
    }
}

/// Returns the command that merges a shard into the adjacent shard with lower slots.
fn merge(view: &View, shard: u64) -> Result<Option<Kind>, ChangeRefused> {
    if !view.knows(Feature::Merge) {
        return Err(refused(
            "the feature `merge` is not enabled: run `banyan ctl feature enable merge` once every member supports it",
        ));
    }
    // Otherwise the merged shard's SCLs would be missing from the index of SCLs by `link`.
    if !view.knows(Feature::LinkIndexComplete) {
        return Err(refused("the SCL index is still being built: try again in a minute"));
    }
    if view.state.merges.iter().any(|merge| merge.shard == shard) {
        return Ok(None);
    }
    let merge =
        merge::planned(&view.state, &view.map.shards.shards, shard).map_err(ChangeRefused::Refused)?;
    Ok(Some(Kind::PlanMerge(merge)))
}

fn is_not_merging(view: &View, shard: &Shard) -> Result<(), ChangeRefused> {
    if is_merging(&view.state.merges, shard.id) {
        Err(refused(format!("shard {} is being merged: wait until the merge has finished", shard.id.0)))
    } else {
        Ok(())
    }
}

fn most_replicas(view: &View) -> usize {
    view.placed().map(|shard| shard.replicas.len()).max().unwrap_or_default()
}

fn find(view: &View, id: u64) -> Result<&Shard, ChangeRefused> {
    view.placed().find(|shard| shard.id.0 == id).ok_or_else(|| refused(format!("shard {id} does not exist")))
}

fn check_is_member(view: &View, node: NodeId) -> Result<(), ChangeRefused> {
    if view.map.members.contains_key(&node) {
        Ok(())
    } else {
        Err(refused(format!("node {:016x} does not exist in this cluster", node.0)))
    }
}

fn stays(view: &View, node: NodeId) -> Result<(), ChangeRefused> {
    if view.state.draining.contains(&node.0) {
        Err(refused(format!("node {:016x} is being drained", node.0)))
    } else {
        Ok(())
    }
}

fn place(from: &Shard, to: &Shard) -> Kind {
    Kind::Place(v1::PlaceShard { from: Some(from.into()), to: Some(to.into()) })
}

fn refused(why: impl Into<String>) -> ChangeRefused {
    ChangeRefused::Refused(why.into())
}
