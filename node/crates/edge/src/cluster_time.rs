//! Makes the edge use the cluster's time (docs/decisions/0113). The edge resolves relative times, such as those of SenML
//! records and of a deletion of readings, so its own clock could misdate or delete data.

use banyan_client::{Client, internal::RemoteClock};
use banyan_program::internal::{ClockReading, ComparisonSchedule, has_node, system_ms};

/// Maximum number of nodes that one comparison tries.
const ATTEMPTS_MAX: usize = 3;

pub(crate) struct ClusterTime {
    client: Client,
    remote: RemoteClock,
    /// Selects the node. It starts at an arbitrary value, so that the edges spread over the nodes.
    turn: usize,
    schedule: ComparisonSchedule,
}

impl ClusterTime {
    /// Makes the first comparison. Returns `None` if a node in this process keeps the time.
    pub(crate) async fn start(client: Client) -> Option<ClusterTime> {
        if has_node() {
            return None;
        }
        let turn = usize::from(system_ms() as u16);
        let mut time = ClusterTime {
            client,
            remote: RemoteClock::default(),
            turn,
            schedule: ComparisonSchedule::default(),
        };
        time.compare().await;
        Some(time)
    }

    pub(crate) async fn follow(mut self) {
        loop {
            self.schedule.wait().await;
            self.compare().await;
        }
    }

    /// If no node has a confirmed time, the last one continues.
    async fn compare(&mut self) {
        let Some(map) = self.client.map().borrow().clone() else { return };
        for _ in 0..ATTEMPTS_MAX.min(map.members.len()) {
            let node = *map
                .members
                .keys()
                .nth(self.turn % map.members.len())
                .expect("the position is below the length");
            if let Some(confirmed) =
                self.remote.read(self.client.connect(node)).await.and_then(|clocks| clocks.confirmed)
            {
                let own = ClockReading::system();
                let time = if own.agrees_with(confirmed) { own } else { confirmed };
                return time.confirm();
            }
            self.remote = RemoteClock::default();
            self.turn += 1;
        }
    }
}
