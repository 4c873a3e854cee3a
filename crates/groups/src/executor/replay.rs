//! Applies logs while the node is not running Raft: during startup, and when recovering from a lost
//! quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flin_data::keys::GroupState;
use flin_meta::ClusterState;
use flin_storage::blocking::Blocking;
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, LogIndex, NodeId};
use flin_storage::log::{Entry, Log};

use crate::clock::StoppedClock;
use crate::error::Result;
use crate::executor::Executor;
use crate::executor::apply::{Commits, is_handover_step};
use crate::executor::progress::ExecutorProgress;
use crate::mailbox::Mailbox;
use crate::metrics::RaftMetrics;
use crate::routing::cluster_view::ClusterView;
use crate::routing::in_flight::InFlightBytes;

/// The size of the pages in which entries are read.
const PAGE_BYTES: u64 = 4 << 20;

/// Reapplies the handover steps that the log records as committed but the engine has lost, along
/// with the entries before them. Other nodes rely on these steps, and a snapshot or a replica
/// removal would discard them along with the log.
pub(crate) fn replay_handovers(
    engine: &Arc<dyn Engine>,
    log: &dyn Log,
    states: &mut BTreeMap<GroupId, GroupState>,
) -> Result<()> {
    let mut ends = BTreeMap::new();
    for (group, state) in states.iter().filter(|(_, state)| state.needed_snapshot.is_none()) {
        let committed = log.hard_state(*group).commit.min(log.last_index(*group));
        ends.extend(steps(log, *group, state.applied, committed)?.last().map(|end| (*group, *end)));
    }
    if ends.is_empty() {
        return Ok(());
    }

    let mut executor = offline_executor(engine, states.clone())?;
    // A takeover waits for the freeze in another group's log, so repeat until no group advances.
    let mut has_advanced = true;
    while has_advanced {
        has_advanced = false;
        for (group, end) in &ends {
            has_advanced |= executor.replay(log, *group, *end)?;
        }
    }

    let machines = std::mem::take(&mut executor.groups).into_iter();
    states.extend(machines.map(|(group, machine)| (group, machine.state)));
    Ok(())
}

/// Applies all log entries after the applied index of `state`, whether committed or not, and
/// returns the resulting state. The configuration is left unchanged. Nothing is durable until the
/// engine is flushed.
///
/// Replay stops at a handover step. Committed steps were already applied when [the states were
/// opened](crate::membership::hosting::open_states). For an uncommitted step, another leader may
/// have committed the opposite decision, and no write follows a step until the step is committed.
///
/// # Errors
/// Returns any error from the log or the engine, and fails if this version cannot read an entry.
pub fn replay(
    engine: &Arc<dyn Engine>,
    log: &dyn Log,
    group: GroupId,
    state: GroupState,
) -> Result<GroupState> {
    let configuration = state.configuration.clone();
    let last = log.last_index(group);
    let end =
        steps(log, group, state.applied, last)?.first().map_or(last, |step| LogIndex(step.0 - 1));
    let mut executor = offline_executor(engine, BTreeMap::from([(group, state)]))?;
    executor.replay(log, group, end)?;
    let applied = executor.groups.remove(&group).expect("the executor has this group");
    Ok(GroupState { configuration, ..applied.state })
}

impl Executor {
    /// Applies the log of `group` up to `end`, or up to a handover step that must wait. Returns
    /// whether any entry was applied.
    fn replay(&mut self, log: &dyn Log, group: GroupId, end: LogIndex) -> Result<bool> {
        let before = self.groups[&group].state.applied;
        let mut entries = Vec::new();
        loop {
            self.apply(BTreeMap::from([(group, Commits { entries, waiters: Vec::new() })]))?;
            let machine = &self.groups[&group];
            if machine.state.applied >= end || !machine.deferred.is_empty() {
                return Ok(machine.state.applied > before);
            }
            entries = log.entries(group, machine.state.applied.next(), end.next(), PAGE_BYTES)?;
        }
    }
}

/// Returns the indexes of the handover steps with `after < index <= last`.
fn steps(
    log: &dyn Log,
    group: GroupId,
    mut after: LogIndex,
    last: LogIndex,
) -> Result<Vec<LogIndex>> {
    let mut steps = Vec::new();
    while after < last {
        let entries: Vec<Entry> = log.entries(group, after.next(), last.next(), PAGE_BYTES)?;
        after = entries.last().map_or(last, |entry| entry.index);
        steps.extend(
            entries.iter().filter(|entry| is_handover_step(group, entry)).map(|entry| entry.index),
        );
    }
    Ok(steps)
}

/// Creates an executor for the given groups that runs without a worker.
fn offline_executor(
    engine: &Arc<dyn Engine>,
    states: BTreeMap<GroupId, GroupState>,
) -> Result<Executor> {
    let mut executor = Executor {
        engine: engine.clone(),
        clock: Arc::new(StoppedClock),
        cluster_view: ClusterView::new(NodeId(0)),
        progress: Arc::new(ExecutorProgress::new(u64::MAX)),
        worker: Mailbox::new(1).groups,
        metrics: RaftMetrics::unregistered(),
        cluster: ClusterState::load(&**engine)?,
        groups: BTreeMap::new(),
        queue: Arc::default(),
        blocking: Blocking::DIRECT,
        busy: BTreeSet::new(),
        uncommitted_writes: InFlightBytes::new(0),
        next_estimate: 0,
        next_mismatch_log_ms: 0,
        eviction: None,
        unsent_replies: InFlightBytes::new(0),
    };

    executor.worker.ownership.lock().add_all(&states);
    states
        .into_iter()
        .try_for_each(|(group, state)| executor.add_group(group, state, Arc::default()))?;
    Ok(executor)
}
