//! Loads a backup's snapshots into a standby.

use std::time::Instant;

use flin_data::restore::Row;
use flin_data::standby::{Role, StandbyPhase, StandbyStatus, StandbyWrite};
use flin_storage::ids::FeatureLevel;
use xxhash_rust::xxh3::xxh3_64;

use super::cursor::Cursor;
use super::partitions::{FIRST_PARTITION, Partitions};
use super::reserve::{in_use_error, reserve};
use super::{Follower, logs};
use crate::error::{Error, Result};
use crate::format::manifest::{Manifest, Snapshot};
use crate::format::payload::SnapshotPart;
use crate::objects::{Objects, part_path};
use crate::progress::Progress;
use crate::restore::{Log, Scratch};

/// The pause before a backup that failed its verification is read again, as a multiple of the time
/// that the verification took. A missing object may still arrive in a replicated bucket.
const VERIFY_PAUSE_FACTOR: u32 = 4;

/// A backup that could not be read in full.
pub(super) struct UnreadableBackup {
    id: String,
    reason: String,
    retry_at: Instant,
}

impl<'a> Follower<'a> {
    /// Loads the newest backup, or resumes loading it, and then runs the first round. `role` is the
    /// role of the standby's first partition.
    pub(super) fn load_newest(&mut self, role: &Role) -> Result<()> {
        let own = Partitions::of(self.target)?;
        reserve(&own, role)?;

        let own_id = own.cluster_id.to_string();
        let source = self.source_to_load(role)?;
        let backup = &self.backups.newest(source.as_deref(), &own_id)?;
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

    /// Returns the id of the cluster whose backup the standby should load, if that is known. The
    /// store may also contain backups of other clusters.
    fn source_to_load(&mut self, role: &Role) -> Result<Option<String>> {
        if self.cluster_id.is_some() {
            return Ok(self.cluster_id.clone());
        }
        let Role::Standby(standby) = role else {
            return Ok(role.successor().map(|id| id.to_string()));
        };

        // Starting a load erases the cursor, but the standby's id identifies the backup.
        let backups = self.backups.of_all_clusters()?;
        let begun = backups.iter().find(|backup| standby_id(backup) == standby.id);
        Ok(begun.map(|backup| backup.cluster_id.clone()).or(self.loading_from.clone()))
    }

    /// Empties the partitions that have not started loading `backup`, and returns the phases of all
    /// partitions.
    pub(super) fn begin(
        &mut self,
        backup: &Manifest,
    ) -> Result<(Partitions<'a>, Vec<StandbyPhase>)> {
        let partitions = Partitions::of(self.target)?.with_id(standby_id(backup));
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

        self.current = None;
        self.moment = None;
        self.loading_from = Some(backup.cluster_id.clone());
        partitions.step(FIRST_PARTITION, StandbyWrite::Begin { replaces: replaced[0] })?;
        let phases = partitions.map(|partition| {
            let replaces = replaced[usize::from(partition.0)];
            Ok(partitions.step(partition, StandbyWrite::Begin { replaces })?.phase)
        })?;
        Ok((partitions, phases))
    }

    /// Checks that `backup` can be loaded, so that the standby never discards its data in vain.
    fn verify(&mut self, backup: &Manifest, objects: &Objects<'_>) -> Result<()> {
        let started = Instant::now();
        let is_recent = |last: &&UnreadableBackup| last.id == backup.id && started < last.retry_at;
        if let Some(unreadable) = self.unreadable.as_ref().filter(is_recent) {
            return Err(Error::Discontinued(unreadable.reason.clone()));
        }

        let verified = self.rehearse_load(backup, objects);
        if let Some(error) = verified.as_ref().err().filter(|error| !error.is_transient()) {
            self.unreadable = Some(UnreadableBackup {
                id: backup.id.clone(),
                reason: error.to_string(),
                retry_at: Instant::now() + started.elapsed() * VERIFY_PAUSE_FACTOR,
            });
        }
        verified
    }

    /// Decodes all objects of `backup`, and checks that the log of its first round fits in the
    /// scratch directory.
    fn rehearse_load(&self, backup: &Manifest, objects: &Objects<'_>) -> Result<()> {
        // Do not report progress. It would look like a load, during which a promotion is not
        // possible.
        self.repository.decode_all(backup, objects, &self.repository.progress.detached())?;

        let span = logs::next_span(&Cursor::at_snapshots(backup), backup, objects.chunks()?);
        let span = span.ok_or_else(|| objects.incomplete())?;
        let scratch = Scratch::create(self.scratch, &self.repository.progress)?;
        Log::download(&scratch, (objects, backup), &span, backup.time_ms, |_, _| {}).map(drop)
    }
}

/// Returns the id of a standby that starts from `backup`.
fn standby_id(backup: &Manifest) -> u64 {
    xxh3_64(backup.id.as_bytes()).max(1)
}

fn check_compatible(backup: &Manifest, standby: &Partitions<'_>) -> Result<()> {
    let needed = backup.partitions();
    let count = standby.count;
    let families = &standby.layout.key_families;
    Err(Error::Refused(if backup.cluster_id == standby.cluster_id.to_string() {
        "a cluster cannot follow its own archive".into()
    } else if needed != count {
        format!(
            "a standby needs the same {needed} partitions as its source, but this cluster has \
             {count}"
        )
    } else if backup.key_families != *families && !standby.layout.may_adopt_key_families {
        format!(
            "a standby needs the same key families as its source, {}, but this cluster has \
             {families}: create it again, and leave its key families unset",
            backup.key_families
        )
    } else if backup.feature_level < FeatureLevel::THIRD {
        "the source must have finalized an upgrade to 0.3.0 or later, and have been backed up \
         since"
            .into()
    } else {
        return standby.check_level(backup.feature_level);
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
             this cluster keeps its data: back up that standby after a planned promotion, or \
             recreate this cluster after a forced one"
                .into(),
        )),
        Role::Primary | Role::Promoted { .. } => Err(in_use_error()),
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
