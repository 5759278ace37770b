//! Reads a backlog of the inbox: retained messages, or messages that the client has missed.

use super::Session;
use crate::{
    protocol::QoS,
    server::{
        inbox::{Backlog, BacklogKind},
        message::{ActiveSubscription, Delivery, Message, selectors},
        reads::{self, OpenRead},
    },
};
use banyan_broker::{Position, Slots};
use banyan_model::path::Slot;
use banyan_proto::v1;
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::BoxStream};
use prost::Message as _;
use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Context, Poll, ready},
};

/// A backlog that is being read. Its `after` advances as the messages are taken.
pub(super) struct Reader {
    pub(super) backlog: Backlog,
    subscriptions: Arc<[Arc<ActiveSubscription>]>,
    source: Source,
    page: VecDeque<v1::TopicMessage>,
}

enum Source {
    Opening(BoxFuture<'static, OpenRead>),
    Open(BoxStream<'static, v1::TopicPage>),
    Done,
}

impl Reader {
    fn take_page(&mut self, page: v1::TopicPage) {
        self.page = page.messages.into();
        if page.is_last {
            self.source = Source::Done;
        }
    }

    /// Returns the deliveries of a message.
    fn deliveries(&self, message: &Arc<Message>) -> Vec<Delivery> {
        let slot = message.slot();
        let mut deliveries = Vec::new();
        for subscription in self.subscriptions.iter() {
            let Some(topic) = message.topic(&subscription.filter) else { continue };
            let is_later =
                subscription.since.as_ref().is_some_and(|since| message.instance.order > since.at(slot));
            let delivery = match self.backlog.kind {
                BacklogKind::Retained(_) => Some(subscription.retained_delivery(message, &topic)),
                BacklogKind::Missed | BacklogKind::Offline(_) => {
                    subscription.delivery(message, &topic).filter(|_| is_later)
                }
            };
            delivery.into_iter().for_each(|delivery| delivery.add_to(&mut deliveries));
        }
        if matches!(self.backlog.kind, BacklogKind::Offline(_)) {
            deliveries.retain(|delivery| delivery.qos > QoS::AtMostOnce);
        }
        deliveries
    }
}

impl Session {
    /// Returns the read for a backlog, and the subscriptions that it covers.
    pub(super) fn read_of(&self, backlog: &Backlog) -> (v1::TopicRead, Arc<[Arc<ActiveSubscription>]>) {
        let subscriptions: Arc<[_]> = match &backlog.kind {
            BacklogKind::Missed => {
                self.subscriptions.all().filter(|one| one.filter.share().is_none()).cloned().collect()
            }
            BacklogKind::Offline(subscriptions) => Arc::clone(subscriptions),
            BacklogKind::Retained(subscription) => [Arc::clone(subscription)].into(),
        };
        let is_retained = matches!(backlog.kind, BacklogKind::Retained(_));
        let is_offline = matches!(backlog.kind, BacklogKind::Offline(_));
        let mut read = v1::TopicRead {
            skips_at_most_once: is_offline,
            until: backlog.until,
            is_retained,
            reports_undecided: true,
            ..v1::TopicRead::default()
        };
        for subscription in
            subscriptions.iter().filter(|one| !is_offline || one.options.qos > QoS::AtMostOnce)
        {
            let since = subscription.since.clone().filter(|_| !is_retained).unwrap_or_default();
            let after: Position =
                since.pieces(backlog.slots).map(|(slots, order)| (slots, order.max(backlog.after))).collect();
            let selectors = selectors(&subscription.filter, backlog.slots);
            read.selectors
                .extend(selectors.map(|one| v1::TopicSelector { after: Some((&after).into()), ..one }));
        }
        (read, subscriptions)
    }

    pub(super) fn start_backlog(&mut self, backlog: Backlog) {
        if self.outgoing.deferred.overlaps(backlog.slots) {
            return self.defer(&backlog);
        }
        let (read, subscriptions) = self.read_of(&backlog);
        if !read.selectors.is_empty() {
            let source =
                Source::Opening(reads::open(reads::Requester::of(&self.feed), backlog.slots, read).boxed());
            self.outgoing.reader =
                Some(Box::new(Reader { backlog, subscriptions, source, page: VecDeque::new() }));
        }
    }

    /// Delivers the next message of the backlog, or gets its next page.
    pub(super) fn read_backlog(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(reader) = &mut self.outgoing.reader else { return Poll::Ready(()) };
        if let Some(message) = reader.page.pop_front() {
            let is_tied = reader.page.front().is_some_and(|next| next.order == message.order);
            reader.backlog.after = message.order - u64::from(is_tied);
            let seen = self
                .outgoing
                .seen
                .get(&message.address)
                .filter(|_| !matches!(reader.backlog.kind, BacklogKind::Retained(_)));
            if seen.is_none_or(|seen| (message.order, message.sequence) > *seen) {
                let deliveries = reader.deliveries(&Message::new(message, reader.backlog.slots));
                deliveries.into_iter().for_each(|delivery| self.start_delivery(delivery));
            }
            return Poll::Ready(());
        }
        match &mut reader.source {
            Source::Opening(opening) => {
                let OpenRead { slots, first, pages } = ready!(opening.poll_unpin(context));
                if !first.undecided_slots.is_empty() {
                    let backlog = reader.backlog.clone();
                    let undecided = first.undecided_slots.into_iter().map(Slot);
                    self.outgoing.deferred.add_slots(undecided.filter(|slot| slots.contains(*slot)));
                    self.outgoing.reader = None;
                    self.defer(&backlog);
                    return Poll::Ready(());
                }
                if slots.last < reader.backlog.slots.last {
                    // The shard was split.
                    let rest = Slots { first: Slot(slots.last.0 + 1), ..reader.backlog.slots };
                    self.feed.inbox.return_backlog(Backlog { slots: rest, ..reader.backlog.clone() });
                }
                for address in &first.overflowed {
                    let mut topics =
                        reader.subscriptions.iter().filter_map(|one| one.filter.topic(address, None));
                    if let Some(topic) = topics.next().filter(|topic| self.topics.may_receive(topic)) {
                        self.service.metrics.queue_overflows.inc();
                        let why = "messages were missed: the topic's queue was full (mqtt.queue_messages_max, queue_bytes_max)";
                        self.service.metrics.report(&self.origin, &topic, why);
                    }
                }
                reader.backlog.slots = slots;
                reader.source = Source::Open(pages);
                reader.take_page(first);
            }
            Source::Open(pages) => match ready!(pages.poll_next_unpin(context)) {
                Some(page) => reader.take_page(page),
                None => {
                    self.feed.inbox.return_backlog(reader.backlog.clone());
                    self.outgoing.reader = None;
                }
            },
            Source::Done => self.outgoing.reader = None,
        }
        self.charge_page();
        Poll::Ready(())
    }

    /// Reserves memory for a new page and for its copy in the output buffer. If there is none, the page is dropped, and
    /// is read again once the memory has been reserved.
    fn charge_page(&mut self) {
        let Some(reader) = &self.outgoing.reader else { return };
        let bytes: usize =
            reader.page.iter().map(|message| size_of_val(message) + message.encoded_len()).sum();
        if !self.outgoing.memory.reserve(&self.feed.inbox.memory, 2 * bytes) {
            self.feed.inbox.return_backlog(reader.backlog.clone());
            self.outgoing.reader = None;
        }
    }
}
