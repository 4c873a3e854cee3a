//! Deletes backups, each with its archived log.

use crate::archive;
use crate::catalog::{Catalog, Selection, check_one_cluster};
use crate::error::Result;
use crate::format::manifest::{Manifest, begun_ms};
use crate::repository::Repository;

/// Objects without a manifest are abandoned once a backup is complete that is so much newer.
const ABANDONED_AFTER_MS: u64 = 3 * 24 * 3_600_000;

/// Which backups stay: those that either rule keeps, and always the newest.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retention {
    /// So many of the newest. Those that the archiver made between them stay too and do not count, or a bad day would displace a week.
    pub count: usize,
    /// Those that are needed to restore this time and all later ones, in milliseconds since 1970.
    pub since_ms: Option<u64>,
}

impl Retention {
    /// How many of the backups with these names and ascending times are not kept.
    fn expired(&self, backups: &[(&str, u64)]) -> usize {
        let before =
            backups.partition_point(|(_, time)| self.since_ms.is_none_or(|since| *time <= since));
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
    /// Deletes the backups of a cluster that `retention` does not keep, and what interrupted ones have left. Returns their names.
    ///
    /// # Errors
    /// Those of the store; and the cluster has to be named if there are several.
    pub fn prune(&self, cluster_id: Option<String>, retention: Retention) -> Result<Vec<String>> {
        let Catalog { backups, unreadable } = self.list(&Selection { cluster_id, name: None })?;
        check_one_cluster(backups.iter().map(|backup| &backup.cluster_id))?;
        let named: Vec<_> = backups.iter().map(|backup| (&*backup.name, backup.time_ms)).collect();
        let (expired, kept) = backups.split_at(retention.expired(&named));
        expired
            .iter()
            .try_for_each(|backup| self.delete_backup(&backup.cluster_id, &backup.name))?;
        // Nobody knows which objects belong to a manifest that cannot be read.
        if unreadable.is_empty() {
            self.delete_abandoned(kept)?;
        }
        Ok(expired.iter().map(|backup| backup.name.clone()).collect())
    }

    /// Deletes a backup, also one that cannot be read. Returns whether it existed.
    ///
    /// # Errors
    /// Those of the store; and the cluster has to be named if several have such a backup.
    pub fn delete(&self, cluster_id: Option<String>, name: &str) -> Result<bool> {
        let found = self.names(&Selection { cluster_id, name: Some(name.to_owned()) })?;
        check_one_cluster(found.iter().map(|(cluster_id, _)| cluster_id))?;
        let Some((cluster_id, _)) = found.first() else { return Ok(false) };
        self.delete_backup(cluster_id, name).map(|()| true)
    }

    fn delete_backup(&self, cluster_id: &str, name: &str) -> Result<()> {
        let stored = match self.read_manifest(cluster_id, name) {
            Err(error) if error.is_transient() => return Err(error),
            read => read.ok().flatten(),
        };
        self.store.delete(&Manifest::path(cluster_id, name))?;
        stored.map_or(Ok(()), |(backup, _)| self.without_key(cluster_id, &backup.id).delete_all())
    }

    fn delete_abandoned(&self, kept: &[Manifest]) -> Result<()> {
        let Some(Manifest { cluster_id, time_ms, .. }) = kept.last() else { return Ok(()) };
        for id in self.store.list(&format!("{cluster_id}/data"))? {
            let is_old = begun_ms(&id)
                .is_some_and(|begun| time_ms.saturating_sub(begun) > ABANDONED_AFTER_MS);
            if is_old && kept.iter().all(|backup| backup.id != id) {
                self.without_key(cluster_id, &id).delete_all()?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_stays_if_either_rule_keeps_it() {
        for (count, since_ms, expired) in [
            (0, None, 3),
            (2, None, 2),
            (9, None, 0),
            (0, Some(25), 1),
            (0, Some(30), 2),
            (0, Some(99), 3),
            (3, Some(99), 1),
            (1, Some(5), 0),
        ] {
            let retention = Retention { count, since_ms };
            assert_eq!(
                retention.expired(&[10, 20, 30, 40].map(|time| ("daily", time))),
                expired,
                "{retention:?}"
            );
        }
    }

    #[test]
    fn backups_after_gaps_displace_no_others() {
        let backups = [("gap-1", 1), ("monday", 2), ("gap-3", 3), ("gap-4", 4), ("tuesday", 5)];
        assert_eq!(Retention { count: 2, since_ms: None }.expired(&backups), 1);
    }
}
