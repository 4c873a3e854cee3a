//! Applies a group's log while the node does not run raft, for a recovery after a lost quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use flin_data::keys::GroupState;
use flin_meta::ClusterState;
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, NodeId, Timestamp};
use flin_storage::log::Log;

use crate::clock::{Clock, Sleep};
use crate::error::Fatal;
use crate::executor::apply::Commits;
use crate::executor::progress::ExecutorProgress;
use crate::executor::{Executor, StateMachine};
use crate::mailbox::Groups;
use crate::metrics::RaftMetrics;
use crate::routing::cluster_view::ClusterView;
use crate::routing::in_flight::InFlightBytes;

/// Entries are read in pages of this size.
const PAGE_BYTES: u64 = 4 << 20;

/// Applies every entry of the log after the applied index of `state`, committed or not, and returns the
/// resulting state. The configuration stays as it was. Nothing is durable before the engine is flushed.
///
/// # Errors
/// Those of the log and the engine, and an entry that this version cannot read.
pub fn replay(
    engine: &Arc<dyn Engine>,
    log: &dyn Log,
    group: GroupId,
    state: GroupState,
) -> Result<GroupState, Fatal> {
    let configuration = state.configuration.clone();
    let (mut from, end) = (state.applied.next(), log.last_index(group).next());
    let mut executor = offline_executor(engine, group, state)?;
    while from < end {
        let entries = log.entries(group, from, end, PAGE_BYTES)?;
        let Some(last) = entries.last() else { break };
        from = last.index.next();
        executor.apply(BTreeMap::from([(group, Commits { entries, waiters: Vec::new() })]))?;
    }
    let applied = executor.groups.remove(&group).expect("the executor has this group");
    Ok(GroupState { configuration, ..applied.state })
}

/// An executor of one group, without a worker.
fn offline_executor(
    engine: &Arc<dyn Engine>,
    group: GroupId,
    state: GroupState,
) -> Result<Executor, Fatal> {
    Ok(Executor {
        engine: engine.clone(),
        clock: Arc::new(StoppedClock),
        cluster_view: ClusterView::new(NodeId(0)),
        progress: Arc::new(ExecutorProgress::new(u64::MAX)),
        worker: Groups::disconnected(),
        metrics: RaftMetrics::unregistered(),
        cluster: ClusterState::load(&**engine)?,
        groups: BTreeMap::from([(group, StateMachine::new(state))]),
        queue: Arc::default(),
        busy: BTreeSet::new(),
        uncommitted_writes: InFlightBytes::new(0),
        next_estimate: 0,
        evict_above_bytes: None,
        unsent_replies: InFlightBytes::new(0),
    })
}

/// Entries carry the time at which they were proposed, so nothing here needs a clock.
struct StoppedClock;

impl Clock for StoppedClock {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }

    fn monotonic_us(&self) -> u64 {
        0
    }

    fn sleep(&self, _duration: Duration) -> Sleep {
        Box::pin(std::future::pending())
    }
}
