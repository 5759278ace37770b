//! `banyan ctl shard` and `banyan ctl node`: placement of replicas and leaders, and removal of members.
//!
//! The metadata group's leader records the request and the nodes execute it; the command polls until they are done.
//! Interrupting the command does not cancel the change, and running it again resumes waiting.

use crate::{CtlError, NodeArguments, TIMEOUT, leave, members::Members, output::Output, progress};
use banyan_program::output::note;
use banyan_proto::v1::{
    DirectoryState, DrainMember, MoveReplica, NodeInfo, PlaceAnswer, PlaceQuestion, RemoveMember, ReplicaOf,
    ShardInfo, SplitShard, place_question::Kind,
};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, sleep};

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A member that does not respond within this time counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(2);
/// Maximum number of polls to find out whether a split started, after its request got no response.
const SPLIT_POLLS_MAX: usize = 25;
/// Maximum number of redirects and retries of a placement request. The member given by `--node` redirects to the
/// metadata group's leader, which may have changed by then.
const ATTEMPTS_MAX: usize = 50;

/// Shards of the cluster.
#[derive(Subcommand, Debug)]
pub(crate) enum ShardCommand {
    /// Make a member the shard's leader whenever that member is up, until `release`
    ///
    /// Example: banyan ctl shard transfer 3 node-1:7000
    Transfer {
        /// Shard number, as shown by `banyan ctl status`
        shard: u64,
        /// Member ID or host:port
        to: String,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Undo `transfer`: let the cluster choose the shard's leader again
    Release {
        /// Shard number
        shard: u64,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Split a shard: a new shard on the same members takes over the upper part of its slot range
    ///
    /// No stored data moves, and the shard keeps serving requests. Requests for the new shard wait less than a second
    /// for its first leader. `merge` undoes a split.
    ///
    /// Example: banyan ctl shard split 3
    Split {
        /// Shard number, as shown by `banyan ctl status`
        shard: u64,
        /// First slot of the new shard, 16 hexadecimal digits. Default: the midpoint of the shard's data
        #[arg(long, value_parser = slot, value_name = "SLOT")]
        at: Option<u64>,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Merge a shard into the shard with the preceding slot range
    ///
    /// If necessary, the shard's replicas first move to the members that host the other shard. Requests for its slots
    /// then pause briefly.
    ///
    /// Example: banyan ctl shard merge 17
    Merge {
        /// Number of the shard to merge away, as shown by `banyan ctl status`
        shard: u64,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Set back the time of a shard that a wrong clock has moved into the future
    ///
    /// Instances that are dated in the future get the current time, which cannot be undone, so check the clocks first. The
    /// shard keeps serving requests. If the command is interrupted, run it again.
    ///
    /// Example: banyan ctl shard repair-time 3
    RepairTime {
        /// Shard number, as shown by `banyan ctl status`
        shard: u64,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Bring back a shard whose replicas have all stopped at the same log entry, by skipping that entry
    ///
    /// The entry's request was never acknowledged, and has no effect. This cannot be undone. `banyan ctl status` shows the
    /// entry.
    ///
    /// Example: banyan ctl shard reject-entry 3 48211
    RejectEntry {
        /// Shard number, as shown by `banyan ctl status`
        shard: u64,
        /// Index of the log entry
        index: u64,
        /// Check that the entry can be rejected, and change nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Move a replica of a shard from one member to another
    ///
    /// Example: banyan ctl shard move 3 --from node-1:7000 --to node-4:7000
    Move {
        /// Shard number, as shown by `banyan ctl status`
        shard: u64,
        /// Source member: ID or host:port
        #[arg(long, value_name = "MEMBER")]
        from: String,
        /// Destination member: ID or host:port
        #[arg(long, value_name = "MEMBER")]
        to: String,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        node: NodeArguments,
    },
}

/// Members of the cluster.
#[derive(Subcommand, Debug)]
pub(crate) enum NodeCommand {
    /// Drain a member: transfer its leaderships, then move its replicas to other members
    ///
    /// Example: banyan ctl node drain node-4:7000
    Drain {
        /// Member ID or host:port
        member: String,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Let a drained or draining member host replicas again
    Undrain {
        /// Member ID or host:port
        member: String,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Drain several members together before their machines are removed, as when scaling down a StatefulSet
    ///
    /// Exits with 0 when the members are drained, or if no member matches. Then remove the machines, and the
    /// cluster drops the members. If the command is interrupted, run it again. `undrain` lets a member stay.
    ///
    /// Example: banyan ctl node leave --from banyan-node-3.banyan-peers:7000
    #[command(verbatim_doc_comment)]
    Leave {
        /// host:port of the first member to leave; all members with a higher ordinal in their host name also leave
        #[arg(long, value_name = "ADDRESS", value_parser = leave::ordinal_address)]
        from: leave::OrdinalAddress,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Replace a member that is lost or has lost its data directory: rebuild its replicas and remove it permanently
    ///
    /// First move the old data directory aside, if there is one, and start a replacement node with an empty
    /// directory and `join`; it may use the same address. The command is rejected if the member still responds,
    /// if a shard would have no quorum without it, or if too few members would remain.
    ///
    /// Examples: banyan ctl node replace node-2:7000 --node node-0:7000
    ///           banyan ctl node replace 0123456789abcdef
    #[command(verbatim_doc_comment)]
    Replace {
        /// The lost member's ID or host:port; the new node may have the same address
        member: String,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Drain a live or lost member and remove it permanently; it can rejoin only as a new member
    ///
    /// Example: banyan ctl node remove 0123456789abcdef
    Remove {
        /// Member ID or host:port
        member: String,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        node: NodeArguments,
    },
}

#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Wait {
    /// Seconds to wait for the change, which continues in the background after that. 0 does not wait
    #[arg(long, default_value_t = 600, value_name = "SECONDS")]
    wait_s: u64,
}

pub(crate) async fn shard(command: ShardCommand, output: Output) -> Result<(), CtlError> {
    match command {
        ShardCommand::Transfer { shard, to, wait, node } => {
            let to = member(&directory(&node).await?, &to)?;
            place(&node, Kind::Prefer(ReplicaOf { shard, node: to.node })).await?;
            let leader = node.at(&to.address);
            wait.until("the replica is not the leader yet", async || {
                let groups = leader.ask(TIMEOUT, None).await?.groups;
                let leads = groups.iter().any(|group| group.group == shard && group.role == "Leader");
                Ok(if leads { Progress::Done } else { Progress::Left(String::new()) })
            })
            .await?;
            let state = if wait.is_skipped() { "is being transferred to" } else { "is led by" };
            let message = format!("shard {shard} {state} {:016x} at {}", to.node, to.address);
            wait.report(output, json!({ "shard": shard, "leader": shown(&to) }), message)
        }
        ShardCommand::RepairTime { shard, node } => crate::shard_time::repair(shard, &node, output).await,
        ShardCommand::RejectEntry { shard, index, dry_run, node } => {
            crate::failover::reject_entry(shard, index, dry_run, &node, output).await
        }
        ShardCommand::Release { shard, node } => {
            place(&node, Kind::Release(shard)).await?;
            let message = format!("the cluster now chooses the leader of shard {shard}");
            done(output, json!({ "shard": shard }), message)
        }
        ShardCommand::Split { shard, at, wait, node } => {
            let before = newest(&directory(&node).await?);
            let epoch = match place(&node, Kind::Split(SplitShard { shard, at })).await {
                // If the request did arrive, a retry would split the shard a second time.
                Err(CtlError::Unanswered { .. }) if splits(&node, shard, before).await => 0,
                answer => answer?,
            };
            let mut new = None;
            let what = "the new shard is not serving yet; watch `banyan ctl status`, because \
                        repeating the command would split the shard again";
            wait.until_applied(&node, epoch, what, |state| {
                let is_new = |one: &&ShardInfo| one.parent == shard && one.shard > before && !one.moving;
                new = state.shards.iter().find(is_new).cloned();
                if new.is_some() { Progress::Done } else { Progress::Left(String::new()) }
            })
            .await?;
            match new {
                Some(new) => {
                    let first = format!("{:016x}", new.first_slot);
                    let message =
                        format!("shard {shard} is split: shard {} starts at slot {first}", new.shard);
                    done(output, json!({ "shard": shard, "new": new.shard, "first_slot": first }), message)
                }
                None => {
                    wait.report(output, json!({ "shard": shard }), format!("shard {shard} is being split"))
                }
            }
        }
        ShardCommand::Merge { shard, wait, node } => {
            let before = directory(&node).await?;
            let at = before.shards.iter().position(|one| one.shard == shard);
            let lower = at.and_then(|at| before.shards.get(at.checked_sub(1)?)).map(|lower| lower.shard);
            let is_merged =
                |state: &DirectoryState| at.is_some() && state.shards.iter().all(|one| one.shard != shard);
            let epoch = match place(&node, Kind::Merge(shard)).await {
                // The merge request may have arrived despite the error, so fail only if the shard has not been merged.
                Err(error) if !is_merged(&directory(&node).await?) => return Err(error),
                answer => answer.unwrap_or_default(),
            };
            let mut is_over = None;
            let what = "the shard still exists; repeat the command to keep waiting";
            wait.until_applied(&node, epoch, what, |state| {
                let is_running = state.merges.iter().any(|merge| merge.shard == shard);
                is_over = (!is_running).then(|| is_merged(state));
                if is_running { Progress::Left(String::new()) } else { Progress::Done }
            })
            .await?;
            let into = lower.unwrap_or_default();
            let message = match is_over {
                Some(true) => format!("shard {shard} was merged into shard {into}"),
                Some(false) => {
                    return Err(CtlError::NotPlaced(format!(
                        "shard {shard} was not merged because a replica was unavailable or lagging; try again"
                    )));
                }
                None => format!("shard {shard} is being merged into shard {into}"),
            };
            wait.report(output, json!({ "shard": shard, "into": into }), message)
        }
        ShardCommand::Move { shard, from, to, wait, node } => {
            let state = directory(&node).await?;
            let from = member(&state, &from)?;
            let to = member(&state, &to)?;
            let epoch = place(&node, Kind::Move(MoveReplica { shard, from: from.node, to: to.node })).await?;
            let what = format!("moving a replica of shard {shard} to {}", to.address);
            let bar = progress::Progress::of_waiting(what);
            wait.until_applied(&node, epoch, "the replica is still moving", |state| {
                let moving = shards(state).any(|one| one.shard == shard && one.moving);
                if moving { Progress::Left(String::new()) } else { Progress::Done }
            })
            .await?;
            drop(bar);
            let state = if wait.is_skipped() { "is getting" } else { "has" };
            let message = format!("shard {shard} {state} a replica at {}", to.address);
            wait.report(output, json!({ "shard": shard, "from": shown(&from), "to": shown(&to) }), message)
        }
    }
}

pub(crate) async fn node(command: NodeCommand, output: Output) -> Result<(), CtlError> {
    match command {
        NodeCommand::Drain { member, wait, node } => {
            let member = self::member(&directory(&node).await?, &member)?;
            drain(&node, &member, wait).await?;
            let state = if wait.is_skipped() { "is being drained" } else { "is drained" };
            let message = format!("{:016x} at {} {state}", member.node, member.address);
            wait.report(output, json!({ "drained": shown(&member) }), message)
        }
        NodeCommand::Undrain { member, node } => {
            let member = self::member(&directory(&node).await?, &member)?;
            place(&node, Kind::Drain(DrainMember { node: member.node, draining: false })).await?;
            let message = format!("{:016x} at {} can host replicas again", member.node, member.address);
            done(output, json!({ "undrained": shown(&member) }), message)
        }
        NodeCommand::Leave { from, wait, node } => {
            let former_members = leave::leave(&from, Duration::from_secs(wait.wait_s), &node).await?;
            let addresses: Vec<&str> = former_members.iter().map(|member| member.address.as_str()).collect();
            let message = if addresses.is_empty() {
                "no member matches".to_owned()
            } else {
                format!("drained {}; the machines can now be removed", addresses.join(", "))
            };
            done(output, json!({ "left": former_members.iter().map(shown).collect::<Vec<_>>() }), message)
        }
        NodeCommand::Replace { member, wait, node } => {
            let lost_node = replace(&member, wait, &node).await?;
            let message = format!("{:016x} at {} was replaced", lost_node.node, lost_node.address);
            done(output, json!({ "replaced": shown(&lost_node) }), message)
        }
        NodeCommand::Remove { member, wait, node } => {
            let member = self::member(&directory(&node).await?, &member)?;
            remove(&node, &member, wait).await?;
            let message = format!("{:016x} at {} was removed from the cluster", member.node, member.address);
            done(output, json!({ "removed": shown(&member) }), message)
        }
    }
}

fn slot(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16).map_err(|_| "must be a slot: up to 16 hexadecimal digits".to_owned())
}

/// Returns the highest shard number.
fn newest(state: &DirectoryState) -> u64 {
    state.shards.iter().map(|shard| shard.shard).max().unwrap_or_default()
}

fn done(output: Output, json: Value, message: String) -> Result<(), CtlError> {
    output.print(json, || message + "\n")
}

fn shown(member: &NodeInfo) -> Value {
    json!({ "node": format!("{:016x}", member.node), "address": member.address })
}

async fn replace(name: &str, wait: Wait, node: &NodeArguments) -> Result<NodeInfo, CtlError> {
    let state = directory(node).await?;
    let up = live_nodes(&state, node).await;
    let lost_node = lost_member(&state, name, &up)?;
    check_majorities(&state, &lost_node, &up)?;
    let mine = shards(&state).filter(|shard| shard.replicas.contains(&lost_node.node)).count();
    note(format_args!("rebuilding {mine} replicas of {:016x} at {}", lost_node.node, lost_node.address));
    remove(node, &lost_node, wait).await?;
    Ok(lost_node)
}

/// Returns the IDs of the nodes that respond at the members' addresses.
async fn live_nodes(state: &DirectoryState, node: &NodeArguments) -> BTreeSet<u64> {
    let addresses: BTreeSet<&str> = state.members.iter().map(|member| member.address.as_str()).collect();
    let mut up = BTreeSet::new();
    for address in addresses {
        let member = node.at(address);
        match member.ask(LOST_AFTER, None).await {
            Ok(status) => up.extend(status.node.map(|node| node.node)),
            Err(error) => note(error),
        }
    }
    up
}

/// Returns the unresponsive member with this ID or address.
fn lost_member(state: &DirectoryState, name: &str, up: &BTreeSet<u64>) -> Result<NodeInfo, CtlError> {
    let candidates: Vec<&NodeInfo> = named(state, name).collect();
    let silent: Vec<&NodeInfo> =
        candidates.iter().copied().filter(|member| !up.contains(&member.node)).collect();
    match (&silent[..], candidates.first()) {
        ([lost], _) => Ok((*lost).clone()),
        ([], Some(responses)) => Err(CtlError::NotPlaced(format!(
            "{:016x} at {} still responds; stop it first, or drain it with `banyan ctl node drain`",
            responses.node, responses.address
        ))),
        ([], None) => Err(CtlError::NoSuchMember(name.to_owned())),
        _ => Err(CtlError::NotPlaced(format!(
            "two members have the address {name} and neither responds; specify the ID of the lost member"
        ))),
    }
}

/// Fails if a shard has no quorum without the member: no replica could be rebuilt, and the lost replica may be the only
/// complete copy.
fn check_majorities(state: &DirectoryState, lost: &NodeInfo, up: &BTreeSet<u64>) -> Result<(), CtlError> {
    let is_up = |node: &&u64| **node != lost.node && up.contains(node);
    let short = |shard: &&ShardInfo| shard.replicas.iter().filter(is_up).count() * 2 <= shard.replicas.len();
    let Some(shard) = shards(state).find(|shard| shard.replicas.contains(&lost.node) && short(shard)) else {
        return Ok(());
    };
    Err(CtlError::NotPlaced(format!(
        "shard {} has {} of its {} replicas up, which is not a quorum; start the other members first",
        shard.shard,
        shard.replicas.iter().filter(is_up).count(),
        shard.replicas.len()
    )))
}

async fn drain(node: &NodeArguments, member: &NodeInfo, wait: Wait) -> Result<(), CtlError> {
    let epoch = place(node, Kind::Drain(DrainMember { node: member.node, draining: true })).await?;
    let mut last = usize::MAX;
    let mut bar = None;
    wait.until_applied(node, epoch, "replicas are left", |state| {
        let is_on = |shard: &&ShardInfo| {
            shard.replicas.contains(&member.node) || shard.leaving.contains(&member.node)
        };
        let replicas_left = shards(state).filter(is_on).count();
        if replicas_left != last {
            let steps =
                || progress::Progress::of_steps(format!("draining {}", member.address), replicas_left as u64);
            let line = format!("{replicas_left} replicas left on {}", member.address);
            bar.get_or_insert_with(steps).left(replicas_left as u64, &line);
            last = replicas_left;
        }
        if replicas_left == 0 { Progress::Done } else { Progress::Left(format!("{replicas_left} ")) }
    })
    .await
}

/// Drains a member and removes it.
async fn remove(node: &NodeArguments, member: &NodeInfo, wait: Wait) -> Result<(), CtlError> {
    drain(node, member, wait).await?;
    match place(node, Kind::Remove(RemoveMember { node: member.node })).await {
        // The drain has started, so the command as a whole was not rejected.
        Err(CtlError::NotPlaced(why)) if wait.is_skipped() => Err(CtlError::NotDone(format!(
            "the member is being drained; repeat the command to remove it ({why})"
        ))),
        result => result.map(drop),
    }
}

enum Progress {
    Done,
    Left(String),
}

impl Wait {
    fn is_skipped(self) -> bool {
        self.wait_s == 0
    }

    /// Prints the result of a change, which may still be running if the command did not wait.
    fn report(self, output: Output, mut json: Value, message: String) -> Result<(), CtlError> {
        if self.is_skipped() {
            json["pending"] = true.into();
        }
        done(output, json, message)
    }

    /// Polls until the change is done or the wait times out.
    async fn until(
        self,
        what: &'static str,
        mut look: impl AsyncFnMut() -> Result<Progress, CtlError>,
    ) -> Result<(), CtlError> {
        let until = Instant::now() + Duration::from_secs(self.wait_s);
        if self.is_skipped() {
            return Ok(());
        }
        loop {
            let progress = look().await;
            if matches!(progress, Ok(Progress::Done)) {
                return Ok(());
            }
            if Instant::now() >= until {
                let remaining = progress
                    .map(|seen| if let Progress::Left(left) = seen { left } else { String::new() })?;
                return Err(CtlError::NotDone(format!("{remaining}{what}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Polls a node's cluster metadata until it shows that the change in `epoch` is complete. Older metadata lacks the
    /// change: the node may lag behind the leader, or have restarted.
    async fn until_applied(
        self,
        node: &NodeArguments,
        epoch: u64,
        what: &'static str,
        mut progress: impl FnMut(&DirectoryState) -> Progress,
    ) -> Result<(), CtlError> {
        self.until(what, async || {
            let state = node.ask(TIMEOUT, None).await?.directory.unwrap_or_default();
            Ok(if state.epoch < epoch { Progress::Left(String::new()) } else { progress(&state) })
        })
        .await
    }
}

/// Sends a placement request to the metadata group's leader, and returns the metadata epoch that includes the change.
pub(crate) async fn place(node: &NodeArguments, kind: Kind) -> Result<u64, CtlError> {
    Ok(call_leader(node, kind).await?.epoch)
}

/// Sends a placement request to the metadata group's leader and returns the response.
pub(crate) async fn call_leader(node: &NodeArguments, kind: Kind) -> Result<PlaceAnswer, CtlError> {
    let mut at = node.clone();
    for _ in 0..ATTEMPTS_MAX {
        let question = PlaceQuestion { kind: Some(kind.clone()) };
        let response = match at
            .within(TIMEOUT, async |mut admin| admin.place(banyan_client::Actor::request(question)).await)
            .await
        {
            Ok(response) => response,
            // The leader stopped. Retry at the member given by `--node`, which will learn who the next leader is.
            Err(error) if at.node != node.node && is_safe_to_retry(&kind, &error) => {
                at = node.clone();
                sleep(POLL_INTERVAL).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        if !response.refused.is_empty() {
            return Err(CtlError::NotPlaced(response.refused));
        }
        if !response.not_leader {
            return Ok(response);
        }
        if response.leader_address.is_empty() {
            // An election takes a second or two.
            sleep(POLL_INTERVAL).await;
        } else {
            at.node = response.leader_address;
        }
    }
    Err(CtlError::Leaderless)
}

/// Returns true if the request is safe to retry after this error.
fn is_safe_to_retry(kind: &Kind, error: &CtlError) -> bool {
    match error {
        CtlError::Transport { .. } => true,
        CtlError::Unanswered { .. } => !matches!(kind, Kind::Split(_) | Kind::FoundAnew(_) | Kind::Merge(_)),
        _ => false,
    }
}

/// Returns true if the shard is being split, or has a child with a number above `before`. Polls for as long as a leader
/// election may take.
async fn splits(node: &NodeArguments, shard: u64, before: u64) -> bool {
    for _ in 0..SPLIT_POLLS_MAX {
        if let Ok(state) = directory(node).await {
            let is_it = |one: &ShardInfo| {
                (one.shard == shard && one.split.is_some()) || (one.parent == shard && one.shard > before)
            };
            if state.shards.iter().any(is_it) {
                return true;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    false
}

/// Returns the newest cluster metadata of any member, because the queried node may have been offline.
pub(crate) async fn directory(node: &NodeArguments) -> Result<DirectoryState, CtlError> {
    let newest = Members::find(node).await?.directory();
    newest.ok_or_else(|| CtlError::NotFounded(node.node.clone()))
}

pub(crate) fn shards(state: &DirectoryState) -> impl Iterator<Item = &ShardInfo> {
    state.shards.iter().chain(&state.keys)
}

/// Returns a member by its ID or address.
pub(crate) fn member(state: &DirectoryState, name: &str) -> Result<NodeInfo, CtlError> {
    let mut candidates = named(state, name);
    let member = candidates.next().cloned().ok_or_else(|| CtlError::NoSuchMember(name.to_owned()))?;
    match candidates.next() {
        None => Ok(member),
        Some(_) => Err(CtlError::NotPlaced(format!("two members have the address {name}; specify the ID"))),
    }
}

/// Returns the members with this ID or address. A replacement may have the same address as the node that it replaces.
fn named<'a>(state: &'a DirectoryState, name: &str) -> impl Iterator<Item = &'a NodeInfo> {
    let number = u64::from_str_radix(name, 16).ok();
    state.members.iter().filter(move |member| member.address == name || Some(member.node) == number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state() -> DirectoryState {
        let member =
            |node: u64, address: &str| NodeInfo { node, address: address.to_owned(), ..Default::default() };
        DirectoryState {
            // Member 4 replaced member 1 at the same address.
            members: vec![member(1, "a:1"), member(2, "b:1"), member(3, "c:1"), member(4, "a:1")],
            shards: vec![
                ShardInfo { shard: 7, replicas: vec![1, 2, 3], ..Default::default() },
                ShardInfo { shard: 8, replicas: vec![2, 3, 4], ..Default::default() },
            ],
            ..Default::default()
        }
    }

    #[test]
    fn a_member_is_replaced_only_if_it_is_lost_and_its_shards_keep_a_quorum() {
        for (name, up, outcome) in [
            ("a:1", vec![2, 3, 4], "1 is replaced"),
            ("1", vec![2, 3, 4], "1 is replaced"),
            ("2", vec![1, 3, 4], "2 is replaced"),
            ("4", vec![2, 3, 4], "still responds; stop it first"),
            ("b:1", vec![2, 3, 4], "still responds; stop it first"),
            ("a:1", vec![2, 4], "shard 7 has 1 of its 3 replicas up, which is not a quorum"),
            ("a:1", vec![2, 3], "specify the ID of the lost member"),
            ("z:1", vec![2, 3, 4], "member z:1 not found"),
        ] {
            let state = state();
            let up = up.into_iter().collect();
            let said = match lost_member(&state, name, &up).and_then(|lost| {
                check_majorities(&state, &lost, &up)?;
                Ok(lost)
            }) {
                Ok(lost) => format!("{} is replaced", lost.node),
                Err(error) => error.to_string(),
            };
            assert!(said.contains(outcome), "{name}: {said}");
        }
        assert!(member(&state(), "a:1").is_err_and(|error| error.to_string().contains("specify the ID")));
    }
}
