//! Applies the source's log entries inside one of the standby's own entries.

use std::mem;

use flin_storage::engine::Result;
use flin_storage::ids::{FeatureLevel, Timestamp};

use crate::apply::context::ApplyContext;
use crate::command::Command;
use crate::digest::Digest;
use crate::keys::{PartitionState, unreadable_record};
use crate::operation::Write;
use crate::reply::Reply;
use crate::standby::{ArchivedEntry, Role, Standby, StandbyPhase};
use crate::transaction::{Phase, TransactionId, TransactionWrite};

/// The limits on one step: the number of records that its entries change, and the size of the
/// values that they retain. The step ends when either limit is reached. Unlike a run's memory
/// usage, these counts are the same on all replicas.
const STEP_RECORDS: usize = 4_000;
const STEP_VALUE_BYTES: usize = 8 << 20;

/// A replay in progress, during which the partition uses the source's record.
struct Replay<'c, 'a> {
    context: &'c mut ApplyContext<'a>,
    /// The feature level of the standby's own entry.
    level: FeatureLevel,
    /// The combined digest of all entries replayed so far.
    digest: Digest,
    records: usize,
    value_bytes: usize,
    has_diverged: bool,
}

/// Applies the next batch of staged entries, stopping at or before the index `until`.
pub(super) fn apply(
    context: &mut ApplyContext<'_>,
    standby: &mut Standby,
    until: u64,
) -> Result<()> {
    let mut window = standby.log.window(context)?;
    with_source_state(context, standby, |replay| {
        while replay.context.state.applied.0 < until
            && !replay.is_over()
            && let Some(encoded) = window.peek()
        {
            match ArchivedEntry::decode(replay.context.partition, encoded) {
                Ok(entry) if entry.level <= replay.level => replay.entry(entry)?,
                // This leader has not heard yet that the standby's upgrade is finalized, so a later
                // step applies the entry. Earlier versions treat their own levels as divergence.
                Ok(entry) if entry.level >= FeatureLevel::SIXTH => break,
                _ => replay.has_diverged = true,
            }
            window.advance();
        }
        Ok(())
    })?;
    standby.log.remove_consumed(context, &window);
    Ok(())
}

/// Finishes the source's transactions by replaying one additional entry after its log. Finishing a
/// flush takes several such entries.
pub(super) fn resolve(
    context: &mut ApplyContext<'_>,
    standby: &mut Standby,
    committed: &[TransactionId],
) -> Result<()> {
    with_source_state(context, standby, |replay| {
        let finish =
            |phase| finishing_writes(replay.context.state, phase, |id| committed.contains(id));
        let writes = [finish(Phase::Prepared), finish(Phase::Running)].concat();
        let command = Some(Command { stamp: Timestamp(0), writes });
        replay.entry(ArchivedEntry { level: replay.level, command, link: 0, digest: None })
    })
}

/// Returns the writes that finish the partition's transactions that are in `phase`.
pub fn finishing_writes(
    state: &PartitionState,
    phase: Phase,
    is_committed: impl Fn(&TransactionId) -> bool,
) -> Vec<Write> {
    let finish = |id| Write::Transaction {
        id,
        write: TransactionWrite::Finish { commit: is_committed(&id) },
    };
    let entries = state.transactions.entries.iter();
    entries.filter(|(_, entry)| entry.phase == phase).map(|(id, _)| finish(*id)).collect()
}

/// Decodes the source's partition record. See [`Standby::source`].
pub(super) fn source_state(
    context: &ApplyContext<'_>,
    standby: &Standby,
) -> Result<PartitionState> {
    PartitionState::decode(standby.source.clone()).map_err(|_| unreadable_record(context.partition))
}

/// Runs `work` with the source's record in place of the partition's own record. The standby's
/// clients are not notified of any changes that it makes.
fn with_source_state(
    context: &mut ApplyContext<'_>,
    standby: &mut Standby,
    work: impl FnOnce(&mut Replay<'_, '_>) -> Result<()>,
) -> Result<()> {
    let source = source_state(context, standby)?;
    let state = mem::replace(context.state, source);
    let command = mem::take(context.command);
    let event_log = mem::take(context.buffer.event_log);

    let level = context.buffer.ledger.level;
    let digest = command.replies;
    let mut replay =
        Replay { context, level, digest, records: 0, value_bytes: 0, has_diverged: false };
    work(&mut replay)?;
    let Replay { digest, has_diverged, .. } = replay;

    standby.source = mem::replace(context.state, state).encode();
    *context.command = command;
    *context.buffer.event_log = event_log;
    context.command.replies = digest;
    if has_diverged {
        standby.phase = StandbyPhase::Diverged;
    }
    Ok(())
}

impl Replay<'_, '_> {
    fn is_over(&self) -> bool {
        self.has_diverged || self.records >= STEP_RECORDS || self.value_bytes >= STEP_VALUE_BYTES
    }

    fn entry(&mut self, ArchivedEntry { level, command, digest, .. }: ArchivedEntry) -> Result<()> {
        let context = &mut *self.context;
        let index = context.state.applied.next();
        if level >= FeatureLevel::THIRD {
            context.state.separate();
        }

        if let Some(Command { stamp, writes }) = command {
            context.begin_command(level, index, stamp);
            writes.into_iter().try_for_each(|write| context.apply_next_write(write).map(drop))?;

            let found = context.digest();
            self.digest = self.digest.with_reply(&Reply::Int(found.0.cast_signed()));
            self.records += context.buffer.changed_by_entry().count();
            self.value_bytes += context.command.value_bytes;

            // Treat a restore in the source as divergence, because writing its rows would require
            // ending the run.
            let is_replaced =
                context.state.restore.is_running || matches!(context.state.role, Role::Standby(_));
            self.has_diverged = is_replaced || digest.is_some_and(|logged| logged != found);
        }
        context.end_entry(index, context.state.applied_term);
        Ok(())
    }
}
