//! Changes to a device's nodes: setting values, adding nodes and deleting nodes.
//!
//! Edits run one at a time. An edit is not atomic, so some of its nodes may have changed when another is rejected. The
//! outcome lists the rejected nodes.

use super::{
    message::Item,
    session::{Command, CommandId, Operation},
    work::command,
};
use crate::{
    common::Fault,
    edit::{Addition, Change, Outcome},
};
use std::{
    collections::{BTreeMap, VecDeque},
    mem,
};

const NOT_FOUND: u16 = 404;

#[derive(Debug)]
enum Edit {
    Change(Change),
    /// The flag is true once the addition has been recorded as sent.
    Add(Addition, bool),
}

/// The edits of one session.
#[derive(Debug, Default)]
pub(super) struct Edits {
    waiting: VecDeque<Edit>,
    running: Option<Edit>,
    /// Commands that await a status from the device.
    unanswered_commands: Vec<Command>,
    /// Values whose nodes do not exist on the device yet.
    missing: Vec<Item>,
    /// Nodes that the device rejected.
    refusals: Vec<String>,
    outcomes: Vec<Outcome>,
}

impl Edits {
    /// Returns the edits, and the outcomes of those that change nothing.
    pub(super) fn new(changes: Vec<Change>, additions: Vec<Addition>) -> (Edits, Vec<Outcome>) {
        let is_empty = |change: &Change| change.parameters.is_empty() && change.deleted.is_none();
        let (empty, changes): (Vec<_>, Vec<_>) = changes.into_iter().partition(is_empty);
        let outcomes = empty.into_iter().map(|change| Outcome::Changed(change.number, Ok(()))).collect();
        let additions = additions.into_iter().map(|addition| Edit::Add(addition, false));
        let waiting = changes.into_iter().map(Edit::Change).chain(additions).collect();
        (Edits { waiting, ..Edits::default() }, outcomes)
    }

    pub(super) fn add(&mut self, change: Change) {
        self.waiting.push_back(Edit::Change(change));
    }

    /// Returns the key of the next new object, if it must be recorded first.
    pub(super) fn to_record(&self) -> Option<String> {
        match (&self.running, self.waiting.front()) {
            (None, Some(Edit::Add(addition, false))) => Some(addition.key.clone()),
            _ => None,
        }
    }

    pub(super) fn handle_record(&mut self, is_recorded: bool) {
        match self.waiting.front_mut() {
            Some(Edit::Add(_, recorded)) if is_recorded => *recorded = true,
            _ => drop(self.waiting.pop_front()),
        }
    }

    /// Returns the next commands; empty if there is nothing to change. `nodes` holds the device's known nodes.
    pub(super) fn next(&mut self, nodes: &BTreeMap<String, Item>, last: &mut u64) -> Vec<Command> {
        // A node keeps the format that the device gave it.
        let valued = |uri: &str, value: &str| {
            let of_device = nodes.get(uri).cloned().unwrap_or_default();
            Item { uri: uri.to_owned(), data: value.to_owned(), ..of_device }
        };
        let mut commands = Vec::new();
        let mut add = |operation, item| commands.push(command(last, operation, item, ""));
        if self.running.is_some() {
            mem::take(&mut self.missing).into_iter().for_each(|item| add(Operation::Add, item));
        } else if let Some(edit) = self.waiting.pop_front() {
            match &edit {
                Edit::Change(Change { deleted: Some(node), .. }) => {
                    add(Operation::Delete, Item::of(node, ""))
                }
                Edit::Change(change) => {
                    change
                        .parameters
                        .iter()
                        .for_each(|(uri, value)| add(Operation::Replace, valued(uri, value)));
                }
                Edit::Add(addition, _) => {
                    let node = node_of(addition);
                    add(Operation::Add, Item { format: "node".to_owned(), ..Item::of(&node, "") });
                    for (name, value) in &addition.parameters {
                        add(Operation::Add, Item::of(&format!("{node}/{name}"), value));
                    }
                }
            }
            self.running = Some(edit);
        }
        self.unanswered_commands.extend(commands.iter().cloned());
        commands
    }

    /// Processes the device's status for a command; 0 means that it sent none.
    pub(super) fn handle_response(&mut self, id: CommandId, status: u16) {
        let Some(at) = self.unanswered_commands.iter().position(|command| command.id == id) else { return };
        let Command { operation, item, .. } = self.unanswered_commands.swap_remove(at);
        match (operation, status) {
            (_, 200..300) | (Operation::Delete, NOT_FOUND) => {}
            (Operation::Replace, NOT_FOUND) => self.missing.push(item),
            (_, 0) => self.refusals.push(format!("{}: no response", item.uri)),
            (_, status) => self.refusals.push(format!("{}: {status}", item.uri)),
        }
        if self.unanswered_commands.is_empty() && self.missing.is_empty() {
            self.finish();
        }
    }

    fn finish(&mut self) {
        let refusals = mem::take(&mut self.refusals);
        let fault = (!refusals.is_empty()).then(|| {
            let text = format!("the device rejected {}", refusals.join(", "));
            Fault { code: "9003".to_owned(), text }
        });
        let outcome = match self.running.take() {
            Some(Edit::Change(change)) => Outcome::Changed(change.number, fault.map_or(Ok(()), Err)),
            Some(Edit::Add(addition, _)) => {
                let node = node_of(&addition);
                // A rejection of the node itself starts with its URI and a colon.
                let has_node = !refusals.iter().any(|refusal| refusal.starts_with(&format!("{node}:")));
                let object = if has_node { node } else { String::new() };
                Outcome::Added { key: addition.key, object, fault }
            }
            None => return,
        };
        self.outcomes.push(outcome);
    }

    pub(super) fn take_outcomes(&mut self) -> Vec<Outcome> {
        mem::take(&mut self.outcomes)
    }
}

/// Returns the URI of a new node.
fn node_of(addition: &Addition) -> String {
    let name = addition.key.rsplit('/').next().unwrap_or_default();
    format!("{}/{name}", addition.place.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edits(changes: Vec<Change>, additions: Vec<Addition>) -> Edits {
        Edits::new(changes, additions).0
    }

    /// Responds to every command with the given status, and returns a summary of the commands.
    fn play(edits: &mut Edits, status: impl Fn(Operation, &str) -> u16) -> Vec<String> {
        let known = [("./X/A".to_owned(), Item { format: "int".to_owned(), ..Item::default() })].into();
        let mut last = 0;
        let mut all = Vec::new();
        loop {
            if edits.to_record().is_some() {
                edits.handle_record(true);
            }
            let commands = edits.next(&known, &mut last);
            if commands.is_empty() {
                return all;
            }
            for Command { id, operation, item, .. } in commands {
                all.push(format!("{operation:?} {} {}{}", item.uri, item.format, item.data));
                edits.handle_response(id, status(operation, &item.uri));
            }
        }
    }

    #[test]
    fn a_value_without_a_node_is_added() {
        let parameters = ["./X/A", "./X/B"].map(|uri| (uri.to_owned(), "7".to_owned())).to_vec();
        let mut edits = edits(vec![Change { number: 1, parameters, deleted: None }], Vec::new());
        let status = |operation, uri: &str| match (operation, uri) {
            (Operation::Replace, "./X/B") => 404,
            _ => 200,
        };
        assert_eq!(play(&mut edits, status), ["Replace ./X/A int7", "Replace ./X/B 7", "Add ./X/B 7"]);
        assert_eq!(edits.take_outcomes(), [Outcome::Changed(1, Ok(()))]);
    }

    #[test]
    fn a_new_object_has_the_name_of_its_resource() {
        let addition = Addition {
            key: "/scls/a/mgmtObjs/x/home".to_owned(),
            place: "./Vendor/ACME".to_owned(),
            parameters: vec![("SSID".to_owned(), "s".to_owned())],
        };
        for (refused, object) in [("", "./Vendor/ACME/home"), ("./Vendor/ACME/home", "")] {
            let mut edits = edits(Vec::new(), vec![addition.clone()]);
            let status = |_, uri: &str| if uri == refused { 425 } else { 200 };
            let asked = play(&mut edits, status);
            assert_eq!(asked, ["Add ./Vendor/ACME/home node", "Add ./Vendor/ACME/home/SSID s"]);
            let outcomes = edits.take_outcomes();
            let [Outcome::Added { object: added, fault, .. }] = &outcomes[..] else { panic!("{outcomes:?}") };
            assert_eq!((added.as_str(), fault.is_some()), (object, !refused.is_empty()));
        }
    }

    #[test]
    fn deleting_a_missing_node_succeeds() {
        for (status, is_done) in [(200, true), (404, true), (425, false)] {
            let change = Change { number: 2, deleted: Some("./X/A".to_owned()), ..Change::default() };
            let mut edits = edits(vec![change], Vec::new());
            play(&mut edits, |_, _| status);
            let outcomes = edits.take_outcomes();
            assert!(
                matches!(&outcomes[..], [Outcome::Changed(2, result)] if result.is_ok() == is_done),
                "{outcomes:?}"
            );
        }
    }
}
