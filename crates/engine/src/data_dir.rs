//! A node's data directory. It belongs to one node of one cluster, and one process at a time uses it.
//!
//! ```text
//! identity       the cluster and the node that the data belongs to, as text
//! founding       exists while the node bootstraps its first groups; the node writes and removes it
//! joining        the nonce with which a node without an identity asks to join its cluster
//! retired        the node was removed from its cluster; the next process empties the directory
//! cluster.json   the last known state of the cluster; the node writes it
//! recovery.json  what the node has to do first at its next start; the node writes and removes it
//! lock           locked while a process uses the directory
//! log/           the shared log
//! state/         the engine
//! ```
//!
//! An embedded database has the same layout ([`EmbeddedDir`]). The identity tells which of the two
//! it is, and neither opens the directory of the other.

mod embedded;

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, NodeId};
use rustix::fs::FlockOperation;
use rustix::io::Errno;

pub use embedded::EmbeddedDir;

const IDENTITY: &str = "identity";
const IDENTITY_UNFINISHED: &str = "identity.new";
/// The file that exists while the node bootstraps its first groups. It may be older than the identity.
pub const BOOTSTRAP_MARKER_FILE: &str = "founding";
/// The file with the last known state of the cluster.
pub const CLUSTER_STATE_FILE: &str = "cluster.json";
/// The file with what a node has to do first at its next start, after other nodes were lost for good.
pub const RECOVERY_FILE: &str = "recovery.json";
const JOINING: &str = "joining";
const JOINING_UNFINISHED: &str = "joining.new";
const RETIRED: &str = "retired";
const LOCK: &str = "lock";
const LOG: &str = "log";
const STATE: &str = "state";
const TITLE: &str = "flin data directory";

/// Directories that file systems have in an empty volume: ext4, NetApp and Isilon, Btrfs and GPFS, and ZFS.
const OF_FILE_SYSTEMS: [&str; 4] = ["lost+found", ".snapshot", ".snapshots", ".zfs"];

/// The owner of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The node's cluster.
    pub cluster_id: ClusterId,
    /// The node.
    pub node_id: NodeId,
    /// The newest feature level that anything in the directory may belong to. A version that does not know it refuses the
    /// directory.
    pub format: FeatureLevel,
}

impl Identity {
    fn is_of_same_node(&self, other: &Identity) -> bool {
        (self.cluster_id, self.node_id) == (other.cluster_id, other.node_id)
    }
}

/// Why a directory cannot be used. The message says what to do. A retry can help only with
/// [`DataDirError::InUse`].
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error(
        "the data directory {} is in use by another process; stop that one, or choose another directory",
        path.display()
    )]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The directory has files, but no identity that says that they are Flin's.
    #[error(
        "{} is not a data directory of Flin: it has `{found}`, but no identity; choose an empty directory",
        path.display()
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// A file found in it.
        found: String,
    },
    /// A newer version of Flin wrote it.
    #[error(
        "the data directory {} has format {found}, this version reads up to {}; start the newer \
         version of Flin again",
        path.display(), FeatureLevel::NEWEST
    )]
    Newer {
        /// The directory.
        path: PathBuf,
        /// Its format.
        found: FeatureLevel,
    },
    /// A node tried to open the directory of an embedded database.
    #[error(
        "{} has the data of an embedded database, not of a node; choose another directory",
        path.display()
    )]
    Embedded {
        /// The directory.
        path: PathBuf,
    },
    /// An embedded database was to be opened in the directory of a node.
    #[error(
        "{} has the data of a Flin node, not of an embedded database; choose another directory",
        path.display()
    )]
    NodeData {
        /// The directory.
        path: PathBuf,
    },
    /// The identity file is damaged.
    #[error("the identity file {} is damaged: {what}", path.display())]
    BadIdentity {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
    },
    /// The directory already has another identity.
    #[error(
        "the data directory {} belongs to node {} of cluster {}, not to node {} of cluster {}",
        path.display(), present.node_id, present.cluster_id, wanted.node_id, wanted.cluster_id
    )]
    OtherIdentity {
        /// The directory.
        path: PathBuf,
        /// The identity that it has.
        present: Identity,
        /// The identity that it should get.
        wanted: Identity,
    },
    /// The file system returned an error.
    #[error("{act} {}", path.display())]
    Disk {
        /// The attempted operation.
        act: &'static str,
        /// Its file or directory.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

/// A data directory that this process has locked. Dropping it unlocks the directory.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: Option<Identity>,
    emptied: bool,
    _lock: Lock,
}

/// The lock of a directory: an `flock` on an open file, which the kernel releases when the process ends.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    /// Closing the file is not enough: a child process that is just being started has it open too,
    /// until it executes its program.
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.0, FlockOperation::Unlock);
    }
}

/// The kinds of owners of a directory.
enum Owner {
    Node(Identity),
    Embedded,
}

impl DataDir {
    /// Locks the directory at `path`. It is created if it is missing, and emptied if it is retired.
    ///
    /// # Errors
    /// See [`DataDirError`]. A directory that is refused is not changed.
    pub fn open(path: impl AsRef<Path>) -> Result<DataDir, DataDirError> {
        let path = path.as_ref().to_path_buf();
        let lock = create_and_lock(&path)?;
        let emptied = empty_if_retired(&path)?;
        let identity = match read_owner(&path)? {
            None => None,
            Some(Owner::Node(identity)) => Some(identity),
            Some(Owner::Embedded) => return Err(DataDirError::Embedded { path }),
        };
        create_subdirs(&path)?;
        Ok(DataDir { path, identity, emptied, _lock: lock })
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory of the shared log.
    pub fn log_dir(&self) -> PathBuf {
        self.path.join(LOG)
    }

    /// The directory of the engine.
    pub fn state_dir(&self) -> PathBuf {
        self.path.join(STATE)
    }

    /// The node that the directory belongs to; `None` if it is new.
    pub fn identity(&self) -> Option<Identity> {
        self.identity
    }

    /// Gives the directory an identity, which is durable on return. To be called before any data is
    /// written; calling it again with the same identity does nothing. `format` is the feature level of the cluster.
    ///
    /// # Errors
    /// [`DataDirError::OtherIdentity`] if the directory has another identity.
    pub fn write_identity(
        &mut self,
        cluster_id: ClusterId,
        node_id: NodeId,
        format: FeatureLevel,
    ) -> Result<(), DataDirError> {
        let wanted = Identity { cluster_id, node_id, format };
        match self.identity {
            Some(present) if present.is_of_same_node(&wanted) => return Ok(()),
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

    /// Marks the directory with a newer format, durably: from now on, versions that do not know it refuse the directory.
    /// A newer mark stays. The directory has an identity.
    pub fn raise_format(&self, format: FeatureLevel) -> Result<(), DataDirError> {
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

    /// The nonce with which the node asked to join its cluster; `None` if it never asked, or is a member.
    pub fn nonce(&self) -> Result<Option<String>, DataDirError> {
        let file = self.path.join(JOINING);
        match fs::read_to_string(&file) {
            Ok(nonce) => Ok(Some(nonce)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed("read", &file)(error)),
        }
    }

    /// Saves the nonce with which the node is about to ask to join its cluster. It is durable on return.
    pub fn save_nonce(&self, nonce: &str) -> Result<(), DataDirError> {
        write_atomically(&self.path, JOINING_UNFINISHED, JOINING, nonce, "write the nonce in")
    }

    /// Removes the nonce, after the node has an identity. It is no error if there is none.
    pub fn clear_nonce(&self) -> Result<(), DataDirError> {
        remove(&self.path.join(JOINING))?;
        sync_dir(&self.path)
    }

    /// Marks the directory as retired, durably: the next process that opens it deletes all data.
    pub fn retire(&self) -> Result<(), DataDirError> {
        let mark = self.path.join(RETIRED);
        let marked = File::create(&mark).and_then(|file| file.sync_all());
        marked.map_err(failed("write", &mark))?;
        sync_dir(&self.path)
    }
}

/// Creates the directory if it is missing, and locks it unless it is foreign.
fn create_and_lock(path: &Path) -> Result<Lock, DataDirError> {
    fs::create_dir_all(path).map_err(failed("create the data directory", path))?;
    refuse_foreign(path)?;
    let lock = take_lock(path)?;
    // Another process may have used the directory before it was locked.
    refuse_foreign(path)?;
    Ok(lock)
}

/// Creates the directories of log and engine.
fn create_subdirs(path: &Path) -> Result<(), DataDirError> {
    for name in [LOG, STATE] {
        let dir = path.join(name);
        fs::create_dir_all(&dir).map_err(failed("create", &dir))?;
    }
    sync_dir(path)
}

/// Writes a file atomically: after a crash it is complete, or as it was.
fn write_atomically(
    path: &Path,
    unfinished: &str,
    name: &str,
    text: &str,
    act: &'static str,
) -> Result<(), DataDirError> {
    let unfinished = path.join(unfinished);
    let write = || {
        let mut file = File::create(&unfinished)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&unfinished, path.join(name))
    };
    write().map_err(failed(act, path))?;
    sync_dir(path)
}

/// Deletes all files of Flin from a retired directory. The mark is deleted last, so that this is
/// repeated after a crash. Other files stay, and are reported as foreign when the directory is
/// opened.
fn empty_if_retired(path: &Path) -> Result<bool, DataDirError> {
    let mark = path.join(RETIRED);
    if !mark.try_exists().map_err(failed("read the data directory", path))? {
        return Ok(false);
    }
    for name in [LOG, STATE] {
        let dir = path.join(name);
        match fs::remove_dir_all(&dir) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(failed("empty", &dir)(error));
            }
            _ => {}
        }
    }
    let unfinished_cluster = Path::new(CLUSTER_STATE_FILE).with_extension("new");
    let files = [
        BOOTSTRAP_MARKER_FILE,
        JOINING,
        JOINING_UNFINISHED,
        CLUSTER_STATE_FILE,
        IDENTITY_UNFINISHED,
        IDENTITY,
    ];
    for name in files.into_iter().map(Path::new).chain([unfinished_cluster.as_path()]) {
        remove(&path.join(name))?;
    }
    sync_dir(path)?;
    remove(&mark)?;
    sync_dir(path)?;
    Ok(true)
}

/// Removes a file if it exists.
fn remove(file: &Path) -> Result<(), DataDirError> {
    match fs::remove_file(file) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("remove", file)(error)),
        _ => Ok(()),
    }
}

/// Refuses a directory that has files, but no identity of Flin.
fn refuse_foreign(path: &Path) -> Result<(), DataDirError> {
    let unreadable = || failed("read the data directory", path);
    for name in [IDENTITY, RETIRED] {
        if path.join(name).try_exists().map_err(unreadable())? {
            return Ok(());
        }
    }
    for entry in fs::read_dir(path).map_err(unreadable())? {
        let name = entry.map_err(unreadable())?.file_name().to_string_lossy().into_owned();
        let is_allowed = match name.as_str() {
            BOOTSTRAP_MARKER_FILE | LOCK | IDENTITY_UNFINISHED | JOINING | JOINING_UNFINISHED => {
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

fn is_empty_dir(path: &Path) -> Result<bool, DataDirError> {
    match fs::read_dir(path) {
        Ok(mut entries) => Ok(entries.next().is_none()),
        Err(error) if error.kind() == ErrorKind::NotADirectory => Ok(false),
        Err(error) => Err(failed("read", path)(error)),
    }
}

fn take_lock(path: &Path) -> Result<Lock, DataDirError> {
    let lock_path = path.join(LOCK);
    let mut options = OpenOptions::new();
    let lock = options.read(true).write(true).create(true).truncate(false).open(&lock_path);
    let lock = lock.map_err(failed("open the lock file", &lock_path))?;
    match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Lock(lock)),
        Err(Errno::WOULDBLOCK) => Err(DataDirError::InUse { path: path.to_path_buf() }),
        Err(error) => Err(failed("lock", &lock_path)(error.into())),
    }
}

fn read_owner(path: &Path) -> Result<Option<Owner>, DataDirError> {
    let file = path.join(IDENTITY);
    let text = match fs::read(&file) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed("read", &file)(error)),
    };
    let bad = |what: &str| DataDirError::BadIdentity { path: file.clone(), what: what.to_owned() };
    let mut lines = text.lines();
    if lines.next() != Some(TITLE) {
        return Err(bad("it does not begin with `flin data directory`"));
    }
    let mut value = |name: &str| {
        let line = lines.next().and_then(|line| line.split_once(" = "));
        line.filter(|(found, _)| *found == name).map(|(_, value)| value.to_owned())
    };
    // The format is checked first: the rest may look different in a newer one.
    let format = value("format").and_then(|format| format.parse().ok());
    let format = format.filter(|format| *format > 0).ok_or_else(|| bad("it has no format"))?;
    let format = FeatureLevel(format);
    if format > FeatureLevel::NEWEST {
        return Err(DataDirError::Newer { path: path.to_path_buf(), found: format });
    }
    if text.lines().nth(2) == Some(embedded::EMBEDDED_LINE) {
        return Ok(Some(Owner::Embedded));
    }
    let cluster_id = value("cluster").and_then(|id| id.parse().ok());
    let node_id = value("node").and_then(|id| id.parse().ok().filter(|id| *id > 0));
    Ok(Some(Owner::Node(Identity {
        cluster_id: cluster_id.ok_or_else(|| bad("it has no cluster"))?,
        node_id: NodeId(node_id.ok_or_else(|| bad("it has no node"))?),
        format,
    })))
}

fn write_identity_file(path: &Path, identity: Identity) -> Result<(), DataDirError> {
    let Identity { cluster_id, node_id, format } = identity;
    let text = format!("{TITLE}\nformat = {format}\ncluster = {cluster_id}\nnode = {node_id}\n");
    write_atomically(path, IDENTITY_UNFINISHED, IDENTITY, &text, "write the identity in")
}

fn sync_dir(path: &Path) -> Result<(), DataDirError> {
    let synced = File::open(path).and_then(|dir| dir.sync_all());
    synced.map_err(failed("sync the data directory", path))
}

fn failed(act: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let path = path.to_path_buf();
    move |source| DataDirError::Disk { act, path, source }
}
