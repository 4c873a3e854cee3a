//! A temporary engine, which lets a restore run in little memory regardless of the size of its log
//! and keys.

use std::fs::Permissions;
use std::mem;
use std::ops::ControlFlow;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use bytes::Bytes;
use flin_data::apply::Apply;
use flin_data::command::{Committed, Content};
use flin_data::event::EventLog;
use flin_data::keys::PartitionState;
use flin_data::standby::ArchivedEntry;
use flin_engine::rocks::{RocksEngine, RocksOptions};
use flin_storage::engine::{Edit, Engine, Reader, WriteBatch};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};
use tempfile::TempDir;

use crate::error::{Error, Result};
use crate::progress::Progress;

/// An engine whose files are deleted when it is dropped. Its operations fail once the restore is
/// cancelled.
pub(crate) struct Scratch<'a> {
    pub engine: RocksEngine,
    progress: &'a Progress,
    _dir: TempDir,
}

impl<'a> Scratch<'a> {
    pub fn create(parent: &Path, progress: &'a Progress) -> Result<Self> {
        // The files contain decrypted data, and the parent is often shared by all users.
        let directory = tempfile::Builder::new()
            .prefix("flin-restore-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)
            .map_err(Error::Scratch)?;
        let options = RocksOptions {
            block_cache_bytes: 32 << 20,
            write_buffer_bytes: 16 << 20,
            open_files_max: 256,
            ..RocksOptions::default()
        };
        Ok(Scratch {
            engine: RocksEngine::open(directory.path(), options)?,
            progress,
            _dir: directory,
        })
    }

    pub fn put(&self, key: Bytes, value: Bytes) -> Result<()> {
        self.progress.check()?;
        Ok(self.engine.write(WriteBatch { edits: vec![Edit::Put { key, value }] })?)
    }

    /// Visits the key-value pairs with `from <= key < to`.
    pub fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut visited = Ok(());
        self.engine.scan(from, to, &mut |key, value| {
            visited = self.progress.check().and_then(|()| visit(key, value));
            if visited.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        visited
    }

    /// Applies `entries`, which must directly follow `state`.
    ///
    /// # Errors
    /// Returns [`Error::ReplayDiffers`] if an entry does not produce its logged digest, or any
    /// error from the engine.
    pub fn apply(
        &self,
        partition: PartitionId,
        state: &mut PartitionState,
        entries: impl IntoIterator<Item = ArchivedEntry>,
    ) -> Result<()> {
        self.apply_with_events(partition, state, entries, &mut EventLog::default())
    }

    /// Works like [`Scratch::apply`], and records the entries' keyspace events in `event_log`.
    pub fn apply_with_events(
        &self,
        partition: PartitionId,
        state: &mut PartitionState,
        entries: impl IntoIterator<Item = ArchivedEntry>,
        event_log: &mut EventLog,
    ) -> Result<()> {
        let mut index = state.applied;
        let term = state.applied_term;
        let mut batch = WriteBatch::default();
        let mut run = Apply::begin(&self.engine, partition, state.clone());
        for ArchivedEntry { level, command, digest, .. } in entries {
            if run.is_full() {
                run.finish(&mut batch, |_, after| *state = after)?;
                self.engine.write(mem::take(&mut batch))?;
                run = Apply::begin(&self.engine, partition, state.clone());
            }

            index = index.next();
            let stamp = command.as_ref().map_or(Timestamp(0), |command| command.stamp);
            let content = command.map_or(Content::Nothing, Content::Command);
            run.event_log.is_enabled = event_log.is_enabled;
            run.entry(partition, level, Committed { index, term, content })?;
            event_log.events.append(&mut run.event_log.events);
            if digest.is_some_and(|digest| digest != run.digest(partition)) {
                return Err(replay_mismatch_error(partition, index, stamp));
            }
        }

        run.finish(&mut batch, |_, after| *state = after)?;
        Ok(self.engine.write(batch)?)
    }
}

fn replay_mismatch_error(partition: PartitionId, index: LogIndex, stamp: Timestamp) -> Error {
    let time = jiff::Timestamp::from_millisecond(stamp.0.cast_signed());
    let time = time.map_or_else(|_| format!("{stamp} ms"), |time| time.to_string());
    Error::ReplayDiffers { partition, index, time }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_owner_can_enter_the_scratch_directory() {
        let progress = Progress::default();
        let scratch = Scratch::create(&std::env::temp_dir(), &progress).unwrap();
        assert_eq!(scratch._dir.path().metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }
}
