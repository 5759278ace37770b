//! Executes the operator's commands for a connection.

use super::Session;
use crate::server::{
    inbox::Backlog,
    live::{Command, Inspection, Masking},
    reads::Requester,
};
use banyan_broker::listing;
use banyan_proto::v1;

/// Maximum number of stored ranges whose messages are counted.
const READS_MAX: usize = 64;

impl Session {
    pub(super) fn execute_commands(&mut self) {
        for command in self.live.take_commands() {
            match command {
                // The operator may have stopped waiting.
                Command::Inspect { with_details, reply } => drop(reply.send(self.inspect(with_details))),
                Command::Trace => self.attach_traces(),
            }
        }
    }

    /// Passes the packets from now on to the traces that select this client.
    pub(super) fn attach_traces(&mut self) {
        let masking = || Masking {
            topics: Some(self.topics.clone()),
            api_prefix: self.cluster.api.as_ref().map(|api| api.prefix().to_owned()),
        };
        self.link.wire.set_tap(self.service.live.traces.tap(&self.live.names, masking));
    }

    fn inspect(&self, with_details: bool) -> Inspection {
        let (queued, mut stored) = self.feed.inbox.waiting();
        stored.extend(self.outgoing.reader.iter().map(|reader| reader.backlog.clone()));
        stored.extend(self.outgoing.deferred.backlogs().cloned());
        let counted = stored.len().min(if with_details { READS_MAX } else { 0 });
        let read = |backlog: &Backlog| (backlog.slots, self.read_of(backlog).0);
        let unread =
            stored[..counted].iter().map(read).filter(|(_, read)| !read.selectors.is_empty()).collect();
        let listed = self.subscriptions.all().filter(|_| with_details).map(|one| v1::ListedSubscription {
            filter: one.options.filter.clone(),
            qos: one.options.qos as u32,
        });
        let names = &self.live.names;
        let client = v1::LiveClient {
            serial: self.feed.serial,
            client_id: names.client_id.to_string(),
            user: names.user.to_string(),
            entity: self.entity.0.clone(),
            device: names.device.to_string(),
            session: self.cluster.scl.address(self.topics.session()),
            address: names.address.to_string(),
            version: self.link.wire.version().map_or("", |version| version.name()).to_owned(),
            keep_alive_seconds: self.link.wire.keep_alive().as_secs(),
            connected_ms: self.connected_ms,
            is_persistent: self.store.is_persistent,
            subscription_count: self.subscriptions.count() as u64,
            subscriptions: listing::subscriptions(listed),
            in_flight: self.outgoing.window.sent() as u64,
            in_flight_max: self.outgoing.window.size().into(),
            backlog: (queued + self.outgoing.unsent_count()) as u64,
            has_uncounted: counted < stored.len(),
        };
        Inspection { client, requester: Requester::of(&self.feed), unread }
    }
}
