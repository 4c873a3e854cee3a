//! Keeps the shared log within its size limit by flushing the engine and then dropping the oldest
//! entries.
//!
//! After a crash, the engine reverts to its last flush and the later entries are applied again. An
//! entry may therefore be dropped only once its effects have been flushed. The flush runs on its
//! own thread, which then sends the flushed indexes to the worker.
//!
//! A follower that needs a dropped entry receives a snapshot, and it never catches up if the
//! snapshot takes longer than entries are retained. For that reason, only the oldest 25% of the log
//! is dropped, and the limit is raised above the budget while a follower needs those entries
//! ([`limit_bytes`]).

use std::collections::BTreeMap;

use flin_data::handover::Ownership;
use flin_data::keys::GroupState;
use flin_replica::PeerProgress;
use flin_storage::engine::{Engine, EngineError};
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{GroupRecord, Log, LogEdit, bytes_to_compact};
use flin_storage::mutant::{Bug, is_active};
use tracing::info;

use crate::error::Result;
use crate::raft::worker::Worker;
use crate::routing::cluster_view::DiskSpace;

/// The maximum number of log bytes whose effects have not been flushed. This bounds how much a
/// restart has to reapply.
const UNFLUSHED_BYTES_MAX: u64 = 128 << 20;

/// The memory needed to index the position of one entry.
const ENTRY_INDEX_BYTES: u64 = 24;

/// The state of a follower that needs the oldest entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LaggingFollower {
    /// The follower is down but may come back, for example after a restart.
    Down,
    /// The follower is receiving entries or a snapshot for a group with `data_bytes` of live data.
    CatchingUp { data_bytes: u64 },
}

/// Flushes the engine if old entries or handover steps have been applied but are not durable yet.
/// Returns each group's durable applied index for
/// [`Input::Durable`](crate::mailbox::Input::Durable), or `None` if the log is within its budget.
///
/// # Errors
/// Returns any error from the engine. The node must then stop, because its log would otherwise fill
/// the disk.
pub fn flush(
    engine: &dyn Engine,
    log: &dyn Log,
    budget_bytes: u64,
) -> Result<Option<BTreeMap<GroupId, LogIndex>>, EngineError> {
    // Do not leave a failure for the next write to find. A failed engine cannot produce snapshots,
    // and a leader whose majority needs one would never commit, and so never write, again.
    engine.check()?;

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

/// Returns whether `group` would still have this `ownership` after a power failure. A replica is
/// created or removed only when that is true.
pub(crate) fn is_ownership_durable(
    engine: &dyn Engine,
    group: GroupId,
    ownership: &Ownership,
) -> Result<bool, EngineError> {
    Ok(GroupState::load_persisted(engine, group)?
        .is_some_and(|state| state.ownership == *ownership))
}

impl Worker {
    /// If the log is over its limit, drops the oldest entries that are `durable`, and deletes the
    /// segments that contained only such entries.
    pub(crate) fn compact(&mut self, durable: &BTreeMap<GroupId, LogIndex>) -> Result<()> {
        let log = &self.deps.log;
        let budget = self.deps.log_budget_bytes;
        let old = log.older_than(kept_bytes(budget));
        let lagging = old.iter().filter_map(|(group, index)| self.lagging(*group, *index)).max();
        let disk = self.deps.cluster_view.disk(self.deps.cluster_view.node());
        let before = log.size_bytes();

        // The index of entry positions must fit in memory, which caps how far the log can grow.
        let count = |group: &GroupId| log.last_index(*group).next().0 - log.first_index(*group).0;
        let entries: u64 = self.groups.keys().map(count).sum();
        let entries_max = self.deps.log_index_bytes_max / ENTRY_INDEX_BYTES;
        let indexable = (before / entries.max(1)).saturating_mul(entries_max).max(budget);
        let limit = limit_bytes(budget, lagging, before, disk).min(indexable);

        // Speed up snapshots before the entries that their followers will need are dropped.
        if lagging > Some(LaggingFollower::Down) && before > limit / 2 {
            self.snapshot_pace.lift_limit_temporarily();
        }
        if before <= limit {
            return Ok(());
        }

        let old = if limit == budget { old } else { log.older_than(kept_bytes(limit)) };
        let edits = old.into_iter().filter_map(|(group, old)| {
            let index = old.min(*durable.get(&group)?);
            let is_hosted = self.groups.contains_key(&group) || self.retired.contains_key(&group);
            let is_in_log = is_hosted && index >= log.first_index(group);
            is_in_log.then_some(LogEdit::Compact { group, index })
        });
        let edits: Vec<_> = edits.collect();
        debug_assert!(
            drops_only_flushed_entries(&*self.deps.engine, &edits),
            "an entry must stay in the log until the engine has flushed its effects"
        );

        log.write(&edits)?;
        log.reclaim_within(limit)?;
        info!(before, after = log.size_bytes(), limit, "compacted the log");
        Ok(())
    }

    /// Returns the state of the followers that lack the entry at `index`, if there are any and this
    /// node leads the group.
    fn lagging(&self, group: GroupId, index: LogIndex) -> Option<LaggingFollower> {
        let now_ms = self.deps.clock.monotonic_ms();
        // A replica sends no responses while it installs a snapshot, but its node still sends
        // reports.
        let is_up = |peer: &PeerProgress| {
            let node = self.node_of(group, peer.replica);
            peer.active || node.is_some_and(|node| self.deps.cluster_view.is_alive(node, now_ms))
        };

        let hosted = self.groups.get(&group)?;
        let partitions = hosted.ownership.partitions.iter();
        let data_bytes = partitions.map(|id| self.deps.cluster_view.estimated_bytes(*id)).sum();
        let lagging = |peer: &PeerProgress| match is_up(peer) {
            true => LaggingFollower::CatchingUp { data_bytes },
            false => LaggingFollower::Down,
        };
        let peers = hosted.replica.status().peers;
        peers.iter().filter(|peer| peer.matched < index).map(lagging).max()
    }
}

/// Returns whether the engine has flushed every entry that `edits` compact. A state that cannot be
/// read proves nothing, so it does not count against the edits.
fn drops_only_flushed_entries(engine: &dyn Engine, edits: &[LogEdit]) -> bool {
    edits.iter().all(|edit| {
        let LogEdit::Compact { group, index } = edit else { return true };
        match GroupState::load_persisted(engine, *group) {
            Ok(Some(state)) => *index <= state.applied,
            Ok(None) | Err(_) => true,
        }
    })
}

/// Returns the maximum size of the log. When the log exceeds its budget, it may use at most 25% of
/// the space that other files leave free.
fn limit_bytes(
    budget: u64,
    lagging: Option<LaggingFollower>,
    log_bytes: u64,
    disk: DiskSpace,
) -> u64 {
    let wanted = match lagging {
        None => budget,
        Some(LaggingFollower::Down) => budget.saturating_mul(2),
        // A snapshot takes longer when there is more data, so more entries are written while it is
        // being sent.
        Some(LaggingFollower::CatchingUp { data_bytes }) => {
            budget.saturating_mul(8).max(data_bytes)
        }
    };
    let room = match disk {
        DiskSpace { is_short: true, .. } => 0,
        DiskSpace { total: 0, .. } => u64::MAX,
        DiskSpace { free, .. } => (free + log_bytes) / 4,
    };
    wanted.min(room).max(budget)
}

/// Returns how many bytes a compaction keeps of a log that has exceeded `limit`.
fn kept_bytes(limit: u64) -> u64 {
    limit - bytes_to_compact(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_exceeds_its_budget_only_for_followers_and_while_the_disk_has_free_space() {
        let catching_up = |data_bytes| Some(LaggingFollower::CatchingUp { data_bytes });
        for (lagging, free, is_short, limit) in [
            (None, 9_000, false, 100),
            (Some(LaggingFollower::Down), 9_000, false, 200),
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
