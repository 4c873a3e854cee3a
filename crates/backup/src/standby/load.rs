//! Loads a backup's snapshots into a standby.

use flin_data::restore::Row;
use flin_data::standby::{Role, StandbyPhase, StandbyStatus, StandbyWrite};
use flin_storage::ids::FeatureLevel;
use xxhash_rust::xxh3::xxh3_64;

use super::cursor::Cursor;
use super::partitions::{FIRST_PARTITION, Partitions};
use super::{Follower, logs};
use crate::error::{Error, Result};
use crate::format::manifest::{Manifest, Snapshot};
use crate::format::payload::SnapshotPart;
use crate::objects::{Objects, part_path};
use crate::progress::Progress;

impl<'a> Follower<'a> {
    /// Loads the newest backup, or resumes loading it, and then runs the first round.
    pub(super) fn load_newest(&mut self) -> Result<()> {
        let own_id = Partitions::of(self.target)?.cluster_id;
        let backup = &self.backups.newest(self.cluster_id.as_deref(), &own_id)?;
        let (partitions, phases) = self.begin(backup)?;
        self.target.adopt_key_families(&backup.key_families)?;

        let objects = self.backups.open(backup)?;
        let progress = &*self.repository.progress;
        progress.begin(partitions.count);
        partitions.map(|partition| {
            let at = usize::from(partition.0);
            if phases[at] == StandbyPhase::Loading {
                send_snapshot(&partitions, &objects, &backup.snapshots[at], progress)?;
            }
            progress.finish_partition();
            Ok(())
        })?;

        let cursor = Cursor::at_snapshots(backup);
        let span = logs::next_span(&cursor, backup, objects.chunks()?);
        let span = span.ok_or_else(|| objects.incomplete())?;
        self.follow_log(&partitions, &cursor, backup, span).map(drop)
    }

    /// Empties the partitions that have not started loading `backup`, and returns the phases of all
    /// partitions.
    pub(super) fn begin(
        &mut self,
        backup: &Manifest,
    ) -> Result<(Partitions<'a>, Vec<StandbyPhase>)> {
        let partitions = Partitions::of(self.target)?.with_id(xxh3_64(backup.id.as_bytes()).max(1));
        check_compatible(backup, &partitions)?;
        let objects = self.backups.open(backup)?;
        let statuses = partitions.inquire()?;

        let replaced = statuses
            .iter()
            .zip(&backup.snapshots)
            .map(|(status, snapshot)| replaced(status, snapshot));
        let replaced = replaced.collect::<Result<Vec<_>>>()?;
        if replaced[0] != partitions.id && !statuses.iter().all(|status| status.is_empty) {
            self.verify(backup, &objects)?;
        }

        (self.current, self.moment) = (None, None);
        partitions.step(FIRST_PARTITION, StandbyWrite::Begin { replaces: replaced[0] })?;
        let phases = partitions.map(|partition| {
            let replaces = replaced[usize::from(partition.0)];
            Ok(partitions.step(partition, StandbyWrite::Begin { replaces })?.phase)
        })?;
        Ok((partitions, phases))
    }

    /// Reads `backup` in full, so that the standby never discards its data for a backup that turns
    /// out to be unreadable.
    fn verify(&mut self, backup: &Manifest, objects: &Objects<'_>) -> Result<()> {
        if let Some((_, reason)) = self.unreadable.as_ref().filter(|(id, _)| *id == backup.id) {
            return Err(Error::Refused(reason.clone()));
        }

        // Do not report progress. It would look like a load, during which a promotion is not
        // possible.
        let verified =
            self.repository.decode_all(backup, objects, &self.repository.progress.detached());
        if let Some(error) = verified.as_ref().err().filter(|error| !error.is_transient()) {
            self.unreadable = Some((backup.id.clone(), error.to_string()));
        }
        verified
    }
}

fn check_compatible(backup: &Manifest, standby: &Partitions<'_>) -> Result<()> {
    let needed = backup.partitions();
    let count = standby.count;
    let families = &standby.layout.key_families;
    Err(Error::Refused(if backup.cluster_id == standby.cluster_id {
        "a cluster cannot follow its own archive".into()
    } else if needed != count {
        format!(
            "a standby needs the same {needed} partitions as its source, but this cluster has \
             {count}"
        )
    } else if backup.key_families != *families && !standby.layout.may_adopt_key_families {
        format!(
            "a standby needs the same key families as its source, {}, but this cluster has \
             {families}: create it with version 0.5.0 or later, and leave its key families unset",
            backup.key_families
        )
    } else if backup.feature_level < FeatureLevel::THIRD {
        "the source must have finalized an upgrade to 0.3.0 or later, and have been backed up \
         since"
            .into()
    } else {
        return standby.check_level(backup);
    }))
}

/// Returns the id or token of the state that `snapshot` replaces in a partition. See
/// [`StandbyWrite::Begin`].
fn replaced(status: &StandbyStatus, snapshot: &Snapshot) -> Result<u64> {
    match status.role {
        Role::Primary if status.is_empty => Ok(0),
        Role::Standby(ref standby) => Ok(standby.id),
        Role::Demoted { token } | Role::Superseded { token, .. }
            if snapshot.succeeds == Some(token) =>
        {
            Ok(token)
        }
        Role::Demoted { .. } | Role::Superseded { .. } => Err(Error::Refused(
            "the newest backup is not from a standby that has taken over from this cluster, so \
             this cluster keeps its data: back up that standby after its planned promotion"
                .into(),
        )),
        Role::Primary | Role::Promoted { .. } => Err(Error::Refused(
            "the cluster is in use, so it keeps its data: a standby must start as a new cluster, \
             or as the demoted source of a planned switch"
                .into(),
        )),
    }
}

fn send_snapshot(
    partitions: &Partitions<'_>,
    objects: &Objects<'_>,
    snapshot: &Snapshot,
    progress: &Progress,
) -> Result<()> {
    let mut record = Vec::new();
    for number in 0..snapshot.parts {
        let path = part_path(snapshot, number);
        let part: SnapshotPart = objects.get(&path)?;
        record.extend_from_slice(&part.state);
        for page in part.pages {
            progress.add_bytes(page.len())?;
            let rows = Row::decode_page(page).map_err(|error| Error::damaged(&path, error))?;
            partitions.step(snapshot.partition, StandbyWrite::Load(rows))?;
        }
    }
    partitions.step(snapshot.partition, StandbyWrite::Start(record.into())).map(drop)
}
