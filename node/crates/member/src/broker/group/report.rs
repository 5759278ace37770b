//! Reports the members, the backlog and the lag of shared subscriptions to the operator.

use super::{Command, Dispatcher, Member};
use crate::broker::{Broker, read::Reader};
use banyan_broker::{
    Position, Slots,
    listing::{COUNTED_MAX, PAGE_BYTES, ROWS_MAX},
};
use banyan_proto::v1;
use prost::Message;
use std::{collections::HashMap, time::Duration};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

/// Time for counting the backlogs of one page.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of members that are listed: those with the most unacknowledged messages.
const MEMBERS_MAX: usize = 100;

/// The state of a dispatcher, and the search for the messages that it has not taken.
pub(super) type Report = (v1::SharedGroupPart, Option<Reader>);

impl Broker {
    /// Returns a page with the groups that have a connected member.
    pub(crate) async fn shared_groups(&self, query: v1::SharedGroupQuery) -> v1::SharedGroupPage {
        let shards: Vec<u64> = self.led_shards().iter().map(|shard| shard.id().0).collect();
        let mut dispatchers: Vec<_> = (self.groups.dispatchers.lock().iter())
            .filter(|((shard, .., name, _), _)| *name > query.after && shards.contains(&shard.0))
            .map(|((.., name, _), commands)| (name.clone(), commands.clone()))
            .collect();
        dispatchers.sort_by(|one, other| one.0.cmp(&other.0));
        let mut page = v1::SharedGroupPage { shards, ..Default::default() };
        let deadline = Instant::now() + COUNT_TIMEOUT;
        let mut bytes = 0;
        let mut groups = dispatchers.chunk_by(|one, other| one.0 == other.0).zip(1..).peekable();
        while let Some((group, count)) = groups.next() {
            for (name, commands) in group {
                let (reply, replied) = oneshot::channel();
                // A dispatcher that has ended had no members.
                let _ = commands.send(Command::Report(reply));
                let Ok((mut part, untaken)) = replied.await else { continue };
                if let Some(reader) = untaken {
                    let is_counted =
                        timeout_at(deadline, count_untaken(reader, &mut part.backlog, deadline)).await;
                    part.has_uncounted |= is_counted != Ok(true);
                }
                part.name.clone_from(name);
                bytes += part.encoded_len();
                page.parts.extend((part.member_count > 0).then_some(part));
            }
            if groups.peek().is_some() && (count >= query.limit.min(ROWS_MAX) || bytes >= PAGE_BYTES) {
                page.until.clone_from(&group[0].0);
                break;
            }
        }
        page
    }
}

/// Adds the messages of a search to `count`. Returns false if there may be more.
async fn count_untaken(mut reader: Reader, count: &mut u64, deadline: Instant) -> bool {
    while *count < COUNTED_MAX
        && Instant::now() < deadline
        && let Ok(page) = reader.page().await
    {
        *count += page.messages.len() as u64;
        if page.is_last {
            return page.undecided_slots.is_empty();
        }
        tokio::task::yield_now().await;
    }
    false
}

impl Dispatcher {
    /// `start` is the stored position from which the dispatcher has started, once it is known.
    pub(super) fn report(
        &self,
        slots: Slots,
        selectors: &[v1::TopicSelector],
        start: Option<&Position>,
    ) -> Report {
        let mut in_flight: HashMap<u64, u64> = HashMap::new();
        self.sent.values().for_each(|(member, _)| *in_flight.entry(*member).or_default() += 1);
        let listed = |member: &Member| v1::SharedGroupMember {
            client_id: member.client_id.clone(),
            in_flight: in_flight.get(&member.id).copied().unwrap_or(0),
        };
        let mut members: Vec<_> = self.members.iter().map(listed).collect();
        members.sort_by_key(|member| std::cmp::Reverse(member.in_flight));
        members.truncate(MEMBERS_MAX);
        let untaken = start.map(|start| {
            let mut after = start.clone();
            after.update(slots, |order| order.max(self.taken));
            let selector =
                |one: &v1::TopicSelector| v1::TopicSelector { after: Some((&after).into()), ..one.clone() };
            Reader::new(
                self.shard.clone(),
                slots,
                selectors.iter().map(selector).collect(),
                self.shard.order(),
                false,
            )
        });
        let part = v1::SharedGroupPart {
            name: String::new(),
            members,
            member_count: self.members.len() as u64,
            in_flight: self.sent.len() as u64,
            backlog: self.waiting.len() as u64,
            has_uncounted: untaken.is_none() || !self.deferred.is_empty(),
            lag_ms: self.lag.at(self.shard.now()),
        };
        (part, untaken)
    }
}
