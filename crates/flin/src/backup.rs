//! Backups in a folder, in the format of a cluster's.

use std::path::Path;
use std::sync::OnceLock;

use flin_backup::{Folder, Passphrase, Repository, Selection, Target, Until};
use flin_data::operation::{Reply, Write};
use flin_data::restore::RestoreWrite;
use flin_storage::ids::FeatureLevel;

use crate::batch::PARTITION;
use crate::database::Database;
use crate::error::{Error, Result};
use crate::handle::Flin;

/// The backups in a folder. `flin backup` lists, verifies and prunes them, and restores them into a
/// cluster.
pub struct Backups(Repository);

impl Backups {
    /// The backups in the folder `path`, which is created with the first. Each database needs a
    /// folder of its own.
    pub fn folder(path: impl AsRef<Path>) -> Backups {
        // The program may change its working directory before it makes a backup.
        let path = path.as_ref();
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        Backups(Repository::new(Folder::new(&path)))
    }

    /// Encrypts new backups, and restores only those that are encrypted with this passphrase.
    ///
    /// # Errors
    /// [`Error::Unusable`] unless it is one line of at least 12 characters.
    pub fn encrypted(self, passphrase: &str) -> Result<Backups> {
        let passphrase = Some(Passphrase::new(passphrase).map_err(failure)?);
        Ok(Backups(Repository { passphrase, ..self.0 }))
    }
}

impl Flin {
    /// Writes a backup of this moment while other threads go on, and returns its name.
    ///
    /// # Errors
    /// [`Error::TryLater`] if the folder cannot be written; [`Error::Unusable`] if a value is
    /// damaged.
    pub fn backup(&self, backups: &Backups) -> Result<String> {
        // The backup would count the keys with their values.
        self.database.engine.recount(PARTITION)?;
        // A restore raises the format before it stores a row.
        let created = self.database.with_lasting_snapshot(|view| {
            let now = self.database.clock.now();
            Ok(backups.0.create_embedded(view, self.database.format_of_rows()?, now.0))
        })?;
        Ok(created.map_err(failure)?.name)
    }

    /// Fills this empty database from the backup `name`, or from the newest; it may be that of a
    /// cluster. If it is interrupted, the database refuses writes until it is repeated. Repeating a
    /// finished restore changes nothing.
    ///
    /// # Errors
    /// [`Error::Unusable`] if the database has other keys, or the backup is missing, damaged or has
    /// another passphrase.
    pub fn restore(&self, backups: &Backups, name: Option<&str>) -> Result<()> {
        self.database.reset_count_if_empty()?;
        let selection = Selection { cluster_id: None, name: name.map(str::to_owned) };
        let format = OnceLock::new();
        let error = OnceLock::new();
        let target = DatabaseTarget { database: &self.database, format, error };
        let restored = backups.0.restore(&selection, Until::Backup, &target, &std::env::temp_dir());
        restored.map_err(|error| target.error.into_inner().unwrap_or_else(|| failure(error)))?;
        self.database.sync()
    }
}

/// A database that is being restored, and its first error.
struct DatabaseTarget<'a> {
    database: &'a Database,
    /// The format of the backup, if it is newer than the third. A restore that is refused does not
    /// raise the directory to it.
    format: OnceLock<FeatureLevel>,
    error: OnceLock<Error>,
}

impl Target for DatabaseTarget<'_> {
    fn restore(&self, mut write: Write) -> flin_backup::Result<Vec<Reply>> {
        let ready = match &mut write {
            Write::Restore { write: inquiry @ RestoreWrite::InquireFormat4, .. } => {
                self.format.get_or_init(|| FeatureLevel::FOURTH);
                *inquiry = RestoreWrite::InquireFormat3;
                self.database.raise_format(FeatureLevel::THIRD)
            }
            Write::Restore {
                write: RestoreWrite::Inquire | RestoreWrite::InquireFormat3, ..
            } => self.database.raise_format(FeatureLevel::THIRD),
            Write::Restore { write: RestoreWrite::Begin { .. }, .. } => {
                self.format.get().map_or(Ok(()), |format| self.database.raise_format(*format))
            }
            _ => Ok(()),
        };
        let reply = ready.and_then(|()| self.database.write(write));
        reply.map(|reply| vec![reply]).map_err(|error| {
            flin_backup::Error::Unavailable(self.error.get_or_init(|| error).to_string())
        })
    }
}

fn failure(error: flin_backup::Error) -> Error {
    match error {
        flin_backup::Error::Engine(error) => Error::of_read(error),
        error if error.is_transient() => Error::try_later(error),
        error => Error::unusable(error),
    }
}
