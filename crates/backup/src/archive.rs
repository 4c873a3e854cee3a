//! Continues the log of a cluster's newest backup, so that every later time can be restored.

use std::mem;

use crate::catalog::Selection;
use crate::cluster::{Positions, Source};
use crate::create::default_name;
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::Chunk;
use crate::log_writer::LogWriter;
use crate::objects::Objects;
use crate::repository::Repository;

/// How the names of the backups begin that an archiver makes by itself.
pub(crate) const NAME_PREFIX: &str = "gap-";

/// Archives the log of one cluster. All its state is in the store, so a new one continues where the
/// last one ended.
///
/// Its passphrase is taken for the current one when it starts, so it answers a backup with another
/// key by making one with its own. If such a backup appears later, the passphrase may have changed,
/// and the archiver fails instead.
pub struct Archiver<'a> {
    repository: &'a Repository,
    source: &'a dyn Source,
    current: Option<Archive<'a>>,
    /// The backups that the store had when `current` was chosen.
    known: Vec<(String, String)>,
    /// The ids of the backups that were there in the first round, or have the key of this archiver.
    accepted: Vec<String>,
    is_first_round: bool,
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
        Archiver {
            repository,
            source,
            current: None,
            known: Vec::new(),
            accepted: Vec::new(),
            is_first_round: true,
        }
    }

    /// Makes the present time restorable, and returns it. If no log can be continued, it calls
    /// `on_gap` with the reason and makes a full backup.
    ///
    /// # Errors
    /// Those of the cluster and of the store. The next round continues, except after
    /// [`Error::Denied`] and [`Error::KeyChanged`], which need a process with other secrets.
    pub fn round(&mut self, on_gap: impl FnOnce(&Error)) -> Result<u64> {
        let is_first_round = mem::take(&mut self.is_first_round);
        match self.continue_newest(is_first_round) {
            Err(error @ Error::KeyChanged(_)) => Err(error),
            Err(reason)
                if matches!(reason, Error::Gap(_) | Error::LevelRaised(_))
                    || !reason.is_transient() =>
            {
                on_gap(&reason);
                self.current = None;
                let name =
                    format!("{NAME_PREFIX}{}", default_name(self.source.positions()?.time_ms));
                Ok(self.repository.create(self.source, Some(&name))?.backup.time_ms)
            }
            done => done,
        }
    }

    fn continue_newest(&mut self, is_first_round: bool) -> Result<u64> {
        let Positions { cluster_id, time_ms, .. } = self.source.positions()?;
        let names = self.repository.names(&Selection::of_cluster(&cluster_id))?;
        if names != self.known || !self.is_current_stored()? {
            let mut backups = self.repository.read_catalog(&names)?.backups;
            if !is_first_round {
                self.check_keys(&backups)?;
            }
            self.accepted = backups.iter().map(|backup| backup.id.clone()).collect();
            // The log of such a backup could restore no time before its date.
            backups.retain(|backup| !backup.is_from_future(time_ms));
            self.switch(backups)?;
            self.known = names;
        }
        let current = self
            .current
            .as_mut()
            .ok_or_else(|| Error::Refused("the cluster has no backup yet".into()))?;
        // The backup may have the time of a node whose clock is a little ahead.
        Ok(current.writer.checkpoint(self.source, &current.objects)?.max(current.backup.time_ms))
    }

    /// Looks at all new backups, because one may have been finished while this archiver made a
    /// newer one.
    fn check_keys(&self, backups: &[Manifest]) -> Result<()> {
        for backup in backups.iter().filter(|backup| !self.accepted.contains(&backup.id)) {
            match self.repository.open(backup) {
                Err(Error::Key(_)) => return Err(Error::KeyChanged(backup.name.clone())),
                Err(error) if error.is_transient() => return Err(error),
                _ => {}
            }
        }
        Ok(())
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
                    Ok(_) | Err(Error::Gap(_) | Error::LevelRaised(_)) => {}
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
        let writer = LogWriter::resume(&backup, checkpoint.ends, last.sequence + 1);
        Ok(Archive { backup, objects, writer })
    }
}
