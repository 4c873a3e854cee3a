//! Creates the replicas that the meta state places on this node, and restores them when the node starts.
//!
//! A replica has its log and vote in the shared log, and its state in the engine. These are written one after
//! the other, so a crash may come in between. The order of the writes is such that [`restore`] recognizes and
//! repairs every such case.

use std::collections::BTreeMap;
use std::sync::Arc;

use flin_data::keys::{GroupState, group_deletion};
use flin_meta::ClusterState;
use flin_replica::{CatchUpWindow, Options, Replica, repair_log};
use flin_storage::engine::{Engine, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId};
use flin_storage::log::{GroupRecord, HardState, Log, LogEdit};
use flin_storage::membership::Configuration;

use crate::dependencies::{Dependencies, Timing};
use crate::error::{Fatal, HostError};
use crate::executor::queue::Executors;
use crate::executor::task::Task;
use crate::raft::group::{CatchUp, Group};
use crate::read::lease::Leases;

/// A replica to create on this node.
pub struct NewReplica {
    /// The group.
    pub group: GroupId,
    /// The replica's id.
    pub replica: ReplicaId,
    /// The first configuration of a new group. `None` if the group exists already: then the replica has neither
    /// configuration nor state before its first snapshot.
    pub configuration: Option<Configuration>,
}

/// The replicas that `state` places on `node` and that are not there yet. One that the log knows as removed is
/// never created again, even if an old `state` still names it.
pub(crate) fn missing_replicas(
    state: &ClusterState,
    node: NodeId,
    hosted: &BTreeMap<GroupId, Group>,
    log: &dyn Log,
) -> Vec<NewReplica> {
    let placed: Vec<(GroupId, ReplicaId)> =
        state.groups_on(node).filter(|(group, _)| !hosted.contains_key(group)).collect();
    if placed.is_empty() {
        return Vec::new();
    }
    let removed: BTreeMap<GroupId, ReplicaId> = log
        .groups()
        .into_iter()
        .filter_map(|(group, record)| match record {
            GroupRecord::Removed(replica) => Some((group, replica)),
            GroupRecord::Hosted(_) => None,
        })
        .collect();
    placed
        .into_iter()
        .filter(|(group, replica)| removed.get(group).is_none_or(|removed| replica > removed))
        .map(|(group, replica)| NewReplica {
            group,
            replica,
            configuration: state.birth_configuration(group, replica),
        })
        .collect()
}

/// Whether `state` no longer has `replica`. False if `state` is older than the replica, as it may be after a
/// restart; ids are assigned in ascending order.
pub(crate) fn is_stale(state: &ClusterState, group: GroupId, replica: ReplicaId) -> bool {
    replica < state.next_replica_id && !state.names_replica(group, replica)
}

/// The replica that the placement prefers as leader.
pub(crate) fn preferred_leader(state: &ClusterState, group: GroupId) -> Option<ReplicaId> {
    state.replicas_of(group).first().map(|placement| placement.replica)
}

/// Writes the first state of new replicas.
///
/// The state of a new group is durable in the engine before the log has the replica; after a crash in between
/// it is written again. A replica that joins an existing group has no state that could be lost: [`restore`]
/// recognizes it by its empty log. For such replicas the engine is not flushed, which would delay the other
/// groups.
///
/// # Errors
/// Those of engine and log.
pub fn create_replicas(
    engine: &dyn Engine,
    log: &dyn Log,
    new_replicas: &[NewReplica],
) -> Result<Vec<GroupState>, HostError> {
    let mut batch = WriteBatch::default();
    let mut states = Vec::with_capacity(new_replicas.len());
    let mut edits = Vec::with_capacity(2 * new_replicas.len());
    for NewReplica { group, replica, configuration } in new_replicas {
        let (group, replica) = (*group, *replica);
        let state = match configuration {
            Some(configuration) => GroupState::initial(configuration.clone()),
            None => GroupState::blank(),
        };
        // A crash may have interrupted the removal of an earlier replica of the group.
        batch.edits.append(&mut group_deletion(group).edits);
        state.save(group, &mut batch);
        edits.push(LogEdit::Create {
            group,
            replica,
            index: state.applied,
            term: state.applied_term,
        });
        let (term, commit) = (state.applied_term, state.applied);
        let hard_state = HardState { term, vote: ReplicaId(0), commit };
        edits.push(LogEdit::HardState { group, state: hard_state });
        states.push(state);
    }
    engine.write(batch)?;
    if new_replicas.iter().any(|new_replica| new_replica.configuration.is_some()) {
        engine.flush()?;
    }
    log.write(&edits)?;
    log.sync()?;
    Ok(states)
}

/// Creates replicas while the node runs, and hands their state to the executor.
pub(crate) fn add_replicas(
    deps: &Dependencies,
    leases: &Leases,
    executors: &Executors,
    new_replicas: &[NewReplica],
) -> Result<Vec<(GroupId, Group)>, Fatal> {
    let states = create_replicas(&*deps.engine, &*deps.log, new_replicas)?;
    let Dependencies { log, timing, seed, catch_up_window, .. } = deps;
    let factory = ReplicaFactory { log, timing: *timing, seed: *seed, leases, catch_up_window };
    let mut created = Vec::with_capacity(new_replicas.len());
    for (new_replica, state) in new_replicas.iter().zip(states) {
        let mut group = factory.restore(new_replica.group, new_replica.replica, &state)?;
        if new_replica.configuration.is_none() {
            // It does not delay the node's readiness: it gets a vote only after it has caught up.
            group.catch_up = CatchUp::Done;
        }
        executors.push(
            new_replica.group,
            Task::AddGroup { group: new_replica.group, state: state.into() },
        )?;
        created.push((new_replica.group, group));
    }
    Ok(created)
}

/// The groups of a node as they were found on its disk.
pub(crate) struct RestoredGroups {
    /// For the worker.
    pub(crate) groups: BTreeMap<GroupId, Group>,
    /// For the executor.
    pub(crate) states: BTreeMap<GroupId, GroupState>,
}

/// Restores the replicas that the log has on this node.
///
/// A crash while a snapshot was installed may leave the engine ahead of the log, which is repaired; any other
/// disagreement is an error. The state of replicas that were removed, or that wait for their first snapshot, is
/// left over from earlier ones and is deleted.
pub(crate) fn restore(
    engine: &dyn Engine,
    log: &Arc<dyn Log>,
    timing: Timing,
    seed: u64,
    leases: &Leases,
    catch_up_window: &CatchUpWindow,
) -> Result<RestoredGroups, HostError> {
    let factory = ReplicaFactory { log, timing, seed, leases, catch_up_window };
    let mut restored = RestoredGroups { groups: BTreeMap::new(), states: BTreeMap::new() };
    for (group, record) in log.groups() {
        let GroupRecord::Hosted(replica) = record else {
            if GroupState::load(engine, group)?.is_some() {
                engine.write(group_deletion(group))?;
            }
            continue;
        };
        let state = if is_uninitialized(&**log, group) {
            let mut batch = group_deletion(group);
            GroupState::blank().save(group, &mut batch);
            engine.write(batch)?;
            GroupState::blank()
        } else {
            GroupState::load(engine, group)?.ok_or(HostError::StateMissing { group, replica })?
        };
        let repair = repair_log(&**log, group, state.applied, state.applied_term)
            .map_err(|source| HostError::Replica { group, source })?;
        if let Some(edit) = repair {
            log.write(&[edit])?;
            log.sync()?;
        }
        restored.groups.insert(group, factory.restore(group, replica, &state)?);
        restored.states.insert(group, state);
    }
    Ok(restored)
}

/// Whether a replica waits for its first snapshot. Only such a one has an empty log: the log of a new group
/// begins after index 0.
fn is_uninitialized(log: &dyn Log, group: GroupId) -> bool {
    log.last_index(group) == LogIndex(0)
}

/// What all replicas of a node are restored with.
struct ReplicaFactory<'a> {
    log: &'a Arc<dyn Log>,
    timing: Timing,
    seed: u64,
    leases: &'a Leases,
    catch_up_window: &'a CatchUpWindow,
}

impl ReplicaFactory<'_> {
    /// Starts raft for a replica from its log and the state that it has applied.
    fn restore(
        &self,
        group: GroupId,
        replica: ReplicaId,
        state: &GroupState,
    ) -> Result<Group, HostError> {
        let options = Options {
            election_ticks: self.timing.election_ticks,
            heartbeat_ticks: self.timing.heartbeat_ticks,
            catch_up_window: self.catch_up_window.clone(),
            ..Options::new(
                group,
                replica,
                self.seed ^ replica.0.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            )
        };
        let (configuration, applied) = (state.configuration.clone(), state.applied);
        let restored = Replica::restore(options, self.log.clone(), configuration.clone(), applied)
            .map_err(|source| HostError::Replica { group, source })?;
        Ok(Group::new(replica, restored, configuration, applied, self.leases.of(group).clone()))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use flin_engine::disk::MemoryDisk;
    use flin_engine::log::{LogOptions, SharedLog};
    use flin_engine::memory::MemoryEngine;
    use flin_storage::engine::Reader as _;
    use flin_storage::ids::Term;

    use super::*;

    const GROUP: GroupId = GroupId(3);
    const TIMING: Timing = Timing {
        tick: std::time::Duration::from_millis(100),
        election_ticks: 8,
        heartbeat_ticks: 2,
    };

    fn log() -> Arc<dyn Log> {
        let options = LogOptions::default();
        Arc::new(SharedLog::open(MemoryDisk::new(), Path::new("/log"), options).unwrap())
    }

    fn new_replica(replica: u64, configuration: Option<Configuration>) -> NewReplica {
        NewReplica { group: GROUP, replica: ReplicaId(replica), configuration }
    }

    fn restored(engine: &MemoryEngine, log: &Arc<dyn Log>) -> Option<GroupState> {
        restore(engine, log, TIMING, 7, &Leases::new(), &CatchUpWindow::new(u64::MAX))
            .unwrap()
            .states
            .remove(&GROUP)
    }

    #[test]
    fn first_state_of_a_group_survives_a_crash_right_after_it() {
        let (engine, log) = (MemoryEngine::new(), log());
        let configuration = Configuration::of_voters([(ReplicaId(1), NodeId(1))]);
        create_replicas(&engine, &*log, &[new_replica(1, Some(configuration.clone()))]).unwrap();
        engine.crash(0);
        assert_eq!(restored(&engine, &log), Some(GroupState::initial(configuration)));
    }

    #[test]
    fn new_replica_without_a_snapshot_starts_empty_after_a_crash_whatever_an_earlier_one_left() {
        let (engine, log) = (MemoryEngine::new(), log());
        let configuration = Configuration::of_voters([(ReplicaId(1), NodeId(1))]);
        let left = GroupState {
            applied: LogIndex(90),
            applied_term: Term(9),
            ..GroupState::initial(configuration.clone())
        };
        create_replicas(&engine, &*log, &[new_replica(1, Some(configuration))]).unwrap();
        let mut batch = WriteBatch::default();
        left.save(GROUP, &mut batch);
        engine.write(batch).unwrap();
        engine.flush().unwrap();
        log.write(&[LogEdit::Remove { group: GROUP, replica: ReplicaId(1) }]).unwrap();
        engine.write(group_deletion(GROUP)).unwrap();
        create_replicas(&engine, &*log, &[new_replica(9, None)]).unwrap();
        // The crash undoes both the deletion of the earlier state and the first state of the new replica.
        engine.crash(0);
        assert_eq!(GroupState::load(&engine, GROUP).unwrap(), Some(left));
        assert_eq!(restored(&engine, &log), Some(GroupState::blank()));
    }

    #[test]
    fn removed_replica_leaves_no_state_even_if_a_crash_interrupted_its_removal() {
        let (engine, log) = (MemoryEngine::new(), log());
        let configuration = Configuration::of_voters([(ReplicaId(1), NodeId(1))]);
        create_replicas(&engine, &*log, &[new_replica(1, Some(configuration))]).unwrap();
        log.write(&[LogEdit::Remove { group: GROUP, replica: ReplicaId(1) }]).unwrap();
        engine.write(group_deletion(GROUP)).unwrap();
        engine.crash(0);
        assert_eq!(restored(&engine, &log), None);
        assert_eq!(engine.get(&GroupState::key(GROUP)).unwrap(), None);
    }
}
