//! Finds the logs that can advance a standby.
//!
//! An archiver extends a backup's log until after the time of the next backup, and only then
//! switches to that backup. A standby that reads each log to its end therefore finds its cut in the
//! next log, and never has to reload snapshots.

use std::sync::Arc;

use super::cursor::Cursor;
use crate::catalog::{Catalog, Selection, check_one_cluster, now_ms};
use crate::error::{Error, Result};
use crate::format::manifest::{Manifest, is_from_future};
use crate::objects::{ChunkName, LogSpan, Objects, checkpoints};
use crate::repository::Repository;

/// A round ends at the last checkpoint within this many chunks of the first new checkpoint. This
/// limits how much data the standby stages.
const ROUND_CHUNKS: usize = 32;
/// How many chunks a second archiver may lag behind the chunks that have already been read.
const OVERLAP_CHUNKS: u64 = 100;
/// How far the standby must fall behind before an unreadable manifest is reported. The manifest may
/// belong to an old backup, in which case it is harmless.
pub(super) const STALLED_MS: u64 = 60_000;
/// How far a backup must be ahead of the standby before the standby stops waiting for an archiver
/// to reach it. This is twice the longest interval that a FlinBackupSchedule allows.
const ARCHIVER_SILENCE_MS_MAX: u64 = 600_000;

/// A cache of the information about the source's backups that every round needs.
pub(super) struct Backups<'a> {
    repository: &'a Repository,
    of_source: CachedCatalog,
    of_all_clusters: CachedCatalog,
    /// The most recently opened backup, which is cached because deriving its key is slow.
    open: Option<(String, Arc<Objects<'a>>)>,
    /// The newest backup whose log contains new data.
    newest_with_news: Option<Manifest>,
}

/// The manifests of a list of backups, which are read again only when the list changes.
#[derive(Default)]
struct CachedCatalog {
    names: Vec<(String, String)>,
    catalog: Catalog,
}

impl CachedCatalog {
    fn update(&mut self, repository: &Repository, names: Vec<(String, String)>) -> Result<()> {
        if names != self.names {
            self.catalog = repository.read_catalog(&names)?;
            self.names = names;
        }
        Ok(())
    }
}

impl<'a> Backups<'a> {
    pub fn new(repository: &'a Repository) -> Self {
        Backups {
            repository,
            of_source: CachedCatalog::default(),
            of_all_clusters: CachedCatalog::default(),
            open: None,
            newest_with_news: None,
        }
    }

    /// Returns the readable backups of all clusters in the store, oldest first.
    pub fn of_all_clusters(&mut self) -> Result<&[Manifest]> {
        let names = self.repository.names(&Selection::default())?;
        self.of_all_clusters.update(self.repository, names)?;
        Ok(&self.of_all_clusters.catalog.backups)
    }

    /// Returns the source's newest backup as of the last round, without accessing the store.
    pub fn newest_known(&self) -> Option<&Manifest> {
        self.of_source.catalog.backups.iter().rfind(|backup| !backup.is_from_future(now_ms()))
    }

    /// Returns the newest backup of the cluster with the `wanted` id. If no id is given, uses the
    /// only cluster other than `own_id`.
    pub fn newest(&self, wanted: Option<&str>, own_id: &str) -> Result<Manifest> {
        self.repository.store.check_exists()?;
        let selection = Selection { cluster_id: wanted.map(str::to_owned), name: None };
        let mut names = self.repository.names(&selection)?;
        names.retain(|(cluster_id, _)| wanted.is_some() || cluster_id != own_id);
        check_one_cluster(names.iter().map(|(cluster_id, _)| cluster_id))?;

        let Catalog { backups, mut unreadable } = self.repository.read_catalog(&names)?;
        let newest = backups.into_iter().rfind(|backup| !backup.is_from_future(now_ms()));
        let missing = || Error::Refused("the store has no backup of the source yet".into());
        newest.ok_or_else(|| unreadable.pop().unwrap_or_else(missing))
    }

    /// Returns the log spans that are new for `cursor`, from the cursor's backup and from later
    /// backups, oldest first.
    pub fn new_log_spans(&mut self, cursor: &Cursor) -> Result<Vec<(Manifest, LogSpan)>> {
        self.newest_with_news = None;
        self.refresh(&cursor.cluster_id)?;

        // List the newest backup first, because once its log is being extended, the older logs are
        // complete.
        let mut news = Vec::new();
        for backup in self.of_source.catalog.backups.iter().rev() {
            let is_current = backup.id == cursor.backup_id;
            if backup.time_ms < cursor.backup_time_ms || backup.is_from_future(now_ms()) {
                continue;
            }

            let from = if is_current { cursor.resume_sequence } else { 0 };
            let objects = self.repository.open_without_key(&backup.cluster_id, &backup.id);
            let chunks = objects.chunks_from(from.saturating_sub(OVERLAP_CHUNKS))?;

            // Leave a new backup alone while an archiver may still extend the older log up to it.
            let is_extended = chunks.iter().any(|chunk| chunk.time_ms > Some(backup.time_ms));
            let is_far_ahead = backup.time_ms > cursor.time_ms + ARCHIVER_SILENCE_MS_MAX;
            let is_due = is_current || is_extended || is_far_ahead;
            let span = next_span(cursor, backup, chunks).filter(|_| is_due);
            news.extend(span.map(|span| (backup.clone(), span)));
        }

        self.newest_with_news = news.first().map(|(backup, _)| backup.clone());
        if news.is_empty() && cursor.time_ms + STALLED_MS < now_ms() {
            self.check_readable()?;
        }
        Ok(news.into_iter().rev().collect())
    }

    /// Returns the backup from which the standby can start over if none of the most recently found
    /// [log spans](Backups::new_log_spans) continues from `cursor`.
    pub fn replacement(&self, cursor: &Cursor) -> Option<Manifest> {
        self.newest_with_news.clone().filter(|backup| backup.time_ms > cursor.time_ms)
    }

    /// Returns whether the last call to [`Backups::new_log_spans`] found none.
    pub fn has_no_news(&self) -> bool {
        self.newest_with_news.is_none()
    }

    pub fn open(&mut self, backup: &Manifest) -> Result<Arc<Objects<'a>>> {
        let open = match self.open.take().filter(|(id, _)| *id == backup.id) {
            Some(open) => open,
            None => (backup.id.clone(), Arc::new(self.repository.open(backup)?)),
        };
        Ok(self.open.insert(open).1.clone())
    }

    /// Makes the next round reread the manifests, in case a backup was deleted and recreated under
    /// the same name.
    pub fn forget(&mut self) {
        self.of_source.names.clear();
    }

    fn refresh(&mut self, cluster_id: &str) -> Result<()> {
        self.repository.store.check_exists()?;
        let names = self.repository.names(&Selection::for_cluster(cluster_id))?;
        if names.is_empty() {
            return Err(Error::Refused(format!(
                "the store has no backup of cluster {cluster_id}, which this standby follows: \
                 check the store and its path"
            )));
        }
        self.of_source.update(self.repository, names)
    }

    fn check_readable(&mut self) -> Result<()> {
        self.forget();
        self.of_source.catalog.unreadable.pop().map_or(Ok(()), Err)
    }
}

/// Returns the span of `chunks` that the round after `cursor` reads, where `chunks` is the log of
/// `backup`. Returns `None` if the chunks contain no new checkpoint.
pub(super) fn next_span(
    cursor: &Cursor,
    backup: &Manifest,
    mut chunks: Vec<ChunkName>,
) -> Option<LogSpan> {
    let new = new_checkpoints(cursor, backup, &chunks);
    let first = *new.first()?;
    let last = new.into_iter().rfind(|at| *at < first + ROUND_CHUNKS)?;
    chunks.truncate(last + 1);

    // Each writer's chunks form a complete log on their own.
    let writer = Some(chunks[last].writer).filter(|writer| *writer != cursor.resume_writer);
    if backup.id == cursor.backup_id {
        chunks.retain(|chunk| {
            chunk.sequence >= cursor.resume_sequence || Some(chunk.writer) == writer
        });
    }
    Some(LogSpan { after: cursor.cut.clone(), known: cursor.ends.clone(), chunks, only: None })
}

/// Returns the positions in `chunks` of the checkpoints that come after `cursor`. The chunks belong
/// to `backup`.
pub(super) fn new_checkpoints(
    cursor: &Cursor,
    backup: &Manifest,
    chunks: &[ChunkName],
) -> Vec<usize> {
    let is_new = |&(at, time_ms): &(usize, u64)| match backup.id == cursor.backup_id {
        true => cursor.round == 0 || chunks[at].sequence > cursor.sequence,
        false => time_ms > cursor.time_ms || is_from_future(cursor.time_ms, now_ms()),
    };
    checkpoints(chunks).into_iter().filter(is_new).map(|(at, _)| at).collect()
}
