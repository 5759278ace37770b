//! The groups of shared subscriptions (MQTT 5, 4.8.2). A group is a position with the unacknowledged messages before
//! it, and exists while it has a member.

use super::{Applied, Context, result, subscriptions};
use crate::{
    Position, address,
    records::{self, GROUP, MEMBER},
};
use banyan_model::{
    Path, TreeView,
    key::{Key, Range},
};
use banyan_proto::v1::{self, BrokerStatus};
use std::{collections::BTreeSet, ops::ControlFlow};

fn group_key(sessions: &Path, name: &str) -> Key {
    Key::broker(sessions, &records::suffix(GROUP, &records::digest(name)))
}

fn member_key(session: &Path, subscription: &v1::MqttSubscription) -> Key {
    let name = session.name().unwrap_or_default().as_bytes();
    let suffix = [MEMBER, &records::digest(&subscription.group), name].concat();
    Key::broker(&sessions_of(session), &suffix)
}

/// Returns the container that holds a session and its neighbors.
fn sessions_of(session: &Path) -> Path {
    session.parent().and_then(|collection| collection.parent()).unwrap_or_default()
}

impl<V: TreeView> Context<'_, V> {
    /// Adds a member, and returns the number of the group. A new group starts where the member's subscription does.
    pub(super) fn join_group(
        &mut self,
        session: &Path,
        subscription: &v1::MqttSubscription,
    ) -> Result<u64, V::Error> {
        let key = group_key(&sessions_of(session), &subscription.group);
        let group: Option<v1::MqttGroupRecord> = records::get(self.tree.view(), &key)?;
        let number = match group {
            Some(group) if self.has_member(session, subscription)? => group.number,
            _ => {
                let group = v1::MqttGroupRecord {
                    number: self.tree.next_order(),
                    position: subscription.since.clone(),
                    unacknowledged: Vec::new(),
                };
                self.tree.put(key, records::encode(&group));
                group.number
            }
        };
        self.tree.put(member_key(session, subscription), records::encode(&v1::Path::from(session)));
        Ok(number)
    }

    pub(super) fn leave_group(
        &mut self,
        session: &Path,
        subscription: &v1::MqttSubscription,
    ) -> Result<(), V::Error> {
        self.tree.delete(member_key(session, subscription));
        if !self.has_member(session, subscription)? {
            self.tree.delete(group_key(&sessions_of(session), &subscription.group));
        }
        Ok(())
    }

    /// Returns true if the group has a member. Removes the members that it passes whose session a client has deleted
    /// through the tree, and those of a deleted device whose name the subscriber now has.
    fn has_member(&mut self, session: &Path, subscription: &v1::MqttSubscription) -> Result<bool, V::Error> {
        let prefix = records::suffix(MEMBER, &records::digest(&subscription.group));
        let members = Range::broker(&sessions_of(session), &prefix);
        loop {
            let mut first = None;
            records::scan(self.tree.view(), &members, false, |_, member: v1::Path| {
                first = Some(Path::from(member));
                ControlFlow::Break(())
            })?;
            let Some(member) = first else { return Ok(false) };
            let key = subscriptions::key(&member, &records::digest(&subscription.filter));
            match records::get::<v1::MqttSubscription, _>(self.tree.view(), &key)? {
                Some(other)
                    if other.member == subscription.member
                        && other.incarnation < subscription.incarnation =>
                {
                    self.tree.delete(key);
                }
                Some(_) => return Ok(true),
                None => {}
            }
            self.tree.delete(member_key(&member, subscription));
        }
    }

    pub(super) fn advance_group(&mut self, sessions: &Path, progress: &v1::MqttGroupProgress) -> Applied<V> {
        let Some(id) = &progress.group else { return Ok(super::malformed()) };
        let key = group_key(sessions, &id.name);
        let group: Option<v1::MqttGroupRecord> = records::get(self.tree.view(), &key)?;
        let Some(mut group) = group.filter(|group| group.number == id.number) else {
            return Ok(result(BrokerStatus::Done));
        };
        let mut position = Position::from(group.position.as_ref());
        let reported = Position::from(progress.position.as_ref());
        // A report says nothing about the messages after its position, and may be older than the stored one.
        let is_after = |message: &v1::InstanceRef, position: &Position| {
            address::slot(&message.address).is_some_and(|slot| message.order > position.at(slot))
        };
        let open: BTreeSet<_> =
            progress.unacknowledged.iter().map(|one| (&one.address, one.sequence)).collect();
        group
            .unacknowledged
            .retain(|one| is_after(one, &reported) || open.contains(&(&one.address, one.sequence)));
        let new = progress
            .unacknowledged
            .iter()
            .filter(|one| is_after(one, &position) && !is_after(one, &reported));
        group.unacknowledged.extend(new.cloned());
        position.raise(&reported);
        group.position = Some((&position).into());
        self.tree.put(key, records::encode(&group));
        let v1::MqttGroupRecord { position, unacknowledged, .. } = group;
        Ok(v1::BrokerResult { position, unacknowledged, ..result(BrokerStatus::Done) })
    }
}
