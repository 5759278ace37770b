//! Memory per idle connection and per subscription: the growth of the resident memory of all server processes.
//!
//! Each server is measured once instead of in turns, because a process reuses the memory that it has freed.

use std::ops::Range;

use super::Setup;
use super::client::{Client, QoS};
use super::failure::{Failure, within};
use super::report::{Report, print_header, print_row};
use super::servers::{Contestant, Server};

/// The numbers of the subscriptions that each step adds to every connection.
const STEPS: [Range<usize>; 2] = [0..1, 1..10];

/// Measures every selected server and prints the table.
pub(super) async fn run(setup: &Setup<'_>, report: &mut Report) {
    print_header(&[
        format!("resident memory, {} connections", setup.options.idle_connections),
        "without clients".to_owned(),
        "per idle connection".to_owned(),
        "per first subscription".to_owned(),
        "per subscription from the second to the tenth".to_owned(),
    ]);
    for &contestant in &setup.contestants {
        let mut cells = vec![contestant.name().to_owned()];
        if let Err(failure) = measure(contestant, setup, &mut cells).await {
            let cell = report.failure(&format!("{}, memory", contestant.name()), &failure);
            cells.resize(3 + STEPS.len(), cell);
        }
        print_row(&cells);
    }
}

/// Appends a cell after each step, so that the results of the steps before a failure are kept.
async fn measure(contestant: Contestant, setup: &Setup<'_>, cells: &mut Vec<String>) -> Result<(), Failure> {
    let count = setup.options.idle_connections;
    let timeout = setup.options.timeout_seconds;
    let server = Server::start(contestant, setup).await?;
    // The first subscription and message allocate memory that does not depend on the number of clients.
    within(timeout, "delivering the first message", async {
        let mut first = Client::connect_many(&server.address, "first", 1).await?;
        Client::subscribe_many(&mut first, QoS::AtMostOnce, |_| vec!["fleet/first".to_owned()]).await?;
        first[0].probe(&server.address, "fleet/first").await
    })
    .await?;
    let mut resident = settled_bytes(&server).await?;
    cells.push(format!("{:.0} MiB", resident / f64::from(1 << 20)));
    let mut growth = |now: f64, added: usize| {
        let before = std::mem::replace(&mut resident, now);
        format!("{:.2} KiB", (now - before) / 1024.0 / added as f64)
    };

    let connecting = Client::connect_many(&server.address, "device", count);
    let mut clients = within(timeout, "connecting the clients", connecting).await?;
    cells.push(growth(settled_bytes(&server).await?, count));

    for step in STEPS {
        let filters = |client| step.clone().map(|number| topic(client, number)).collect();
        // With QoS 1, NATS would create a replicated consumer for every subscription.
        within(timeout, "subscribing", Client::subscribe_many(&mut clients, QoS::AtMostOnce, filters))
            .await?;
        let now = settled_bytes(&server).await?;
        within(timeout, "checking the subscriptions", async {
            Client::ping_many(&mut clients).await?;
            clients[count - 1].probe(&server.address, &topic(count - 1, step.end - 1)).await
        })
        .await?;
        cells.push(growth(now, count * step.len()));
    }
    Ok(())
}

async fn settled_bytes(server: &Server) -> Result<f64, Failure> {
    server.settle().await?;
    Ok(server.resident_bytes()? as f64)
}

fn topic(client: usize, number: usize) -> String {
    format!("fleet/d{client}/cmd{number}")
}
