//! The rows of the matrix, in groups that run concurrently, each with its own processes.

mod credential;
mod credentials_file;
mod device_removal;
mod expiry;
mod outage;
mod revocation;
mod rotation;
mod space;

mod block;
mod records;
mod registry;

mod failed_logins;
mod rate;
mod slow_delivery;

mod connections;
mod counts;
mod pool;
mod sizes;

mod delegation;
mod existence;
mod host;
mod origin;

mod values;

use tokio::join;

use crate::client::Client;
use crate::columns::Column;
use crate::matrix::{Guard, Matrix, Verdict, exempt};
use crate::site::{Account, Options, Server, Site};
use crate::wait::eventually;

pub(crate) async fn credentials(matrix: &Matrix) {
    let site = Site::start(Options { listed: 200, ..Options::default() }).await;
    let other = site.start_edge("").await;
    let edges = [site.edge(), &other];
    join!(async { matrix.record(Guard::Expiry, expiry::row(&site, edges).await) }, async {
        matrix
            .row(Guard::DeviceRemoved, async |column| device_removal::removed(&site, edges, column).await)
            .await;
        matrix
            .row(Guard::DeviceDeleted, async |column| device_removal::deleted(&site, edges, column).await)
            .await;
    });
    matrix.row(Guard::Revocation, async |column| revocation::check(&site, edges, column).await).await;
    let with_space = space::start_edge(&site).await;
    matrix.row(Guard::RevocationInSpace, async |column| space::check(&site, &with_space, column).await).await;
    matrix.row(Guard::Rotation, async |column| rotation::check(&site, edges, column).await).await;
    matrix.record(Guard::FileEntryChanged, credentials_file::changed(&site, edges).await);
    matrix.record(Guard::FileEntryDeleted, credentials_file::deleted(&site, edges).await);
    site.finish(matrix);
}

pub(crate) async fn registry(matrix: &Matrix) {
    let site = Site::start(Options { listed: 100, has_client_ca: true, ..Options::default() }).await;
    let other = site.start_edge("").await;
    let edges = [site.edge(), &other];
    join!(registry::rows(matrix, &site, edges), async {
        let listed = async |column| block::listed(&site, edges, column).await;
        matrix.row(Guard::BlockOfListedCredential, listed).await;
        let in_cluster = async |column| block::in_cluster(&site, edges, column).await;
        matrix.row(Guard::BlockOfClusterCredential, in_cluster).await;
        matrix.row(Guard::RegistryOnlyForOperator, async |column| records::check(&site, column).await).await;
    });
    site.finish(matrix);
}

pub(crate) async fn outages(matrix: &Matrix) {
    let site = Site::start(Options { has_link: true, ..Options::default() }).await;
    let other = site.start_edge("").await;
    let edges = [site.edge(), &other];
    matrix.record(Guard::RevocationWhileLinkIsDown, outage::row(&site, edges, async || {}).await);
    let restart = async || site.restart_node().await;
    matrix.record(Guard::RevocationWhileNodeRestarts, outage::row(&site, edges, restart).await);
    site.finish(matrix);
}

pub(crate) async fn rates(matrix: &Matrix) {
    let site = Site::start(Options { listed: 40, ..Options::default() }).await;
    let (identity, source, handshakes) = join!(
        rate::start_edge(&site, "identity_requests_per_second"),
        rate::start_edge(&site, "source_requests_per_second"),
        rate::start_edge(&site, "handshakes_per_second"),
    );
    join!(
        async {
            matrix
                .row(Guard::RatePerIdentity, async |column| rate::check(&site, &identity, column).await)
                .await;
            let check = async |column| slow_delivery::check(&site, [&identity, &source], column).await;
            matrix.row(Guard::RateKeepsSubscription, check).await;
        },
        async {
            matrix.row(Guard::RatePerSource, async |column| rate::check(&site, &source, column).await).await;
            let check = async |column| failed_logins::check(&site, &source, &handshakes, column).await;
            matrix.row(Guard::RateOfFailedLogins, check).await;
        },
    );
    site.finish(matrix);
}

pub(crate) async fn limits(matrix: &Matrix) {
    let node_settings = format!("policy.content_bytes_max = {}", sizes::CONTENT_BYTES_MAX);
    let site =
        Site::start(Options { listed: 60, has_gateway: true, node_settings, ..Options::default() }).await;
    let (small, few) = join!(sizes::start_edge(&site), connections::start_edge(&site));
    matrix.row(Guard::RequestSize, async |column| sizes::request(&site, &small, column).await).await;
    matrix.row(Guard::ContentSize, async |column| sizes::content(&site, column).await).await;
    matrix.row(Guard::ReadingsCount, async |column| counts::readings(&site, column).await).await;
    matrix.row(Guard::LabelsCount, async |column| counts::labels(&site, column).await).await;
    matrix
        .row(Guard::ConnectionsPerSource, async |column| connections::check(&site, &few, column).await)
        .await;
    site.finish(matrix);
}

pub(crate) async fn pools(matrix: &Matrix) {
    let (limits, shares) = pool::rows(matrix).await;
    matrix.record(Guard::PoolLimit, limits);
    matrix.record(Guard::PoolShare, shares);
}

pub(crate) async fn privacy(matrix: &Matrix) {
    let site = Site::start(Options { listed: 60, has_gateway: true, ..Options::default() }).await;
    let with_origins = origin::start_edge(&site).await;
    matrix.row(Guard::Origin, async |column| origin::check(&site, &with_origins, column).await).await;
    matrix.row(Guard::ExistenceHidden, async |column| existence::check(&site, column).await).await;
    matrix.row(Guard::OwnOriginator, async |column| delegation::check(&site, column).await).await;
    site.finish(matrix);

    let site =
        Site::start(Options { listed: 20, has_gateway: true, is_open: true, ..Options::default() }).await;
    matrix.row(Guard::Host, async |column| host::check(&site, column).await).await;
    site.finish(matrix);
}

pub(crate) async fn values(matrix: &Matrix) {
    let site = Site::start(Options { listed: 30, has_gateway: true, ..Options::default() }).await;
    matrix.record(Guard::ValuesDelivered, values::row(&site).await);
    site.finish(matrix);
}

/// Exempts a gateway from a row that needs `[limits]`.
fn needs_limits(column: Column) -> Result<(), Verdict> {
    exempt(column.is_gateway(), "a gateway has no [limits], so this limit cannot be set")
}

/// Creates the channel that a poll needs, through the server that has no limits.
async fn prepare(site: &Site, account: &Account) -> Result<(), Verdict> {
    if account.column.is_poll() {
        let _turn = site.turn().await;
        let endpoint = site.server(account.column).endpoint(account);
        eventually(async || Client::connect(&endpoint).await?.prepare(&account.container).await).await?;
    }
    Ok(())
}

/// The positive control: returns a client whose request has succeeded. A subscriber has also received a value.
async fn working_client(site: &Site, server: &Server, account: &Account) -> Result<Client, Verdict> {
    prepare(site, account).await?;
    let _turn = site.turn().await;
    let endpoint = server.endpoint(account);
    let container = &account.container;
    if !account.column.subscribes() {
        return Ok(eventually(async || Client::attempt(&endpoint, container).await).await?);
    }
    eventually(async || {
        let mut client = Client::connect(&endpoint).await?;
        client.subscribe(container).await?;
        let text = format!("control {}", rand::random::<u32>());
        site.server(account.column).store(container, &text).await?;
        client.receive(text.as_bytes()).await?;
        Ok(client)
    })
    .await
}
