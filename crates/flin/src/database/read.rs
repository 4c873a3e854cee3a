//! Reads, with and without a snapshot.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use flin_data::keys::{PartitionState, user_key_from_data_key};
use flin_data::operation::{REPLY_BYTES_MAX, Read, Refusal, Reply, check_key};
use flin_data::read::{ReadOutcome, read_partition};
use flin_engine::row_cache::exact_state;
use flin_storage::engine::{self, Engine, ReadView, Reader};
use flin_storage::ids::Timestamp;

use super::{Database, load_state};
use crate::batch::{PARTITION, bytes};
use crate::error::{Error, Result};
use crate::value_log::{Resolver, ValueDisk};

impl<D: ValueDisk> Database<D> {
    /// Returns the value of the string whose record is stored at the engine key `key`.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        check_key(user_key_from_data_key(key))?;
        self.check_not_restoring()?;
        let view = Resolver { stored: &self.engine, files: &self.values.files() };
        match view.plain_string(key, || self.clock.now()) {
            Ok(Some(value)) => Ok(value),
            // Fall back to a snapshot: either the key has several rows, or its value may be in a
            // file that was just added.
            _ => self
                .with_view(Engine::with_snapshot, |view| self.get_in(view, key, self.clock.now())),
        }
    }

    /// Returns the values of several keys from one snapshot. A key that does not hold a string
    /// counts as missing.
    pub fn get_many(&self, keys: &[Bytes]) -> Result<Vec<Option<Bytes>>> {
        keys.iter().try_for_each(|key| check_key(user_key_from_data_key(key)))?;
        self.check_not_restoring()?;
        self.engine.preload(&mut keys.iter().map(|key| &key[..]))?;

        self.with_view(Engine::with_snapshot, |view| {
            let now = self.clock.now();
            let mut values = Vec::with_capacity(keys.len());
            let mut bytes = 0;
            for key in keys {
                let value = match self.get_in(view, key, now) {
                    Err(Error::Refused(Refusal::WrongType)) => None,
                    result => result?,
                };

                bytes += value.as_ref().map_or(0, Bytes::len);
                if bytes > REPLY_BYTES_MAX {
                    return Err(Refusal::ReplyTooLarge.into());
                }
                values.push(value);
            }
            Ok(values)
        })
    }

    fn get_in(&self, snapshot: &Resolver<'_>, key: &[u8], now: Timestamp) -> Result<Option<Bytes>> {
        if let Some(value) = snapshot.plain_string(key, || now).map_err(Error::from_read_error)? {
            return Ok(value);
        }
        let get = Read::Get { key: bytes(user_key_from_data_key(key)) };
        read_at(snapshot, PartitionState::initial(), now, &get)?.parse().map_err(Error::stopped)
    }

    /// Reads whether a key exists or when it expires, without touching its value.
    pub fn read_header(&self, read: &Read) -> Result<Reply> {
        self.check_not_restoring()?;
        read_at(&self.engine, PartitionState::initial(), self.clock.now(), read)
    }

    fn check_not_restoring(&self) -> Result<()> {
        if self.is_restoring.load(Ordering::Acquire) {
            return Err(Refusal::Restoring.into());
        }
        Ok(())
    }

    /// Reads from a snapshot.
    pub fn read(&self, read: &Read) -> Result<Reply> {
        self.with_view(Engine::with_snapshot, |view| {
            read_at(view, load_state(view)?, self.clock.now(), read)
        })
    }

    /// Returns the exact number of keys. After blind writes, this requires flushing the row cache.
    pub fn count(&self) -> Result<Reply> {
        // Read the count before the flag, because a writer sets the flag before its write becomes
        // visible.
        let counted = self.read(&Read::Count)?;
        if !self.may_overcount.load(Ordering::SeqCst) {
            return Ok(counted);
        }

        self.engine.recount(PARTITION)?;
        self.with_lasting_snapshot(|view| {
            read_at(view, counted_state(view)?, self.clock.now(), &Read::Count)
        })
    }

    /// Calls `read` with a view that is unaffected by later writes. `read` may run for a long time.
    pub fn with_lasting_snapshot<T>(
        &self,
        read: impl FnMut(&Resolver<'_>) -> Result<T>,
    ) -> Result<T> {
        self.with_view(Engine::with_lasting_snapshot, read)
    }

    fn with_view<T>(
        &self,
        open: impl Fn(&dyn Engine, ReadView<'_>) -> engine::Result<()>,
        mut read: impl FnMut(&Resolver<'_>) -> Result<T>,
    ) -> Result<T> {
        loop {
            let released = self.values.files().released;
            let mut output = None;
            open(&self.engine, &mut |stored| {
                // This set includes every file that the view points to, unless a file was released
                // while the view was being opened. In that case, retry.
                let files = self.values.files();
                output =
                    (files.released == released).then(|| read(&Resolver { stored, files: &files }));
                Ok(())
            })?;
            if let Some(output) = output {
                return output;
            }
        }
    }
}

/// Returns the partition's state in a lasting snapshot, with the exact number of keys.
pub(super) fn counted_state(view: &Resolver<'_>) -> Result<PartitionState> {
    Ok(exact_state(view.stored, PARTITION)?.unwrap_or_else(PartitionState::initial))
}

/// Executes a read at time `now`. Keys that have expired by then are treated as missing, even if
/// they have not been removed yet.
fn read_at(
    reader: &dyn Reader,
    mut state: PartitionState,
    now: Timestamp,
    read: &Read,
) -> Result<Reply> {
    state.last_time = state.last_time.max(now);
    match read_partition(reader, PARTITION, &state, now, read).map_err(Error::from_read_error)? {
        ReadOutcome::Reply(reply) => Ok(reply.accepted()?),
        ReadOutcome::ExpireFirst => unreachable!("the state is already at the read's time"),
    }
}
