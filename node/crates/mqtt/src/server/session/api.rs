//! The topics on which another protocol serves an API, such as `/oneM2M/` (docs/decisions/0104).
//!
//! A subscription to these topics is an ordinary one, so a persistent session keeps it. It never matches a stored message,
//! because nothing is stored there.

use super::{Session, publish::Incoming, requests::Continuation};
use crate::{
    protocol::{MessageRefusal, Publication, QoS, RefusalCause},
    server::message::{Delivery, Message},
};
use banyan_broker::Slots;
use banyan_edge_core::topics::{TopicClient, TopicConnection, TopicMessage};
use banyan_model::Refusal;
use banyan_proto::v1;
use futures_util::{FutureExt, future::BoxFuture};
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// Number of messages that may wait for room in the connection's output.
const QUEUED_MAX: usize = 8;

/// The execution of a message by the API.
pub(super) type Execution = BoxFuture<'static, Result<(), MessageRefusal>>;

/// Exists once the client has used one of the API's topics.
pub(super) struct Api {
    connection: Box<dyn TopicConnection>,
    messages: mpsc::Receiver<TopicMessage>,
}

impl Session {
    /// Returns true if a topic or a filter belongs to the API.
    pub(super) fn is_api_topic(&self, topic: &str) -> bool {
        self.cluster.api.as_ref().is_some_and(|api| topic.starts_with(api.prefix()))
    }

    /// Passes a message to the API; `None` if it is an ordinary message.
    pub(super) fn pass_to_api(&mut self, message: &Publication) -> Option<Execution> {
        if !self.is_api_topic(&message.topic) {
            return None;
        }
        if let Err(error) = self.topics.check_api_topic(&message.topic) {
            return Some(std::future::ready(Err(error)).boxed());
        }
        let execution = self.api()?.connection.receive(&message.topic, message.payload.clone());
        let rejected = |Refusal { info, .. }: Refusal| MessageRefusal::new(RefusalCause::Other, info);
        Some(execution.map(move |outcome| outcome.map_err(rejected)).boxed())
    }

    /// Makes the client's later packets wait until the API has executed a message.
    pub(super) fn execute_in_api(&mut self, incoming: Incoming, execution: Execution) {
        self.requests.wait_for(execution.map(|outcome| Continuation::Executed(Box::new(incoming), outcome)));
    }

    /// Tells the API which of its topics the client has subscribed to.
    pub(super) fn update_api_filters(&mut self) {
        let filters = self.subscriptions.all().map(|one| &one.options.filter);
        let filters: Vec<String> = filters.filter(|filter| self.is_api_topic(filter)).cloned().collect();
        if (self.api.is_some() || !filters.is_empty())
            && let Some(api) = self.api()
        {
            api.connection.subscribe(filters);
        }
    }

    /// Stops taking messages from the API, so that it does not wait for a connection that has ended.
    pub(super) fn close_api(&mut self) {
        if let Some(api) = &mut self.api {
            api.messages.close();
            while api.messages.try_recv().is_ok() {}
        }
    }

    /// Sends the next message of the API. Returns false if there is none.
    pub(super) fn deliver_from_api(&mut self, context: &mut Context<'_>) -> bool {
        let Some(api) = &mut self.api else { return false };
        let Poll::Ready(Some(TopicMessage { topic, payload, receipt })) = api.messages.poll_recv(context)
        else {
            return false;
        };
        let matching = self
            .subscriptions
            .all()
            .filter(|one| self.is_api_topic(&one.options.filter) && one.filter.matches_text(&topic));
        let matching: Vec<_> = matching.collect();
        let Some(qos) = matching.iter().map(|one| one.options.qos).max() else { return true };
        let delivery = Delivery {
            message: Message::new(v1::TopicMessage { payload, ..v1::TopicMessage::default() }, Slots::ALL),
            topic: topic.into(),
            filter: None,
            qos: qos.min(QoS::AtLeastOnce),
            is_retained: false,
            subscription_ids: matching.iter().filter_map(|one| one.options.identifier).collect(),
            shared: None,
        };
        self.start_unstored_delivery(delivery, receipt);
        true
    }

    fn api(&mut self) -> Option<&Api> {
        let api = self.cluster.api.as_ref()?;
        Some(self.api.get_or_insert_with(|| {
            let (outgoing, messages) = mpsc::channel(QUEUED_MAX);
            let client = TopicClient { entity: self.entity.clone(), address: self.origin.address, outgoing };
            Box::new(Api { connection: api.connect(client), messages })
        }))
    }
}
