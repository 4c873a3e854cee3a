//! Finds the logs that could take a standby further.
//!
//! An archiver continues the log of a backup until after the next backup, and only then goes on
//! with that one. So a standby that reads each log to its end finds its cut in the next, and needs
//! no snapshots again.

use std::sync::Arc;

use super::cursor::Cursor;
use crate::catalog::{Catalog, Selection, check_one_cluster, now_ms};
use crate::error::{Error, Result};
use crate::format::manifest::{Manifest, is_from_future};
use crate::objects::{ChunkName, LogSpan, Objects, checkpoints};
use crate::repository::Repository;

/// A round ends at the last checkpoint within so many chunks, or else at the first. This limits
/// what the standby stages.
const ROUND_CHUNKS: usize = 32;
/// How far the chunks of a second archiver may be behind those that were read.
const OVERLAP_CHUNKS: u64 = 100;
/// A manifest that cannot be read is reported once the standby is so far behind. It may be an old
/// one, which does no harm.
const STALLED_MS: u64 = 60_000;

/// The backups of the source, as far as they have to be read again and again.
pub(super) struct Backups<'a> {
    repository: &'a Repository,
    names: Vec<(String, String)>,
    /// Those with these names, if all can be read.
    catalog: Catalog,
    /// The last one that was opened, because deriving its key is slow.
    open: Option<(String, Arc<Objects<'a>>)>,
    /// The newest one whose log has something new.
    newest_with_news: Option<Manifest>,
}

impl<'a> Backups<'a> {
    pub fn new(repository: &'a Repository) -> Self {
        let (names, catalog, open, newest_with_news) = Default::default();
        Backups { repository, names, catalog, open, newest_with_news }
    }

    /// The newest backup of the cluster with the `wanted` id, or of the only one besides `own_id`.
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

    /// What is new for `cursor` in the log of its backup, and in those of later ones. The oldest is
    /// first.
    pub fn news(&mut self, cursor: &Cursor) -> Result<Vec<(Manifest, LogSpan)>> {
        self.newest_with_news = None;
        self.refresh(&cursor.cluster_id)?;

        // The newest first: once its log goes on, the older ones are complete.
        let mut news = Vec::new();
        for backup in self.catalog.backups.iter().rev() {
            let is_current = backup.id == cursor.backup_id;
            if backup.time_ms < cursor.backup_time_ms || backup.is_from_future(now_ms()) {
                continue;
            }
            let from = if is_current { cursor.resume_sequence } else { 0 };
            let objects = self.repository.without_key(&backup.cluster_id, &backup.id);
            let chunks = objects.chunks_from(from.saturating_sub(OVERLAP_CHUNKS))?;
            let goes_on = chunks.iter().any(|chunk| chunk.time_ms > Some(backup.time_ms));
            let span = next_span(cursor, backup, chunks).filter(|_| is_current || goes_on);
            news.extend(span.map(|span| (backup.clone(), span)));
        }

        self.newest_with_news = news.first().map(|(backup, _)| backup.clone());
        if news.is_empty() && cursor.time_ms + STALLED_MS < now_ms() {
            self.check_readable()?;
        }
        Ok(news.into_iter().rev().collect())
    }

    /// The backup with which the standby can begin again if none of the last [news](Backups::news)
    /// continues `cursor`.
    pub fn replacement(&self, cursor: &Cursor) -> Option<Manifest> {
        self.newest_with_news.clone().filter(|backup| backup.time_ms > cursor.time_ms)
    }

    pub fn open(&mut self, backup: &Manifest) -> Result<Arc<Objects<'a>>> {
        let open = match self.open.take().filter(|(id, _)| *id == backup.id) {
            Some(open) => open,
            None => (backup.id.clone(), Arc::new(self.repository.open(backup)?)),
        };
        Ok(self.open.insert(open).1.clone())
    }

    /// Reads the manifests again at the next round. A backup may have been deleted and made again
    /// under the same name.
    pub fn forget(&mut self) {
        self.names.clear();
    }

    fn refresh(&mut self, cluster_id: &str) -> Result<()> {
        self.repository.store.check_exists()?;
        let names = self.repository.names(&Selection::of_cluster(cluster_id))?;
        if names.is_empty() {
            return Err(Error::Refused(format!(
                "the store has no backup of cluster {cluster_id}, which this standby follows: \
                 check the store and its path"
            )));
        }
        if names != self.names {
            (self.catalog, self.names) = (self.repository.read_catalog(&names)?, names);
        }
        Ok(())
    }

    fn check_readable(&mut self) -> Result<()> {
        self.forget();
        self.catalog.unreadable.pop().map_or(Ok(()), Err)
    }
}

/// What the round after `cursor` reads of `chunks`, the log of `backup`; `None` if they have no new
/// checkpoint.
pub(super) fn next_span(
    cursor: &Cursor,
    backup: &Manifest,
    mut chunks: Vec<ChunkName>,
) -> Option<LogSpan> {
    let new = new_checkpoints(cursor, backup, &chunks);
    let first = *new.first()?;
    let last = new.into_iter().rfind(|at| *at < first + ROUND_CHUNKS)?;
    chunks.truncate(last + 1);

    // The chunks of each writer are complete by themselves.
    let writer = Some(chunks[last].writer).filter(|writer| *writer != cursor.resume_writer);
    if backup.id == cursor.backup_id {
        chunks.retain(|it| it.sequence >= cursor.resume_sequence || Some(it.writer) == writer);
    }
    Some(LogSpan { after: cursor.cut.clone(), known: cursor.ends.clone(), chunks })
}

/// The positions of the checkpoints among `chunks` of `backup` that come after `cursor`.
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
