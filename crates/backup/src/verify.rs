//! Reads a backup back.

use flin_data::restore::Row;

use crate::catalog::{Selection, Until};
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::Part;
use crate::objects::part_path;
use crate::parallel;
use crate::repository::Repository;
use crate::restore::decode_command;

impl Repository {
    /// Checks that every object of the newest selected backup, its archived log included, is there and can be decoded.
    ///
    /// # Errors
    /// [`Error::Damaged`] names the first that is not.
    pub fn verify(&self, selection: &Selection) -> Result<Manifest> {
        let (backup, _) = self.find(selection, Until::Backup)?;
        let objects = self.open(&backup)?;
        self.progress.begin(backup.partitions());
        objects.read_log(&backup, self.restorable_until_ms(&backup)?, |_, _, command| {
            decode_command(command).and_then(|_| self.progress.check())
        })?;
        parallel::map(&backup.snapshots, |snapshot| {
            for path in (0..snapshot.parts).map(|number| part_path(snapshot, number)) {
                for page in objects.get::<Part>(&path)?.pages {
                    self.progress.add_bytes(page.len())?;
                    Row::decode_page(page).map_err(|error| Error::damaged(&path, error))?;
                }
            }
            self.progress.finish_partition();
            Ok(())
        })?;
        Ok(backup)
    }
}
