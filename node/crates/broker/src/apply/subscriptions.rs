//! The stored subscriptions of a session. Each has its own key, so that a change costs the same however many there are.

use super::Context;
use crate::records::{self, PROGRESS, SUBSCRIPTION};
use banyan_model::{
    Path, TreeView,
    key::{Key, Range},
};
use banyan_proto::v1;
use std::ops::ControlFlow;

pub(super) fn key(session: &Path, filter: &[u8; 16]) -> Key {
    Key::broker(session, &records::suffix(SUBSCRIPTION, filter))
}

impl<V: TreeView> Context<'_, V> {
    pub(super) fn subscriptions(&self, session: &Path) -> Result<Vec<v1::MqttSubscription>, V::Error> {
        let mut subscriptions = Vec::new();
        records::scan(self.tree.view(), &Range::broker(session, SUBSCRIPTION), false, |_, subscription| {
            subscriptions.push(subscription);
            ControlFlow::Continue(())
        })?;
        Ok(subscriptions)
    }

    /// Adds or replaces a subscription. Returns the number of its group, or 0 if it is not shared.
    pub(super) fn subscribe(
        &mut self,
        session: &Path,
        mut subscription: v1::MqttSubscription,
    ) -> Result<u64, V::Error> {
        if !subscription.group.is_empty() {
            subscription.group_number = self.join_group(session, &subscription)?;
        }
        self.tree.put(key(session, &records::digest(&subscription.filter)), records::encode(&subscription));
        Ok(subscription.group_number)
    }

    pub(super) fn unsubscribe(&mut self, session: &Path, filter: &str) -> Result<(), V::Error> {
        let key = key(session, &records::digest(filter));
        let subscription: Option<v1::MqttSubscription> = records::get(self.tree.view(), &key)?;
        let Some(subscription) = subscription else { return Ok(()) };
        self.tree.delete(key);
        if subscription.group.is_empty() { Ok(()) } else { self.leave_group(session, &subscription) }
    }

    /// Deletes the subscriptions and the progress of a session.
    pub(super) fn clear_session(&mut self, session: &Path) -> Result<(), V::Error> {
        for subscription in self.subscriptions(session)? {
            self.unsubscribe(session, &subscription.filter)?;
        }
        let progress = Key::broker(session, PROGRESS);
        if self.tree.view().has(&progress)? {
            self.tree.delete(progress);
        }
        Ok(())
    }
}
