//! Initialization of a cluster from a backup. The shards, their state and the settings come from the backup; the
//! members, the cluster number and the replica placement are new.
//!
//! Every initial member is given the same backup and reads all of it before anything is written; initial members with
//! different backups reject each other. Each one stores the whole initial state together with the cluster number.
//! Before it takes part in any group, it loads each of its replicas from the corresponding file, replays the archived
//! log if there is one, and then records that it has done so. After a crash before that record, it continues and needs the
//! backup again; after that record, the backup is no longer used.
//!
//! Invariants: no group of a restored cluster runs on an initial member that has not loaded all its replicas; nothing
//! is loaded into a node that already has a cluster.

use super::{Config, Directory, DirectoryError, FoundingSettings, Shards, View, features, founding};
use banyan_backup::{
    ArchiveError, Backup, Fault, OpenError, Place, PlaceError, RestorePoint, internal::restored_archive,
};
use banyan_model::{
    Timestamp,
    path::Slot,
    placement::{NodeId, Shard, ShardId},
};
use banyan_proto::{release::Feature, v1};
use banyan_storage::Store;
use bytes::Bytes;
use std::{collections::BTreeMap, sync::Arc};

/// Storage key under which an initial member records that it has loaded its replicas.
const LOADED: &str = "directory/loaded";

/// Reason why a backup cannot be restored. Nothing was written unless the variant states otherwise.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The setting is not a valid backup location.
    #[error("restore")]
    Place(#[from] PlaceError),
    /// The backup could not be read.
    #[error("restore")]
    Open(#[from] OpenError),
    /// The backup is damaged.
    #[error("restore: the backup cannot be used: {}", list(.0))]
    Faults(Vec<Fault>),
    /// This node already has a cluster.
    #[error(
        "restore: this node already belongs to cluster {cluster:016x}, and only new nodes can restore a backup: \
         use an empty data directory, or remove `restore` to keep the existing data"
    )]
    NotEmpty {
        /// The cluster number.
        cluster: u64,
    },
    /// This cluster was restored from another backup.
    #[error(
        "restore: cluster {cluster:016x} was restored from another backup: use an empty data directory, \
         or remove `restore` to keep the existing data"
    )]
    Another {
        /// The cluster number.
        cluster: u64,
    },
    /// The backup disappeared before everything was loaded.
    #[error(
        "the restore of cluster {cluster:016x} was interrupted on this node: set `restore` to the same backup again"
    )]
    Interrupted {
        /// The cluster number.
        cluster: u64,
    },
    /// An initial cluster setting contradicts the backup.
    #[error("{setting}: the backup has {kept}, and a restore cannot change it: remove the setting")]
    Setting {
        /// The setting.
        setting: &'static str,
        /// The value in the backup.
        kept: String,
    },
    /// A replica could not be loaded.
    #[error("restore: cannot load {file}")]
    Load {
        /// The file.
        file: String,
        /// The cause.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

fn list(faults: &[Fault]) -> String {
    faults.iter().map(Fault::to_string).collect::<Vec<_>>().join("; ")
}

/// The settings of a restore that the released [`Config`] cannot hold.
#[derive(Clone, Debug, Default)]
pub(crate) struct RestoreOptions {
    pub(crate) until: Option<Timestamp>,
    pub(crate) is_read_only: bool,
    /// The ID of the key-encryption key whose loss is accepted.
    pub(crate) lost_key: Option<String>,
}

/// This node's restore state.
#[derive(Default)]
pub(super) struct Restore {
    /// The backup from which the cluster is or was initialized.
    pub(super) from: Option<v1::Restored>,
    /// The opened backup, while it has to be loaded.
    point: Option<Arc<RestorePoint>>,
}

impl Restore {
    /// Decides what to restore, from the settings and the stored state.
    pub(super) async fn plan(
        config: &Config,
        options: &RestoreOptions,
        store: &Store,
    ) -> Result<Restore, DirectoryError> {
        let until = options.until;
        let stored = founding::stored_state(store)?;
        // A node that joins or has joined gets all data from the other members.
        if founding::has_joined(store) || stored.is_none() && !config.founds() {
            return Ok(Restore::default());
        }
        let place = config.restore.as_deref().map(Place::at).transpose().map_err(RestoreError::from)?;
        let Some(v1::DirectoryState { cluster, restored, .. }) = stored else {
            let Some(place) = place else { return Ok(Restore::default()) };
            let point = RestorePoint::open(place, None, until, None).await.map_err(unusable)?;
            let backup = point.snapshots();
            agree(&config.founding, backup)?;
            let archive = restored_archive(&point).filter(|_| options.is_read_only);
            let from = v1::Restored {
                is_read_only: options.is_read_only,
                archive: archive.map(|archive| absolute(archive.place())).unwrap_or_default(),
                lost_key: options.lost_key.clone().unwrap_or_default(),
                manifest: backup.digest().to_owned(),
                cluster: backup.manifest().about.cluster,
                until_ms: point.until().map_or(0, |until| until.0),
            };
            return Ok(Restore { from: Some(from), point: Some(Arc::new(point)) });
        };
        let Some(from) = restored else {
            return place.map_or(Ok(Restore::default()), |_| Err(RestoreError::NotEmpty { cluster }.into()));
        };
        if until.is_some_and(|until| until.0 != from.until_ms) {
            return Err(RestoreError::Another { cluster }.into());
        }
        if store.meta(LOADED).is_none() {
            let place = place.ok_or(RestoreError::Interrupted { cluster })?;
            let until = (from.until_ms != 0).then_some(Timestamp(from.until_ms));
            let point = RestorePoint::open(place, Some(from.cluster), until, None).await.map_err(unusable)?;
            if point.snapshots().digest() != from.manifest {
                return Err(RestoreError::Interrupted { cluster }.into());
            }
            return Ok(Restore { from: Some(from), point: Some(Arc::new(point)) });
        }
        // The setting may stay after a restore, and the backup may be deleted. An object store is not accessed, because it
        // must not prevent the start if it is unreachable.
        if let Some(place @ Place::Folder(_)) = place
            && Backup::open(place).await.is_ok_and(|backup| backup.digest() != from.manifest)
        {
            return Err(RestoreError::Another { cluster }.into());
        }
        Ok(Restore { from: Some(from), point: None })
    }
}

/// Returns an address that does not depend on the working directory.
fn absolute(place: &Place) -> String {
    match place {
        Place::Folder(dir) => std::path::absolute(dir).as_deref().unwrap_or(dir).display().to_string(),
        Place::Bucket(_) => place.to_string(),
    }
}

/// Converts the error; [`RestoreError`] is released and cannot gain variants.
fn unusable(error: ArchiveError) -> RestoreError {
    match error {
        ArchiveError::Open(error) => error.into(),
        ArchiveError::Damaged(faults) => RestoreError::Faults(faults),
        error => RestoreError::Load { file: "the backup".to_owned(), source: error.into() },
    }
}

/// Checks that the initial settings that the backup determines are either at their default or equal to the backup's.
fn agree(founding: &FoundingSettings, backup: &Backup) -> Result<(), RestoreError> {
    let default = FoundingSettings::default();
    let settings = &backup.manifest().about.settings;
    let shards = backup.manifest().parts.iter().filter(|part| part.slots.is_some()).count();
    let shards = u64::try_from(shards).unwrap_or(u64::MAX);
    let of = |setting, is_free: bool, kept: &str| {
        if is_free { Ok(()) } else { Err(RestoreError::Setting { setting, kept: kept.to_owned() }) }
    };
    let free = |mine: &String, default: &String, kept: &String| mine == default || mine == kept;
    of("scl_id", free(&founding.scl_id, &default.scl_id, &settings.scl_id), &settings.scl_id)?;
    of("scl_base", free(&founding.scl_base, &default.scl_base, &settings.scl_base), &settings.scl_base)?;
    of("shards", [default.shards, shards].contains(&founding.shards), &shards.to_string())
}

impl Directory {
    /// Reads and checks the whole backup, if one is to be restored.
    pub(super) async fn check_backup(&self) -> Result<(), DirectoryError> {
        let Some(point) = self.inner.restore.point.clone() else { return Ok(()) };
        tracing::info!(
            cluster = banyan_client::cluster::number(point.snapshots().manifest().about.cluster),
            until = point.until().map(display),
            "reading the backup"
        );
        // In a separate task, because it may block on a disk. It cannot panic; if the runtime is shutting down, so is
        // this node.
        let checked = crate::task::spawn(async move { point.check().await });
        Ok(checked.await.map_err(|_| DirectoryError::Stopped)?.map_err(unusable)?)
    }

    /// Returns the initial state of a restored cluster: the backup's content, placed on these initial members. The
    /// result is the same on all of them.
    pub(super) fn restored_state(
        &self,
        cluster: u64,
        members: Vec<v1::NodeInfo>,
    ) -> Option<v1::DirectoryState> {
        let restore = &self.inner.restore;
        let founding = &self.inner.config.founding;
        let manifest = restore.point.as_ref()?.snapshots().manifest();
        let nodes: Vec<NodeId> = members.iter().map(|member| NodeId(member.node)).collect();
        let factor = usize::try_from(founding.replication_factor).unwrap_or(usize::MAX).min(nodes.len());
        // Assign replicas round-robin, as in a cluster that is initialized empty.
        let replicas = |at: usize| (0..factor).map(|replica| nodes[(at + replica) % nodes.len()]).collect();
        let shards = manifest.parts.iter().filter_map(|part| Some((part, part.slots?))).enumerate();
        let shard = |(at, (part, slots)): (usize, (&banyan_backup::Part, banyan_backup::Slots))| {
            let first = Slot(slots.first_slot);
            let last = Slot(slots.last_slot);
            Shard::founded(ShardId(part.group), first, last, replicas(at))
        };
        let backup_settings = &manifest.about.settings;
        let authorities = if founding.authorities.is_empty() {
            backup_settings.authorities.clone()
        } else {
            founding.authorities.clone()
        };
        let settings = v1::Settings {
            scl_id: backup_settings.scl_id.clone(),
            scl_base: backup_settings.scl_base.clone(),
            authorities,
            replication_factor: founding.replication_factor,
            founded_at_ms: backup_settings.founded_at_ms,
        };
        let shards: Vec<Shard> = shards.map(shard).collect();
        let is_read_only = restore.from.as_ref().is_some_and(|from| from.is_read_only);
        Some(v1::DirectoryState {
            cluster,
            mode: if is_read_only { v1::ClusterMode::Restored } else { v1::ClusterMode::Active }.into(),
            shards: shards.iter().map(Into::into).collect(),
            keys: Some(super::shards::keys_group_after(&shards, &nodes, factor)),
            // The backup's SCLs may be missing from the index of SCLs by `link`.
            features: features::common(&members)
                .into_iter()
                .filter(|feature| feature.name != Feature::LinkIndexComplete.name())
                .collect(),
            members,
            settings: Some(settings),
            restored: restore.from.clone(),
            ..Default::default()
        })
    }

    /// Loads this node's replicas, if they have to be restored. None of them runs yet.
    pub(super) async fn load<S: Shards>(&self, shards: &S) -> Result<(), DirectoryError> {
        let inner = &self.inner;
        let (Some(point), Some(state)) = (&inner.restore.point, founding::stored_state(&inner.store)?) else {
            return Ok(());
        };
        let view = View::try_from(state)
            .map_err(|error| DirectoryError::Stored { what: "initial state", why: error.to_string() })?;
        self.enable_storage_forms(&view.state.features).await?;
        let backup = point.snapshots();
        let own: BTreeMap<u64, &Shard> =
            view.placed_on(inner.node).map(|shard| (shard.id.0, shard)).collect();
        let parts = backup.manifest().parts.iter().filter(|part| own.contains_key(&part.group));
        for (position, part) in parts.collect::<Vec<_>>().into_iter().enumerate() {
            let shard = own[&part.group];
            let failed = |source| RestoreError::Load { file: backup.name(part), source };
            // A loaded replica has purged its initial entry.
            if inner.store.log(part.group).bounds().purged.is_none() {
                let file = backup.fetch(part, &inner.store.snapshot_dir()).await.map_err(failed)?;
                shards.load(shard, file.path().to_owned()).await.map_err(failed)?;
            }
            shards.replay(shard, &view, point, part).await.map_err(failed)?;
            tracing::info!(
                group = part.group,
                term = part.term,
                index = part.index,
                done = position + 1,
                total = own.len(),
                "replica loaded from the backup"
            );
        }
        let store = inner.store.clone();
        let loaded = Bytes::from_static(&[1]);
        let result = tokio::task::spawn_blocking(move || store.put_meta(LOADED, loaded)).await;
        Ok(result.map_err(|_| DirectoryError::Stopped)??)
    }
}
