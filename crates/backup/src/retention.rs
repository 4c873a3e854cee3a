//! Deletes backups along with their archived logs.
//!
//! Several jobs and people can share a store, so a job prunes only [its own](Repository::may_prune)
//! backups.
//!
//! The rules of a [`Retention`] only consider names and times, which say nothing about how valuable
//! a backup is. The following backups are therefore kept regardless of the rules:
//!
//! - The newest intact backup, and the newest backup that can be restored with the given encryption
//!   key.
//! - The newest intact backup and the newest restorable backup among those that contain data,
//!   because the backups of an emptied cluster are intact too.
//! - If no backup contains data, the backup with the most entries in its archived log, which may be
//!   the only copy of the data.
//! - The backup that reaches furthest into the log, and the backup that was just created, because
//!   clocks can be wrong.
//! - A backup whose archived log reaches into another job's retention window, because the archiver
//!   extends the newest backup, whichever job made it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::archive;
use crate::catalog::{Catalog, Selection, check_one_cluster};
use crate::create::{Created, is_default_name};
use crate::error::{Error, Result};
use crate::format::manifest::{Manifest, start_time_ms};
use crate::repository::Repository;
use crate::standby::Request;
use crate::verify::Integrity;

/// Objects without a manifest count as abandoned once there is a complete backup that is this much
/// newer.
const ABANDONED_AFTER_MS: u64 = 3 * 24 * 3_600_000;

/// The rules for keeping backups. A backup is kept if either rule keeps it, and the newest backup
/// is always kept.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// The number of most recent backups to keep. Backups that the archiver created between them
    /// are kept too and do not count, so that one bad day cannot displace a week of backups.
    pub count: usize,
    /// Keeps the backups that are needed to restore any time within this window before `now_ms`.
    pub window_ms: Option<u64>,
    /// The current time, in milliseconds since the Unix epoch. Backups that are dated well after it
    /// are kept and do not count.
    pub now_ms: u64,
}

impl Retention {
    /// Returns how many of the oldest `backups` have expired. The backups are given as names and
    /// times, in ascending time order.
    fn expired_count(&self, backups: &[(&str, u64)]) -> usize {
        let since_ms = self.window_ms.map(|window| self.now_ms.saturating_sub(window));
        let before =
            backups.partition_point(|(_, time)| since_ms.is_none_or(|since| *time <= since));
        let mut counted =
            (0..backups.len()).filter(|at| !backups[*at].0.starts_with(archive::NAME_PREFIX));
        let oldest_kept = match self.count {
            0 => backups.len(),
            count => counted.nth_back(count - 1).unwrap_or(0),
        };
        before.saturating_sub(1).min(oldest_kept)
    }
}

impl Repository {
    /// Deletes the backups of a cluster that `retention` does not keep, along with the leftovers of
    /// interrupted backups. Returns the names of the deleted backups. Before deleting anything, it
    /// reads the newest backups until it finds one that can be restored.
    ///
    /// With a [maker](Repository::maker), this applies to the backups of that job. Otherwise it
    /// applies to all backups except those in a series and one-off backups that were given a name.
    ///
    /// # Errors
    /// Returns any error from the store. Also fails if the store has several clusters and none is
    /// specified. Fails without deleting anything if all backups are corrupted or none uses the
    /// given key.
    pub fn prune(&self, cluster_id: Option<String>, retention: Retention) -> Result<Vec<String>> {
        self.store.check_exists()?;
        self.apply_retention(cluster_id, retention, None)
    }

    /// Prunes a cluster's backups after a new backup was created. The new backup is always kept and
    /// does not need to be read. If the backup already existed, nothing is deleted.
    ///
    /// # Errors
    /// Returns any error from the store.
    pub fn prune_after(&self, created: &Created, retention: Retention) -> Result<Vec<String>> {
        let Created { backup, existed: false } = created else { return Ok(Vec::new()) };
        // A backup only counts as old if the cluster's clock agrees.
        let retention = Retention { now_ms: retention.now_ms.min(backup.time_ms), ..retention };
        self.apply_retention(Some(backup.cluster_id.clone()), retention, Some(backup))
    }

    /// Deletes a backup, even if it cannot be read. Returns whether the backup existed.
    ///
    /// # Errors
    /// Returns any error from the store. Also fails if several clusters have a backup with this
    /// name and no cluster is specified.
    pub fn delete(&self, cluster_id: Option<String>, name: &str) -> Result<bool> {
        self.store.check_exists()?;
        let found = self.names(&Selection { cluster_id, name: Some(name.to_owned()) })?;
        check_one_cluster(found.iter().map(|(cluster_id, _)| cluster_id))?;
        let Some((cluster_id, _)) = found.first() else { return Ok(false) };
        self.delete_backup(cluster_id, name).map(|()| true)
    }

    fn apply_retention(
        &self,
        cluster_id: Option<String>,
        retention: Retention,
        created: Option<&Manifest>,
    ) -> Result<Vec<String>> {
        // Check the names, so that a cluster is counted even if its manifests cannot be read.
        let names = self.names(&Selection { cluster_id, name: None })?;
        check_one_cluster(names.iter().map(|(cluster_id, _)| cluster_id))?;
        let Catalog { backups, unreadable } = self.read_catalog(&names)?;

        let past =
            &backups[..backups.partition_point(|backup| !backup.is_from_future(retention.now_ms))];
        let (own, others): (Vec<_>, Vec<_>) =
            past.iter().cloned().partition(|backup| self.may_prune(backup));
        let named: Vec<_> = own.iter().map(|backup| (&*backup.name, backup.time_ms)).collect();
        let mut expired: Vec<_> = own[..retention.expired_count(&named)].iter().collect();
        if !expired.is_empty() {
            let mut protected = self.protected_backups(&own, created)?;
            protected.extend(self.logs_needed_by(&others, &expired, retention.now_ms)?);
            expired.retain(|backup| !protected.contains(backup));
        }

        for backup in &expired {
            self.delete_backup(&backup.cluster_id, &backup.name)?;
        }
        // Skip the cleanup if a manifest is unreadable, because that backup's objects would look
        // abandoned.
        if let Some(newest) = past.last().filter(|_| unreadable.is_empty()) {
            self.delete_abandoned(newest, &backups)?;
        }
        Ok(expired.iter().map(|backup| backup.name.clone()).collect())
    }

    /// Returns whether this repository's retention applies to `backup`.
    fn may_prune(&self, backup: &Manifest) -> bool {
        // The backups that an archiver takes only fill the gaps between the backups of the jobs.
        let is_archivers =
            backup.name.strip_prefix(archive::NAME_PREFIX).is_some_and(is_default_name);

        match (&self.maker, &backup.maker) {
            (Some(job), Some(maker)) => job.is_same_job(maker),
            (Some(_), None) => is_archivers,
            (None, Some(maker)) => maker.series.is_none(),
            (None, None) => is_archivers || is_default_name(&backup.name),
        }
    }

    /// Returns those `expired` backups whose archived logs reach into the retention window of a job
    /// that made one of `others`. A job that has made no backup within its window has stopped.
    fn logs_needed_by<'a>(
        &self,
        others: &[Manifest],
        expired: &[&'a Manifest],
        now_ms: u64,
    ) -> Result<Vec<&'a Manifest>> {
        let window_start = |backup: &Manifest| {
            let since_ms = now_ms.saturating_sub(backup.maker.as_ref()?.window_ms?);
            (backup.time_ms >= since_ms).then_some(since_ms)
        };
        let Some(since_ms) = others.iter().filter_map(window_start).min() else {
            return Ok(Vec::new());
        };

        let mut needed = Vec::new();
        for backup in expired {
            if self.restorable_until_ms(backup)? > since_ms.max(backup.time_ms) {
                needed.push(*backup);
            }
        }
        Ok(needed)
    }

    /// Returns the backups that are kept regardless of the rules. Reads as few backups as possible,
    /// and each at most once.
    fn protected_backups<'a>(
        &self,
        backups: &'a [Manifest],
        created: Option<&'a Manifest>,
    ) -> Result<Vec<&'a Manifest>> {
        let mut known: BTreeMap<_, _> =
            created.map(|backup| (&backup.id, Integrity::Restorable)).into_iter().collect();
        let mut newest = |least: Integrity, keys_min: u64| -> Result<Option<&'a Manifest>> {
            for backup in backups.iter().rev().filter(|backup| backup.keys >= keys_min) {
                let needs_other_key = backup.is_encrypted() != self.passphrase.is_some();
                let integrity = match known.entry(&backup.id) {
                    Entry::Occupied(entry) => *entry.get(),
                    Entry::Vacant(_) if needs_other_key && least == Integrity::Restorable => {
                        continue;
                    }
                    Entry::Vacant(entry) => *entry.insert(self.integrity(backup)?),
                };
                if integrity >= least {
                    return Ok(Some(backup));
                }
            }
            Ok(None)
        };

        let intact = newest(Integrity::Intact, 0)?.or(created);
        let restorable = newest(Integrity::Restorable, 0)?.or(created);
        // Without a key, encrypted backups can only be verified by their checksums, which is enough
        // for pruning.
        if intact.is_none() || (restorable.is_none() && self.passphrase.is_some()) {
            return Err(Error::Refused(
                "nothing was deleted, because each backup is damaged or has another key: `flin \
                 backup verify NAME` says which"
                    .into(),
            ));
        }

        let with_keys = match [newest(Integrity::Intact, 1)?, newest(Integrity::Restorable, 1)?] {
            [None, None] => [self.backup_with_longest_log(backups)?, None],
            found => found,
        };
        let furthest = backups.iter().max_by_key(|backup| backup.log_entries());
        Ok([intact, restorable, furthest, created].into_iter().chain(with_keys).flatten().collect())
    }

    /// Among the backups with an archived log, returns the one with the most log entries between it
    /// and the next backup.
    fn backup_with_longest_log<'a>(&self, backups: &'a [Manifest]) -> Result<Option<&'a Manifest>> {
        let mut archived = Vec::new();
        for (backup, next) in backups.iter().zip(backups.iter().skip(1)) {
            let entries = next.log_entries().saturating_sub(backup.log_entries());
            if entries > 0 && self.restorable_until_ms(backup)? > backup.time_ms {
                archived.push((entries, backup));
            }
        }
        Ok(archived.into_iter().max_by_key(|(entries, _)| *entries).map(|(_, backup)| backup))
    }

    fn delete_backup(&self, cluster_id: &str, name: &str) -> Result<()> {
        let stored = match self.read_manifest(cluster_id, name) {
            Err(error) if error.is_transient() => return Err(error),
            read => read.ok().flatten(),
        };
        self.store.delete(&Manifest::path(cluster_id, name))?;
        stored.map_or(Ok(()), |(backup, _)| {
            self.open_without_key(cluster_id, &backup.id).delete_all()
        })
    }

    fn delete_abandoned(&self, newest: &Manifest, backups: &[Manifest]) -> Result<()> {
        let Manifest { cluster_id, time_ms, .. } = newest;
        for id in self.store.list(&format!("{cluster_id}/data"))? {
            let is_old = start_time_ms(&id)
                .is_some_and(|begun| time_ms.saturating_sub(begun) > ABANDONED_AFTER_MS);
            if is_old && backups.iter().all(|backup| backup.id != id) {
                self.open_without_key(cluster_id, &id).delete_all()?;
            }
        }
        Request::delete_before(&*self.store, cluster_id, time_ms.saturating_sub(ABANDONED_AFTER_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_is_kept_if_either_retention_rule_keeps_it() {
        for (count, window_ms, expired) in [
            (0, None, 3),
            (2, None, 2),
            (9, None, 0),
            (0, Some(75), 1),
            (0, Some(70), 2),
            (0, Some(1), 3),
            (3, Some(1), 1),
            (1, Some(95), 0),
        ] {
            let retention = Retention { count, window_ms, now_ms: 100 };
            assert_eq!(
                retention.expired_count(&[10, 20, 30, 40].map(|time| ("daily", time))),
                expired,
                "{retention:?}"
            );
        }
    }

    #[test]
    fn gap_backups_do_not_count_toward_the_retention_count() {
        let backups = [("gap-1", 1), ("monday", 2), ("gap-3", 3), ("gap-4", 4), ("tuesday", 5)];
        assert_eq!(Retention { count: 2, window_ms: None, now_ms: 5 }.expired_count(&backups), 1);
    }
}
