//! The replica of group 0: applies metadata commands and publishes the resulting state.

use super::{
    DirectoryError, View, authorities, history::History, leave, merge, mode, records, rejected, split,
};
use banyan_model::placement::{NodeId, Shard};
use banyan_proto::{
    convert::{ConversionError, whole},
    directory,
    release::{Release, has},
    v1,
};
use banyan_raft::{Replica, Stop};
use banyan_storage::{Batch, GroupState, KeyRange};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::watch;
use v1::directory_command::Kind;

/// Amount by which the epoch is increased when members are declared lost. The newest changes may be lost with those
/// members, and a client that has seen them, such as an edge, would otherwise mistake this state for an older one.
const EPOCHS_LOST_MAX: u64 = 1 << 20;

/// Result of a command that changed the metadata. Only the proposer receives it.
pub(super) const CHANGED: &[u8] = &[1];
/// Result of a command that is based on an outdated state or requests the current state.
const UNCHANGED: &[u8] = &[];

pub(super) struct MetaGroup {
    state: GroupState,
    release: Release,
    /// The setting `authorities` of this node.
    authorities: Vec<String>,
    /// State after the newest applied command; it may not be visible yet.
    newest: Mutex<Option<Arc<View>>>,
    /// Reason why a received state cannot be read. This replica must not continue from the previous state.
    unreadable: Mutex<Option<String>>,
    views: watch::Sender<Option<Arc<View>>>,
    history: Mutex<History>,
}

impl MetaGroup {
    pub(super) fn open(
        state: GroupState,
        release: Release,
        authorities: Vec<String>,
    ) -> Result<MetaGroup, DirectoryError> {
        let stored = read(&state, &release)?.map(|view| {
            authorities::report(&authorities, &view.map.scl.authorities);
            with_authorities(view, &authorities)
        });
        let newest = Mutex::new(stored.clone());
        let views = watch::Sender::new(stored);
        Ok(MetaGroup {
            state,
            release,
            authorities,
            newest,
            unreadable: Mutex::default(),
            views,
            history: Mutex::default(),
        })
    }

    pub(super) fn views(&self) -> watch::Receiver<Option<Arc<View>>> {
        self.views.subscribe()
    }

    /// Returns the change that follows `epoch`, or `None` if the epoch is too old or has no successor yet.
    pub(super) fn change_after(&self, epoch: u64) -> Option<Arc<v1::DirectoryState>> {
        self.history.lock().after(epoch)
    }
}

impl Replica for MetaGroup {
    fn apply(&self, commands: &[Bytes], batch: &mut Batch) -> Result<Vec<Bytes>, Stop> {
        if let Some(reason) = self.unreadable.lock().clone() {
            return Err(Stop { reason, command: None });
        }
        let mut newest = self.newest.lock();
        let mut next = newest.as_ref().map(|view| view.state.clone());
        let mut responses = Vec::with_capacity(commands.len());
        for (at, command) in commands.iter().enumerate() {
            let before = next.as_ref().map(|state| state.epoch);
            next = apply(next, command.clone()).map_err(|error| Stop::at(at, error.to_string()))?;
            let is_changed = next.as_ref().map(|state| state.epoch) != before;
            responses.push(Bytes::from_static(if is_changed { CHANGED } else { UNCHANGED }));
            let used = next.as_ref().map_or(&[][..], |state| &state.features);
            self.release.check(used).map_err(|outdated| Stop::at(at, outdated.to_string()))?;
        }
        let earliest = v1::DirectoryState::default();
        let before = newest.as_ref().map_or(&earliest, |view| &view.state);
        if let Some(state) = next.filter(|state| state.epoch != before.epoch) {
            let change = directory::change(before, &state);
            records::write(before, &state, &change, batch);
            let view =
                View::try_from(state).map_err(|error| Stop { reason: error.to_string(), command: None })?;
            self.history.lock().add(change);
            *newest = Some(with_authorities(view, &self.authorities));
        }
        Ok(responses)
    }

    fn applied(&self) {
        let newest = self.newest.lock().clone();
        self.views.send_if_modified(|published| {
            let changed = epoch(published) != epoch(&newest);
            *published = newest;
            changed
        });
    }

    fn ranges(&self) -> Vec<KeyRange> {
        vec![records::range()]
    }

    fn restored(&self) {
        match read(&self.state, &self.release) {
            Ok(stored) => {
                *self.newest.lock() = stored.map(|view| with_authorities(view, &self.authorities));
                *self.unreadable.lock() = None;
                self.applied();
            }
            // The next command stops the replica; until then the last map is used.
            Err(error) => {
                *self.unreadable.lock() = Some(error.to_string());
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    "cannot read the received cluster metadata"
                );
            }
        }
    }
}

fn with_authorities(mut view: View, configured: &[String]) -> Arc<View> {
    authorities::add(configured, &mut view.map.scl.authorities);
    Arc::new(view)
}

fn epoch(view: &Option<Arc<View>>) -> Option<u64> {
    view.as_ref().map(|view| view.state.epoch)
}

fn read(state: &GroupState, release: &Release) -> Result<Option<View>, DirectoryError> {
    let stored =
        |error: ConversionError| DirectoryError::Stored { what: "cluster metadata", why: error.to_string() };
    let state = records::read(state, release)?;
    state.map(View::try_from).transpose().map_err(stored)
}

/// Returns the state after a command. A command that this release does not know stops the replica.
fn apply(
    state: Option<v1::DirectoryState>,
    command: Bytes,
) -> Result<Option<v1::DirectoryState>, ConversionError> {
    let command = whole::<v1::DirectoryCommand>("directory command", command)?;
    let kind = command.kind.ok_or(ConversionError::Missing("directory command"))?;
    Ok(match (state, kind) {
        // Every initial member that leads before the first `Found` is applied may have proposed one.
        (None, Kind::Found(found)) => Some(v1::DirectoryState { epoch: 1, ..found }),
        (founded @ Some(_), Kind::Found(_)) => founded,
        // Without a cluster there are no members.
        (
            None,
            Kind::UpsertMember(_)
            | Kind::FoundKeys(_)
            | Kind::Place(_)
            | Kind::PlaceMany(_)
            | Kind::Drain(_)
            | Kind::Leave(_)
            | Kind::Remove(_)
            | Kind::Enable(_)
            | Kind::GiveUp(_)
            | Kind::PlanSplit(_)
            | Kind::PlanSplits(_)
            | Kind::Part(_)
            | Kind::PlanMerge(_)
            | Kind::Merge(_)
            | Kind::EndMerge(_)
            | Kind::CancelMerge(_)
            | Kind::ChangeMode(_)
            | Kind::Reject(_),
        ) => None,
        (Some(state), Kind::PlanSplit(split)) => Some(split::plan(state, &[split], false)),
        (Some(state), Kind::PlanSplits(v1::PlannedSplits { splits })) => {
            Some(split::plan(state, &splits, true))
        }
        (Some(state), Kind::ChangeMode(change)) => Some(mode::change(state, change)),
        (Some(state), Kind::Reject(command)) => Some(rejected::add(state, command)),
        (Some(state), Kind::Part(plan)) => Some(split::part(state, plan)),
        (Some(state), Kind::PlanMerge(wanted)) => Some(merge::plan(state, &wanted)),
        (Some(state), Kind::Merge(planned)) => Some(merge::merge(state, &planned)),
        (Some(state), Kind::EndMerge(merge)) => Some(merge::end(state, &merge)),
        (Some(state), Kind::CancelMerge(planned)) => Some(merge::cancel(state, &planned)),
        // Every node that leads before the first `FoundKeys` is applied may have proposed one.
        (Some(state), Kind::FoundKeys(_)) if state.keys.is_some() => Some(state),
        (Some(state), Kind::FoundKeys(keys)) => {
            Some(v1::DirectoryState { epoch: state.epoch + 1, keys: Some(keys), ..state })
        }
        (Some(state), Kind::UpsertMember(member))
            if state.removed.contains(&member.node)
                || Release::from(&member).check(&state.features).is_err() =>
        {
            Some(state)
        }
        (Some(mut state), Kind::UpsertMember(member)) => {
            match state.members.iter_mut().find(|known| known.node == member.node) {
                Some(known) if *known == member => return Ok(Some(state)),
                Some(known) => *known = member,
                None => state.members.push(member),
            }
            state.members.sort_unstable_by_key(|member| member.node);
            state.epoch += 1;
            Some(state)
        }
        (Some(mut state), Kind::Enable(v1::Features { features })) => {
            let is_known = |feature: &v1::Feature| {
                state.members.iter().all(|member| Release::from(member).knows(&feature.name))
            };
            let new = |feature: &v1::Feature| !has(&state.features, &feature.name) && is_known(feature);
            let new: Vec<v1::Feature> = features.into_iter().filter(new).collect();
            if !new.is_empty() {
                state.features.extend(new);
                state.epoch += 1;
            }
            Some(state)
        }
        (Some(state), Kind::Place(place)) => Some(place_many(state, vec![place])),
        (Some(state), Kind::PlaceMany(v1::PlaceShards { shards })) => Some(place_many(state, shards)),
        (Some(mut state), Kind::Drain(v1::DrainMember { node, draining })) => {
            let is_member = state.members.iter().any(|member| member.node == node);
            if is_member && state.draining.contains(&node) != draining {
                state.draining.retain(|other| *other != node);
                state.leaving.retain(|other| *other != node);
                if draining {
                    state.draining.push(node);
                }
                state.epoch += 1;
            }
            Some(state)
        }
        (Some(state), Kind::Leave(v1::LeaveMembers { nodes })) => Some(leave::mark(state, &nodes)),
        (Some(mut state), Kind::Remove(v1::RemoveMember { node })) => {
            let mut shards = state.shards.iter().chain(&state.keys);
            let is_needed =
                shards.any(|shard| shard.replicas.contains(&node) || shard.leaving.contains(&node));
            if !is_needed && state.members.iter().any(|member| member.node == node) {
                state.members.retain(|member| member.node != node);
                state.draining.retain(|other| *other != node);
                state.leaving.retain(|other| *other != node);
                state.removed.push(node);
                state.emptied.push(node);
                state.epoch += 1;
            }
            Some(state)
        }
        (Some(state), Kind::GiveUp(v1::GiveUpMembers { nodes })) => Some(give_up(state, &nodes)),
    })
}

/// Changes the placement of every shard whose current placement matches the proposer's expectation.
fn place_many(mut state: v1::DirectoryState, changes: Vec<v1::PlaceShard>) -> v1::DirectoryState {
    let shards = state.shards.iter_mut().chain(&mut state.keys);
    let mut shards: BTreeMap<u64, &mut v1::ShardInfo> = shards.map(|shard| (shard.shard, shard)).collect();
    let mut is_changed = false;
    for change in changes {
        let v1::PlaceShard { from: Some(from), to: Some(to) } = change else { continue };
        // Skip a change that assigns a replica to a member that has since been marked as leaving, because that member
        // may disappear as soon as it has no replicas.
        if state.leaving.iter().any(|node| to.replicas.contains(node) && !from.replicas.contains(node)) {
            continue;
        }
        let placed =
            shards.get_mut(&from.shard).filter(|placed| ***placed == from && same_slots(placed, &to));
        if let Some(placed) = placed {
            **placed = to;
            is_changed = true;
        }
    }
    state.epoch += u64::from(is_changed);
    state
}

/// Removes lost members from the member list and from every shard, even if a shard is left without replicas.
fn give_up(mut state: v1::DirectoryState, nodes: &[u64]) -> v1::DirectoryState {
    let lost_nodes = nodes.iter().filter(|node| !state.removed.contains(node));
    let lost_nodes: BTreeSet<NodeId> = lost_nodes.copied().map(NodeId).collect();
    if lost_nodes.is_empty() {
        return state;
    }
    for shard in state.shards.iter_mut().chain(&mut state.keys) {
        *shard = (&Shard::from(&*shard).without(&lost_nodes)).into();
    }
    state.members.retain(|member| !lost_nodes.contains(&NodeId(member.node)));
    state.draining.retain(|node| !lost_nodes.contains(&NodeId(*node)));
    state.leaving.retain(|node| !lost_nodes.contains(&NodeId(*node)));
    state.merges = merge::without(state.merges, &lost_nodes);
    state.removed.extend(lost_nodes.iter().map(|node| node.0));
    state.epoch += EPOCHS_LOST_MAX;
    state
}

/// Returns true if both entries have the same slots; a placement change must not alter them.
fn same_slots(one: &v1::ShardInfo, other: &v1::ShardInfo) -> bool {
    let slots = |shard: &v1::ShardInfo| (shard.shard, shard.first_slot, shard.last_slot);
    slots(one) == slots(other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::KEYS_GROUP;
    use prost::Message;

    fn feature(name: &str) -> v1::Feature {
        v1::Feature { name: name.to_owned(), release: "9.1.0".to_owned() }
    }

    fn member(node: u64, known: &[&str]) -> v1::NodeInfo {
        let features = known.iter().map(|name| feature(name)).collect();
        v1::NodeInfo { node, features, ..Default::default() }
    }

    /// Returns the enabled features and the members after a command.
    fn after(state: &v1::DirectoryState, kind: Kind) -> (Vec<String>, Vec<u64>) {
        let command = v1::DirectoryCommand { kind: Some(kind) }.encode_to_vec().into();
        let next = apply(Some(state.clone()), command).expect("a command of ours").expect("founded");
        assert_eq!(next.epoch - state.epoch, u64::from(next != *state), "an epoch for a change");
        let names = next.features.into_iter().map(|feature| feature.name).collect();
        (names, next.members.iter().map(|member| member.node).collect())
    }

    /// Returns the state after these commands.
    fn state_after(state: &v1::DirectoryState, kinds: &[Kind]) -> v1::DirectoryState {
        kinds.iter().fold(state.clone(), |state, kind| {
            let command = v1::DirectoryCommand { kind: Some(kind.clone()) }.encode_to_vec().into();
            apply(Some(state), command).expect("a command of ours").expect("founded")
        })
    }

    #[test]
    fn leaving_members_get_no_replicas_and_only_empty_members_count_as_emptied() {
        let shard =
            |replicas: &[u64]| v1::ShardInfo { shard: 7, replicas: replicas.to_vec(), ..Default::default() };
        let state = v1::DirectoryState {
            members: (1..=5).map(|node| member(node, &[])).collect(),
            shards: vec![shard(&[1, 2, 4])],
            draining: vec![4],
            ..Default::default()
        };
        let lists = |kinds: &[Kind]| {
            let v1::DirectoryState { draining, leaving, removed, emptied, .. } = state_after(&state, kinds);
            [draining, leaving, removed, emptied]
        };
        let leave = || Kind::Leave(v1::LeaveMembers { nodes: vec![4, 5, 9] });
        let place =
            |to: &[u64]| Kind::Place(v1::PlaceShard { from: Some(shard(&[1, 2, 4])), to: Some(shard(to)) });
        let remove = |node| Kind::Remove(v1::RemoveMember { node });
        let drain = |draining| Kind::Drain(v1::DrainMember { node: 5, draining });
        let none = Vec::new;
        assert_eq!(
            lists(&[leave(), leave()]),
            [vec![4, 5], vec![4, 5], none(), none()],
            "members only, and once"
        );
        assert_eq!(
            lists(&[leave(), drain(false)]),
            [vec![4], vec![4], none(), none()],
            "one stays after all"
        );
        assert_eq!(lists(&[leave(), remove(4), remove(5)]), [vec![4], vec![4], vec![5], vec![5]]);
        let lost = Kind::GiveUp(v1::GiveUpMembers { nodes: vec![4, 5] });
        assert_eq!(
            lists(&[leave(), lost]),
            [none(), none(), vec![4, 5], none()],
            "lost members may hold the only copy of some data"
        );

        let replicas = |kinds: &[Kind]| state_after(&state, kinds).shards[0].replicas.clone();
        assert_eq!(replicas(&[place(&[1, 2, 5])]), [1, 2, 5]);
        assert_eq!(
            replicas(&[leave(), place(&[1, 2, 5])]),
            [1, 2, 4],
            "it was proposed before they were marked"
        );
        assert_eq!(
            replicas(&[leave(), place(&[4, 1, 3])]),
            [4, 1, 3],
            "a leaving member may keep an existing replica for now"
        );
    }

    #[test]
    fn many_shards_are_placed_by_one_change_of_the_map() {
        let shard = |shard, replicas: &[u64]| v1::ShardInfo {
            shard,
            replicas: replicas.to_vec(),
            ..Default::default()
        };
        let place = |number, from: &[u64], to: &[u64]| v1::PlaceShard {
            from: Some(shard(number, from)),
            to: Some(shard(number, to)),
        };
        let state = v1::DirectoryState {
            shards: vec![shard(1, &[1]), shard(2, &[2]), shard(3, &[3])],
            keys: Some(shard(KEYS_GROUP, &[1])),
            leaving: vec![5],
            ..Default::default()
        };
        let placed = |shards: Vec<v1::PlaceShard>| {
            let next = state_after(&state, &[Kind::PlaceMany(v1::PlaceShards { shards })]);
            let placed: Vec<u64> =
                next.shards.iter().chain(&next.keys).map(|shard| shard.replicas[0]).collect();
            (placed, next.epoch)
        };
        let outdated = place(2, &[9], &[4]);
        let to_a_leaving_member = place(3, &[3], &[5]);
        let changes =
            vec![place(1, &[1], &[4]), outdated.clone(), to_a_leaving_member, place(KEYS_GROUP, &[1], &[4])];
        assert_eq!(placed(changes), (vec![4, 2, 3, 4], 1));
        assert_eq!(placed(vec![outdated]), (vec![1, 2, 3, 1], 0), "nothing has changed");
    }

    #[test]
    fn no_command_leaves_a_member_without_an_enabled_feature() {
        let state = v1::DirectoryState {
            members: vec![member(1, &["a", "b", "c"]), member(2, &["a", "b"])],
            features: vec![feature("a")],
            ..Default::default()
        };
        let enable = |names: &[&str]| {
            Kind::Enable(v1::Features { features: names.iter().map(|name| feature(name)).collect() })
        };
        let used = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
        for (kind, expected) in [
            (enable(&["b"]), (used(&["a", "b"]), vec![1, 2])),
            (enable(&["c", "b"]), (used(&["a", "b"]), vec![1, 2])),
            (enable(&["c"]), (used(&["a"]), vec![1, 2])),
            (enable(&["a"]), (used(&["a"]), vec![1, 2])),
            (Kind::UpsertMember(member(3, &["a"])), (used(&["a"]), vec![1, 2, 3])),
            (Kind::UpsertMember(member(3, &["b"])), (used(&["a"]), vec![1, 2])),
        ] {
            assert_eq!(after(&state, kind.clone()), expected, "{kind:?}");
        }
    }
}
