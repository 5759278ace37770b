//! `banyan ctl recover`: recovers a cluster in which a group has permanently lost its quorum.
//!
//! The command first reports what remains and what may be lost, without changing anything. After the operator confirms,
//! all surviving members mark the missing ones as lost. The metadata group recovers first, because it removes the lost
//! members from the member list and from all shards. Each shard without a quorum then resumes from the survivor with
//! the newest log. The nodes validate each step themselves, and every step is idempotent, so repeating the command
//! finishes an interrupted recovery.

use crate::{CtlError, NodeArguments, TIMEOUT, output::Output, place, status, table};
use banyan_program::output::note;
use banyan_proto::v1::{
    DirectoryState, GiveUpRequest, GoOnRequest, NodeInfo, NodeSurvey, ReplicaSurvey, SurveyRequest,
    place_question::Kind, recovery_client::RecoveryClient,
};
use clap::Args;
use serde::Serialize;
use std::{
    collections::BTreeSet,
    io::{self, BufRead, IsTerminal},
    time::Duration,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

/// ID of the metadata group.
const DIRECTORY: u64 = 0;
/// Timeout for a node to resume a group alone; it first queries all other nodes and waits for their votes.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the metadata group to record the lost members, and for all groups to elect a leader.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Args, Debug)]
pub(crate) struct Recover {
    /// ID or host:port of a permanently lost member; can be repeated
    #[arg(long = "lost", value_name = "MEMBER")]
    lost: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long, requires = "lost")]
    yes: bool,
    /// Recreate shards that have no surviving replica as empty shards
    #[arg(long, requires = "lost")]
    empty: bool,
    #[command(flatten)]
    node: NodeArguments,
}

/// State of a cluster without its lost members.
#[derive(Debug, Serialize)]
struct Report {
    cluster: String,
    /// Members declared lost; without `--lost`, the unresponsive members.
    lost: Vec<Member>,
    groups: Vec<Group>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Member {
    node: String,
    address: String,
    #[serde(skip)]
    id: u64,
}

#[derive(Debug, Serialize)]
struct Group {
    group: u64,
    name: String,
    state: State,
    /// The survivor with the newest log, from which the group resumes.
    goes_on_at: Option<Member>,
    /// Last entry of that log; all entries up to it are kept, acknowledged or not.
    last_index: u64,
    last_term: u64,
    /// Last entry in that log that is known to be committed.
    committed_index: u64,
    /// Number of entries after `last_index` that are known to be committed but that no survivor has.
    surely_lost: u64,
    /// Unresponsive members that have a replica and are not declared lost.
    silent: Vec<Member>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Majority,
    NoMajority,
    NothingLeft,
}

pub(crate) async fn run(command: Recover, output: Output) -> Result<(), CtlError> {
    let Recover { lost, yes, empty, node } = command;
    let (state, surveys) = survey(&node).await?;
    let given_up: BTreeSet<u64> = surveys.iter().flat_map(|survey| survey.given_up.iter().copied()).collect();
    let mut new = BTreeSet::new();
    for name in &lost {
        new.extend(find_lost(&state, &surveys, &given_up, name)?);
    }
    if lost.is_empty() {
        let answers = |node: u64| surveys.iter().any(|survey| id(survey) == node);
        new.extend(state.members.iter().map(|member| member.node).filter(|node| !answers(*node)));
    }
    let lost_nodes: BTreeSet<u64> = given_up.union(&new).copied().collect();
    let report = assess(&state, &surveys, &lost_nodes);
    let is_needed = report.groups.iter().any(|group| group.state != State::Majority);
    if lost.is_empty() {
        output.print(&report, || report.table())?;
        if is_needed {
            note(format_args!("nothing was changed. {}", report.advice()));
        }
        return Ok(());
    }
    if !is_needed && !new.is_empty() {
        let silent = report.groups.iter().find_map(|group| group.silent.first());
        return Err(CtlError::NotPlaced(silent.map_or_else(
            || "every group has a quorum without these members; use `banyan ctl node replace`, which loses no data".to_owned(),
            |silent| {
                format!(
                    "{} at {} is also unresponsive; start it to avoid data loss, or declare it lost with --lost {}",
                    silent.node, silent.address, silent.node
                )
            },
        )));
    }
    report.check(empty)?;
    if is_needed && !yes {
        note(report.table().trim_end());
        confirm(lost_nodes.len())?;
    }
    act(&node, &report, &surveys, &lost_nodes).await?;
    output.print(&report, || report.table() + "every group has a leader\n")
}

/// Returns the newest cluster metadata, and the replicas of every member that responds.
async fn survey(node: &NodeArguments) -> Result<(DirectoryState, Vec<NodeSurvey>), CtlError> {
    let first = ask(node).await?;
    let state = first.directory.ok_or_else(|| CtlError::NotFounded(node.node.clone()))?;
    let addresses: BTreeSet<String> = state.members.into_iter().map(|member| member.address).collect();
    let mut questions = JoinSet::new();
    for address in addresses {
        let member = node.at(&address);
        questions.spawn(async move { ask(&member).await });
    }
    let mut surveys = Vec::new();
    while let Some(response) = questions.join_next().await {
        surveys.extend(response.ok().and_then(Result::ok));
    }
    surveys.sort_by_key(id);
    let directories = surveys.iter().filter_map(|survey| survey.directory.as_ref());
    let newest = directories.max_by_key(|state| state.epoch).cloned();
    Ok((newest.ok_or_else(|| CtlError::Timeout(node.node.clone()))?, surveys))
}

async fn ask(node: &NodeArguments) -> Result<NodeSurvey, CtlError> {
    node.call_with_timeout(TIMEOUT, async |channel| {
        RecoveryClient::new(channel).survey(SurveyRequest {}).await
    })
    .await
}

fn id(survey: &NodeSurvey) -> u64 {
    survey.node.as_ref().map_or(0, |node| node.node)
}

/// Returns the member that the operator declares lost; `None` if an interrupted recovery already marked it as lost.
fn find_lost(
    state: &DirectoryState,
    surveys: &[NodeSurvey],
    given_up: &BTreeSet<u64>,
    name: &str,
) -> Result<Option<u64>, CtlError> {
    let number = u64::from_str_radix(name, 16).ok();
    let silent = |member: &&NodeInfo| !surveys.iter().any(|survey| id(survey) == member.node);
    let has_name = |member: &&NodeInfo| member.address == name || Some(member.node) == number;
    if let Some(member) = state.members.iter().filter(has_name).find(silent) {
        return Ok(Some(member.node).filter(|node| !given_up.contains(node)));
    }
    match place::member(state, name) {
        Ok(member) => Err(CtlError::NotPlaced(format!(
            "{:016x} at {} still responds, so it is not lost",
            member.node, member.address
        ))),
        // The metadata group has already removed the member and its address.
        Err(CtlError::NoSuchMember(_)) if !given_up.is_empty() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reports what remains without `lost_nodes`, and the consequence for each group.
fn assess(state: &DirectoryState, surveys: &[NodeSurvey], lost_nodes: &BTreeSet<u64>) -> Report {
    let member = |node: u64| {
        let info = state.members.iter().find(|member| member.node == node);
        let address = info.map_or("-".to_owned(), |member| member.address.clone());
        Member { node: format!("{node:016x}"), address, id: node }
    };
    let group = |id: u64, on: BTreeSet<u64>| {
        let on: BTreeSet<u64> = on.difference(lost_nodes).copied().collect();
        let replicas: Vec<(u64, &ReplicaSurvey)> = surveys
            .iter()
            .filter(|survey| on.contains(&self::id(survey)))
            .filter_map(|survey| {
                let replica =
                    survey.replicas.iter().find(|replica| replica.group == id && !replica.partial)?;
                Some((self::id(survey), replica))
            })
            .collect();
        // The choice depends on the replicas only: the newest log and, among equal ones, the lowest node number.
        let newest = replicas.iter().max_by_key(|(node, replica)| (last(replica), std::cmp::Reverse(*node)));
        let answers = |node: &u64| surveys.iter().any(|survey| self::id(survey) == *node);
        let told_committed =
            replicas.iter().map(|(_, replica)| replica.told_committed_index).max().unwrap_or_default();
        let last_index = newest.map_or(0, |(_, newest)| newest.last_index);
        let known_committed =
            replicas.iter().map(|(_, replica)| replica.committed_index).max().unwrap_or_default();
        Group {
            group: id,
            name: status::named(id),
            state: match newest {
                Some((_, newest)) if has_majority(newest, lost_nodes) => State::Majority,
                Some(_) => State::NoMajority,
                None => State::NothingLeft,
            },
            goes_on_at: newest.map(|(node, _)| member(*node)),
            last_index,
            last_term: newest.map_or(0, |(_, newest)| newest.last_term),
            committed_index: known_committed.max(told_committed).min(last_index),
            surely_lost: told_committed.saturating_sub(last_index),
            silent: on.iter().filter(|node| !answers(node)).map(|node| member(*node)).collect(),
        }
    };
    let everybody = state.members.iter().map(|member| member.node).collect();
    let shards = place::shards(state).map(|shard| {
        (shard.shard, shard.replicas.iter().chain(&shard.leaving).copied().collect::<BTreeSet<u64>>())
    });
    Report {
        cluster: format!("{:016x}", state.cluster),
        lost: lost_nodes.iter().map(|node| member(*node)).collect(),
        groups: [(DIRECTORY, everybody)].into_iter().chain(shards).map(|(id, on)| group(id, on)).collect(),
    }
}

fn last(replica: &ReplicaSurvey) -> (u64, u64) {
    (replica.last_term, replica.last_index)
}

fn has_majority(replica: &ReplicaSurvey, lost_nodes: &BTreeSet<u64>) -> bool {
    replica.voters.iter().all(|set| {
        let voters_left = set.nodes.iter().filter(|node| !lost_nodes.contains(node)).count();
        voters_left * 2 > set.nodes.len()
    })
}

impl Report {
    fn table(&self) -> String {
        let mut text = String::new();
        for member in &self.lost {
            text.push_str(&format!("lost      {} at {}\n", member.node, member.address));
        }
        let short: Vec<&Group> = self.groups.iter().filter(|group| group.state != State::Majority).collect();
        if short.is_empty() {
            text.push_str("every group has a quorum; there is nothing to recover\n");
            return text;
        }
        let row = |group: &&Group| {
            let goes_on = group.goes_on_at.as_ref().map_or("nowhere", |member| &member.address);
            vec![
                group.name.clone(),
                goes_on.to_owned(),
                format!("{} (term {})", group.last_index, group.last_term),
                group.committed_index.to_string(),
                match (group.state, group.surely_lost) {
                    (State::NothingLeft, _) => "everything".to_owned(),
                    (_, 0) => format!("any writes acknowledged after entry {}", group.last_index),
                    (_, lost) => format!("{lost} entries after {}, and possibly more", group.last_index),
                },
            ]
        };
        let header = ["NO QUORUM", "RESUMES ON", "KEEPS UP TO", "COMMITTED", "LOSES"];
        text.push_str(&table::table(&header, short.iter().map(row).collect()));
        text.push_str(
            "Each group keeps the whole log of the member on which it resumes, acknowledged or not. Writes that \
             reached\nonly the lost members are lost; the survivors cannot know how many there were.\n",
        );
        text
    }

    fn advice(&self) -> String {
        let options: String = self.lost.iter().map(|member| format!(" --lost {}", member.node)).collect();
        format!(
            "If a lost member can be restarted, do that instead to avoid data loss. Otherwise, make sure that the \
             lost members stay offline, then run: banyan ctl recover{options}"
        )
    }

    /// Fails if a group would resume although a newer replica may exist, or without any replica.
    fn check(&self, empty: bool) -> Result<(), CtlError> {
        let short = self.groups.iter().filter(|group| group.state != State::Majority);
        for group in short {
            if let Some(silent) = group.silent.first() {
                return Err(CtlError::NotPlaced(format!(
                    "{} at {} may have a newer log of {}; start it, or declare it lost with --lost {}",
                    silent.node, silent.address, group.name, silent.node
                )));
            }
            if group.state == State::NothingLeft && (group.group == DIRECTORY || !empty) {
                return Err(CtlError::NotPlaced(format!(
                    "no replica of {} is left; restore a backup, or pass --empty to recreate an empty shard",
                    group.name
                )));
            }
        }
        Ok(())
    }
}

fn confirm(members: usize) -> Result<(), CtlError> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        return Err(CtlError::NotPlaced(
            "cannot ask for confirmation without a terminal; pass --yes".to_owned(),
        ));
    }
    let word = format!("lose {members}");
    note(format_args!(
        "This cannot be undone: the lost members cannot rejoin with their data. Type `{word}` to continue:"
    ));
    let mut typed = String::new();
    stdin.lock().read_line(&mut typed).map_err(CtlError::Print)?;
    if typed.trim() == word {
        Ok(())
    } else {
        Err(CtlError::NotPlaced("not confirmed; nothing was changed".to_owned()))
    }
}

async fn act(
    node: &NodeArguments,
    report: &Report,
    surveys: &[NodeSurvey],
    lost_nodes: &BTreeSet<u64>,
) -> Result<(), CtlError> {
    let cluster =
        surveys.iter().find_map(|survey| survey.directory.as_ref()).map_or(0, |state| state.cluster);
    let members: Vec<NodeArguments> =
        surveys.iter().filter_map(|survey| Some(node.at(&survey.node.as_ref()?.address))).collect();
    // Do a dry run first, to check that every survivor agrees: a member that only some survivors have marked as lost
    // could form a quorum with the rest when it returns.
    for only_ask in [true, false] {
        for member in &members {
            let request = GiveUpRequest { cluster, nodes: lost_nodes.iter().copied().collect(), only_ask };
            let question = async |channel| RecoveryClient::new(channel).give_up(request).await;
            member.call_with_timeout(TIMEOUT, question).await?;
        }
    }
    let go_on = async |group: &Group| {
        let Some(at) = &group.goes_on_at else { return Ok(()) };
        note(format_args!("resuming {} on {}", group.name, at.address));
        let request = GoOnRequest { cluster, group: group.group };
        let question = async |channel| RecoveryClient::new(channel).go_on(request).await;
        node.at(&at.address).call_with_timeout(RESUME_TIMEOUT, question).await.map(drop)
    };
    let (directory, shards): (Vec<&Group>, Vec<&Group>) = report
        .groups
        .iter()
        .filter(|group| group.state != State::Majority)
        .partition(|group| group.group == DIRECTORY);
    for group in directory {
        go_on(group).await?;
    }
    wait_until(&members, "some members have not received the list of lost members", |surveys| {
        surveys.iter().all(|survey| is_written(survey, lost_nodes))
    })
    .await?;
    let (empty, left_over): (Vec<&Group>, Vec<&Group>) =
        shards.into_iter().partition(|group| group.state == State::NothingLeft);
    for group in left_over {
        go_on(group).await?;
    }
    for group in empty {
        note(format_args!("recreating {} without data", group.name));
        place::place(node, Kind::FoundAnew(group.group)).await?;
    }
    wait_until(&members, "some groups have no leader", |surveys| {
        let leads = |group: &Group| {
            surveys
                .iter()
                .flat_map(|survey| &survey.replicas)
                .any(|one| one.group == group.group && one.leads)
        };
        report.groups.iter().all(leads)
    })
    .await
}

/// Returns true if the node's copy of the cluster metadata lists the lost members as removed.
fn is_written(survey: &NodeSurvey, lost_nodes: &BTreeSet<u64>) -> bool {
    survey.directory.as_ref().is_some_and(|state| lost_nodes.iter().all(|node| state.removed.contains(node)))
}

/// Polls the surviving members until all respond and the condition holds.
async fn wait_until(
    members: &[NodeArguments],
    what: &str,
    is_so: impl Fn(&[NodeSurvey]) -> bool,
) -> Result<(), CtlError> {
    let until = Instant::now() + SETTLE_TIMEOUT;
    loop {
        let mut surveys = Vec::new();
        for member in members {
            surveys.extend(ask(member).await.ok());
        }
        if surveys.len() == members.len() && is_so(&surveys) {
            return Ok(());
        }
        if Instant::now() >= until {
            return Err(CtlError::NotDone(format!("{what}; run the same command again")));
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_proto::v1::{NodeSet, ShardInfo};

    fn survey(node: u64, replicas: &[(u64, u64, u64, u64)]) -> NodeSurvey {
        let info = NodeInfo { node, address: format!("n{node}:7000"), ..NodeInfo::default() };
        let replica = |(group, last_term, last_index, told): &(u64, u64, u64, u64)| ReplicaSurvey {
            group: *group,
            last_term: *last_term,
            last_index: *last_index,
            committed_index: (*told).min(*last_index),
            told_committed_index: *told,
            voters: vec![NodeSet { nodes: if *group == 0 { vec![1, 2, 3] } else { vec![1, 2, 3, 4, 5] } }],
            ..ReplicaSurvey::default()
        };
        NodeSurvey {
            node: Some(info),
            replicas: replicas.iter().map(replica).collect(),
            ..NodeSurvey::default()
        }
    }

    /// Five members that all replicate one shard; the first three are the metadata group's voters.
    fn state() -> DirectoryState {
        let member = |node| NodeInfo { node, address: format!("n{node}:7000"), ..NodeInfo::default() };
        DirectoryState {
            cluster: 9,
            members: (1..=5).map(member).collect(),
            shards: vec![ShardInfo { shard: 1, replicas: vec![1, 2, 3, 4, 5], ..ShardInfo::default() }],
            ..DirectoryState::default()
        }
    }

    fn shown(said: &[NodeSurvey], gone: &[u64]) -> Vec<String> {
        let report = assess(&state(), said, &gone.iter().copied().collect());
        let line = |group: &Group| {
            let at = group.goes_on_at.as_ref().map_or("-", |member| &member.address);
            format!(
                "{}: {:?} at {at}, keeps {}, committed {}, loses {}, silent {}",
                group.name,
                group.state,
                group.last_index,
                group.committed_index,
                group.surely_lost,
                group.silent.len()
            )
        };
        report.groups.iter().map(line).collect()
    }

    #[test]
    fn a_group_resumes_from_the_newest_log_even_if_shorter_or_on_a_learner() {
        let said =
            [survey(3, &[(0, 2, 90, 80), (1, 4, 700, 580)]), survey(4, &[(0, 2, 95, 99), (1, 5, 600, 600)])];
        assert_eq!(
            shown(&said, &[1, 2, 5]),
            [
                "directory: NoMajority at n4:7000, keeps 95, committed 95, loses 4, silent 0",
                "shard 1: NoMajority at n4:7000, keeps 600, committed 600, loses 0, silent 0",
            ]
        );
    }

    #[test]
    fn recovery_is_rejected_while_a_member_may_have_a_newer_log() {
        let said = [survey(2, &[(0, 2, 90, 90), (1, 4, 700, 700)]), survey(3, &[(0, 2, 90, 90)])];
        for (gone, outcome) in [
            (&[1][..], "Ok"),
            (&[1, 4, 5], "Ok"),
            (&[1, 3, 4], "0000000000000005 at n5:7000 may have a newer log of directory"),
            (&[1, 2, 4, 5], "no replica of shard 1 is left"),
        ] {
            let report = assess(&state(), &said, &gone.iter().copied().collect());
            let checked = report.check(false).map_or_else(|error| error.to_string(), |()| "Ok".to_owned());
            assert!(checked.contains(outcome), "without {gone:?}: {checked}");
        }
        let report = assess(&state(), &said, &[1, 2, 4, 5].into());
        assert!(report.check(true).is_ok(), "--empty allows recreating the shard");
    }
}
