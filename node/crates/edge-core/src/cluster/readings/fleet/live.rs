//! A live stream of many containers: consecutive windows of the feed, each followed by the position after it.

use super::{Forwarder, Query, listing_error};
use banyan_codec::readings::FleetRows;
use banyan_http::{
    handler::{FleetSelection, FleetStream, RowSelection},
    request::readings::now,
};
use banyan_model::{Entity, Path, ResponsePrimitive, Timestamp};
use banyan_net::FairPermit;
use futures_util::{StreamExt, stream};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Minimum pause between two windows.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause is this many times as long as it took to fetch the last window, because each examines all containers.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A window ends this many milliseconds before the present, because a node closes no window that ends in its future.
const CLOCK_MARGIN_MS: i64 = 250;

struct Follower {
    forwarder: Forwarder,
    entity: Entity,
    scope: Path,
    selection: FleetSelection,
    /// The end of the current window, and its unsent rows.
    until: Timestamp,
    query: Box<Query>,
    /// Time spent fetching the current window.
    busy: Duration,
    _permit: FairPermit,
}

/// Opens a stream of what arrives from `since` on. It ends when the edge stops.
pub(super) async fn follow(
    forwarder: &Forwarder,
    entity: Entity,
    scope: Path,
    selection: FleetSelection,
    since: Timestamp,
) -> Result<FleetStream, ResponsePrimitive> {
    let _permit = forwarder.admit_stream(&entity).await?;
    let started = Instant::now();
    let (query, until) = window(forwarder, &entity, &scope, &selection, since).await?;
    let follower = Follower {
        forwarder: forwarder.clone(),
        entity,
        scope,
        selection,
        until,
        query,
        busy: started.elapsed(),
        _permit,
    };
    let parts = stream::try_unfold(follower, |follower| async move {
        let scope = follower.scope.clone();
        follower.next_part().await.map(Some).map_err(|response| listing_error(&scope, response))
    });
    let start = stream::iter([Ok(vec![FleetRows::Position(since)])]);
    Ok(forwarder.live.counted(start.chain(parts)).boxed())
}

/// Starts the query for the window from `since` to the present, and returns it with the end of the window.
async fn window(
    forwarder: &Forwarder,
    entity: &Entity,
    scope: &Path,
    selection: &FleetSelection,
    since: Timestamp,
) -> Result<(Box<Query>, Timestamp), ResponsePrimitive> {
    let until = Timestamp(now().0 - CLOCK_MARGIN_MS);
    let mut selection = selection.clone();
    selection.rows = RowSelection::Arrived(since.min(until)..until);
    Ok((Query::open(forwarder, entity, scope, selection).await?, since.max(until)))
}

impl Follower {
    async fn next_part(mut self) -> Result<(Vec<FleetRows>, Follower), ResponsePrimitive> {
        if self.query.is_complete {
            self.query.memory.release();
            sleep((std::mem::take(&mut self.busy) * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
        let started = Instant::now();
        if self.query.is_complete {
            (self.query, self.until) =
                window(&self.forwarder, &self.entity, &self.scope, &self.selection, self.until).await?;
        }
        let (mut part, query) = self.query.next_part(super::PART_ROWS).await?;
        self.query = query;
        part.extend(self.query.is_complete.then_some(FleetRows::Position(self.until)));
        self.busy += started.elapsed();
        Ok((part, self))
    }
}
