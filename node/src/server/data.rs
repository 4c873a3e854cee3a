//! Manages a node's data directory: locks it, stores the node's identity, and opens the log and the
//! engine.
//!
//! The identity is written before anything else and never changes. [`super::identity`] decides
//! which identity a new directory gets. A node that has voted with a log must never vote again
//! without that log (docs/internals/membership.md).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flin_engine::data_dir::{
    BOOTSTRAP_MARKER_FILE, CLUSTER_STATE_FILE, DataDir, DataDirError, Mark,
};
use flin_engine::disk::{RealDisk, if_exists, sync_dir};
use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::priority::{Priority, lower_rocksdb_priority, with_priority};
use flin_engine::rocks::{RocksEngine, RocksOptions};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_groups::HostError;
use flin_groups::membership::hosting::{NewReplica, create_replicas};
use flin_membership::join::Joined;
use flin_membership::recovery::hosted;
use flin_meta::{ClusterState, InitialReplicaState};
use flin_storage::engine::{Engine, EngineError};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, GroupId, NodeId};
use flin_storage::log::{Log, LogError};
use tracing::info;

use super::{disk_space, open_files};
use crate::bootstrap::Bootstrap;
use crate::peer::cluster::{load_cached, store_cached, try_load_cached};
use crate::peer::recovery::{ForceRecoverError, force_recover};
use crate::settings::Settings;

/// The rate limit for the data that the engine's flushes and compactions write and delete. A higher
/// rate or a burst would delay the log, which every write waits for.
const BACKGROUND_BYTES_PER_SECOND: u64 = 256 << 20;
/// The maximum size of the key filter. It limits the scan at startup to 50 million keys.
const KEY_FILTER_BYTES_MAX: u64 = 64 << 20;

/// A reason why a node's data cannot be used. Restarting does not help, so the message explains how
/// to fix the problem.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// The directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DataDirError),
    /// The identity is missing or corrupt, although the other files belong to this cluster.
    #[error(transparent)]
    IdentityLost(DataDirError),
    /// A file or directory cannot be read.
    #[error("read {path}")]
    Read { path: PathBuf, source: io::Error },
    /// The data belongs to another cluster.
    #[error(
        "{path} holds data of cluster {found}, but this node is configured to serve cluster \
         {wanted}; give it the right volume, or an empty one"
    )]
    OtherCluster { path: PathBuf, found: ClusterId, wanted: ClusterId },
    /// The data belongs to another node.
    #[error(
        "{path} holds data of node {found}, which is {owner}, but this node is {name}; volumes \
         were swapped or cloned: give each node its own, and a new node an empty one"
    )]
    OtherNode { path: PathBuf, name: String, found: NodeId, owner: String },
    /// The directory has an identity but no log.
    #[error(
        "{path} has an identity but no log: the log was removed. The node will not vote without \
         it. Restore the volume; if it is gone for good, empty the directory, and the node joins \
         as a new one"
    )]
    LogGone { path: PathBuf },
    /// An earlier process found that log entries are missing, and recorded the `cause`.
    #[error("{cause}")]
    LogLost { cause: String },
    /// The log cannot be used.
    #[error("open the log")]
    Log(#[from] LogError),
    /// The engine cannot be used.
    #[error("open the state")]
    Engine(#[from] EngineError),
    /// The meta group could not be created.
    #[error("create the meta group")]
    Host(#[from] HostError),
    /// A forced recovery failed.
    #[error("recover")]
    Recovery(#[from] ForceRecoverError),
    /// A write failed. The node was writing either the marker for an unfinished first start, or the
    /// cluster state that it received when it joined.
    #[error("write {path}")]
    Mark { path: PathBuf, source: io::Error },
}

type Result<T, E = DataError> = std::result::Result<T, E>;

/// A node's data directory with its log and engine open. Dropping it releases the lock.
pub(super) struct OpenData {
    pub(super) directory: Arc<DataDir>,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) log: Arc<SharedLog<RealDisk>>,
    pub(super) cluster_cache: PathBuf,
}

/// A data directory that this process has locked but not opened yet.
pub(super) struct LockedDataDir {
    pub(super) directory: DataDir,
    /// The nonce of the join request, if the node has made one and has no identity yet.
    pub(super) nonce: Option<String>,
    /// Whether the identity is missing or corrupt even though the other files belong to this
    /// cluster.
    pub(super) has_lost_identity: bool,
    /// The cluster state that was cached in the directory when it was locked.
    pub(super) cached_state: Option<ClusterState>,
}

impl LockedDataDir {
    /// Locks the data directory named in `settings`, unless it belongs to another node. A removed
    /// node's directory is emptied.
    pub(super) fn lock(settings: &Settings, bootstrap: &Bootstrap) -> Result<Self> {
        let path = &settings.data_dir;
        let cache = path.join(CLUSTER_STATE_FILE);
        let cluster_id = bootstrap.genesis.cluster_id;
        let is_of_cluster =
            || load_cached(&cache).is_some_and(|state| state.cluster_id == cluster_id);

        let (directory, has_lost_identity) = match DataDir::open(path) {
            Err(error) if is_identity_lost(&error) && is_of_cluster() => {
                (DataDir::lock_damaged(path)?, true)
            }
            opened => (opened?, false),
        };
        if directory.was_emptied() {
            info!(path = %path.display(), "emptied the data directory to join as a new node");
        }

        let nonce = directory.nonce()?;

        // Read errors are fatal here, because a copy needs its recorded address to find the
        // original node.
        let cached_state =
            try_load_cached(&cache).map_err(|source| DataError::Read { path: cache, source })?;

        let mut locked = LockedDataDir { directory, nonce, has_lost_identity, cached_state };
        locked.check_owner(&settings.node_name, bootstrap)?;
        if locked.nonce.is_some() && locked.node().is_some() {
            locked.directory.clear_nonce()?;
            locked.nonce = None;
        }
        Ok(locked)
    }

    /// Returns the node that owns the data, or `None` if the directory is empty.
    pub(super) fn node(&self) -> Option<NodeId> {
        self.directory.identity().map(|identity| identity.node_id)
    }

    fn check_owner(&self, name: &str, bootstrap: &Bootstrap) -> Result<()> {
        let Some(identity) = self.directory.identity() else { return Ok(()) };
        let path = self.directory.path().to_owned();
        let found = identity.node_id;
        let wanted = bootstrap.genesis.cluster_id;
        if identity.cluster_id != wanted {
            return Err(DataError::OtherCluster { path, found: identity.cluster_id, wanted });
        }

        // Ids are never reused, so the data still belongs to the member that had this id. Prefer
        // the cached state, because the ids in a bootstrap file written for adopted volumes are
        // only a guess.
        let member = self.cached_state.as_ref().and_then(|state| state.members.get(&found));
        let initial = bootstrap.genesis.members.iter().find(|member| member.node_id == found);
        let owner = member
            .map(|member| member.name.clone())
            .or_else(|| initial.map(|member| member.name.clone()));
        match owner.filter(|owner| owner != name) {
            Some(owner) => Err(DataError::OtherNode { path, name: name.to_owned(), found, owner }),
            None => Ok(()),
        }
    }

    /// Writes the identity of one of the cluster's initial members. The cluster is founded at the
    /// newest feature level, so older versions must not start on this directory.
    pub(super) fn form_cluster(&mut self, cluster: ClusterId, node: NodeId) -> Result<()> {
        self.write_identity(cluster, node, FeatureLevel::NEWEST)?;
        info!(%cluster, %node, "created the data of an initial member");
        Ok(())
    }

    /// Returns the nonce to join with. If there is none on disk yet, saves and returns `fresh`.
    pub(super) fn save_nonce(&mut self, fresh: String) -> Result<String> {
        if self.nonce.is_none() {
            self.directory.save_nonce(&fresh)?;
        }
        Ok(self.nonce.get_or_insert(fresh).clone())
    }

    /// Writes the identity that the cluster assigned to the nonce. If the node crashes before that,
    /// the nonce remains on disk, and the next join request with it receives the same identity.
    pub(super) fn join(&mut self, cluster: ClusterId, joined: &Joined) -> Result<()> {
        self.write_identity(cluster, joined.node, joined.state.feature_level)?;
        let cache = self.directory.path().join(CLUSTER_STATE_FILE);
        store_cached(&cache, &joined.state)
            .map_err(|source| DataError::Mark { path: cache, source })?;
        self.directory.clear_nonce()?;
        self.nonce = None;
        Ok(())
    }

    /// Writes the identity. A marker file is created before this write and removed once the log has
    /// its first entries, so that a crash in between can be distinguished from a lost log.
    fn write_identity(
        &mut self,
        cluster: ClusterId,
        node: NodeId,
        format: FeatureLevel,
    ) -> Result<()> {
        mark(&self.directory.path().join(BOOTSTRAP_MARKER_FILE))?;
        Ok(self.directory.write_identity(cluster, node, format)?)
    }

    /// Converts this into a shared directory handle. The identity can no longer change.
    pub(super) fn share(self) -> Arc<DataDir> {
        Arc::new(self.directory)
    }
}

impl OpenData {
    /// Opens the data of `node`. Its identity must already have been written.
    pub(super) fn open(
        directory: Arc<DataDir>,
        node: NodeId,
        settings: &Settings,
        bootstrap: &Bootstrap,
    ) -> Result<OpenData> {
        let path = directory.path();
        if let Some(cause) = directory.mark_cause(Mark::LogLost)? {
            return Err(DataError::LogLost { cause });
        }

        let founding = path.join(BOOTSTRAP_MARKER_FILE);
        let log_dir = directory.log_dir();
        let is_founding = founding.try_exists().map_err(unreadable(&founding))?;
        if !is_founding && is_empty(&log_dir).map_err(unreadable(&log_dir))? {
            return Err(DataError::LogGone { path: path.to_owned() });
        }

        let memory = settings.memory();
        let options = LogOptions {
            cache_bytes: memory.log_cache_bytes,
            segment_bytes: settings.log_segment_bytes,
            budget_bytes: settings.log_budget_bytes,
            ..LogOptions::default()
        };
        let log = Arc::new(SharedLog::open(RealDisk, &log_dir, options)?);

        let options = RocksOptions {
            block_cache_bytes: to_usize(memory.block_cache_bytes),
            write_buffer_bytes: to_usize(memory.write_buffer_bytes),
            background_bytes_per_second: Some(BACKGROUND_BYTES_PER_SECOND),
            open_files_max: open_files::engine_limit(settings),
            free_bytes: disk_space::measure(&log_dir).map_or(u64::MAX, |disk| disk.free),
            ..RocksOptions::default()
        };
        lower_rocksdb_priority(&options);
        let engine = RocksEngine::open(directory.state_dir(), options)?;

        let filter_bytes = (memory.hot_record_bytes / 16).min(KEY_FILTER_BYTES_MAX);
        let options = RowCacheOptions::from_rocksdb_budget(
            to_usize(memory.write_buffer_bytes),
            to_usize(memory.hot_record_bytes - filter_bytes),
        );
        let row_cache = with_priority(Priority::Flush, || RowCache::with_flusher(engine, options))
            .flatten()
            .map_err(|error| {
                EngineError::new("start the thread that flushes the row cache", error)
            })?;
        let row_cache = row_cache.with_key_filter(to_usize(filter_bytes));
        let engine: Arc<dyn Engine> = Arc::new(match memory.last_uses_bytes {
            0 => row_cache,
            bytes => row_cache.with_last_uses(to_usize(bytes)),
        });

        if is_founding {
            create_meta_replica(&*engine, &*log, bootstrap, node)?;
            unmark(&founding)?;
        }

        force_recover(path, node, &engine, &(log.clone() as Arc<dyn Log>))?;
        let cluster_cache = path.join(CLUSTER_STATE_FILE);
        Ok(OpenData { directory, engine, log, cluster_cache })
    }
}

/// Creates this node's replica of the meta group, if the node is an initial member that is assigned
/// one and the replica does not exist yet. A node that joined later never has an initial member's
/// id.
fn create_meta_replica(
    engine: &dyn Engine,
    log: &dyn Log,
    bootstrap: &Bootstrap,
    node: NodeId,
) -> Result<(), HostError> {
    let group = GroupId::META;
    let first = bootstrap.genesis.begin().expect("a bootstrap file is checked when it is read");
    let configuration = first.first_configuration(group);
    let replica = configuration.replica_on(node);
    if let Some(replica) = replica.filter(|_| hosted(log, group).is_none()) {
        let birth = Some(InitialReplicaState { configuration, partitions: Default::default() });
        create_replicas(engine, log, &[NewReplica { group, replica, birth }])?;
    }
    Ok(())
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// Returns whether a directory is missing or has no entries. A failed listing proves neither, so it
/// is returned as an error.
fn is_empty(directory: &Path) -> io::Result<bool> {
    let first = if_exists(fs::read_dir(directory))?.and_then(|mut entries| entries.next());
    Ok(first.transpose()?.is_none())
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> DataError {
    |source| DataError::Read { path: path.to_owned(), source }
}

fn is_identity_lost(error: &DataDirError) -> bool {
    matches!(error, DataDirError::BadIdentity { .. } | DataDirError::Foreign { .. })
}

/// Rereads the identity of a directory after it was found to be lost.
pub(super) fn check_identity(directory: &DataDir) -> Result<()> {
    directory.check_identity().map_err(|error| match is_identity_lost(&error) {
        true => DataError::IdentityLost(error),
        false => error.into(),
    })
}

fn mark(path: &Path) -> Result<()> {
    let failed = |source| DataError::Mark { path: path.to_owned(), source };
    fs::File::create(path).and_then(|file| file.sync_all()).map_err(failed)?;
    sync_parent(path).map_err(failed)
}

fn unmark(path: &Path) -> Result<()> {
    let failed = |source| DataError::Mark { path: path.to_owned(), source };
    fs::remove_file(path).and_then(|()| sync_parent(path)).map_err(failed)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), sync_dir)
}
