//! Keeps the shared log within its size limit: flushes the engine, then drops the oldest entries.
//!
//! After a crash the engine returns to its last flush, and the entries after that are applied
//! again. So an entry may only be dropped once its effects are flushed. The flush runs on a thread
//! of its own; the worker then gets the flushed indexes.
//!
//! A follower that needs a dropped entry gets a snapshot, and one whose snapshot takes longer than
//! entries are kept never catches up. So only the oldest quarter of the log is dropped, and the
//! limit is higher than the budget while a follower needs that quarter ([`limit_bytes`]).

use std::collections::BTreeMap;

use flin_data::handover::Ownership;
use flin_data::keys::GroupState;
use flin_mutant::{Bug, is_active};
use flin_replica::PeerProgress;
use flin_storage::engine::{Engine, EngineError};
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{GroupRecord, Log, LogEdit, compacted_bytes};
use tracing::info;

use crate::error::Result;
use crate::raft::worker::Worker;
use crate::routing::cluster_view::DiskSpace;

/// The most bytes of the log whose effects are not flushed: what a restart has to apply again.
const UNFLUSHED_BYTES_MAX: u64 = 128 << 20;

/// The memory for the position of one entry.
const ENTRY_INDEX_BYTES: u64 = 24;

/// A follower that needs the oldest entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lagging {
    /// It may come back, as after a restart.
    Down,
    /// It gets entries, or a snapshot, of a group with so much live data.
    CatchingUp { data_bytes: u64 },
}

/// Flushes the engine if old entries or steps of hand-overs are applied and not durable, and
/// returns the applied index of each group that is durable then, for
/// [`Input::Durable`](crate::mailbox::Input::Durable); `None` while the log is within its budget.
///
/// # Errors
/// That of the engine. The node then has to stop, or its log would fill the disk.
pub fn flush(
    engine: &dyn Engine,
    log: &dyn Log,
    budget_bytes: u64,
) -> Result<Option<BTreeMap<GroupId, LogIndex>>, EngineError> {
    let applied = |group| Ok(GroupState::load(engine, group)?.map(|state| state.applied));
    let persisted = |group| match is_active(Bug::TruncateUnflushed) {
        true => applied(group),
        false => GroupState::load_persisted(engine, group).map(|state| Some(state?.applied)),
    };
    for (group, old) in log.older_than(kept_bytes(budget_bytes).min(UNFLUSHED_BYTES_MAX)) {
        if persisted(group)? < applied(group)?.min(Some(old)) {
            engine.flush()?;
            break;
        }
    }
    for (group, state) in GroupState::load_separate(engine)? {
        if !is_ownership_durable(engine, group, &state.ownership)? {
            engine.flush()?;
        }
    }
    if log.size_bytes() <= budget_bytes {
        return Ok(None);
    }
    let mut durable = BTreeMap::new();
    for (group, record) in log.groups() {
        let GroupRecord::Hosted(_) = record else { continue };
        durable.extend(persisted(group)?.map(|index| (group, index)));
    }
    Ok(Some(durable))
}

/// Whether `group` would have this `ownership` after a power failure. Its replica is created and
/// removed only then.
pub(crate) fn is_ownership_durable(
    engine: &dyn Engine,
    group: GroupId,
    ownership: &Ownership,
) -> Result<bool, EngineError> {
    Ok(GroupState::load_persisted(engine, group)?
        .is_some_and(|state| state.ownership == *ownership))
}

impl Worker {
    /// If the log is over its limit, drops its oldest entries as far as they are `durable`, and
    /// deletes the segments that only had such entries.
    pub(crate) fn compact(&mut self, durable: &BTreeMap<GroupId, LogIndex>) -> Result<()> {
        let log = &self.deps.log;
        let budget = self.deps.log_budget_bytes;
        let old = log.older_than(kept_bytes(budget));
        let lagging = old.iter().filter_map(|(group, index)| self.lagging(*group, *index)).max();
        let disk = self.deps.cluster_view.disk(self.deps.cluster_view.node());
        let before = log.size_bytes();
        let count = |group: &GroupId| log.last_index(*group).next().0 - log.first_index(*group).0;
        let entries: u64 = self.groups.keys().map(count).sum();
        let entries_max = self.deps.log_index_bytes_max / ENTRY_INDEX_BYTES;
        let indexable = (before / entries.max(1)).saturating_mul(entries_max).max(budget);
        let limit = limit_bytes(budget, lagging, before, disk).min(indexable);
        if lagging > Some(Lagging::Down) && before > limit / 2 {
            self.snapshot_pace.hurry();
        }
        if before <= limit {
            return Ok(());
        }
        let old = if limit == budget { old } else { log.older_than(kept_bytes(limit)) };
        let edits = old.into_iter().filter_map(|(group, old)| {
            let index = old.min(*durable.get(&group)?);
            let is_hosted = self.groups.contains_key(&group) || self.retired.contains_key(&group);
            let is_there = is_hosted && index >= log.first_index(group);
            is_there.then_some(LogEdit::Compact { group, index })
        });
        log.write(&edits.collect::<Vec<_>>())?;
        log.reclaim_within(limit)?;
        info!(before, after = log.size_bytes(), limit, "compacted the log");
        Ok(())
    }

    /// Whether a follower lacks the entry at `index` of a group that is led here.
    fn lagging(&self, group: GroupId, index: LogIndex) -> Option<Lagging> {
        let now_ms = self.deps.clock.monotonic_ms();
        // A replica that installs a snapshot answers nothing, but its node reports.
        let is_up = |peer: &PeerProgress| {
            let node = self.node_of(group, peer.replica);
            peer.active || node.is_some_and(|node| self.deps.cluster_view.is_alive(node, now_ms))
        };
        let hosted = self.groups.get(&group)?;
        let partitions = hosted.ownership.partitions.iter();
        let data_bytes = partitions.map(|it| self.deps.cluster_view.estimated_bytes(*it)).sum();
        let lagging = |peer: &PeerProgress| match is_up(peer) {
            true => Lagging::CatchingUp { data_bytes },
            false => Lagging::Down,
        };
        let peers = hosted.replica.status().peers;
        peers.iter().filter(|peer| peer.matched < index).map(lagging).max()
    }
}

/// How large the log may be. Beyond its budget it takes at most a quarter of the space that other
/// files leave.
fn limit_bytes(budget: u64, lagging: Option<Lagging>, log_bytes: u64, disk: DiskSpace) -> u64 {
    let wanted = match lagging {
        None => budget,
        Some(Lagging::Down) => budget.saturating_mul(2),
        // The time of a snapshot grows with the data, and so do the entries that are written
        // meanwhile.
        Some(Lagging::CatchingUp { data_bytes }) => budget.saturating_mul(8).max(data_bytes),
    };
    let room = match disk {
        DiskSpace { is_short: true, .. } => 0,
        DiskSpace { total: 0, .. } => u64::MAX,
        DiskSpace { free, .. } => (free + log_bytes) / 4,
    };
    wanted.min(room).max(budget)
}

/// What a compaction keeps of a log that is over `limit`.
fn kept_bytes(limit: u64) -> u64 {
    limit - compacted_bytes(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_exceeds_its_budget_only_for_followers_and_while_the_disk_has_room() {
        let catching_up = |data_bytes| Some(Lagging::CatchingUp { data_bytes });
        for (lagging, free, is_short, limit) in [
            (None, 9_000, false, 100),
            (Some(Lagging::Down), 9_000, false, 200),
            (catching_up(500), 9_000, false, 800),
            (catching_up(2_000), 9_000, false, 2_000),
            (catching_up(5_000), 9_000, false, 2_275),
            (catching_up(500), 1_100, false, 300),
            (catching_up(500), 100, false, 100),
            (catching_up(500), 9_000, true, 100),
        ] {
            let disk = DiskSpace { total: 10_000, free, is_short, reserve: 0 };
            assert_eq!(limit_bytes(100, lagging, 100, disk), limit, "{lagging:?} {disk:?}");
        }
    }
}
