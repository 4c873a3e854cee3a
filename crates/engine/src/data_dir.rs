//! A node's data directory. It belongs to one node of one cluster, and one process at a time uses
//! it.
//!
//! ```text
//! identity       the cluster and the node that the data belongs to, as text
//! founding       exists while the node bootstraps its first groups; the node writes and removes it
//! joining        the nonce with which a node without an identity asks to join its cluster
//! retired        the node was removed or gives up its data; the next process empties the directory
//! damaged        the node has found a corrupt file; a clean scrub removes the mark
//! log-lost       the node has learned that its log lacks entries which it has acknowledged
//! differs        the node has computed another result than a leader
//! copy           the node is a copy of a running one; it lists the addresses of that cluster
//! cluster.json   the last known state of the cluster; the node writes it
//! recovery.json  what the node has to do first at its next start; the node writes and removes it
//! secrets.json   the digests of secrets that were replaced; the node writes it
//! lock           locked while a process uses the directory
//! log/           the shared log
//! state/         the engine
//! set-aside/     the data from before a repair, until the node has caught up
//! ```
//!
//! An embedded database has the same layout ([`EmbeddedDir`]). The identity tells which of the two
//! it is, and neither opens the directory of the other.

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

use crate::disk::{self, DRAFT_SUFFIX, if_exists};
pub use embedded::EmbeddedDir;
pub use identity::Identity;
use identity::{Owner, read_owner, write_identity_file};
pub use pinned::with_real_paths;
use set_aside::SET_ASIDE;

const IDENTITY: &str = "identity";
/// The file that exists while the node bootstraps its first groups. It may be older than the
/// identity.
pub const BOOTSTRAP_MARKER_FILE: &str = "founding";
/// The file with the last known state of the cluster.
pub const CLUSTER_STATE_FILE: &str = "cluster.json";
/// The file with what a node has to do first at its next start, after other nodes were lost for
/// good.
pub const RECOVERY_FILE: &str = "recovery.json";
/// The file with the digests of the secrets that are still valid.
pub const ROTATIONS_FILE: &str = "secrets.json";
/// The file that marks the directory as a copy.
pub const COPY_FILE: &str = "copy";
const JOINING: &str = "joining";
const RETIRED: &str = "retired";
const LOCK: &str = "lock";
const LOG: &str = "log";
const STATE: &str = "state";
const TITLE: &str = "flin data directory";

/// Directories that file systems have in an empty volume: ext4, NetApp and Isilon, Btrfs and GPFS,
/// and ZFS.
const OF_FILE_SYSTEMS: [&str; 4] = ["lost+found", ".snapshot", ".snapshots", ".zfs"];

type Result<T> = std::result::Result<T, DataDirError>;

/// Why a directory cannot be used. The message says what to do. A retry can help only with
/// [`DataDirError::InUse`].
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error(
        "the data directory {path} is in use by another process; stop that one, or choose another \
         directory"
    )]
    InUse { path: PathBuf },
    /// The directory has files, but no identity that says that they are Flin's.
    #[error(
        "{path} is not a data directory of Flin: it has `{found}`, but no identity; choose an \
         empty directory"
    )]
    Foreign { path: PathBuf, found: String },
    /// A newer version of Flin wrote it.
    #[error(
        "the data directory {path} has format {found}, this version reads up to {}; start the \
         newer version of Flin again",
        FeatureLevel::NEWEST
    )]
    Newer { path: PathBuf, found: FeatureLevel },
    /// A node tried to open the directory of an embedded database.
    #[error("{path} has the data of an embedded database, not of a node; choose another directory")]
    Embedded { path: PathBuf },
    /// An embedded database was to be opened in the directory of a node.
    #[error(
        "{path} has the data of a Flin node, not of an embedded database; choose another directory"
    )]
    NodeData { path: PathBuf },
    /// The identity file is damaged.
    #[error("the identity file {path} is damaged: {what}")]
    BadIdentity { path: PathBuf, what: String },
    /// The directory already has another identity.
    #[error(
        "the data directory {path} belongs to node {} of cluster {}, not to node {} of cluster {}",
        present.node_id, present.cluster_id, wanted.node_id, wanted.cluster_id
    )]
    OtherIdentity { path: PathBuf, present: Identity, wanted: Identity },
    /// The file system returned an error for the operation `act` on a file or directory.
    #[error("{act} {path}")]
    Disk { act: &'static str, path: PathBuf, source: io::Error },
}

/// The data directory of a node that this process has locked. Dropping it unlocks the directory.
#[derive(Debug, derive_more::Deref)]
pub struct DataDir {
    #[deref]
    dir: LockedDir,
    identity: Option<Identity>,
    emptied: bool,
}

/// What the directories of nodes and of embedded databases have in common: the lock, and the
/// layout.
#[derive(Debug)]
pub struct LockedDir {
    path: PathBuf,
    /// It has an `flock`, which the kernel releases when the process ends.
    lock: File,
    /// Keeps a [pinned] `path` valid.
    pin: Option<File>,
}

impl LockedDir {
    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory of the log.
    pub fn log_dir(&self) -> PathBuf {
        self.path.join(LOG)
    }

    /// The directory of the engine.
    pub fn state_dir(&self) -> PathBuf {
        self.path.join(STATE)
    }
}

impl Drop for LockedDir {
    /// Closing the file is not enough: a child process that is just being started has it open too,
    /// until it executes its program.
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.lock, FlockOperation::Unlock);
    }
}

impl DataDir {
    /// Locks the directory at `path`. It is created if it is missing, and emptied if it is retired.
    ///
    /// # Errors
    /// See [`DataDirError`]. A directory that is refused is not changed.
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

    /// Locks the directory at `path` without reading its identity. It is only good for being
    /// [retired](Self::retire).
    ///
    /// # Errors
    /// [`DataDirError::InUse`], or an error of the disk.
    pub fn lock_damaged(path: impl AsRef<Path>) -> Result<DataDir> {
        Ok(DataDir { dir: take_lock(path.as_ref())?, identity: None, emptied: false })
    }

    /// Reads the identity again, for a directory that [`Self::open`] has rejected.
    ///
    /// # Errors
    /// Why it is still rejected.
    pub fn check_identity(&self) -> Result<()> {
        refuse_foreign(&self.path)?;
        read_owner(&self.path).map(drop)
    }

    /// The node that the directory belongs to; `None` if it is new.
    pub fn identity(&self) -> Option<Identity> {
        self.identity
    }

    /// Gives the directory an identity, which is durable on return. To be called before any data is
    /// written; calling it again with the same identity does nothing. `format` is the feature level
    /// of the cluster.
    ///
    /// # Errors
    /// [`DataDirError::OtherIdentity`] if the directory has another identity.
    pub fn write_identity(
        &mut self,
        cluster_id: ClusterId,
        node_id: NodeId,
        format: FeatureLevel,
    ) -> Result<()> {
        let wanted = Identity { cluster_id, node_id, format };
        match self.identity {
            Some(it) if (it.cluster_id, it.node_id) == (cluster_id, node_id) => return Ok(()),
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

    /// Marks the directory with a newer format, durably: from now on, versions that do not know it
    /// refuse the directory. A newer mark stays. The directory has an identity.
    pub fn raise_format(&self, format: FeatureLevel) -> Result<()> {
        match read_owner(&self.path)? {
            Some(Owner::Node(identity)) if identity.format < format => {
                write_identity_file(&self.path, Identity { format, ..identity })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Whether the directory was retired, and has been emptied by [`Self::open`].
    pub fn was_emptied(&self) -> bool {
        self.emptied
    }

    /// The nonce with which the node asked to join its cluster; `None` if it never asked, or is a
    /// member.
    pub fn nonce(&self) -> Result<Option<String>> {
        let file = self.path.join(JOINING);
        if_exists(fs::read_to_string(&file)).map_err(failed("read", &file))
    }

    /// Saves the nonce with which the node is about to ask to join its cluster. It is durable on
    /// return.
    pub fn save_nonce(&self, nonce: &str) -> Result<()> {
        write_atomically(&self.path, JOINING, nonce, "write the nonce in")
    }

    /// Removes the nonce, after the node has an identity. It is no error if there is none.
    pub fn clear_nonce(&self) -> Result<()> {
        remove(&self.path.join(JOINING))?;
        sync_dir(&self.path)
    }

    /// Marks the directory as retired, durably. The next process that opens it sets the data aside
    /// if there is room, and deletes it otherwise.
    ///
    /// The emptied directory has the `nonce`, so its node joins the cluster, and never forms one
    /// under its old id.
    pub fn retire(&self, nonce: &str) -> Result<()> {
        self.delete_set_aside()?;
        write_atomically(&self.path, RETIRED, nonce, "write the mark in")
    }

    /// Marks the directory, durably. `cause` is for people, and a crash or a full disk may lose it.
    pub fn mark(&self, mark: Mark, cause: &str) -> Result<()> {
        let path = self.path.join(mark.file());
        let write = || {
            let mut file = File::create(&path)?;
            let _ = file.write_all(cause.as_bytes());
            file.sync_all()
        };
        write().map_err(failed("write", &path))?;
        sync_dir(&self.path)
    }

    /// Removes a mark, durably. It is no error if there is none.
    pub fn unmark(&self, mark: Mark) -> Result<()> {
        remove(&self.path.join(mark.file()))?;
        sync_dir(&self.path)
    }

    /// The cause of a mark, which is never empty; `None` if the directory does not have it.
    pub fn marked(&self, mark: Mark) -> Result<Option<String>> {
        let file = self.path.join(mark.file());
        let cause = if_exists(fs::read(&file)).map_err(failed("read", &file))?;
        Ok(cause.map(|cause| match &cause[..] {
            [] => "an unknown cause".to_owned(),
            cause => String::from_utf8_lossy(cause).into_owned(),
        }))
    }

    /// The addresses of the cluster that this directory was copied from; none unless it is a copy.
    pub fn original_addresses(&self) -> Result<Vec<String>> {
        let file = self.path.join(COPY_FILE);
        let text = if_exists(fs::read_to_string(&file)).map_err(failed("read", &file))?;
        Ok(text.unwrap_or_default().split_whitespace().map(str::to_owned).collect())
    }

    /// Marks the directory durably as a copy from the cluster at these `addresses`.
    pub fn mark_as_copy(&self, addresses: &[&str]) -> Result<()> {
        write_atomically(&self.path, COPY_FILE, &addresses.join("\n"), "write the mark in")
    }
}

/// Creates the directory if it is missing, and locks it unless it is foreign.
fn create_and_lock(path: &Path) -> Result<LockedDir> {
    fs::create_dir_all(path).map_err(failed("create the data directory", path))?;
    refuse_foreign(path)?;
    let dir = take_lock(path)?;
    // Another process may have used the directory before it was locked.
    refuse_foreign(&dir.path)?;
    Ok(dir)
}

/// Creates the directories of log and engine.
fn create_subdirs(path: &Path) -> Result<()> {
    for name in [LOG, STATE] {
        let dir = path.join(name);
        fs::create_dir_all(&dir).map_err(failed("create", &dir))?;
    }
    sync_dir(path)
}

/// As [`disk::write_durably`], with an error of its own for each of the two steps.
fn write_atomically(path: &Path, name: &str, text: &str, act: &'static str) -> Result<()> {
    disk::replace_file(&path.join(name), text.as_bytes()).map_err(failed(act, path))?;
    sync_dir(path)
}

/// Deletes all files of Flin from a retired directory. The mark is deleted last, so that this is
/// repeated after a crash. Other files stay, and are reported as foreign when the directory is
/// opened.
fn empty_if_retired(path: &Path) -> Result<bool> {
    if !has_file(path, RETIRED)? {
        return Ok(false);
    }

    let file = |name: &str| path.join(name);
    let draft = |name: &str| path.join(format!("{name}{DRAFT_SUFFIX}"));
    let mark = file(RETIRED);
    let nonce = fs::read_to_string(&mark).map_err(failed("read", &mark))?;

    // A removed node of 0.4.0 or earlier has left no nonce.
    if !nonce.is_empty() {
        set_aside::move_if_room(path).map_err(failed("set aside the data in", path))?;
    }
    for dir in [LOG, STATE].map(file) {
        if_exists(fs::remove_dir_all(&dir)).map_err(failed("empty", &dir))?;
    }

    let written_by_node = [CLUSTER_STATE_FILE, RECOVERY_FILE, ROTATIONS_FILE];
    let mut files = Vec::from(written_by_node.map(file));
    for name in written_by_node {
        // The first is the name that versions up to 0.3.0 give a draft.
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
    if_exists(fs::remove_file(file)).map(drop).map_err(failed("remove", file))
}

/// Refuses a directory that has files, but no identity of Flin.
fn refuse_foreign(path: &Path) -> Result<()> {
    if has_file(path, IDENTITY)? || has_file(path, RETIRED)? {
        return Ok(());
    }
    let unreadable = || failed("read the data directory", path);
    for entry in fs::read_dir(path).map_err(unreadable())? {
        let name = entry.map_err(unreadable())?.file_name().to_string_lossy().into_owned();
        let is_allowed = match name.as_str() {
            BOOTSTRAP_MARKER_FILE | LOCK | JOINING | COPY_FILE | SET_ASIDE => true,
            draft
                if matches!(
                    draft.strip_suffix(DRAFT_SUFFIX),
                    Some(IDENTITY | JOINING | COPY_FILE)
                ) =>
            {
                true
            }
            LOG | STATE => is_empty_dir(&path.join(&name))?,
            other => OF_FILE_SYSTEMS.contains(&other),
        };
        if !is_allowed {
            return Err(DataDirError::Foreign { path: path.to_path_buf(), found: name });
        }
    }
    Ok(())
}

fn has_file(path: &Path, name: &str) -> Result<bool> {
    path.join(name).try_exists().map_err(failed("read the data directory", path))
}

fn is_empty_dir(path: &Path) -> Result<bool> {
    match fs::read_dir(path) {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == ErrorKind::NotADirectory => Ok(false),
        Err(error) => Err(failed("read", path)(error)),
    }
}

fn take_lock(path: &Path) -> Result<LockedDir> {
    // Files are opened by path for as long as the directory is used. The working directory or a
    // symbolic link may change meanwhile.
    let path = fs::canonicalize(path).map_err(failed("find the data directory", path))?;

    let lock_path = path.join(LOCK);
    let mut options = OpenOptions::new();
    let lock = options.read(true).write(true).create(true).truncate(false).open(&lock_path);
    let lock = lock.map_err(failed("open the lock file", &lock_path))?;
    match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(LockedDir { path, lock, pin: None }),
        Err(Errno::WOULDBLOCK) => Err(DataDirError::InUse { path }),
        Err(error) => Err(failed("lock", &lock_path)(error.into())),
    }
}

fn sync_dir(path: &Path) -> Result<()> {
    disk::sync_dir(path).map_err(failed("sync the data directory", path))
}

fn failed(act: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let path = path.to_path_buf();
    move |source| DataDirError::Disk { act, path, source }
}

/// Something that is wrong with the data of a directory. A file keeps it across restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A file is corrupt.
    Damaged,
    /// The log lacks entries that the node has acknowledged, although it can be read. The node must
    /// not vote with it.
    LogLost,
    /// A replica has computed another result than its leader.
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
