//! The order of the RPCs in a session.
//!
//! Applications wait for changes and commands, so those are sent before the description queries, of which there can be
//! hundreds. A reboot comes last, because the device would lose any later request.

use super::{MESSAGES_MAX, PendingRpc, Selection, Session, SessionPlan, Step, UNKNOWN_NAME};
use crate::{
    common::{Command, Fault},
    cwmp::message,
    edit::{Change, Outcome},
};
use std::{collections::BTreeMap, mem};

impl Session {
    /// Completes the commands that the Inform shows as finished, and the changes that are empty. Returns the rest of
    /// the plan.
    pub(super) fn settle_by_inform(&mut self, mut plan: SessionPlan) -> SessionPlan {
        for command in mem::take(&mut plan.commands) {
            if let Some(end) = command.end_by_inform(&self.events) {
                self.outcomes.push(Outcome::Ended(end));
            } else if command.send_record.is_some() {
                self.sent_commands.push(command);
            } else if let Some(fault) = command.fault() {
                self.outcomes.push(Outcome::Ended(command.end(Some(fault), Vec::new())));
            } else {
                plan.commands.push(command);
            }
        }
        plan.changes.retain(|change| {
            let is_empty = change.deleted.is_none() && change.parameters.is_empty();
            if is_empty {
                self.outcomes.push(Outcome::Changed(change.number, Ok(())));
            }
            !is_empty
        });
        plan
    }

    /// Converts the plan into an ordered queue of RPCs, once the device has sent all its own requests.
    pub(super) fn enqueue(&mut self, plan: SessionPlan) {
        self.enqueue_overdue();
        let deleted_objects: Vec<String> =
            plan.changes.iter().filter_map(|change| change.deleted.clone()).collect();
        for change in plan.changes {
            if change.deleted.is_some() {
                self.questions.push_back(PendingRpc::Delete(change));
            } else {
                let names = self.queries_for(change.parameters.iter().map(|(name, _)| name));
                self.questions.extend(names);
                self.questions.push_back(PendingRpc::Set(change));
            }
        }
        self.questions.extend(plan.additions.into_iter().map(PendingRpc::Add));
        self.enqueue_orders(plan.commands);

        if plan.describe {
            self.descriptions.push_back(PendingRpc::Names(self.findings.root.to_owned(), Selection::Mapped));
        }
        let names = self.queries_for(plan.parameters.iter());
        self.descriptions.extend(names);
        if !plan.notifications.is_empty() {
            let names = plan.notifications.iter().map(|name| self.findings.full_name(name)).collect();
            self.descriptions.push_back(PendingRpc::Notify(names));
        }
        for path in plan.objects {
            if deleted_objects.iter().any(|object| path.starts_with(object.as_str())) {
                continue;
            }
            if path.contains('[') {
                let text = format!("{path}: name the object by its number; aliases are not supported");
                self.findings.add_object(&path, Some(Fault { code: UNKNOWN_NAME.to_owned(), text }));
                continue;
            }
            self.descriptions.push_back(PendingRpc::Names(path, Selection::All));
        }
    }

    /// Continues a session after [`Step::End`]: reads the parameters of each change, and sets those that have other
    /// values. Does nothing if the device is restarting.
    pub fn ensure(&mut self, changes: Vec<Change>) -> Step {
        if self.has_restarted || self.messages > MESSAGES_MAX {
            return Step::End;
        }
        for mut change in changes {
            // A change may have the names of both data models, of which a device has one.
            let is_own = |(name, _): &(String, String)| name.starts_with(self.findings.root);
            if change.parameters.iter().any(is_own) {
                change.parameters.retain(is_own);
            }
            let names = self.queries_for(change.parameters.iter().map(|(name, _)| name));
            self.questions.extend(names);
            self.questions.push_back(PendingRpc::Ensure(change));
        }
        self.next()
    }

    pub(crate) fn list_instances(&mut self, tables: Vec<String>) -> Step {
        tables.iter().for_each(|table| self.findings.add_instances(table, None));
        if self.has_restarted || self.messages > MESSAGES_MAX {
            return Step::End;
        }
        let own = tables.into_iter().filter(|table| table.starts_with(self.findings.root));
        self.questions.extend(own.map(|table| PendingRpc::Names(table, Selection::Instances)));
        self.next()
    }

    /// The command stays unsent if the device is restarting, or if the command would disturb a running one.
    pub(crate) fn send_command(&mut self, command: Command) -> Step {
        if self.has_restarted || self.messages > MESSAGES_MAX {
            return Step::End;
        }
        match command.fault() {
            Some(fault) => self.outcomes.push(Outcome::Ended(command.end(Some(fault), Vec::new()))),
            None => self.enqueue_orders(vec![command]),
        }
        self.next()
    }

    pub(crate) fn read_objects(&mut self, objects: Vec<String>) -> Option<Step> {
        if self.has_restarted || self.messages > MESSAGES_MAX {
            return None;
        }
        self.questions.extend(objects.into_iter().map(|object| PendingRpc::Names(object, Selection::All)));
        Some(self.next())
    }

    pub(crate) fn instances(&self, table: &str) -> Option<Option<&[String]>> {
        self.findings.instances.get(table).map(Option::as_deref)
    }

    /// Notes whether the Inform in `text` repeats a failed session, if that matters to a command.
    pub(crate) fn read_retry_count(&mut self, text: &str) {
        let is_in_doubt =
            |command: &Command| command.end_if_undelivered(&self.events, self.software()).is_some();
        self.is_retry = self.sent_commands.iter().any(is_in_doubt) && message::is_retry(text);
    }

    /// Completes the commands that have timed out, and queues CancelTransfer for canceled transfers.
    fn enqueue_overdue(&mut self) {
        let software = self.software().to_owned();
        for command in mem::take(&mut self.sent_commands) {
            if self.is_retry
                && !command.is_cancelled
                && command.end_by_timeout(&self.events, &software, self.now).is_none()
                && let Some(end) = command.end_if_undelivered(&self.events, &software)
            {
                self.is_busy |= command.forbids_restart(&self.events, self.now);
                self.questions.push_back(PendingRpc::Delivery(command, end));
                continue;
            }
            match command.end_by_timeout(&self.events, &software, self.now) {
                // The transfer may still be running over a slow connection.
                Some(end) if end.fault.is_some() && command.kind.transfers() => {
                    self.questions.push_back(PendingRpc::Transfers(command, end));
                }
                Some(end) => self.outcomes.push(Outcome::Ended(end)),
                None => {
                    if command.is_cancelled && command.kind.transfers() {
                        self.questions.push_back(PendingRpc::Cancel(command.clone()));
                    }
                    self.sent_commands.push(command);
                }
            }
        }
    }

    fn enqueue_orders(&mut self, commands: Vec<Command>) {
        let (restarts, mut orders): (Vec<_>, Vec<_>) =
            commands.into_iter().partition(|command| command.kind.restarts());
        self.restart = restarts.into_iter().next();
        self.is_busy |=
            self.sent_commands.iter().any(|command| command.forbids_restart(&self.events, self.now));
        // Run one transfer at a time, so that a completion report without a key is unambiguous.
        let is_asked = self
            .questions
            .iter()
            .any(|question| matches!(question, PendingRpc::Transfers(..) | PendingRpc::Delivery(..)));
        let mut transfers = is_asked
            || self.is_transferring
            || self.sent_commands.iter().any(|command| command.kind.transfers());
        orders.retain(|command| !command.kind.transfers() || !mem::replace(&mut transfers, true));
        self.questions.extend(orders.into_iter().map(PendingRpc::Order));
    }

    /// Returns the RPCs that read those of these parameters that the device has.
    fn queries_for<'a>(&self, names: impl Iterator<Item = &'a String>) -> Vec<PendingRpc> {
        let mut below: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for name in names {
            let name = self.findings.full_name(name);
            let path = name.rfind('.').map_or("", |dot| &name[..=dot]).to_owned();
            below.entry(path).or_default().push(name);
        }
        below.into_iter().map(|(path, names)| PendingRpc::Names(path, Selection::These(names))).collect()
    }
}
