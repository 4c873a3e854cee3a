//! The data directory of an embedded database. It has a log and an engine like that of a node.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use flin_storage::feature_level::FeatureLevel;

use super::identity::{EMBEDDED_LINE, ROWS};
use super::{
    DataDirError, IDENTITY, JOINING, LockedDir, Owner, RETIRED, Result, TITLE, create_and_lock,
    create_subdirs, failed, has_file, is_empty_dir, pinned, read_owner, write_atomically,
};
use crate::disk::sync_dir;

/// The format of a directory that this version has written to: values may be in the log, and there
/// is no hash index.
const FORMAT: FeatureLevel = FeatureLevel::FOURTH;

/// The directory of an embedded database that this process has locked. Dropping it unlocks the
/// directory.
#[derive(Debug, derive_more::Deref)]
pub struct EmbeddedDir(LockedDir);

impl EmbeddedDir {
    /// Locks the directory at `path`. If it is new, it is created and marked as that of an embedded
    /// database.
    ///
    /// # Errors
    /// See [`DataDirError`]. A directory that is refused is not changed.
    pub fn open(path: impl AsRef<Path>) -> Result<EmbeddedDir> {
        let dir = create_and_lock(path.as_ref())?;
        let path = dir.path.clone();
        // A node that is joining its cluster, or was removed from it, owns the directory without an
        // identity.
        if has_file(&path, JOINING)? || has_file(&path, RETIRED)? {
            return Err(DataDirError::NodeData { path });
        }
        match read_owner(&path)? {
            Some(Owner::Embedded(_)) => {}
            Some(Owner::Node(_)) => return Err(DataDirError::NodeData { path }),
            None => write_identity(&path, FeatureLevel::FIRST)?,
        }
        create_subdirs(&path)?;
        Ok(EmbeddedDir(dir))
    }

    /// Makes its paths follow the directory when that is renamed, if the system supports it. Users
    /// do not know these paths, so pass messages through
    /// [`with_real_paths`](super::with_real_paths).
    #[must_use]
    pub fn pinned(mut self) -> EmbeddedDir {
        if let Some((pin, path)) = pinned::pin(&self.path) {
            self.0.pin = Some(pin);
            self.0.path = path;
        }
        self
    }

    /// Whether the directory was deleted, or moved to another file system, since it was opened.
    pub fn is_deleted(&self) -> bool {
        // Some file systems do not count links, and some users delete lock files.
        self.lock.metadata().is_ok_and(|lock| lock.nlink() == 0)
            && has_file(&self.path, IDENTITY).is_ok_and(|exists| !exists)
    }

    /// The newest format that its rows may have in a backup. Only a restore raises it.
    ///
    /// # Errors
    /// If the mark cannot be read.
    pub fn format_of_rows(&self) -> Result<FeatureLevel> {
        Ok(self.formats()?[1])
    }

    /// Marks the directory with the format of this version, so that older ones refuse it, and its
    /// `rows` with at least that one.
    ///
    /// # Errors
    /// If the mark cannot be written.
    pub fn raise_format(&self, rows: FeatureLevel) -> Result<()> {
        match self.formats()? {
            // A process may have been killed before the mark was durable.
            [FORMAT, marked] if marked >= rows => {
                sync_dir(&self.path).map_err(failed("sync", &self.path))
            }
            [_, marked] => write_identity(&self.path, marked.max(rows)),
        }
    }

    fn formats(&self) -> Result<[FeatureLevel; 2]> {
        match read_owner(&self.path)? {
            Some(Owner::Embedded(formats)) => Ok(formats),
            _ => Ok([FeatureLevel::FIRST; 2]),
        }
    }

    /// Whether the engine's directory is empty, because the database is new or the engine's files
    /// were removed.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn is_without_state(&self) -> Result<bool> {
        is_empty_dir(&self.state_dir())
    }
}

fn write_identity(path: &Path, rows: FeatureLevel) -> Result<()> {
    let text = format!("{TITLE}\nformat = {FORMAT}\n{EMBEDDED_LINE}\n{ROWS}{rows}\n");
    write_atomically(path, IDENTITY, &text, "write the identity in")
}
