//! The actor of one replica: opens its subtrees when the replica becomes the leader, closes them when it stops leading,
//! and restarts the actors of subtrees.

use super::{handle::Inner, queues::expiry};
use banyan_raft::Leadership;
use ractor::{Actor, ActorProcessingErr, ActorRef, SupervisionEvent};
use std::{sync::Arc, time::Duration};
use tokio::task::AbortHandle;

pub(super) struct ShardActor;

pub(super) enum Message {
    Leadership(Leadership),
    Sweep,
}

pub(super) struct State {
    shard: Arc<Inner>,
    /// Task that sends leadership changes and sweep ticks to the actor.
    follower: AbortHandle,
    /// The expiry timer, which runs while this replica leads, with its term.
    expiry: Option<(u64, AbortHandle)>,
    /// The task that continues large deletions while this replica leads.
    deletions: Option<AbortHandle>,
}

impl Drop for State {
    fn drop(&mut self) {
        self.follower.abort();
        self.end();
    }
}

impl State {
    fn lead(&mut self, myself: &ActorRef<Message>, term: u64) {
        if self.expiry.as_ref().is_some_and(|(known, _)| *known == term) {
            return;
        }
        self.end();
        tracing::info!(shard = self.shard.shard.id.0, term, "became leader of the shard");
        // All earlier proposals, including the cutover entry of a split, have been applied or never will be, so slots
        // that were closed for one can be served again.
        self.shard.owned_slots.open();
        self.shard.signals.lead();
        self.shard.subtrees.open(myself.get_cell());
        let expiry = crate::task::spawn(expiry::run(self.shard.clone())).abort_handle();
        self.expiry = Some((term, expiry));
        self.deletions =
            Some(crate::task::spawn(super::queues::deletions::run(self.shard.clone())).abort_handle());
    }

    fn end(&mut self) {
        if let Some((term, expiry)) = self.expiry.take() {
            tracing::info!(shard = self.shard.shard.id.0, term, "no longer leader of the shard");
            expiry.abort();
        }
        if let Some(deletions) = self.deletions.take() {
            deletions.abort();
        }
        self.shard.subtrees.close();
        self.shard.quotas.clear();
        self.shard.signals.follow();
    }
}

impl Actor for ShardActor {
    type Msg = Message;
    type State = State;
    type Arguments = Arc<Inner>;

    async fn pre_start(
        &self,
        myself: ActorRef<Message>,
        shard: Arc<Inner>,
    ) -> Result<State, ActorProcessingErr> {
        let follower = crate::task::spawn(follow(shard.clone(), myself)).abort_handle();
        Ok(State { shard, follower, expiry: None, deletions: None })
    }

    async fn handle(
        &self,
        myself: ActorRef<Message>,
        message: Message,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            Message::Leadership(Leadership { ready: true, term, .. }) => state.lead(&myself, term),
            Message::Leadership(_) => state.end(),
            Message::Sweep => {
                state.shard.subtrees.sweep(&state.shard);
                super::storage::sweep(&state.shard);
                if state.shard.group.leader().is_none() {
                    // This node is partitioned from the others, which may have elected another leader.
                    state.shard.signals.observers().release();
                }
            }
        }
        Ok(())
    }

    /// Overrides the default, which would stop this actor, and with it every subtree, when one subtree's actor fails.
    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<Message>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        if let SupervisionEvent::ActorFailed(who, error) = event {
            tracing::error!(
                shard = state.shard.shard.id.0,
                error = &*error as &dyn std::error::Error,
                "subtree actor failed, restarting it"
            );
            state.shard.subtrees.broken(&state.shard, who.get_id());
        }
        Ok(())
    }
}

/// Runs until the replica or the actor stops.
async fn follow(shard: Arc<Inner>, actor: ActorRef<Message>) {
    let mut leadership = shard.group.leadership();
    let mut sweep = tokio::time::interval((shard.config.idle / 2).max(Duration::from_millis(10)));
    sweep.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut leads = false;
    leadership.mark_changed();
    loop {
        let message = tokio::select! {
            changed = leadership.changed() => match changed {
                Ok(()) => {
                    let now = *leadership.borrow_and_update();
                    leads = now.ready;
                    Message::Leadership(now)
                }
                Err(_) => break,
            },
            () = crate::clock::jump(), if leads => {
                // Queues that wait for a time must compute their delays again.
                shard.signals.add_all_later();
                continue;
            }
            _ = sweep.tick(), if leads => Message::Sweep,
        };
        if actor.send_message(message).is_err() {
            return;
        }
    }
    // If this fails, the actor has stopped, too.
    let _ = actor.send_message(Message::Leadership(Leadership::default()));
}
