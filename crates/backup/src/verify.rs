//! Reads a backup back.

use std::collections::BTreeSet;

use flin_data::restore::Row;

use crate::catalog::{Selection, Until};
use crate::error::{Error, Result};
use crate::format::manifest::{Manifest, Snapshot};
use crate::format::payload::{Part, Users};
use crate::objects::{ChunkName, Objects, part_path};
use crate::parallel;
use crate::progress::Progress;
use crate::repository::Repository;
use crate::restore::decode_entry;

/// What a reading of all objects of a backup has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Integrity {
    Damaged,
    /// Its checksums are right, and it needs another key.
    Intact,
    Restorable,
}

impl Repository {
    /// Checks that every object of the newest selected backup, its archived log included, is there
    /// and can be decoded.
    ///
    /// # Errors
    /// [`Error::Damaged`] names the first that is not.
    pub fn verify(&self, selection: &Selection) -> Result<Manifest> {
        let (backup, _) = self.find(selection, Until::Backup)?;
        self.decode_all(&backup, &self.open(&backup)?, &self.progress)?;
        Ok(backup)
    }

    /// Checks a backup as far as the key allows.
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
                for page in objects.get::<Part>(&path)?.pages {
                    progress.add_bytes(page.len())?;
                    Row::decode_page(page).map_err(|error| Error::damaged(&path, error))?;
                }
            }
            progress.finish_partition();
            Ok(())
        })
        .map(drop)
    }

    /// Without the key it cannot be told whether chunks are missing that the archiver has added.
    fn compare_checksums(&self, backup: &Manifest) -> Result<()> {
        let objects = self.without_key(&backup.cluster_id, &backup.id);
        let chunks = objects.chunks()?;
        let user_paths = objects.user_paths()?;
        // The backup's own chunks are numbered without gaps, and the last has its checkpoint.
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
