//! `banyan ctl node leave`: the last members of a StatefulSet leave together, before their pods are deleted.
//!
//! Each poll resends the leave request to the metadata group's leader. The request has no effect on members that are
//! already leaving, marks members that have returned in the meantime, and returns the remaining work. The command is
//! therefore stateless and can be repeated.

use crate::{CtlError, NodeArguments, place, progress::Progress};
use banyan_client::TransportError;
use banyan_program::output::note;
use banyan_proto::v1::{LeaveMembers, NodeInfo, place_question::Kind};
use std::{net::SocketAddr, time::Duration};
use tokio::time::{Instant, sleep};
use tonic::Code;

/// Polling interval; each poll queries every member.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// An address whose first DNS label ends in a number: `banyan-node-3.peers:7000`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OrdinalAddress {
    before: String,
    number: u64,
    after: String,
}

/// Parses an address.
pub(crate) fn ordinal_address(address: &str) -> Result<OrdinalAddress, String> {
    let wrong = || {
        "must be a host:port whose first label ends in a number, such as banyan-node-3.peers:7000".to_owned()
    };
    if !address.contains(':') || address.parse::<SocketAddr>().is_ok() {
        return Err(wrong());
    }
    let (name, after) = address.split_at(address.find(['.', ':']).ok_or_else(wrong)?);
    let before = name.trim_end_matches(|byte: char| byte.is_ascii_digit());
    let number = name[before.len()..].parse().map_err(|_| wrong())?;
    Ok(OrdinalAddress { before: before.to_owned(), number, after: after.to_owned() })
}

impl OrdinalAddress {
    /// Returns true if `address` equals this address, or differs from it only by a higher ordinal.
    fn begins(&self, address: &str) -> bool {
        ordinal_address(address).is_ok_and(|other| {
            other.before == self.before && other.after == self.after && other.number >= self.number
        })
    }
}

/// Makes the member at `from` and all members with higher ordinals leave, and returns them once they are drained. The
/// list is empty if no member matches.
pub(crate) async fn leave(
    from: &OrdinalAddress,
    within: Duration,
    node: &NodeArguments,
) -> Result<Vec<NodeInfo>, CtlError> {
    let until = Instant::now() + within;
    let mut last = None;
    let mut bar = None;
    loop {
        let outcome = poll(from, node).await;
        match &outcome {
            Ok((members, 0)) => return Ok(members.clone()),
            Ok((members, remaining)) if last != Some(*remaining) => {
                let steps_left = u64::from(*remaining);
                let what = || Progress::of_steps(format!("draining {} members", members.len()), steps_left);
                let line = format!("{steps_left} replicas and votes left on {} members", members.len());
                bar.get_or_insert_with(what).left(steps_left, &line);
                last = Some(*remaining);
            }
            Ok(_) => {}
            Err(error) if is_transient(error) => note(error),
            Err(_) => return outcome.map(|(members, _)| members),
        }
        if Instant::now() >= until {
            return Err(match outcome {
                Ok((_, remaining)) => CtlError::NotDone(format!("{remaining} replicas and votes are left")),
                Err(CtlError::Leaderless) => CtlError::NotLeft,
                Err(error) => error,
            });
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Marks the members starting at `from` as leaving. Returns them, and the number of replicas and metadata group votes
/// that they still hold.
async fn poll(from: &OrdinalAddress, node: &NodeArguments) -> Result<(Vec<NodeInfo>, u32), CtlError> {
    let mut members = place::directory(node).await?.members;
    members.retain(|member| from.begins(&member.address));
    if members.is_empty() {
        return Ok((members, 0));
    }
    let nodes = members.iter().map(|member| member.node).collect();
    let response = place::call_leader(node, Kind::Leave(LeaveMembers { nodes })).await?;
    Ok((members, response.remaining))
}

/// Returns true if a retry may succeed.
fn is_transient(error: &CtlError) -> bool {
    match error {
        CtlError::Timeout(_)
        | CtlError::Unanswered { .. }
        | CtlError::NotFounded(_)
        | CtlError::Leaderless => true,
        CtlError::Transport { source, .. } => matches!(source, TransportError::Connection(_)),
        CtlError::Refused { status, .. } => status.code() == Code::Unavailable,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_matches_itself_and_all_higher_ordinals() {
        let from = ordinal_address("banyan-node-3.peers.scl:7000").expect("it has a number");
        for (address, leaves) in [
            ("banyan-node-2.peers.scl:7000", false),
            ("banyan-node-3.peers.scl:7000", true),
            ("banyan-node-10.peers.scl:7000", true),
            ("banyan-node-10.peers.other:7000", false),
            ("banyan-node-10.peers.scl:7001", false),
            ("other-node-10.peers.scl:7000", false),
            ("banyan-node-.peers.scl:7000", false),
            ("10.0.0.4:7000", false),
        ] {
            assert_eq!(from.begins(address), leaves, "{address}");
        }
        assert!(ordinal_address("node-3:7000").expect("it has a number").begins("node-4:7000"));
        for wrong in ["node:7000", "node-3", "10.0.0.4:7000", "[::1]:7000", "", "node-99999999999999999999:1"]
        {
            assert!(ordinal_address(wrong).is_err(), "{wrong}");
        }
    }
}
