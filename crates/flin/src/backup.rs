//! Backups to a directory, in the same format as cluster backups.

use std::path::Path;
use std::sync::OnceLock;

use flin_backup::{DirectoryStore, Passphrase, Repository, Selection, Target};
use flin_data::operation::{Reply, Write};

use crate::batch::PARTITION;
use crate::database::Database;
use crate::error::{Error, Result};
use crate::handle::Flin;

/// A directory of backups. The `flin backup` command can list, verify and prune these backups, and
/// restore them into a cluster.
pub struct Backups(Repository);

impl Backups {
    /// Returns the backups in the directory `path`, which is created when the first backup is made.
    /// Each database needs its own backup directory.
    pub fn folder(path: impl AsRef<Path>) -> Backups {
        // Make the path absolute, because the application may change its working directory before
        // it makes a backup.
        let path = path.as_ref();
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        Backups(Repository::new(DirectoryStore::new(&path)))
    }

    /// Encrypts new backups with this passphrase, and only restores backups that are encrypted with
    /// it.
    ///
    /// # Errors
    /// Returns [`Error::Unusable`] unless the passphrase is a single line of at least 12
    /// characters.
    pub fn encrypted(self, passphrase: &str) -> Result<Backups> {
        let passphrase = Some(Passphrase::new(passphrase).map_err(from_backup_error)?);
        Ok(Backups(Repository { passphrase, ..self.0 }))
    }
}

impl Flin {
    /// Writes a point-in-time backup and returns its name. Other threads can continue to use the
    /// database in the meantime.
    ///
    /// # Errors
    /// Returns [`Error::TryLater`] if the backup directory cannot be written, or
    /// [`Error::Unusable`] if a value is corrupted.
    pub fn backup(&self, backups: &Backups) -> Result<String> {
        // Count the keys first. Otherwise the backup would count them with a scan that also reads
        // their values.
        self.database.engine.recount(PARTITION)?;

        // Read the format after taking the snapshot, because the first write raises the format
        // before it stores any rows.
        let created = self.database.with_lasting_snapshot(|view| {
            let now = self.database.clock.now();
            Ok(backups.0.create_embedded(view, self.database.format_of_rows()?, now.0))
        })?;
        Ok(created.map_err(from_backup_error)?.name)
    }

    /// Restores the backup `name` into this empty database. Without a name, restores the newest
    /// backup, and its archived log if the backup comes from a cluster. If the restore is
    /// interrupted, the database rejects reads and writes until the restore is run again. Repeating
    /// a finished restore changes nothing.
    ///
    /// # Errors
    /// Returns [`Error::Unusable`] if the database contains other keys, or if the backup is
    /// missing, is corrupted or has a different passphrase.
    pub fn restore(&self, backups: &Backups, name: Option<&str>) -> Result<()> {
        self.database.reset_count_if_empty()?;
        let selection = Selection { cluster_id: None, name: name.map(str::to_owned) };
        let target = DatabaseTarget { database: &self.database, error: OnceLock::new() };
        let until = selection.default_until();
        let restored = backups.0.restore(&selection, until, &target, &std::env::temp_dir());
        restored.map_err(|error| {
            target.error.into_inner().unwrap_or_else(|| from_backup_error(error))
        })?;
        self.database.sync()
    }
}

/// A database that is being restored, along with the first error that it returned.
struct DatabaseTarget<'a> {
    database: &'a Database,
    error: OnceLock<Error>,
}

impl Target for DatabaseTarget<'_> {
    fn restore(&self, write: Write) -> flin_backup::Result<Vec<Reply>> {
        self.database.write(write).map(|reply| vec![reply]).map_err(|error| {
            flin_backup::Error::Unavailable(self.error.get_or_init(|| error).to_string())
        })
    }
}

fn from_backup_error(error: flin_backup::Error) -> Error {
    match error {
        flin_backup::Error::Engine(error) => Error::from_read_error(error),
        error if error.is_transient() => Error::try_later(error),
        error => Error::unusable(error),
    }
}
