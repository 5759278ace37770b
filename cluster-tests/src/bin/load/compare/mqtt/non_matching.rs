//! The cost of a message beside many wildcard subscribers that do not match it, relative to the cost without them.
//!
//! Two servers of the same kind take turns, one with and one without these subscribers.

use super::Setup;
use super::client::{Client, QoS};
use super::failure::{Failure, within};
use super::report::{Report, print_header, print_row, ratio};
use super::servers::{Contestant, Server};
use super::traffic::{Topology, Traffic};
use super::turns::{Trial, measure};

/// The highest acceptable ratio of Banyan's cost with the subscribers to its cost without them.
const GOAL: f64 = 1.2;

struct Clients {
    traffic: Traffic,
    non_matching: Vec<Client>,
}

/// Measures every selected server except NATS, and prints the table.
pub(super) async fn run(setup: &Setup<'_>, report: &mut Report) {
    let options = setup.options;
    let count = options.non_matching;
    print_header(&[
        format!("CPU per message, QoS 1, {} publishers", options.publishers),
        "in flight per publisher".to_owned(),
        "no other subscribers".to_owned(),
        format!("{count} non-matching wildcard subscribers"),
        "ratio".to_owned(),
    ]);
    for &contestant in setup.contestants.iter().filter(|contestant| **contestant != Contestant::Nats) {
        let name = contestant.name();
        let mut trials: [_; 2] =
            tokio::join!(start(contestant, 0, setup), start(contestant, count, setup)).into();
        for &window in &options.windows {
            let turn =
                async |clients: &mut Clients, duration| clients.traffic.run_turn(window, duration).await;
            let mut costs = measure(&mut trials, options, turn).await;
            if let Ok(trial) = &mut trials[1] {
                let step = "checking the non-matching subscribers";
                if let Err(failure) = within(options.timeout_seconds, step, check(trial)).await {
                    costs[1] = Err(failure.clone());
                    trials[1] = Err(failure);
                }
            }
            print_row(&[
                name.to_owned(),
                window.to_string(),
                report.cost(&format!("{name}, no non-matching subscribers"), &costs[0]),
                report.cost(&format!("{name}, {count} non-matching subscribers"), &costs[1]),
                ratio(&costs[1], &costs[0], contestant.is_banyan().then_some(GOAL)),
            ]);
        }
    }
}

async fn start(contestant: Contestant, count: usize, setup: &Setup<'_>) -> Result<Trial<Clients>, Failure> {
    let server = Server::start(contestant, setup).await?;
    let topology = Topology {
        topics: (0..setup.options.publishers).map(|number| format!("fleet/s1/d{number}/state")).collect(),
        filter: "fleet/+/+/state",
        subscribers: 1,
        subscription_qos: QoS::AtLeastOnce,
    };
    let traffic = Traffic::connect(&server.address, &topology, setup).await?;
    let non_matching =
        within(setup.options.timeout_seconds, "connecting the non-matching subscribers", async {
            let mut clients = Client::connect_many(&server.address, "device", count).await?;
            let filters = |number| vec![format!("fleet/+/d{number}/cmd")];
            Client::subscribe_many(&mut clients, QoS::AtLeastOnce, filters).await?;
            Ok(clients)
        })
        .await?;
    server.settle().await?;
    Ok(Trial { server, clients: Clients { traffic, non_matching } })
}

/// Checks that the non-matching subscribers are connected and have received nothing, and that the subscription of the
/// last one works.
async fn check(trial: &mut Trial<Clients>) -> Result<(), Failure> {
    let clients = &mut trial.clients.non_matching;
    Client::ping_many(clients).await?;
    let last = clients.len() - 1;
    clients[last].probe(&trial.server.address, &format!("fleet/s1/d{last}/cmd")).await
}
