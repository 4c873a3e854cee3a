//! Extends the log of a cluster's newest backup, so that the cluster can be restored to any later
//! time.

use std::mem;
use std::time::{Duration, Instant};

use crate::catalog::Selection;
use crate::cluster::{Positions, Source};
use crate::create::default_name;
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::Chunk;
use crate::log_writer::{HOLD_DURATION, LogWriter};
use crate::objects::Objects;
use crate::repository::Repository;

/// The name prefix of the backups that an archiver creates on its own.
pub(crate) const NAME_PREFIX: &str = "gap-";

/// How often an archiver renews its hold on the log between rounds.
const HOLD_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause after a round that did not extend a log.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Archives the log of one cluster. All of its state is kept in the store, so a new archiver
/// continues where the previous one stopped.
///
/// At startup, the archiver assumes that its passphrase is the current one. If the newest backup
/// has a different key, the archiver creates a new backup with its own key. If a backup with a
/// different key appears later, the passphrase may have been changed, so the archiver fails
/// instead.
pub struct Archiver<'a> {
    repository: &'a Repository,
    source: &'a dyn Source,
    current: Option<Archive<'a>>,
    /// The backups that were in the store when `current` was chosen.
    known: Vec<(String, String)>,
    /// The ids of the backups that existed in the first round or that use this archiver's key.
    accepted: Vec<String>,
    is_first_round: bool,
    /// Whether the last round extended the log of `current`.
    is_up_to_date: bool,
}

/// The log of one backup.
struct Archive<'a> {
    backup: Manifest,
    objects: Objects<'a>,
    writer: LogWriter,
}

impl<'a> Archiver<'a> {
    /// Creates an archiver. It does nothing until its first round.
    pub fn new(repository: &'a Repository, source: &'a dyn Source) -> Self {
        Archiver {
            repository,
            source,
            current: None,
            known: Vec::new(),
            accepted: Vec::new(),
            is_first_round: true,
            is_up_to_date: false,
        }
    }

    /// Archives the log so that the current time can be restored, and returns that time. If no log
    /// can be continued, calls `on_gap` with the reason and creates a full backup.
    ///
    /// # Errors
    /// Returns any error from the cluster or the store. The next round can continue after an error,
    /// except after [`Error::Denied`] and [`Error::KeyChanged`], which require restarting the
    /// process with different secrets.
    pub fn round(&mut self, on_gap: impl FnOnce(&Error)) -> Result<u64> {
        let is_first_round = mem::take(&mut self.is_first_round);
        let continued = self.continue_newest(is_first_round);
        self.is_up_to_date = continued.is_ok();
        match continued {
            Err(error @ Error::KeyChanged(_)) => Err(error),
            Err(reason) if matches!(reason, Error::Gap(..)) || !reason.is_transient() => {
                on_gap(&reason);
                self.replace_current(None);
                let name =
                    format!("{NAME_PREFIX}{}", default_name(self.source.positions()?.time_ms));
                Ok(self.repository.create(self.source, Some(&name))?.backup.time_ms)
            }
            done => done,
        }
    }

    /// Waits until the next round is due. That is after `pause`, or as soon as replicas have moved,
    /// because their old nodes are then waiting for the archiver.
    ///
    /// An archiver whose rounds fail does not renew its hold, so that a store that is down delays
    /// scaling no longer than an archiver that is down.
    ///
    /// # Errors
    /// Returns [`Error::Cancelled`] as soon as the operation is cancelled.
    pub fn wait(&self, pause: Duration) -> Result<()> {
        let progress = &self.repository.progress;
        let Some(current) = self.current.as_ref().filter(|_| self.is_up_to_date) else {
            return progress.pause(pause.min(RETRY_PAUSE_MAX));
        };

        let started = Instant::now();
        loop {
            progress.pause(pause.saturating_sub(started.elapsed()).min(HOLD_INTERVAL))?;
            if started.elapsed() >= pause || current.writer.hold(self.source, HOLD_DURATION) {
                return Ok(());
            }
        }
    }

    /// Returns the id of the cluster whose log is being archived, once a round has found a backup.
    pub fn cluster_id(&self) -> Option<&str> {
        self.current.as_ref().map(|archive| archive.backup.cluster_id.as_str())
    }

    fn continue_newest(&mut self, is_first_round: bool) -> Result<u64> {
        let Positions { cluster_id, time_ms, .. } = self.source.positions()?;
        let names = self.repository.names(&Selection::for_cluster(&cluster_id))?;
        if names != self.known || !self.is_current_stored()? {
            let mut backups = self.repository.read_catalog(&names)?.backups;
            if !is_first_round {
                self.check_keys(&backups)?;
            }
            self.accepted = backups.iter().map(|backup| backup.id.clone()).collect();
            // The log of a backup that is dated in the future could not restore any time before
            // that date.
            backups.retain(|backup| !backup.is_from_future(time_ms));
            self.switch_to_newest(backups)?;
            self.known = names;
        }

        let current = self
            .current
            .as_mut()
            .ok_or_else(|| Error::Refused("the cluster has no backup yet".into()))?;
        // The backup's time may come from a node whose clock is slightly ahead.
        Ok(current.writer.checkpoint(self.source, &current.objects)?.max(current.backup.time_ms))
    }

    /// Fails if a new backup uses a different key. All new backups are checked, not just the
    /// newest, because one may have finished while this archiver was creating a newer one.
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

    /// Returns whether the store still contains the current backup. Its name is not enough, because
    /// a backup may have been deleted and recreated under the same name.
    fn is_current_stored(&self) -> Result<bool> {
        let Some(Archive { backup, .. }) = &self.current else { return Ok(false) };
        let stored = self.repository.read_manifest(&backup.cluster_id, &backup.name)?;
        Ok(stored.is_some_and(|(stored, _)| stored == *backup))
    }

    /// Switches to the newest of `backups`, after first extending the current log to cover that
    /// backup's time.
    fn switch_to_newest(&mut self, mut backups: Vec<Manifest>) -> Result<()> {
        let newest = backups.pop();
        if let Some(current) = &mut self.current {
            if Some(&current.backup) == newest.as_ref() {
                return Ok(());
            }
            if backups.contains(&current.backup) {
                match current.writer.checkpoint(self.source, &current.objects) {
                    Ok(_) | Err(Error::Gap(..)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        let next = newest.map(|backup| self.resume(backup)).transpose()?;
        self.replace_current(next);
        Ok(())
    }

    /// Makes `next` the current log, and moves this archiver's hold to it.
    fn replace_current(&mut self, next: Option<Archive<'a>>) {
        let Some(previous) = mem::replace(&mut self.current, next) else { return };
        if let Some(current) = &self.current {
            current.writer.hold(self.source, HOLD_DURATION);
        }
        previous.writer.hold(self.source, Duration::ZERO);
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
