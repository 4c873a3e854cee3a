//! Creates the replicas that the meta state places on this node, and restores them when the node
//! starts.
//!
//! A replica stores its log and vote in the shared log, and its state in the engine. The two are
//! written separately, so a crash can occur in between. The writes are ordered so that
//! [`open_states`] can detect and repair every such case.

use std::collections::BTreeMap;
use std::sync::Arc;

use flin_data::keys::{GroupState, PartitionState, group_range, partition_range};
use flin_meta::{ClusterState, InitialReplicaState};
use flin_replica::{Options, Replica, repair_log};
use flin_storage::engine::{Edit, Engine, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex, ReplicaId};
use flin_storage::log::{GroupRecord, HardState, Log, LogEdit};
use tracing::info;

use crate::dependencies::Dependencies;
use crate::error::{HostError, Result};
use crate::executor::replay::replay_handovers;
use crate::executor::task::Task;
use crate::handover::local::OwnershipTable;
use crate::raft::group::{CatchUp, RaftGroup};
use crate::raft::worker::Worker;

/// A replica to create on this node.
pub struct NewReplica {
    /// The replica's group.
    pub group: GroupId,
    /// The replica's id.
    pub replica: ReplicaId,
    /// The initial configuration and partitions of a new group. `None` if the group already exists,
    /// in which case the replica has no configuration or state until its first snapshot.
    pub birth: Option<InitialReplicaState>,
}

/// Writes the initial state of new replicas.
///
/// A new group's state is made durable in the engine before the replica is added to the log. If the
/// node crashes in between, the state is written again. A replica that joins an existing group has
/// no state to lose, and [`open_states`] recognizes it by its empty log. The engine is not flushed
/// for such replicas, because a flush would delay the other groups.
///
/// # Errors
/// Returns any error from the engine or the log.
pub fn create_replicas(
    engine: &dyn Engine,
    log: &dyn Log,
    new_replicas: &[NewReplica],
) -> Result<Vec<GroupState>, HostError> {
    let mut batch = WriteBatch::default();
    let mut states = Vec::with_capacity(new_replicas.len());
    let mut edits = Vec::with_capacity(2 * new_replicas.len());
    let mut must_flush = false;

    for NewReplica { group, replica, birth } in new_replicas {
        let group = *group;
        let replica = *replica;

        // A crash may have interrupted the removal of an earlier replica of the group.
        let partitions = birth.iter().flat_map(|birth| &birth.partitions).copied();
        for range in partitions.map(partition_range).chain([group_range(group)]) {
            // Delete a range only if it has rows, because a range tombstone slows down reads until
            // it is compacted.
            if engine.has_any(&range.0, &range.1)? {
                batch.edits.push(Edit::delete_range(range));
            }
        }

        let state = match birth.clone() {
            Some(birth) => {
                GroupState::create(group, birth.configuration, birth.partitions, &mut batch)
            }
            None => GroupState::default(),
        };
        must_flush |=
            birth.is_some() && GroupState::load_persisted(engine, group)?.as_ref() != Some(&state);

        let index = state.applied;
        let term = state.applied_term;
        edits.push(LogEdit::Create { group, replica, index, term });
        let hard_state = HardState { term, vote: ReplicaId(0), commit: index };
        edits.push(LogEdit::HardState { group, state: hard_state });
        states.push(state);
    }

    engine.write_unthrottled(batch)?;
    if must_flush {
        engine.flush()?;
    }
    log.write(&edits)?;
    log.sync()?;
    Ok(states)
}

impl Worker {
    /// Creates the replicas that the meta state places on this node, and hands their state to the
    /// executors.
    pub(crate) fn add_missing_replicas(&mut self) -> Result<()> {
        let Some(cluster) = self.cluster.clone() else { return Ok(()) };
        let mut ready = Vec::new();
        self.unborn.clear();

        // Hold the lock from the check that the partitions are free until the new replicas own
        // them.
        let local = self.shared.ownership.clone();
        let mut table = local.lock();
        for new_replica in self.missing_replicas(&cluster) {
            let group = new_replica.group;
            if self.suspended.contains_key(&group) || self.retired.contains_key(&group) {
                continue;
            }
            match &new_replica.birth {
                Some(birth) if !self.prepare_first_replica(&table, group, birth)? => {
                    self.unborn.insert(group, birth.partitions.len());
                }
                _ => ready.push(new_replica),
            }
        }
        if ready.is_empty() {
            return Ok(());
        }

        let states = create_replicas(&*self.deps.engine, &*self.deps.log, &ready)?;
        table.add_all(&ready.iter().map(|new| new.group).zip(states.clone()).collect());
        drop(table);

        info!(groups = ready.len(), "hosting the replicas placed on this node");
        for (NewReplica { group, replica, birth }, state) in ready.into_iter().zip(states) {
            let mut hosted = start_replica(&self.deps, group, replica, &state)?;
            if birth.is_none_or(|birth| birth.partitions.is_empty() && group != GroupId::META) {
                // This replica does not delay the node's readiness, because it receives a vote or
                // partitions only after it has caught up.
                hosted.catch_up = CatchUp::Done;
            }
            self.host(hosted, state)?;
            self.groups.entry(group).and_modify(RaftGroup::campaign_if_new);
        }
        Ok(())
    }

    /// Returns the replicas that `state` places on this node but that do not exist yet. A replica
    /// that the log records as removed is never recreated, even if an outdated `state` still lists
    /// it.
    fn missing_replicas(&self, state: &ClusterState) -> Vec<NewReplica> {
        let placed = state.groups_on(self.deps.cluster_view.node());
        let placed: Vec<_> = placed.filter(|(group, _)| !self.groups.contains_key(group)).collect();
        if placed.is_empty() {
            return Vec::new();
        }

        let records: BTreeMap<_, _> = self.deps.log.groups().into_iter().collect();
        let new_replica = |(group, replica)| match records.get(&group) {
            Some(GroupRecord::Removed(last)) if replica <= *last => None,
            _ => Some(NewReplica {
                group,
                replica,
                birth: state.initial_replica_state(group, replica),
            }),
        };
        placed.into_iter().filter_map(new_replica).collect()
    }

    /// Adds a replica to the worker's rounds, and tells its executor to apply the entries after
    /// `state`.
    pub(crate) fn host(&mut self, mut hosted: RaftGroup, state: GroupState) -> Result<()> {
        let group = hosted.replica.group();
        let lease = hosted.lease.clone();
        hosted.preferred_leader =
            self.cluster.as_ref().and_then(|cluster| cluster.preferred_replica(group));
        self.dirty.insert(group);
        self.groups.insert(group, hosted);
        self.shared.executors.push(group, Task::AddGroup { group, state: state.into(), lease })
    }

    /// Returns whether the first replica of `group` can be created now.
    fn prepare_first_replica(
        &self,
        table: &OwnershipTable,
        group: GroupId,
        birth: &InitialReplicaState,
    ) -> Result<bool> {
        let engine = &*self.deps.engine;
        for partition in &birth.partitions {
            // Any existing rows belong to a replica that is about to be removed, unless the meta
            // state is out of date.
            if !table.is_free(*partition, group)
                || table.reclaiming.contains(partition)
                || PartitionState::load(engine, *partition)?.is_some()
            {
                return Ok(false);
            }
        }

        if group == GroupId::META || !birth.partitions.is_empty() {
            return Ok(true);
        }

        // A split happens under load, so write the initial state here but leave the flush to
        // another thread.
        if GroupState::load(engine, group)?.is_none() {
            let mut batch = WriteBatch::default();
            let InitialReplicaState { configuration, partitions } = birth.clone();
            GroupState::create(group, configuration, partitions, &mut batch);
            engine.write_unthrottled(batch)?;
        }
        Ok(GroupState::load_persisted(engine, group)?.is_some())
    }
}

/// Loads the states of the replicas that the log lists for this node, and brings their partitions
/// up to date.
///
/// A crash during a snapshot installation can leave the engine ahead of the log, and this function
/// repairs that. Any other inconsistency is an error. State that belongs to a removed replica, or
/// to a replica that is waiting for its first snapshot, is left over from an earlier replica and is
/// deleted.
///
/// # Errors
/// Returns [`Fatal`](crate::Fatal) if the log and the engine are inconsistent or cannot be read.
pub fn open_states(
    engine: &Arc<dyn Engine>,
    log: &dyn Log,
) -> Result<BTreeMap<GroupId, GroupState>> {
    let mut states = BTreeMap::new();
    for (group, record) in log.groups() {
        let GroupRecord::Hosted(replica) = record else { continue };
        let state = match is_uninitialized(log, group) {
            true => GroupState::default(),
            false => GroupState::load(&**engine, group)?
                .ok_or(HostError::StateMissing { group, replica })?,
        };

        let repair = repair_log(log, group, state.applied, state.applied_term)
            .map_err(|source| HostError::Replica { group, source })?;
        if let Some(edit) = repair {
            log.write(&[edit])?;
            log.sync()?;
        }
        states.insert(group, state);
    }

    delete_leftovers(&**engine, &states)?;
    replay_handovers(engine, log, &mut states)?;
    Ok(states)
}

fn delete_leftovers(engine: &dyn Engine, states: &BTreeMap<GroupId, GroupState>) -> Result<()> {
    let mut table = OwnershipTable::default();
    let mut batch = WriteBatch::default();
    table.add_all(states);

    let separate = GroupState::load_separate(engine)?.into_iter().map(|(group, _)| group);
    let meta = GroupState::load(engine, GroupId::META)?.map(|_| GroupId::META);
    let leftovers = separate.chain(meta).filter(|group| !table.groups.contains_key(group));
    batch.edits.extend(leftovers.map(group_range).map(Edit::delete_range));
    table.collect_garbage(engine, &mut batch)?;
    if batch.edits.is_empty() {
        return Ok(());
    }

    engine.write_unthrottled(batch)?;
    // Without a flush, a deleted initial state would be mistaken for a durable one when its replica
    // is created again.
    Ok(engine.flush()?)
}

/// Returns whether a replica is waiting for its first snapshot. Only such a replica has an empty
/// log, because a new group's log starts after index 0.
fn is_uninitialized(log: &dyn Log, group: GroupId) -> bool {
    log.last_index(group) == LogIndex(0)
}

/// Starts Raft for a replica, using its log and its applied state.
pub(crate) fn start_replica(
    deps: &Dependencies,
    group: GroupId,
    replica: ReplicaId,
    state: &GroupState,
) -> Result<RaftGroup, HostError> {
    let options = Options {
        election_ticks: deps.timing.election_ticks,
        heartbeat_ticks: deps.timing.heartbeat_ticks,
        catch_up_window: deps.catch_up_window.clone(),
        needed_snapshot: state.needed_snapshot,
        ..Options::new(group, replica, deps.seed ^ replica.0.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    };
    let restored =
        Replica::restore(options, deps.log.clone(), state.configuration.clone(), state.applied)
            .map_err(|source| HostError::Replica { group, source })?;

    let mut hosted = RaftGroup::new(replica, restored, state);
    if state.is_separate {
        hosted.set_ownership(state.applied, state.ownership.clone());
    }
    Ok(hosted)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use flin_engine::log::{LogOptions, SharedLog};
    use flin_fakes::{MemoryDisk, MemoryEngine};
    use flin_storage::engine::Reader;
    use flin_storage::ids::{NodeId, PartitionId};
    use flin_storage::membership::Configuration;

    use super::*;

    const GROUP: GroupId = GroupId(3);
    const PARTITION: PartitionId = PartitionId(2);

    fn log() -> Arc<dyn Log> {
        let options = LogOptions::default();
        Arc::new(SharedLog::open(MemoryDisk::new(), Path::new("/log"), options).unwrap())
    }

    fn first_replica(replica: u64) -> NewReplica {
        let configuration = Configuration::from_voters([(ReplicaId(replica), NodeId(1))]);
        let birth = InitialReplicaState { configuration, partitions: [PARTITION].into() };
        NewReplica { group: GROUP, replica: ReplicaId(replica), birth: Some(birth) }
    }

    fn restored(engine: &Arc<MemoryEngine>, log: &dyn Log) -> Option<GroupState> {
        open_states(&(engine.clone() as Arc<dyn Engine>), log).unwrap().remove(&GROUP)
    }

    /// Returns a log in which the first replica has been removed, while the engine still has the
    /// replica's state.
    fn interrupted_removal(engine: &MemoryEngine) -> Arc<dyn Log> {
        let log = log();
        create_replicas(engine, &*log, &[first_replica(1)]).unwrap();
        log.write(&[LogEdit::Remove { group: GROUP, replica: ReplicaId(1) }]).unwrap();
        log
    }

    #[test]
    fn initial_group_state_survives_an_immediate_crash() {
        let engine = Arc::new(MemoryEngine::new());
        let log = log();
        let created = create_replicas(&*engine, &*log, &[first_replica(1)]).unwrap().pop();
        engine.crash(0);
        assert_eq!(restored(&engine, &*log), created);
        assert_eq!(created.unwrap().ownership.partitions, [PARTITION].into());
    }

    #[test]
    fn initial_state_survives_a_second_crash_after_an_interrupted_creation() {
        for group in [GROUP, GroupId(2_000)] {
            for kept_batches in 0..3 {
                let engine = Arc::new(MemoryEngine::new());
                let replica = [NewReplica { group, ..first_replica(1) }];
                // This log is lost in the first crash.
                create_replicas(&*engine, &*log(), &replica).unwrap();
                let log = log();
                let opened = engine.clone() as Arc<dyn Engine>;
                open_states(&opened, &*log).unwrap();
                let created = create_replicas(&*engine, &*log, &replica).unwrap().pop();
                engine.crash(kept_batches);
                assert_eq!(open_states(&opened, &*log).unwrap().remove(&group), created);
            }
        }
    }

    #[test]
    fn new_replica_without_a_snapshot_starts_empty_after_a_crash_despite_leftover_data() {
        let engine = Arc::new(MemoryEngine::new());
        let log = interrupted_removal(&engine);
        create_replicas(&*engine, &*log, &[NewReplica { birth: None, ..first_replica(9) }])
            .unwrap();
        engine.crash(0);
        assert!(GroupState::load(&*engine, GROUP).unwrap().is_some());
        assert_eq!(restored(&engine, &*log), Some(GroupState::default()));
        assert_eq!(PartitionState::load(&*engine, PARTITION).unwrap(), None);
    }

    #[test]
    fn removed_replica_leaves_no_state_even_if_a_crash_interrupted_its_removal() {
        let engine = Arc::new(MemoryEngine::new());
        assert_eq!(restored(&engine, &*interrupted_removal(&engine)), None);
        assert_eq!(PartitionState::load(&*engine, PARTITION).unwrap(), None);
    }

    #[test]
    fn rows_of_a_removed_replica_are_left_to_the_installer_and_never_come_back() {
        let engine = Arc::new(MemoryEngine::new());
        let log = interrupted_removal(&engine);
        let key = bytes::Bytes::from([&partition_range(PARTITION).0[..], b"~row"].concat());
        let row = Edit::Put { key: key.clone(), value: "old".into() };
        engine.write(WriteBatch { edits: vec![row] }).unwrap();
        assert_eq!(restored(&engine, &*log), None);
        assert!(engine.get(&key).unwrap().is_some());

        let mut table = OwnershipTable::default();
        table.find_deleted(&*engine).unwrap();
        assert_eq!(table.begin_reclaim(&*engine).unwrap(), [PARTITION].into());
        create_replicas(&*engine, &*log, &[first_replica(9)]).unwrap();
        assert_eq!(engine.get(&key).unwrap(), None);
    }

    #[test]
    fn empty_replica_of_an_initial_group_leaves_its_former_partition_untouched() {
        let engine = Arc::new(MemoryEngine::new());
        let log = log();
        let owner = NewReplica { group: GroupId(2_000), ..first_replica(1) };
        create_replicas(&*engine, &*log, &[owner]).unwrap();
        let before = PartitionState::load(&*engine, PARTITION).unwrap();
        create_replicas(&*engine, &*log, &[NewReplica { birth: None, ..first_replica(9) }])
            .unwrap();
        assert_eq!(restored(&engine, &*log), Some(GroupState::default()));
        assert!(before.is_some() && PartitionState::load(&*engine, PARTITION).unwrap() == before);
    }
}
