//! Lists the backups of a store, and finds the one to restore.

use flin_storage::ids::ClusterId;

use crate::error::{Error, Result};
use crate::format::manifest::{EMBEDDED, Manifest, is_from_future};
use crate::objects::checkpoints;
use crate::parallel;
use crate::repository::Repository;

/// The complete backups of a store.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The oldest first.
    pub backups: Vec<Manifest>,
    /// Why other manifests cannot be read.
    pub unreadable: Vec<Error>,
}

/// Narrows down the backups of a store.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Only those of this cluster.
    pub cluster_id: Option<String>,
    /// Only those with this name.
    pub name: Option<String>,
}

/// The time to restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Until {
    /// That of the backup.
    #[default]
    Backup,
    /// This one, in milliseconds since 1970. A whole second that nothing covers stands for the
    /// first backup made within it.
    Time(u64),
    /// The end of the archived log.
    Latest,
}

impl Selection {
    /// All backups of one cluster.
    pub fn of_cluster(cluster_id: &str) -> Selection {
        Selection { cluster_id: Some(cluster_id.to_owned()), name: None }
    }
}

impl Repository {
    /// The selected backups.
    ///
    /// # Errors
    /// Those of the store, and [`Error::Refused`] if it does not exist.
    pub fn list(&self, selection: &Selection) -> Result<Catalog> {
        self.store.check_exists()?;
        self.read_catalog(&self.names(selection)?)
    }

    /// The backups with these [names](Repository::names).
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

    /// The time up to which the log of a backup is archived; its own time if none is.
    ///
    /// # Errors
    /// Those of the store.
    pub fn restorable_until_ms(&self, backup: &Manifest) -> Result<u64> {
        let chunks = self.without_key(&backup.cluster_id, &backup.id).chunks()?;
        Ok(checkpoints(&chunks)
            .into_iter()
            .map(|(_, time_ms)| time_ms)
            .fold(backup.time_ms, u64::max))
    }

    /// The newest of the selected backups that reaches `until`, and the time that this means.
    pub(crate) fn find(&self, selection: &Selection, until: Until) -> Result<(Manifest, u64)> {
        let Catalog { backups, mut unreadable } = self.list(selection)?;
        // It may be the newest, and an older one must not be taken for that.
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
            check_order(&backups)?;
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

    /// The backup whose log ends last, the newest of them, and that end.
    fn find_latest<'a>(&self, backups: &'a [Manifest]) -> Result<Option<(&'a Manifest, u64)>> {
        let ends = parallel::map(backups, |backup| self.restorable_until_ms(backup))?;
        let mut candidates = backups.iter().zip(ends);
        let latest = candidates.clone().max_by_key(|(_, end)| *end);
        let newest = candidates.next_back();
        // A wrong clock may have dated the last round of a log. And an archiver with the old
        // passphrase may finish a round after the first backup with a new one.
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
        // Kubernetes cuts the milliseconds off the times in a status.
        let within_second = backups
            .iter()
            .find(|backup| backup.time_ms > time_ms && backup.time_ms / 1_000 * 1_000 == time_ms)
            .map(|backup| (backup, backup.time_ms));
        for backup in backups.iter().rev().filter(|backup| backup.time_ms <= time_ms) {
            if time_ms <= self.restorable_until_ms(backup)? {
                // The log before the first backup with a new passphrase has the old one.
                let is_useless = within_second.is_some() && self.has_other_key(backup);
                if !is_useless {
                    return Ok(Some((backup, time_ms)));
                }
            }
        }
        Ok(within_second)
    }

    /// The cluster and the name of each selected backup, sorted.
    pub(crate) fn names(&self, selection: &Selection) -> Result<Vec<(String, String)>> {
        let allows = |wanted: &Option<String>, found: &str| {
            wanted.as_ref().is_none_or(|wanted| wanted == found)
        };
        let mut names = Vec::new();
        for folder in self.store.list("")? {
            let is_cluster = folder == EMBEDDED || folder.parse::<ClusterId>().is_ok();
            if is_cluster && allows(&selection.cluster_id, &folder) {
                let files = self.store.list(&folder)?;
                let found = files.iter().filter_map(|file| file.strip_suffix(".json"));
                let found =
                    found.filter(|name| !name.starts_with('.') && allows(&selection.name, name));
                names.extend(found.map(|name| (folder.clone(), name.to_owned())));
            }
        }
        names.sort();
        Ok(names)
    }
}

pub(crate) fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().unsigned_abs()
}

/// Refuses to take a backup for the newest that is only dated so.
fn check_order(backups: &[Manifest]) -> Result<()> {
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

/// Refuses to guess which of several clusters is meant.
pub(crate) fn check_one_cluster<'a>(mut ids: impl Iterator<Item = &'a String>) -> Result<()> {
    let Some(first) = ids.next() else { return Ok(()) };
    let Some(other) = ids.find(|id| *id != first) else { return Ok(()) };
    Err(Error::Refused(format!(
        "the store has such backups of several clusters: give a cluster id, such as {first} or \
         {other}"
    )))
}
