//! An embedded database's data directory. Like a node's directory, it contains a log and an engine.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use flin_storage::feature_level::FeatureLevel;

use super::identity::{EMBEDDED_LINE, ROW_FORMAT_PREFIX};
use super::{
    DataDirError, IDENTITY, JOINING, LockedDir, Owner, RETIRED, Result, TITLE, create_and_lock,
    create_subdirs, has_file, io_error, is_empty_dir, pinned, read_owner, write_atomically,
};
use crate::disk::sync_dir;

/// The format that a directory has once this version has written to it. From format 4, values may
/// be stored in the log and there is no hash index. From format 6, log entries state their level.
const FORMAT: FeatureLevel = FeatureLevel::SIXTH;
/// The format of the rows that this version writes.
const ROW_FORMAT: FeatureLevel = FeatureLevel::NEWEST_DATA_LEVEL;
const _: () = assert!(FORMAT.0 >= ROW_FORMAT.0, "older versions must reject newer rows");

/// An embedded database's directory, locked by this process. Dropping the value unlocks the
/// directory.
#[derive(Debug, derive_more::Deref)]
pub struct EmbeddedDir(LockedDir);

impl EmbeddedDir {
    /// Locks the directory at `path`. A new directory is created and marked as belonging to an
    /// embedded database.
    ///
    /// # Errors
    /// See [`DataDirError`]. A rejected directory is left unchanged.
    pub fn open(path: impl AsRef<Path>) -> Result<EmbeddedDir> {
        let dir = create_and_lock(path.as_ref())?;
        let path = dir.path.clone();

        // A node that is joining its cluster, or has been removed from it, owns the directory even
        // without an identity file.
        if has_file(&path, JOINING)? || has_file(&path, RETIRED)? {
            return Err(DataDirError::NodeData { path });
        }

        match read_owner(&path)? {
            Some(Owner::Embedded(_)) => {}
            Some(Owner::Node(_)) => return Err(DataDirError::NodeData { path }),
            None => write_identity(&path)?,
        }

        create_subdirs(&path)?;
        Ok(EmbeddedDir(dir))
    }

    /// Switches to paths that keep referring to the directory even if it is renamed, if the system
    /// supports that. These paths mean nothing to users, so pass any messages through
    /// [`with_real_paths`](super::with_real_paths).
    #[must_use]
    pub fn pinned(mut self) -> EmbeddedDir {
        if let Some((pin, path)) = pinned::pin(&self.path) {
            self.0.pin = Some(pin);
            self.0.path = path;
        }
        self
    }

    /// Returns whether the directory has been deleted or moved to another file system since it was
    /// opened.
    pub fn is_deleted(&self) -> bool {
        // Check the identity file too, because some file systems do not count links and some users
        // delete lock files.
        self.lock.metadata().is_ok_and(|lock| lock.nlink() == 0)
            && has_file(&self.path, IDENTITY).is_ok_and(|exists| !exists)
    }

    /// Returns the newest format that the database's rows may have in a backup.
    ///
    /// # Errors
    /// Fails if the identity file cannot be read.
    pub fn format_of_rows(&self) -> Result<FeatureLevel> {
        Ok(self.formats()?[1])
    }

    /// Marks the directory and its rows with this version's formats, so that older versions reject
    /// the directory.
    ///
    /// # Errors
    /// Fails if the identity file cannot be written.
    pub fn raise_format(&self) -> Result<()> {
        match self.formats()? {
            // Sync anyway, because an earlier process may have been killed before the identity file
            // was durable.
            [format, rows] if format >= FORMAT && rows >= ROW_FORMAT => {
                sync_dir(&self.path).map_err(io_error("sync", &self.path))
            }
            _ => write_identity(&self.path),
        }
    }

    fn formats(&self) -> Result<[FeatureLevel; 2]> {
        match read_owner(&self.path)? {
            Some(Owner::Embedded(formats)) => Ok(formats),
            _ => Ok([FeatureLevel::FIRST; 2]),
        }
    }

    /// Returns whether the engine's directory is empty, either because the database is new or
    /// because the engine's files were removed.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn is_state_dir_empty(&self) -> Result<bool> {
        is_empty_dir(&self.state_dir())
    }
}

fn write_identity(path: &Path) -> Result<()> {
    let text =
        format!("{TITLE}\nformat = {FORMAT}\n{EMBEDDED_LINE}\n{ROW_FORMAT_PREFIX}{ROW_FORMAT}\n");
    write_atomically(path, IDENTITY, &text, "write the identity in")
}
