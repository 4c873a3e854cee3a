//! The data directory of an embedded database. It has a log and an engine like that of a node.

use std::path::{Path, PathBuf};

use flin_storage::feature_level::FeatureLevel;

use super::identity::{EMBEDDED_LINE, ROWS};
use super::{
    DataDirError, IDENTITY, JOINING, LOG, Lock, Owner, RETIRED, STATE, TITLE, create_and_lock,
    create_subdirs, failed, is_empty_dir, read_owner, write_atomically,
};
use crate::disk::sync_dir;

/// The format of a directory that this version has written to: values may be in the log, and there is no hash index.
const FORMAT: FeatureLevel = FeatureLevel::FOURTH;

/// The directory of an embedded database that this process has locked. Dropping it unlocks the directory.
#[derive(Debug)]
pub struct EmbeddedDir {
    path: PathBuf,
    _lock: Lock,
}

impl EmbeddedDir {
    /// Locks the directory at `path`. If it is new, it is created and marked as that of an embedded
    /// database.
    ///
    /// # Errors
    /// See [`DataDirError`]. A directory that is refused is not changed.
    pub fn open(path: impl AsRef<Path>) -> Result<EmbeddedDir, DataDirError> {
        let path = path.as_ref().to_path_buf();
        let lock = create_and_lock(&path)?;
        // A node that is joining its cluster, or was removed from it, owns the directory without an
        // identity.
        for name in [JOINING, RETIRED] {
            let exists = path.join(name).try_exists();
            if exists.map_err(failed("read the data directory", &path))? {
                return Err(DataDirError::NodeData { path });
            }
        }
        match read_owner(&path)? {
            Some(Owner::Embedded(_)) => {}
            Some(Owner::Node(_)) => return Err(DataDirError::NodeData { path }),
            None => write_identity(&path, FeatureLevel::FIRST)?,
        }
        create_subdirs(&path)?;
        Ok(EmbeddedDir { path, _lock: lock })
    }

    /// The newest format that its rows may have in a backup. Only a restore raises it.
    ///
    /// # Errors
    /// If the mark cannot be read.
    pub fn format_of_rows(&self) -> Result<FeatureLevel, DataDirError> {
        Ok(self.formats()?[1])
    }

    /// Marks the directory with the format of this version, so that older ones refuse it, and its `rows` with at least that one.
    ///
    /// # Errors
    /// If the mark cannot be written.
    pub fn raise_format(&self, rows: FeatureLevel) -> Result<(), DataDirError> {
        match self.formats()? {
            // A process may have been killed before the mark was durable.
            [FORMAT, marked] if marked >= rows => {
                sync_dir(&self.path).map_err(failed("sync", &self.path))
            }
            [_, marked] => write_identity(&self.path, marked.max(rows)),
        }
    }

    fn formats(&self) -> Result<[FeatureLevel; 2], DataDirError> {
        let owner = read_owner(&self.path)?;
        Ok(if let Some(Owner::Embedded(formats)) = owner {
            formats
        } else {
            [FeatureLevel::FIRST; 2]
        })
    }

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

    /// Whether the engine's directory is empty, because the database is new or the engine's files
    /// were removed.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn is_without_state(&self) -> Result<bool, DataDirError> {
        is_empty_dir(&self.state_dir())
    }
}

fn write_identity(path: &Path, rows: FeatureLevel) -> Result<(), DataDirError> {
    let text = format!("{TITLE}\nformat = {FORMAT}\n{EMBEDDED_LINE}\n{ROWS}{rows}\n");
    write_atomically(path, IDENTITY, &text, "write the identity in")
}
