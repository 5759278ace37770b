//! The life cycle of a device in the registry: the operator imports, blocks and unblocks the device, rotates its
//! credential and deletes it. The connection that shows one step to work is the one that the next step must close.

use futures_util::future::join_all;

use super::credential::{Trial, require_rejection};
use crate::guards::client::Login;
use crate::guards::columns::{AccessMethod, Column, Transport};
use crate::guards::matrix::{Cell, Guard, Matrix, Verdict, exempt, for_all_columns};
use crate::guards::site::{Account, CredentialKind, Operator, Server, Site};

/// The rows, in the order in which a device passes them.
const STEPS: [Guard; 5] = [
    Guard::RegistryImport,
    Guard::RegistryBlock,
    Guard::RegistryUnblock,
    Guard::RegistryRotation,
    Guard::RegistryDeletion,
];

struct Device<'a> {
    kind: CredentialKind,
    account: Account,
    edge: &'a Server,
    operator: Operator<'a>,
}

/// The devices of one column.
struct Fleet<'a> {
    devices: Vec<Device<'a>>,
    /// One device at each edge that the operator does not change.
    bystanders: [Device<'a>; 2],
}

/// Runs and records the rows in [`STEPS`].
pub(super) async fn rows(matrix: &Matrix, site: &Site, edges: [&Server; 2]) {
    let fleets = for_all_columns(async |column| Fleet::new(site, edges, column)).await;
    let devices = fleets.iter().flatten().flat_map(|fleet| fleet.devices.iter().chain(&fleet.bystanders));
    let imported = site.import(devices.map(|device| &device.account)).await;
    let run = async |fleet: Result<Fleet<'_>, Verdict>| {
        let mut step = Guard::RegistryImport;
        let result = async {
            let fleet = fleet?;
            imported.clone()?;
            fleet.run(site, &mut step).await
        };
        let result = Box::pin(result).await;
        (step, result)
    };
    let outcomes = join_all(fleets.into_iter().map(run)).await;
    for guard in STEPS {
        let cell = |(step, result): &(Guard, Cell)| match result {
            Err(Verdict::Failed(_)) if guard < *step => Ok(()),
            Err(Verdict::Failed(_)) if guard > *step => {
                Err(format!("not checked, because {step:?} failed").into())
            }
            result => result.clone(),
        };
        matrix.record(guard, outcomes.iter().map(cell).collect());
    }
}

/// Deletes devices and restores them from a backup. Each must be rejected in between, and work with its old credential afterwards.
pub(super) async fn restore_row(site: &Site) -> Vec<Cell> {
    let fleets = for_all_columns(async |column| {
        exempt(
            !uses_ctl(column),
            "a restore takes seconds, so only one operation of each protocol is checked",
        )?;
        Fleet::new(site, [site.edge(); 2], column)
    })
    .await;
    let imported =
        site.import(fleets.iter().flatten().flat_map(|fleet| &fleet.devices).map(|one| &one.account)).await;
    let prepare = async |fleet: &Result<Fleet<'_>, Verdict>| -> Cell {
        let devices = &fleet.as_ref().map_err(Clone::clone)?.devices;
        imported.clone()?;
        let create =
            async |device: &Device<'_>, ()| Ok(site.create_resources(&device.account).await.map(drop)?);
        for_each(devices, vec![(); devices.len()], create).await.map(drop)
    };
    let prepared = join_all(fleets.iter().map(prepare)).await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let backup = directory.path().to_str().expect("the path is text");
    site.ctl(&["backup", backup]).await.expect("the backup succeeds");
    let run = async |(fleet, prepared): (Result<Fleet<'_>, Verdict>, Cell)| {
        prepared?;
        let devices = fleet?.devices;
        let undo = async |device: &Device<'_>, ()| {
            site.change_device(device.operator, "delete", &device.account).await?;
            require_rejection(device.edge, &device.account).await?;
            site.ctl(&["restore", &device.account.container.owner, "--from", backup]).await?;
            Trial::open(site, device.edge, device.account.clone()).await.map(drop)
        };
        for_each(&devices, vec![(); devices.len()], undo).await.map(drop)
    };
    join_all(fleets.into_iter().zip(prepared).map(run)).await
}

/// Exempts the columns whose clients cannot be imported into the registry.
pub(super) fn has_devices(column: Column) -> Cell {
    exempt(column.is_gateway(), "`banyan ctl` does not connect to a gateway")?;
    exempt(column.way == AccessMethod::Mcc, "a CSE has no device record")?;
    exempt(column.is_mid(), "mId authenticates with root keys, M2M node certificates or addresses")?;
    exempt(column.authenticates_by_address(), "the credential is a source address in the settings")
}

/// A run of `banyan ctl` costs far more than an HTTP request, so only one operation of each protocol uses it.
pub(super) fn uses_ctl(column: Column) -> bool {
    column.is_managed_device()
        || matches!(
            column.way,
            AccessMethod::Events | AccessMethod::MqttSubscribe | AccessMethod::CoapObserve
        )
}

impl<'a> Fleet<'a> {
    /// Creates a device for each kind of credential that the column accepts.
    fn new(site: &Site, [first, second]: [&'a Server; 2], column: Column) -> Result<Fleet<'a>, Verdict> {
        has_devices(column)?;
        let device = |kind, edge, operator| Device {
            kind,
            account: site.factory_account(column, kind),
            edge,
            operator,
        };
        // The requests go to the edge that the device does not use.
        let operator = if uses_ctl(column) { Operator::Ctl } else { Operator::Http(second) };
        let mut devices = vec![
            device(CredentialKind::Secret, first, operator),
            device(CredentialKind::SecretWithUser, second, Operator::Http(first)),
        ];
        let accepts_tokens = !column.is_managed_device() && column.transport != Transport::Dtls;
        if accepts_tokens {
            let is_tls = column.transport == Transport::Tls;
            let kind = if is_tls { CredentialKind::BanyanToken } else { CredentialKind::FactoryToken };
            devices.push(device(kind, first, Operator::Http(second)));
        }
        // OMA DM authenticates only in its messages.
        if matches!(column.transport, Transport::Tls | Transport::Dtls) && column.way != AccessMethod::OmaDm {
            devices.push(device(CredentialKind::Certificate, second, Operator::Http(first)));
        }
        let bystanders = [first, second].map(|edge| device(CredentialKind::Secret, edge, operator));
        Ok(Fleet { devices, bystanders })
    }

    /// Takes all devices through the life cycle. On failure, `step` is the row that has failed.
    async fn run(&self, site: &'a Site, step: &mut Guard) -> Cell {
        let open = async |device: &Device<'a>, account: &Account| {
            Trial::open(site, device.edge, account.clone()).await
        };
        let nothing = |devices: &[Device<'_>]| vec![(); devices.len()];
        let start = async |device: &Device<'a>, ()| {
            site.create_resources(&device.account).await?;
            open(device, &device.account).await
        };
        let bystanders = for_each(&self.bystanders, nothing(&self.bystanders), start).await?;
        let trials = for_each(&self.devices, nothing(&self.devices), async |device, ()| {
            let trial = start(device, ()).await?;
            require_rejection(device.edge, &site.with_wrong_secret(&device.account)).await?;
            if let Login::Certificate { .. } = device.account.login {
                let unknown = site.new_certificate(&format!("unknown-{}", device.account.name()));
                require_rejection(device.edge, &device.account.with_login(unknown)).await?;
            }
            Ok(trial)
        })
        .await?;

        *step = Guard::RegistryBlock;
        let blocked = for_each(&self.devices, trials, async |device, trial| {
            site.change_device(device.operator, "block", &device.account).await?;
            trial.verify().await
        })
        .await?;
        let continued =
            for_each(&self.bystanders, bystanders, async |_, trial| trial.continues().await).await;
        continued.map_err(|verdict| verdict.context("a bystander"))?;

        *step = Guard::RegistryUnblock;
        let trials = for_each(&self.devices, blocked, async |device, ()| {
            site.change_device(device.operator, "unblock", &device.account).await?;
            open(device, &device.account).await
        })
        .await?;

        *step = Guard::RegistryRotation;
        let trials = for_each(&self.devices, trials, async |device, trial| {
            let rotated = site.rotate_device(device.operator, &device.account).await?;
            trial.verify().await?;
            open(device, &rotated).await
        })
        .await?;

        *step = Guard::RegistryDeletion;
        let deleted = for_each(&self.devices, trials, async |device, mut trial| {
            site.change_device(device.operator, "delete", &device.account).await?;
            trial.is_container_deleted = true;
            trial.verify().await?;
            site.edge().request("GET", &device.account.container.owner, "text/plain", "", &[404]).await?;
            Ok(())
        });
        deleted.await.map(drop)
    }
}

/// Runs a step for all devices concurrently, each with its result of the previous step.
async fn for_each<'a, T, U>(
    devices: &[Device<'a>],
    inputs: Vec<T>,
    step: impl AsyncFn(&Device<'a>, T) -> Result<U, Verdict>,
) -> Result<Vec<U>, Verdict> {
    let run = async |(device, input): (&Device<'a>, T)| {
        let result = Box::pin(step(device, input)).await;
        result.map_err(|verdict| verdict.context(&format!("{:?}", device.kind)))
    };
    join_all(devices.iter().zip(inputs).map(run)).await.into_iter().collect()
}
