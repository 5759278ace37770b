//! The service for requests: one stream for each edge or node, with many submissions in flight.

use super::{
    role::{Guard, Role},
    stopped,
};
use crate::request::RequestRouter;
use banyan_program::batching;
use banyan_proto::v1::{self, answer, internal, keys_question, submission, submit_server::Submit};
use futures_util::{Stream, StreamExt, stream, stream::BoxStream};
use prost::Message;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tonic::{Request, Response, Status, Streaming};

/// Maximum number of submissions in flight on one stream; further ones wait in the stream's flow-control window.
const IN_FLIGHT_MAX: usize = 8_192;
/// Maximum number of long polls in flight on one stream; further ones count as submissions.
const POLLS_MAX: usize = 16_384;
/// Size in bytes at which a frame is full.
const FRAME_BYTES: usize = 1 << 20;

pub(super) struct Service {
    pub(super) router: RequestRouter,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

/// A response to be sent, and its permit among the submissions in flight.
type OutgoingResponse = (v1::Answer, OwnedSemaphorePermit);

#[tonic::async_trait]
impl Submit for Service {
    type StreamStream = BoxStream<'static, Result<v1::AnswerFrame, Status>>;

    async fn stream(
        &self,
        request: Request<Streaming<v1::SubmitFrame>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let internal = self.guard.role(&request)? == Role::Node;
        // The channel's capacity equals the number of permits, so sending a response never blocks.
        let (responses, answered) = mpsc::channel(IN_FLIGHT_MAX + POLLS_MAX);
        crate::task::spawn(read(
            request.into_inner(),
            self.router.clone(),
            internal,
            responses,
            self.stopping.clone(),
        ));
        Ok(Response::new(frames(answered).map(Ok).boxed()))
    }
}

/// Forwards submissions until the stream closes or the node stops.
async fn read(
    mut frames: Streaming<v1::SubmitFrame>,
    router: RequestRouter,
    internal: bool,
    responses: mpsc::Sender<OutgoingResponse>,
    stopping: watch::Receiver<bool>,
) {
    let permits = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let polls = Arc::new(Semaphore::new(POLLS_MAX));
    let mut stop = std::pin::pin!(stopped(stopping));
    loop {
        let frame = tokio::select! {
            () = &mut stop => return,
            () = responses.closed() => return,
            frame = frames.message() => frame,
        };
        let frame = match frame {
            Ok(Some(frame)) => frame,
            Ok(None) => return,
            Err(status) => return tracing::debug!(%status, "submit stream failed"),
        };
        for submission in frame.submissions {
            let poll = is_poll(&submission).then(|| polls.clone().try_acquire_owned().ok()).flatten();
            let permit = match poll.or_else(|| permits.clone().try_acquire_owned().ok()) {
                Some(permit) => Ok(permit),
                None => tokio::select! {
                    () = responses.closed() => return,
                    permit = permits.clone().acquire_owned() => permit,
                },
            };
            let Ok(permit) = permit else { return };
            let responses = responses.clone();
            router.submit(submission, internal, move |answer| {
                // The peer may have disconnected; it then retries on another connection with the same id.
                let _ = responses.try_send((answer, permit));
            });
        }
    }
}

/// Returns true for long polls, which have their own limit so that they do not block requests.
fn is_poll(submission: &v1::Submission) -> bool {
    match &submission.what {
        Some(submission::What::Internal(question)) => match &question.kind {
            Some(internal::Kind::Poll(_)) => true,
            Some(internal::Kind::Keys(question)) => {
                matches!(question.kind, Some(keys_question::Kind::AwaitClosures(_)))
            }
            _ => false,
        },
        _ => false,
    }
}

/// Batches responses into a frame whenever the transport polls for one, so frames grow while the transport is busy.
fn frames(
    answered: mpsc::Receiver<OutgoingResponse>,
) -> impl Stream<Item = v1::AnswerFrame> + Send + 'static {
    stream::unfold(answered, |mut answered| async move {
        let mut next = Some(answered.recv().await?);
        batching::while_growing(|| answered.len()).await;
        let mut answers = Vec::with_capacity(1 + answered.len());
        let mut bytes = 0;
        while let Some((answer, permit)) = next {
            drop(permit);
            bytes += size(&answer);
            answers.push(answer);
            next = if bytes < FRAME_BYTES { answered.try_recv().ok() } else { None };
        }
        Some((v1::AnswerFrame { answers }, answered))
    })
}

fn size(response: &v1::Answer) -> usize {
    match &response.what {
        // By far the most common kind, so its size is estimated instead of computed.
        Some(answer::What::Response(bytes)) => bytes.len() + 16,
        _ => response.encoded_len(),
    }
}
