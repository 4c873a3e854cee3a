//! Lists the backups in a store, and finds the one to restore.

use flin_storage::ids::ClusterId;

use crate::error::{Error, Result};
use crate::format::manifest::{EMBEDDED, Manifest, is_from_future};
use crate::objects::checkpoints;
use crate::parallel;
use crate::repository::Repository;

/// The complete backups in a store.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The readable backups, oldest first.
    pub backups: Vec<Manifest>,
    /// The errors for the manifests that could not be read.
    pub unreadable: Vec<Error>,
}

/// A filter for the backups in a store.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// If set, only backups of this cluster are selected.
    pub cluster_id: Option<String>,
    /// If set, only backups with this name are selected.
    pub name: Option<String>,
}

/// The point in time to restore to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The time of the backup.
    Backup,
    /// The given time, in milliseconds since the Unix epoch. If the time is a whole second that no
    /// backup covers, it refers to the first backup made within that second.
    Time(u64),
    /// The end of the archived log.
    Latest,
}

impl Selection {
    /// Selects all backups of one cluster.
    pub fn for_cluster(cluster_id: &str) -> Selection {
        Selection { cluster_id: Some(cluster_id.to_owned()), name: None }
    }

    /// Returns the point in time to restore if the user gives none. A name asks for the data of
    /// that backup. Otherwise the restore includes every archived write.
    pub fn default_until(&self) -> Until {
        if self.name.is_some() { Until::Backup } else { Until::Latest }
    }
}

impl Repository {
    /// Lists the selected backups.
    ///
    /// # Errors
    /// Returns any error from the store, or [`Error::Refused`] if the store does not exist.
    pub fn list(&self, selection: &Selection) -> Result<Catalog> {
        self.store.check_exists()?;
        self.read_catalog(&self.names(selection)?)
    }

    /// Reads the manifests of the backups with these [names](Repository::names).
    pub(crate) fn read_catalog(&self, names: &[(String, String)]) -> Result<Catalog> {
        let read =
            |(cluster_id, name): &(String, String)| match self.read_manifest(cluster_id, name) {
                Err(error) if error.is_transient() => Err(error),
                read => Ok(read),
            };

        let mut catalog = Catalog::default();
        for read in parallel::map(names, read)? {
            match read {
                Ok(found) => catalog.backups.extend(found.map(|(manifest, _)| manifest)),
                Err(error) => catalog.unreadable.push(error),
            }
        }
        catalog.backups.sort_by_key(|backup| backup.time_ms);
        Ok(catalog)
    }

    /// Returns the time up to which a backup's log is archived, or the backup's own time if no log
    /// has been archived.
    ///
    /// # Errors
    /// Returns any error from the store.
    pub fn restorable_until_ms(&self, backup: &Manifest) -> Result<u64> {
        let chunks = self.open_without_key(&backup.cluster_id, &backup.id).chunks()?;
        Ok(checkpoints(&chunks)
            .into_iter()
            .map(|(_, time_ms)| time_ms)
            .fold(backup.time_ms, u64::max))
    }

    /// Finds the newest selected backup that covers `until`. Returns the backup and the time that
    /// `until` resolves to.
    pub(crate) fn find(&self, selection: &Selection, until: Until) -> Result<(Manifest, u64)> {
        let Catalog { backups, mut unreadable } = self.list(selection)?;

        // An unreadable backup may be the newest, so do not silently fall back to an older one.
        match unreadable.pop() {
            Some(error) if selection.name.is_some() => return Err(error),
            Some(error) => {
                return Err(Error::Refused(format!(
                    "{error}; it may be the newest: name the backup that you mean, or delete this \
                     one"
                )));
            }
            None => {}
        }

        check_one_cluster(backups.iter().map(|backup| &backup.cluster_id))?;
        if !matches!(until, Until::Time(_)) {
            reject_future_dated_newest(&backups)?;
        }

        let found = match until {
            Until::Backup => backups.last().map(|backup| (backup, backup.time_ms)),
            Until::Time(time_ms) => self.find_time(&backups, time_ms)?,
            Until::Latest => self.find_latest(&backups)?,
        };
        let missing = || match &selection.name {
            _ if !backups.is_empty() => {
                "no backup covers that time: `flin backup list` shows which they cover".into()
            }
            Some(name) => format!("the store has no backup {name}"),
            None => "the store has no such backup".into(),
        };
        found.map(|(backup, end)| (backup.clone(), end)).ok_or_else(|| Error::Refused(missing()))
    }

    /// Returns the backup whose log ends last, along with that end time. Ties go to the newest
    /// backup.
    fn find_latest<'a>(&self, backups: &'a [Manifest]) -> Result<Option<(&'a Manifest, u64)>> {
        let ends = parallel::map(backups, |backup| self.restorable_until_ms(backup))?;
        let mut candidates = backups.iter().zip(ends);
        let latest = candidates.clone().max_by_key(|(_, end)| *end);
        let newest = candidates.next_back();

        // Fall back to the newest backup if the log that ends last is unusable. Its last round may
        // have been timestamped by a wrong clock, or an archiver with the old passphrase may have
        // finished a round after the first backup with a new passphrase.
        let is_useless = latest != newest
            && latest.is_some_and(|(backup, end_ms)| {
                is_from_future(end_ms, now_ms()) || self.has_other_key(backup)
            });
        Ok(if is_useless { newest } else { latest })
    }

    fn has_other_key(&self, backup: &Manifest) -> bool {
        matches!(self.open(backup), Err(Error::Key(_)))
    }

    fn find_time<'a>(
        &self,
        backups: &'a [Manifest],
        time_ms: u64,
    ) -> Result<Option<(&'a Manifest, u64)>> {
        // Kubernetes truncates the times in a status to whole seconds.
        let within_second = backups
            .iter()
            .find(|backup| backup.time_ms > time_ms && backup.time_ms / 1_000 * 1_000 == time_ms)
            .map(|backup| (backup, backup.time_ms));

        for backup in backups.iter().rev().filter(|backup| backup.time_ms <= time_ms) {
            if time_ms <= self.restorable_until_ms(backup)? {
                // The log that precedes the first backup with a new passphrase is encrypted with
                // the old passphrase.
                let is_useless = within_second.is_some() && self.has_other_key(backup);
                if !is_useless {
                    return Ok(Some((backup, time_ms)));
                }
            }
        }
        Ok(within_second)
    }

    /// Returns the cluster id and name of each selected backup, in sorted order.
    pub(crate) fn names(&self, selection: &Selection) -> Result<Vec<(String, String)>> {
        let allows = |wanted: &Option<String>, found: &str| {
            wanted.as_ref().is_none_or(|wanted| wanted == found)
        };

        let mut names = Vec::new();
        for directory in self.store.list("")? {
            let is_cluster = directory == EMBEDDED || directory.parse::<ClusterId>().is_ok();
            if is_cluster && allows(&selection.cluster_id, &directory) {
                let files = self.store.list(&directory)?;
                let found = files.iter().filter_map(|file| file.strip_suffix(".json"));
                let found =
                    found.filter(|name| !name.starts_with('.') && allows(&selection.name, name));
                names.extend(found.map(|name| (directory.clone(), name.to_owned())));
            }
        }

        names.sort();
        Ok(names)
    }
}

pub(crate) fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().unsigned_abs()
}

/// Fails if the last backup only appears to be the newest because it is dated in the future.
fn reject_future_dated_newest(backups: &[Manifest]) -> Result<()> {
    let Some(last) = backups.last().filter(|last| last.is_from_future(now_ms())) else {
        return Ok(());
    };
    let later = backups.iter().rfind(|backup| backup.log_entries() > last.log_entries());
    let Some(later) = later else { return Ok(()) };
    Err(Error::Refused(format!(
        "the backup {} is dated in the future, and {} has later writes: name the backup that you \
         mean",
        last.name, later.name
    )))
}

/// Fails if `ids` belong to several clusters, instead of guessing which one is meant.
pub(crate) fn check_one_cluster<'a>(mut ids: impl Iterator<Item = &'a String>) -> Result<()> {
    let Some(first) = ids.next() else { return Ok(()) };
    let Some(other) = ids.find(|id| *id != first) else { return Ok(()) };
    Err(Error::Refused(format!(
        "the store has such backups of several clusters: give a cluster id, such as {first} or \
         {other}"
    )))
}
