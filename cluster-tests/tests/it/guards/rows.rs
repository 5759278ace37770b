//! The rows of the matrix, in groups that run concurrently, each with its own processes.

mod credential;
mod credentials_file;
mod device_removal;
mod expiry;
mod failed_lookup;
mod outage;
mod revocation;
mod rotation;
mod space;

mod block;
mod bootstrap_key;
mod read_only;
mod records;
mod registry;

mod hashes;
mod jwt;
mod reuse;

mod failed_logins;
mod rate;
mod slow_delivery;

mod connection_share;
mod connections;
mod counts;
mod memory_share;
mod pool;
mod sizes;

mod delegation;
mod existence;
mod host;
mod origin;

mod values;

use tokio::join;

use crate::guards::client::Client;
use crate::guards::matrix::{Guard, Matrix, Verdict};
use crate::guards::site::{Account, Issuer, Options, Server, Site};
use crate::guards::wait::eventually;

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
    let site =
        Site::start(Options { listed: 120, has_client_ca: true, has_gateway: true, ..Options::default() })
            .await;
    let other = site.start_edge("").await;
    let edges = [site.edge(), &other];
    join!(registry::rows(matrix, &site, edges), async {
        let listed = async |column| block::listed(&site, edges, column).await;
        matrix.row(Guard::BlockOfListedCredential, listed).await;
        let in_cluster = async |column| block::in_cluster(&site, edges, column).await;
        matrix.row(Guard::BlockOfClusterCredential, in_cluster).await;
        matrix.row(Guard::RegistryOnlyForOperator, async |column| records::check(&site, column).await).await;
        matrix.row(Guard::BootstrapKey, async |column| bootstrap_key::check(&site, column).await).await;
    });
    site.finish(matrix);
}

pub(crate) async fn restores(matrix: &Matrix) {
    let archive = tempfile::tempdir().expect("a temporary directory");
    let node_settings =
        format!("backup.log = {:?}\nbackup.interval_ms = 1000\n", archive.path().display().to_string());
    let site = Site::start(Options { has_client_ca: true, node_settings, ..Options::default() }).await;
    matrix.record(Guard::RegistryRestore, registry::restore_row(&site).await);
    matrix.record(Guard::ReadOnly, read_only::row(&site).await);
    site.finish(matrix);
}

pub(crate) async fn logins(matrix: &Matrix) {
    let issuer = Issuer::start(&[jwt::KEY]);
    let settings: String =
        issuer.iter().map(|issuer| format!("issuers = [{}]", issuer.entry(&issuer.trust()))).collect();
    let options = Options {
        has_gateway: true,
        edge_settings: settings.clone(),
        gateway_settings: settings,
        ..Options::default()
    };
    let site = Site::start(options).await;
    let (other, with_space) = join!(site.start_edge(""), space::start_edge(&site));
    let tokens = async {
        if let Some(issuer) = &issuer {
            jwt::rows(matrix, &site, issuer).await;
        }
    };
    join!(tokens, async {
        matrix.record(Guard::PasswordHash, hashes::row(&site, [site.edge(), &other]).await);
        let (alone, in_space) = join!(reuse::row(&site, &other, false), reuse::row(&site, &with_space, true));
        matrix.record(Guard::ReusedName, alone);
        matrix.record(Guard::ReusedNameInSpace, in_space);
    });
    site.finish(matrix);
}

pub(crate) async fn outages(matrix: &Matrix) {
    let site = Site::start(Options { has_link: true, has_client_ca: true, ..Options::default() }).await;
    matrix.record(Guard::FailedLookup, failed_lookup::row(&site).await);
    let other = site.start_edge("").await;
    let edges = [site.edge(), &other];
    matrix.record(Guard::RevocationWhileLinkIsDown, outage::row(&site, edges, async || {}).await);
    let restart = async || site.restart_node().await;
    matrix.record(Guard::RevocationWhileNodeRestarts, outage::row(&site, edges, restart).await);
    site.finish(matrix);
}

pub(crate) async fn rates(matrix: &Matrix) {
    let site = Site::start(Options { listed: 100, has_gateway: true, ..Options::default() }).await;
    let [per_identity, per_source, of_handshakes] = rate::LIMITS.map(|limit| rate::settings(&[limit]));
    let (identity, source, handshakes, ()) = join!(
        site.start_edge(&per_identity),
        site.start_edge(&per_source),
        site.start_edge(&of_handshakes),
        site.reserve_gateway_accounts(3),
    );
    let keeps_subscription = async |column| slow_delivery::check(&site, [&identity, &source], column).await;
    let failed_logins = async |column| failed_logins::check(&site, &source, &handshakes, column).await;
    join!(matrix.row(Guard::RateKeepsSubscription, keeps_subscription), async {
        site.restart_gateway(&per_identity).await;
        matrix.row(Guard::RatePerIdentity, async |column| rate::check(&site, &identity, column).await).await;
        site.restart_gateway(&rate::settings(&rate::LIMITS[1..])).await;
        join!(
            matrix.row(Guard::RatePerSource, async |column| rate::check(&site, &source, column).await),
            matrix.row(Guard::RateOfFailedLogins, failed_logins),
        );
    });
    site.finish(matrix);
}

pub(crate) async fn limits(matrix: &Matrix) {
    let node_settings = format!("policy.content_bytes_max = {}", sizes::CONTENT_BYTES_MAX);
    let gateway_settings = node_settings.clone();
    let options =
        Options { listed: 120, has_gateway: true, node_settings, gateway_settings, ..Options::default() };
    let site = Site::start(options).await;
    let small_requests = sizes::settings();
    let few_connections = connections::settings();
    let (small, few) = join!(site.start_edge(&small_requests), site.start_edge(&few_connections));
    matrix.row(Guard::ContentSize, async |column| sizes::content(&site, column).await).await;
    matrix.row(Guard::ReadingsCount, async |column| counts::readings(&site, column).await).await;
    matrix.row(Guard::LabelsCount, async |column| counts::labels(&site, column).await).await;
    site.restart_gateway(&small_requests).await;
    matrix.row(Guard::RequestSize, async |column| sizes::request(&site, &small, column).await).await;
    site.reserve_gateway_accounts(2).await;
    site.restart_gateway(&few_connections).await;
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

pub(crate) async fn shares(matrix: &Matrix) {
    let site = Site::start(Options { listed: 120, has_gateway: true, ..Options::default() }).await;
    matrix.record(Guard::ConnectionShare, connection_share::row(&site).await);
    matrix.record(Guard::MemoryShare, memory_share::row(&site).await);
    site.finish(matrix);
}

pub(crate) async fn privacy(matrix: &Matrix) {
    let gateway_settings = origin::SETTINGS.to_owned();
    let site =
        Site::start(Options { listed: 90, has_gateway: true, gateway_settings, ..Options::default() }).await;
    let with_origins = site.start_edge(origin::SETTINGS).await;
    matrix.row(Guard::Origin, async |column| origin::check(&site, &with_origins, column).await).await;
    matrix.row(Guard::ExistenceHidden, async |column| existence::check(&site, column).await).await;
    matrix.row(Guard::OwnOriginator, async |column| delegation::check(&site, column).await).await;
    site.finish(matrix);

    let site =
        Site::start(Options { listed: 30, has_gateway: true, is_open: true, ..Options::default() }).await;
    matrix.row(Guard::Host, async |column| host::check(&site, column).await).await;
    site.finish(matrix);
}

pub(crate) async fn values(matrix: &Matrix) {
    let site = Site::start(Options { listed: 30, has_gateway: true, ..Options::default() }).await;
    matrix.record(Guard::ValuesDelivered, values::row(&site).await);
    site.finish(matrix);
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
