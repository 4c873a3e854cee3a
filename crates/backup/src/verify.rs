//! Verifies a backup by reading it back.

use std::collections::BTreeSet;

use flin_data::restore::Row;

use crate::catalog::{Selection, Until};
use crate::error::{Error, Result};
use crate::format::manifest::{Manifest, Snapshot};
use crate::format::payload::{SnapshotPart, Users};
use crate::objects::{ChunkName, Objects, part_path};
use crate::parallel;
use crate::progress::Progress;
use crate::repository::Repository;
use crate::restore::decode_entry;

/// The result of reading all of a backup's objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Integrity {
    Damaged,
    /// The checksums are correct, but decoding the backup requires a different key.
    Intact,
    Restorable,
}

impl Repository {
    /// Checks that every object of the newest selected backup, including its archived log, exists
    /// and can be decoded.
    ///
    /// # Errors
    /// Returns an [`Error::Damaged`] that names the first missing or corrupted object.
    pub fn verify(&self, selection: &Selection) -> Result<Manifest> {
        let (backup, _) = self.find(selection, Until::Backup)?;
        self.decode_all(&backup, &self.open(&backup)?, &self.progress)?;
        Ok(backup)
    }

    /// Checks a backup as thoroughly as the available key allows.
    pub(crate) fn integrity(&self, backup: &Manifest) -> Result<Integrity> {
        let checked = match self.open(backup) {
            Ok(objects) => {
                self.decode_all(backup, &objects, &self.progress).map(|()| Integrity::Restorable)
            }
            Err(Error::Key(_)) => self.compare_checksums(backup).map(|()| Integrity::Intact),
            Err(error) => Err(error),
        };
        checked
            .or_else(|error| if error.is_transient() { Err(error) } else { Ok(Integrity::Damaged) })
    }

    pub(crate) fn decode_all(
        &self,
        backup: &Manifest,
        objects: &Objects<'_>,
        progress: &Progress,
    ) -> Result<()> {
        progress.begin(backup.partitions());

        let mut user_paths = BTreeSet::new();
        objects.read_log(
            &objects.log_until(backup, self.restorable_until_ms(backup)?)?,
            |partition, _, entry| decode_entry(partition, entry).and_then(|_| progress.check()),
            |_, checkpoint| user_paths.extend(checkpoint.users.clone()),
        )?;
        user_paths.iter().try_for_each(|path| objects.get::<Users>(path).map(drop))?;

        parallel::map(&backup.snapshots, |snapshot| {
            for path in part_paths(snapshot) {
                for page in objects.get::<SnapshotPart>(&path)?.pages {
                    progress.add_bytes(page.len())?;
                    Row::decode_page(page).map_err(|error| Error::damaged(&path, error))?;
                }
            }
            progress.finish_partition();
            Ok(())
        })
        .map(drop)
    }

    /// Verifies a backup's checksums without its key. This cannot detect whether chunks that the
    /// archiver added later are missing.
    fn compare_checksums(&self, backup: &Manifest) -> Result<()> {
        let objects = self.open_without_key(&backup.cluster_id, &backup.id);
        let chunks = objects.chunks()?;
        let user_paths = objects.user_paths()?;

        // The backup's own chunks are numbered consecutively, and the last one contains the
        // backup's checkpoint.
        let mut own =
            chunks.iter().zip(0..).take_while(|(chunk, number)| chunk.sequence == *number);
        if !own.any(|(chunk, _)| chunk.time_ms == Some(backup.time_ms)) {
            return Err(objects.incomplete());
        }
        if backup.users.is_some() && user_paths.is_empty() {
            return Err(Error::damaged(&backup.name, "its users are missing"));
        }

        let parts = backup.snapshots.iter().flat_map(part_paths);
        let paths: Vec<_> =
            parts.chain(chunks.iter().map(ChunkName::path)).chain(user_paths).collect();
        parallel::map(&paths, |path| self.progress.check().and_then(|()| objects.check(path)))
            .map(drop)
    }
}

fn part_paths(snapshot: &Snapshot) -> impl Iterator<Item = String> {
    (0..snapshot.parts).map(|number| part_path(snapshot, number))
}
