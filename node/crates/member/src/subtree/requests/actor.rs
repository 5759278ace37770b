//! The actor of one subtree: handles its writes in order. It never awaits a commit. A large write awaits a spare core
//! (docs/decisions/0126).

use super::write::WriteJob;
use crate::subtree::handle::Inner;
use banyan_program::internal::{SpareCore, is_large};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::sync::Arc;

pub(super) struct SubtreeActor;

pub(super) enum Message {
    Perform(Box<WriteJob>),
    #[cfg(test)]
    Work(Work),
}

/// Work that a test runs inside the actor.
#[cfg(test)]
pub(super) type Work = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

impl Actor for SubtreeActor {
    type Msg = Message;
    type State = Arc<Inner>;
    type Arguments = Arc<Inner>;

    async fn pre_start(
        &self,
        _: ActorRef<Message>,
        shard: Arc<Inner>,
    ) -> Result<Arc<Inner>, ActorProcessingErr> {
        Ok(shard)
    }

    async fn handle(
        &self,
        _: ActorRef<Message>,
        message: Message,
        shard: &mut Arc<Inner>,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            Message::Perform(job) if is_large(job.content_bytes()) => {
                SpareCore::acquire(&job.subtree).await.run(|| job.perform(shard));
            }
            Message::Perform(job) => job.perform(shard),
            #[cfg(test)]
            Message::Work(work) => work.await,
        }
        Ok(())
    }
}
