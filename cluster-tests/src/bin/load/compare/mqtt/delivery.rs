//! The loads whose goals are relative to NATS: many publishers with one subscriber, and one publisher with many
//! subscribers.

use futures_util::future::join_all;

use super::client::QoS;
use super::failure::Failure;
use super::report::{Report, print_header, print_row, ratio};
use super::servers::{Contestant, Server};
use super::traffic::{Topology, Traffic};
use super::turns::{Trial, measure};
use super::{Load, MqttOptions, Setup};

/// A load, which has one row for each window.
struct Scenario {
    load: Load,
    title: String,
    topology: Topology,
    /// The highest acceptable ratio of Banyan's cost to that of NATS.
    goal: f64,
}

/// Measures the selected loads and prints their table.
pub(super) async fn run(setup: &Setup<'_>, report: &mut Report) {
    let options = setup.options;
    let selected: Vec<Scenario> =
        scenarios(options).into_iter().filter(|scenario| options.wants(scenario.load)).collect();
    if selected.is_empty() {
        return;
    }
    let contestants = &setup.contestants;
    let nats = contestants.iter().position(|contestant| *contestant == Contestant::Nats);
    // The indexes of the dividend and the divisor of each ratio.
    let ratios: Vec<(usize, usize)> = (0..contestants.len())
        .filter(|index| contestants[*index].is_banyan())
        .filter_map(|index| Some((index, nats?)))
        .collect();
    let mut titles = vec!["CPU per delivered message".to_owned(), "in flight per publisher".to_owned()];
    titles.extend(contestants.iter().map(|contestant| contestant.name().to_owned()));
    titles.extend(ratios.iter().map(|(banyan, _)| format!("{} / NATS", contestants[*banyan].name())));
    print_header(&titles);
    for Scenario { title, topology, goal, .. } in selected {
        let starting = contestants.iter().map(|contestant| start(*contestant, &topology, setup));
        let mut trials = join_all(starting).await;
        for &window in &options.windows {
            let turn = async |traffic: &mut Traffic, duration| traffic.run_turn(window, duration).await;
            let costs = measure(&mut trials, options, turn).await;
            let mut cells = vec![title.clone(), window.to_string()];
            for (contestant, cost) in contestants.iter().zip(&costs) {
                cells.push(report.cost(&format!("{}, {title}", contestant.name()), cost));
            }
            cells
                .extend(ratios.iter().map(|&(banyan, nats)| ratio(&costs[banyan], &costs[nats], Some(goal))));
            print_row(&cells);
        }
    }
}

fn scenarios(options: &MqttOptions) -> [Scenario; 3] {
    let publishers = options.publishers;
    let one_subscriber = |topic: fn(usize) -> String, filter| Topology {
        topics: (0..publishers).map(topic).collect(),
        filter,
        subscribers: 1,
        subscription_qos: QoS::AtLeastOnce,
    };
    [
        Scenario {
            load: Load::OneApplication,
            title: format!("QoS 1, {publishers} publishers, one wildcard subscriber"),
            topology: one_subscriber(|number| format!("plant/d{number}/state"), "plant/+/state"),
            goal: 0.7,
        },
        Scenario {
            load: Load::ManyApplications,
            title: format!(
                "QoS 1, {publishers} publishers in {publishers} applications, one wildcard subscriber"
            ),
            topology: one_subscriber(|number| format!("plant{number}/d{number}/state"), "+/+/state"),
            goal: 1.0,
        },
        Scenario {
            load: Load::FanOut,
            title: format!("fan-out from one QoS 1 publisher to {} QoS 0 subscribers", options.fan_out),
            topology: Topology {
                topics: vec!["plant/all/cmd".to_owned()],
                filter: "plant/all/cmd",
                subscribers: options.fan_out,
                subscription_qos: QoS::AtMostOnce,
            },
            goal: 1.3,
        },
    ]
}

async fn start(
    contestant: Contestant,
    topology: &Topology,
    setup: &Setup<'_>,
) -> Result<Trial<Traffic>, Failure> {
    let server = Server::start(contestant, setup).await?;
    let clients = Traffic::connect(&server.address, topology, setup).await?;
    Ok(Trial { server, clients })
}
