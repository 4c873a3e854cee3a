//! Applies a group's log while the node does not run raft, for a recovery after a lost quorum.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flin_data::keys::GroupState;
use flin_meta::ClusterState;
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, NodeId, Timestamp};
use flin_storage::log::Log;

use crate::apply::applier::{Applier, StateMachine};
use crate::apply::progress::ApplyProgress;
use crate::clock::{Clock, Sleep};
use crate::error::Fatal;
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
    let mut applier = offline_applier(engine, group, state)?;
    while from < end {
        let entries = log.entries(group, from, end, PAGE_BYTES)?;
        let Some(last) = entries.last() else { break };
        from = last.index.next();
        applier.replay_entries(group, entries)?;
    }
    let applied = applier.groups.remove(&group).expect("the applier has this group");
    Ok(GroupState { configuration, ..applied.state })
}

/// An applier of one group, without a worker.
fn offline_applier(
    engine: &Arc<dyn Engine>,
    group: GroupId,
    state: GroupState,
) -> Result<Applier, Fatal> {
    Ok(Applier {
        engine: engine.clone(),
        clock: Arc::new(StoppedClock),
        cluster_view: ClusterView::new(NodeId(0)),
        apply_progress: Arc::new(ApplyProgress::new(u64::MAX)),
        worker: Groups::disconnected(),
        metrics: RaftMetrics::unregistered(),
        cluster: ClusterState::load(&**engine)?,
        groups: BTreeMap::from([(group, StateMachine::new(state))]),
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
