//! The section of one partition in the entry that a leader fills.
//!
//! Each write is encoded into the section, and then takes the way that it takes on a follower which applies the entry. So both
//! compute the same rows. Reads change nothing and are not logged.

use std::mem;

use bytes::Bytes;
use flin_mutant::{Bug, is_active};

use crate::apply::Apply;
use crate::apply::context::ApplyContext;
use crate::command::{CommandEncoder, EncoderPosition};
use crate::event::{EventLog, KeyEvent};
use crate::keys::PartitionState;
use crate::operation::{Read, Write};
use crate::read::{ReadOutcome, read_partition};
use crate::reply::Reply;
use flin_storage::engine::{Reader, Result};
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};

pub(super) struct OpenSection<'a> {
    pub apply: Apply<'a>,
    /// The partition's record before the entry.
    before: &'a PartitionState,
    stamp: Timestamp,
    pub command: CommandEncoder,
    /// Whether the section has to be logged. Until then the partition has the time of its section before.
    pub is_required: bool,
    /// Whether a transaction has written it together with another one.
    pub is_linked: bool,
    pub filled: Vec<(Bytes, usize)>,
    pub expirations: Vec<KeyEvent>,
}

/// A moment between two requests of a section.
#[derive(Clone, Copy)]
pub(super) struct Savepoint {
    command: EncoderPosition,
    filled: usize,
}

impl<'a> OpenSection<'a> {
    pub fn new(
        reader: &'a dyn Reader,
        partition: PartitionId,
        before: &'a PartitionState,
        stamp: Timestamp,
    ) -> Self {
        OpenSection {
            apply: Apply::begin(reader, partition, before.clone()),
            before,
            stamp,
            command: CommandEncoder::default(),
            is_required: false,
            is_linked: false,
            filled: Vec::new(),
            expirations: Vec::new(),
        }
    }

    pub fn require(&mut self) {
        if !mem::replace(&mut self.is_required, true) {
            self.begin();
        }
    }

    fn begin(&mut self) {
        let index = self.before.applied.next();
        self.apply.context.begin_command(FeatureLevel::NEWEST_OF_DATA, index, self.stamp);
    }

    /// Executes and logs a write, whose events go to `event_log`.
    pub fn write(&mut self, write: Write, event_log: &mut EventLog) -> Result<Reply> {
        self.require();
        self.command.push(&write);
        write.each_filled(&mut |key, count| self.filled.push((key.clone(), count)));
        self.apply.event_log().is_enabled = event_log.is_enabled;
        let reply = self.apply.next_write(write);
        let events = &mut self.apply.event_log().events;
        self.expirations.extend(events.iter().filter(|event| event.is_expiration()).cloned());
        event_log.events.append(events);
        reply
    }

    /// Executes a read that names its keys.
    pub fn read(&mut self, read: &Read) -> Result<Reply> {
        loop {
            let ApplyContext { buffer, partition, state, .. } = &self.apply.context;
            match read_partition(buffer, *partition, state, self.stamp, read)? {
                ReadOutcome::Reply(reply) => return Ok(reply),
                // After that the key has expired by the partition's own time, and is absent.
                ReadOutcome::ExpireFirst => self.require(),
            }
        }
    }

    pub fn savepoint(&self) -> Savepoint {
        Savepoint { command: self.command.position(), filled: self.filled.len() }
    }

    /// Undoes the writes after `savepoint`, by applying those before it again.
    pub fn undo(&mut self, savepoint: Savepoint) -> Result<()> {
        self.filled.truncate(savepoint.filled);
        let kept = self.command.writes_before(savepoint.command);
        if !is_active(Bug::LogUndoneWrites) {
            self.command.truncate(savepoint.command);
        }

        self.apply.context.reset(self.before);
        self.begin();
        kept.into_iter().try_for_each(|write| self.apply.next_write(write).map(drop))
    }
}
