//! The node's root actor: restarts the actors of shards.

use super::{
    handle::Inner,
    shard::{self, ShardActor},
};
use banyan_model::placement::ShardId;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent};
use std::{collections::HashMap, sync::Arc, time::Duration};

/// Timeout for stopping an actor. An actor stops between two messages, and its handlers never wait.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Supervisor;

pub(super) enum Message {
    Start(Arc<Inner>, RpcReplyPort<Result<(), String>>),
    /// Stops the shard's actor, and with it its subtrees.
    Stop(ShardId, RpcReplyPort<()>),
}

#[derive(Default)]
pub(super) struct State {
    shards: HashMap<ShardId, (ActorRef<shard::Message>, Arc<Inner>)>,
}

impl Actor for Supervisor {
    type Msg = Message;
    type State = State;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Message>, (): ()) -> Result<State, ActorProcessingErr> {
        Ok(State::default())
    }

    async fn handle(
        &self,
        myself: ActorRef<Message>,
        message: Message,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        // The caller may have stopped waiting.
        match message {
            Message::Start(shard, reply) => drop(reply.send(start(&myself, shard, state).await)),
            Message::Stop(shard, reply) => {
                if let Some((actor, _)) = state.shards.remove(&shard) {
                    // Requests in the subtrees' mailboxes get an error response when they are dropped.
                    actor.stop_and_wait(None, Some(STOP_TIMEOUT)).await?;
                }
                let _ = reply.send(());
            }
        }
        Ok(())
    }

    /// Overrides the default, which would stop the root actor, and with it every shard, when one shard's actor fails.
    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<Message>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let SupervisionEvent::ActorFailed(who, error) = event else { return Ok(()) };
        let entry = state.shards.values().find(|(actor, _)| actor.get_id() == who.get_id());
        let Some((_, shard)) = entry else { return Ok(()) };
        let shard = shard.clone();
        tracing::error!(
            shard = shard.shard.id.0,
            error = &*error as &dyn std::error::Error,
            "shard actor failed, restarting it"
        );
        if let Err(error) = start(&myself, shard.clone(), state).await {
            tracing::error!(shard = shard.shard.id.0, error, "cannot restart a shard actor");
        }
        Ok(())
    }
}

async fn start(myself: &ActorRef<Message>, shard: Arc<Inner>, state: &mut State) -> Result<(), String> {
    let started = ShardActor::spawn_linked(None, ShardActor, shard.clone(), myself.get_cell()).await;
    let (actor, _) = started.map_err(|error| error.to_string())?;
    state.shards.insert(shard.shard.id, (actor, shard));
    Ok(())
}
