//! Continues the log of a cluster's newest backup, so that every later time can be restored.

use crate::catalog::Selection;
use crate::cluster::Source;
use crate::create::default_name;
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::Chunk;
use crate::log_writer::LogWriter;
use crate::objects::Objects;
use crate::repository::Repository;

/// How the names of the backups begin that an archiver makes by itself.
pub(crate) const NAME_PREFIX: &str = "gap-";

/// Archives the log of one cluster. All its state is in the store, so a new one continues where the last one ended.
pub struct Archiver<'a> {
    repository: &'a Repository,
    source: &'a dyn Source,
    current: Option<Archive<'a>>,
    /// The backups that the store had when `current` was chosen.
    known: Vec<(String, String)>,
}

/// The log of one backup.
struct Archive<'a> {
    backup: Manifest,
    objects: Objects<'a>,
    writer: LogWriter,
}

impl<'a> Archiver<'a> {
    /// An archiver that has done nothing yet.
    pub fn new(repository: &'a Repository, source: &'a dyn Source) -> Self {
        Archiver { repository, source, current: None, known: Vec::new() }
    }

    /// Makes the present time restorable, and returns it. If no log can be continued, it calls `on_gap` with the reason and makes
    /// a full backup.
    ///
    /// # Errors
    /// Those of the cluster and of the store. The next round continues.
    pub fn round(&mut self, on_gap: impl FnOnce(&Error)) -> Result<u64> {
        match self.continue_newest() {
            Err(reason) if matches!(reason, Error::Gap(_)) || !reason.is_transient() => {
                on_gap(&reason);
                self.current = None;
                let name =
                    format!("{NAME_PREFIX}{}", default_name(self.source.positions()?.time_ms));
                Ok(self.repository.create(self.source, Some(&name))?.time_ms)
            }
            done => done,
        }
    }

    fn continue_newest(&mut self) -> Result<u64> {
        let selection = Selection::of_cluster(&self.source.positions()?.cluster_id);
        let names = self.repository.names(&selection)?;
        if names != self.known || !self.is_current_stored()? {
            self.switch(self.repository.list(&selection)?.backups)?;
            self.known = names;
        }
        let current = self
            .current
            .as_mut()
            .ok_or_else(|| Error::Refused("the cluster has no backup yet".into()))?;
        current.writer.checkpoint(self.source, &current.objects)
    }

    /// A backup may have been deleted and made again under the same name.
    fn is_current_stored(&self) -> Result<bool> {
        let Some(Archive { backup, .. }) = &self.current else { return Ok(false) };
        let stored = self.repository.read_manifest(&backup.cluster_id, &backup.name)?;
        Ok(stored.is_some_and(|(stored, _)| stored == *backup))
    }

    /// Goes on with the newest of `backups`, once the current log reaches its time.
    fn switch(&mut self, mut backups: Vec<Manifest>) -> Result<()> {
        let newest = backups.pop();
        if let Some(current) = &mut self.current {
            if Some(&current.backup) == newest.as_ref() {
                return Ok(());
            }
            if backups.contains(&current.backup) {
                match current.writer.checkpoint(self.source, &current.objects) {
                    Ok(_) | Err(Error::Gap(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        self.current = newest.map(|backup| self.resume(backup)).transpose()?;
        Ok(())
    }

    fn resume(&self, backup: Manifest) -> Result<Archive<'a>> {
        let missing = || Error::damaged(&backup.name, "its log has no checkpoint");
        let objects = self.repository.open(&backup)?;
        let last = objects
            .chunks()?
            .into_iter()
            .rfind(|chunk| chunk.time_ms.is_some())
            .ok_or_else(missing)?;
        let checkpoint = objects.get::<Chunk>(&last.path())?.checkpoint.ok_or_else(missing)?;
        let writer = LogWriter::new(&backup.cluster_id, checkpoint.ends, last.sequence + 1);
        Ok(Archive { backup, objects, writer })
    }
}
