//! A node's data directory. The directory belongs to one node of one cluster, and only one process
//! can use it at a time.
//!
//! ```text
//! identity       the cluster and the node that the data belongs to, as text
//! founding       exists while the node bootstraps its first groups; the node writes and removes it
//! joining        the nonce that a node without an identity sends in its join request
//! retired        the node was removed or discards its data; the next start empties the directory
//! damaged        the node has found a corrupt file; a clean scrub removes the mark
//! log-lost       the node has learned that its log is missing entries that it acknowledged
//! differs        the node computed a different result from a leader
//! copy           the node is a copy of a running node; lists the original cluster's addresses
//! cluster.json   the last known state of the cluster; the node writes it
//! recovery.json  recovery steps to run first at the next start; the node writes and removes it
//! secrets.json   the digests of secrets that were replaced; the node writes it
//! lock           locked while a process uses the directory
//! log/           the shared log
//! state/         the engine
//! set-aside/     the data from before a repair, kept until the node has caught up
//! ```
//!
//! An embedded database uses the same layout ([`EmbeddedDir`]). The identity file records whether
//! the directory belongs to a node or to an embedded database, and neither will open the other's
//! directory.

mod embedded;
mod identity;
mod pinned;
mod set_aside;

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, NodeId};
use rustix::fs::FlockOperation;
use rustix::io::Errno;

use crate::disk::{self, TEMP_SUFFIX, if_exists};
pub use embedded::EmbeddedDir;
pub use identity::Identity;
use identity::{Owner, read_owner, write_identity_file};
pub use pinned::with_real_paths;
use set_aside::SET_ASIDE;

const IDENTITY: &str = "identity";
/// The marker file that exists while the node bootstraps its first groups. It may be created before
/// the identity file.
pub const BOOTSTRAP_MARKER_FILE: &str = "founding";
/// The file that stores the last known cluster state.
pub const CLUSTER_STATE_FILE: &str = "cluster.json";
/// The file that lists the recovery steps a node must run first at its next start, after other
/// nodes have been permanently lost.
pub const RECOVERY_FILE: &str = "recovery.json";
/// The file that stores the digests of the secrets that are still valid.
pub const ROTATIONS_FILE: &str = "secrets.json";
/// The file that marks the directory as a copy.
pub const COPY_FILE: &str = "copy";
const JOINING: &str = "joining";
const RETIRED: &str = "retired";
const LOCK: &str = "lock";
const LOG: &str = "log";
const STATE: &str = "state";
const TITLE: &str = "flin data directory";

/// The directories that file systems create in an otherwise empty volume. In order, they come from
/// ext4, NetApp and Isilon, Btrfs and GPFS, and ZFS.
const FILE_SYSTEM_DIRS: [&str; 4] = ["lost+found", ".snapshot", ".snapshots", ".zfs"];

type Result<T> = std::result::Result<T, DataDirError>;

/// The reason why a data directory cannot be used. The error message tells the user what to do.
/// Only [`DataDirError::InUse`] is worth retrying.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error(
        "the data directory {path} is in use by another process; stop that one, or choose another \
         directory"
    )]
    InUse { path: PathBuf },
    /// The directory contains files, but has no identity file to show that they belong to Flin.
    #[error(
        "{path} is not a data directory of Flin: it has `{found}`, but no identity; choose an \
         empty directory"
    )]
    Foreign { path: PathBuf, found: String },
    /// The directory was written by a newer version of Flin.
    #[error(
        "the data directory {path} has format {found}, this version reads up to {}; start the \
         newer version of Flin again",
        FeatureLevel::NEWEST
    )]
    Newer { path: PathBuf, found: FeatureLevel },
    /// A node tried to open the directory of an embedded database.
    #[error("{path} has the data of an embedded database, not of a node; choose another directory")]
    Embedded { path: PathBuf },
    /// An embedded database tried to open a node's directory.
    #[error(
        "{path} has the data of a Flin node, not of an embedded database; choose another directory"
    )]
    NodeData { path: PathBuf },
    /// The identity file is corrupted.
    #[error("the identity file {path} is damaged: {what}")]
    BadIdentity { path: PathBuf, what: String },
    /// The directory already has a different identity.
    #[error(
        "the data directory {path} belongs to node {} of cluster {}, not to node {} of cluster {}",
        present.node_id, present.cluster_id, wanted.node_id, wanted.cluster_id
    )]
    OtherIdentity { path: PathBuf, present: Identity, wanted: Identity },
    /// The file system returned an error for the operation `act` on a file or directory.
    #[error("{act} {path}")]
    Disk { act: &'static str, path: PathBuf, source: io::Error },
}

/// A node's data directory, locked by this process. Dropping the value unlocks the directory.
#[derive(Debug, derive_more::Deref)]
pub struct DataDir {
    #[deref]
    dir: LockedDir,
    identity: Option<Identity>,
    emptied: bool,
}

/// A locked directory with the layout that nodes and embedded databases share.
#[derive(Debug)]
pub struct LockedDir {
    path: PathBuf,
    /// The lock file. The kernel releases its `flock` when the process exits.
    lock: File,
    /// The open directory handle that keeps a [pinned] `path` valid.
    pin: Option<File>,
}

impl LockedDir {
    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the log directory.
    pub fn log_dir(&self) -> PathBuf {
        self.path.join(LOG)
    }

    /// Returns the path of the engine's directory.
    pub fn state_dir(&self) -> PathBuf {
        self.path.join(STATE)
    }
}

impl Drop for LockedDir {
    /// Releases the lock explicitly. Closing the file is not enough, because a newly forked child
    /// process also has the file open until it calls `exec`.
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.lock, FlockOperation::Unlock);
    }
}

impl DataDir {
    /// Locks the directory at `path`, creating it if it is missing and emptying it if it is
    /// retired.
    ///
    /// # Errors
    /// See [`DataDirError`]. A rejected directory is left unchanged.
    pub fn open(path: impl AsRef<Path>) -> Result<DataDir> {
        let dir = create_and_lock(path.as_ref())?;
        let path = dir.path.clone();
        let emptied = empty_if_retired(&path)?;
        let identity = match read_owner(&path)? {
            None => None,
            Some(Owner::Node(identity)) => Some(identity),
            Some(Owner::Embedded(_)) => return Err(DataDirError::Embedded { path }),
        };
        create_subdirs(&path)?;
        Ok(DataDir { dir, identity, emptied })
    }

    /// Locks the directory at `path` without reading its identity. The returned directory is only
    /// meant to be [retired](Self::retire).
    ///
    /// # Errors
    /// Returns [`DataDirError::InUse`] or a disk error.
    pub fn lock_damaged(path: impl AsRef<Path>) -> Result<DataDir> {
        Ok(DataDir { dir: take_lock(path.as_ref())?, identity: None, emptied: false })
    }

    /// Rechecks the identity of a directory that [`Self::open`] rejected.
    ///
    /// # Errors
    /// Returns the reason why the directory is still rejected.
    pub fn check_identity(&self) -> Result<()> {
        reject_foreign(&self.path)?;
        read_owner(&self.path).map(drop)
    }

    /// Returns the identity of the node that owns the directory, or `None` if the directory is new.
    pub fn identity(&self) -> Option<Identity> {
        self.identity
    }

    /// Durably writes the directory's identity. Call this before writing any data. Calling it again
    /// with the same identity does nothing. `format` is the cluster's feature level.
    ///
    /// # Errors
    /// Returns [`DataDirError::OtherIdentity`] if the directory has a different identity.
    pub fn write_identity(
        &mut self,
        cluster_id: ClusterId,
        node_id: NodeId,
        format: FeatureLevel,
    ) -> Result<()> {
        let wanted = Identity { cluster_id, node_id, format };
        match self.identity {
            Some(own) if (own.cluster_id, own.node_id) == (cluster_id, node_id) => return Ok(()),
            Some(present) => {
                let path = self.path.clone();
                return Err(DataDirError::OtherIdentity { path, present, wanted });
            }
            None => {}
        }

        write_identity_file(&self.path, wanted)?;
        self.identity = Some(wanted);
        Ok(())
    }

    /// Durably raises the directory's format, so that versions that do not support `format` reject
    /// the directory. The format is never lowered. The directory must already have an identity.
    pub fn raise_format(&self, format: FeatureLevel) -> Result<()> {
        match read_owner(&self.path)? {
            Some(Owner::Node(identity)) if identity.format < format => {
                write_identity_file(&self.path, Identity { format, ..identity })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether [`Self::open`] found the directory retired and emptied it.
    pub fn was_emptied(&self) -> bool {
        self.emptied
    }

    /// Returns the nonce that the node sent in its request to join the cluster. Returns `None` if
    /// the node never asked to join or is already a member.
    pub fn nonce(&self) -> Result<Option<String>> {
        let file = self.path.join(JOINING);
        if_exists(fs::read_to_string(&file)).map_err(io_error("read", &file))
    }

    /// Durably saves the nonce that the node is about to send in its request to join the cluster.
    pub fn save_nonce(&self, nonce: &str) -> Result<()> {
        write_atomically(&self.path, JOINING, nonce, "write the nonce in")
    }

    /// Removes the nonce once the node has an identity. Succeeds even if there is no nonce.
    pub fn clear_nonce(&self) -> Result<()> {
        remove(&self.path.join(JOINING))?;
        sync_dir(&self.path)
    }

    /// Durably marks the directory as retired. The next process that opens the directory sets the
    /// data aside if there is enough free space, and deletes it otherwise.
    ///
    /// The emptied directory keeps `nonce`, which ensures that the node joins the existing cluster
    /// and never forms a new cluster under its old id.
    pub fn retire(&self, nonce: &str) -> Result<()> {
        self.delete_set_aside()?;
        write_atomically(&self.path, RETIRED, nonce, "write the mark in")
    }

    /// Durably sets a mark on the directory. `cause` is a human-readable explanation, which may be
    /// lost if the node crashes or the disk is full.
    pub fn mark(&self, mark: Mark, cause: &str) -> Result<()> {
        let path = self.path.join(mark.file());
        let write = || {
            let mut file = File::create(&path)?;
            let _ = file.write_all(cause.as_bytes());
            file.sync_all()
        };
        write().map_err(io_error("write", &path))?;
        sync_dir(&self.path)
    }

    /// Durably removes a mark. Succeeds even if the mark is not set.
    pub fn unmark(&self, mark: Mark) -> Result<()> {
        remove(&self.path.join(mark.file()))?;
        sync_dir(&self.path)
    }

    /// Returns the cause recorded for a mark, or `None` if the mark is not set. The cause is never
    /// an empty string.
    pub fn mark_cause(&self, mark: Mark) -> Result<Option<String>> {
        let file = self.path.join(mark.file());
        let cause = if_exists(fs::read(&file)).map_err(io_error("read", &file))?;
        Ok(cause.map(|cause| match &cause[..] {
            [] => "an unknown cause".to_owned(),
            cause => String::from_utf8_lossy(cause).into_owned(),
        }))
    }

    /// Returns the addresses of the cluster that this directory was copied from. The list is empty
    /// if the directory is not a copy.
    pub fn original_addresses(&self) -> Result<Vec<String>> {
        let file = self.path.join(COPY_FILE);
        let text = if_exists(fs::read_to_string(&file)).map_err(io_error("read", &file))?;
        Ok(text.unwrap_or_default().split_whitespace().map(str::to_owned).collect())
    }

    /// Durably marks the directory as having been copied from the cluster at `addresses`.
    pub fn mark_as_copy(&self, addresses: &[&str]) -> Result<()> {
        write_atomically(&self.path, COPY_FILE, &addresses.join("\n"), "write the mark in")
    }
}

/// Creates the directory if it is missing and locks it. Fails if the directory contains foreign
/// files.
fn create_and_lock(path: &Path) -> Result<LockedDir> {
    fs::create_dir_all(path).map_err(io_error("create the data directory", path))?;
    reject_foreign(path)?;
    let dir = take_lock(path)?;
    // Check again, because another process may have used the directory before the lock was taken.
    reject_foreign(&dir.path)?;
    Ok(dir)
}

/// Creates the subdirectories for the log and the engine, and hides the data from other users.
fn create_subdirs(path: &Path) -> Result<()> {
    for name in [LOG, STATE] {
        let dir = path.join(name);
        fs::create_dir_all(&dir).map_err(io_error("create", &dir))?;
    }

    // The directory itself may belong to another user, as the root of a Kubernetes volume does, so
    // restrict its entries too. Kubernetes may also have widened their permissions.
    let entries = [LOG, STATE, SET_ASIDE, CLUSTER_STATE_FILE, RECOVERY_FILE, ROTATIONS_FILE];
    for entry in entries.map(|name| path.join(name)).iter().map(PathBuf::as_path).chain([path]) {
        disk::make_private(entry).map_err(io_error("restrict the permissions of", entry))?;
    }
    sync_dir(path)
}

/// Writes a file like [`disk::write_durably`], but reports a distinct error for each of the two
/// steps.
fn write_atomically(path: &Path, name: &str, text: &str, act: &'static str) -> Result<()> {
    disk::replace_file(&path.join(name), text.as_bytes()).map_err(io_error(act, path))?;
    sync_dir(path)
}

/// Deletes all of Flin's files from the directory if it is retired. The marker file is deleted
/// last, so the cleanup runs again after a crash. Any other files are left in place and are
/// reported as foreign when the directory is opened.
fn empty_if_retired(path: &Path) -> Result<bool> {
    if !has_file(path, RETIRED)? {
        return Ok(false);
    }

    let file = |name: &str| path.join(name);
    let draft = |name: &str| path.join(format!("{name}{TEMP_SUFFIX}"));
    let mark = file(RETIRED);
    let nonce = fs::read_to_string(&mark).map_err(io_error("read", &mark))?;

    // In 0.4.0 and earlier, a removed node leaves no nonce.
    if !nonce.is_empty() {
        set_aside::set_aside_if_space(path).map_err(io_error("set aside the data in", path))?;
    }
    for dir in [LOG, STATE].map(file) {
        if_exists(fs::remove_dir_all(&dir)).map_err(io_error("empty", &dir))?;
    }

    let written_by_node = [CLUSTER_STATE_FILE, RECOVERY_FILE, ROTATIONS_FILE];
    let mut files = Vec::from(written_by_node.map(file));
    for name in written_by_node {
        // Versions up to 0.3.0 use the first of these two names for the temporary file.
        files.extend([file(name).with_extension("new"), draft(name)]);
    }
    files.extend(Mark::ALL.map(Mark::file).map(file));
    files.extend([BOOTSTRAP_MARKER_FILE, JOINING].map(file));
    files.extend([draft(JOINING), draft(IDENTITY), file(IDENTITY)]);
    files.iter().try_for_each(|file| remove(file))?;

    if !nonce.is_empty() {
        write_atomically(path, JOINING, &nonce, "write the nonce in")?;
    }
    sync_dir(path)?;
    remove(&mark)?;
    sync_dir(path)?;
    Ok(true)
}

/// Removes a file if it exists.
fn remove(file: &Path) -> Result<()> {
    if_exists(fs::remove_file(file)).map(drop).map_err(io_error("remove", file))
}

/// Rejects a directory that contains files but has no Flin identity.
fn reject_foreign(path: &Path) -> Result<()> {
    if has_file(path, IDENTITY)? || has_file(path, RETIRED)? {
        return Ok(());
    }

    let unreadable = || io_error("read the data directory", path);
    for entry in fs::read_dir(path).map_err(unreadable())? {
        let name = entry.map_err(unreadable())?.file_name().to_string_lossy().into_owned();
        let is_allowed = match name.as_str() {
            BOOTSTRAP_MARKER_FILE | LOCK | JOINING | COPY_FILE | SET_ASIDE => true,
            draft
                if matches!(
                    draft.strip_suffix(TEMP_SUFFIX),
                    Some(IDENTITY | JOINING | COPY_FILE)
                ) =>
            {
                true
            }
            LOG | STATE => is_empty_dir(&path.join(&name))?,
            other => FILE_SYSTEM_DIRS.contains(&other),
        };
        if !is_allowed {
            return Err(DataDirError::Foreign { path: path.to_path_buf(), found: name });
        }
    }
    Ok(())
}

fn has_file(path: &Path, name: &str) -> Result<bool> {
    path.join(name).try_exists().map_err(io_error("read the data directory", path))
}

fn is_empty_dir(path: &Path) -> Result<bool> {
    match fs::read_dir(path) {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == ErrorKind::NotADirectory => Ok(false),
        Err(error) => Err(io_error("read", path)(error)),
    }
}

fn take_lock(path: &Path) -> Result<LockedDir> {
    // Files are opened by path for as long as the directory is in use. Resolve the path up front,
    // because the working directory or a symbolic link may change in the meantime.
    let path = fs::canonicalize(path).map_err(io_error("find the data directory", path))?;

    let lock_path = path.join(LOCK);
    let mut options = OpenOptions::new();
    let lock = options.read(true).write(true).create(true).truncate(false).open(&lock_path);
    let lock = lock.map_err(io_error("open the lock file", &lock_path))?;
    match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(LockedDir { path, lock, pin: None }),
        Err(Errno::WOULDBLOCK) => Err(DataDirError::InUse { path }),
        Err(error) => Err(io_error("lock", &lock_path)(error.into())),
    }
}

fn sync_dir(path: &Path) -> Result<()> {
    disk::sync_dir(path).map_err(io_error("sync the data directory", path))
}

fn io_error(act: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let path = path.to_path_buf();
    move |source| DataDirError::Disk { act, path, source }
}

/// A problem with the data in a directory. Each mark is stored as a file so that it survives
/// restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A file is corrupt.
    Damaged,
    /// The log is readable but is missing entries that the node acknowledged. The node must not
    /// vote with this log.
    LogLost,
    /// A replica computed a different result from its leader.
    Differs,
}

impl Mark {
    const ALL: [Mark; 3] = [Mark::Damaged, Mark::LogLost, Mark::Differs];

    const fn file(self) -> &'static str {
        match self {
            Mark::Damaged => "damaged",
            Mark::LogLost => "log-lost",
            Mark::Differs => "differs",
        }
    }
}
