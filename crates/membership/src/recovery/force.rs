//! Carries out a recovery order at node startup, before any replica is running.
//!
//! The chosen replica's entire log is treated as committed, because any entry in it may have been
//! acknowledged. All entries are applied except for configuration changes, which were made by
//! voters that are gone. The replica then becomes the only voter, and its log is reset to start
//! after an entry that was never written, in a term higher than any other. No other log contains
//! that entry, so every other replica receives a snapshot with the new configuration, regardless of
//! what it has stored.
//!
//! A handover step is only applied if it is known to be committed. The groups redo any lost steps
//! once they are running.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::keys::{GroupState, Owner, PartitionState, group_range};
use flin_groups::Fatal;
use flin_groups::executor::replay::replay;
use flin_groups::membership::hosting::open_states;
use flin_meta::{ClusterState, Placement};
use flin_storage::engine::{Edit, Engine, EngineError, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex, NodeId, PARTITIONS_MAX, PartitionId, ReplicaId, Term};
use flin_storage::log::{
    GroupRecord, HardState, INITIAL_INDEX, INITIAL_TERM, Log, LogEdit, LogError,
};
use flin_storage::membership::Configuration;
use tracing::{info, warn};

use super::{ForcedReplica, Order};

/// The number of revisions and replica ids that the cluster state skips. The lost nodes may already
/// have used the next values, which must never be reused.
const SKIPPED_IDS: u64 = 1_000_000;
/// The number of node ids to skip for the same reason. It is smaller because people have to read
/// node ids.
const SKIPPED_NODE_IDS: u64 = 1_000;

/// The reason why an order could not be carried out.
#[derive(Debug, thiserror::Error)]
pub enum ForceError {
    /// An entry in the replica's log could not be applied.
    #[error("the log cannot be applied to its end")]
    Replay(#[from] Fatal),
    /// The engine failed.
    #[error("the engine failed")]
    Engine(#[from] EngineError),
    /// The log failed.
    #[error("the log failed")]
    Log(#[from] LogError),
}

/// Carries out `order`. This is safe to retry after a crash, because it detects the steps that have
/// already completed.
///
/// # Errors
/// Fails if the log or the engine fails.
pub fn carry_out(
    order: &Order,
    engine: &Arc<dyn Engine>,
    log: &Arc<dyn Log>,
) -> Result<(), ForceError> {
    open_states(engine, &**log)?;
    for (group, forced) in &order.replicas {
        let meta = order.meta.as_ref().filter(|_| *group == GroupId::META);
        force_recover_group(engine, log, order.node, *group, forced, meta)?;
    }

    if let Some(state) = &order.meta
        && !order.replicas.contains_key(&GroupId::META)
    {
        rebuild_meta_group(&**engine, &**log, order.node, state)?;
    }

    info!(groups = order.replicas.len(), "recovered groups that had lost their quorum");
    Ok(())
}

fn force_recover_group(
    engine: &Arc<dyn Engine>,
    log: &Arc<dyn Log>,
    node: NodeId,
    group: GroupId,
    forced: &ForcedReplica,
    newest: Option<&ClusterState>,
) -> Result<(), ForceError> {
    let ForcedReplica { replica, term, .. } = *forced;
    if hosted(&**log, group) != Some(replica) {
        warn!(%group, %replica, "the replica to recover is no longer on this node");
        return Ok(());
    }
    let Some(state) = GroupState::load(&**engine, group)? else {
        warn!(%group, %replica, "the replica to recover has no state");
        return Ok(());
    };

    // If the state already has the forced term, an earlier attempt has replayed the log.
    let state =
        if state.applied_term == term { state } else { replay(engine, &**log, group, state)? };
    let index = if state.applied_term == term { state.applied } else { state.applied.next() };
    let state = GroupState {
        applied: index,
        applied_term: term,
        configuration: Configuration::from_voters([(replica, node)]),
        ..state
    };

    let mut batch = WriteBatch::default();
    state.save(group, &mut batch);
    mark_partitions(&**engine, group, &state, &mut batch)?;
    if let Some(newest) = newest {
        let own = ClusterState::load(&**engine)?.filter(|own| own.revision > newest.revision);
        let base = own.unwrap_or_else(|| newest.clone());
        let placed = Placement { replica, node };
        if !has_skipped_ids(&base, placed) {
            save_cluster(&skip_ids(base, placed), &mut batch);
        }
    }
    engine.write(batch)?;

    // Only reset the log once the engine has made all of the log's entries durable.
    engine.flush()?;
    reset_log_after(&**log, group, index, term)?;
    info!(%group, %replica, %index, "the replica is now the only voter in its group");
    Ok(())
}

/// Adds updated records to `out` for the partitions that `group` owns in its new `state` or may
/// still receive. Their new term tells the log archive that entries may have been rolled back.
fn mark_partitions(
    engine: &dyn Engine,
    group: GroupId,
    state: &GroupState,
    out: &mut WriteBatch,
) -> Result<(), EngineError> {
    for partition in (0..PARTITIONS_MAX).map(PartitionId) {
        let Some(mut record) = PartitionState::load(engine, partition)? else { continue };
        match record.owner {
            Owner::FirstGroup(_) if partition.first_group() == group => {
                record.applied = state.applied;
                record.applied_term = state.applied_term;
                record.owner = Owner::FirstGroup(state.configuration.clone());
            }
            Owner::Listed { .. } if state.ownership.partitions.contains(&partition) => {
                record.applied_term.0 += 1
            }
            Owner::Frozen { target, .. } if target == group || state.ownership.lists(partition) => {
                record.applied_term.0 += 1
            }
            _ => continue,
        }
        record.save(partition, out);
    }
    Ok(())
}

/// Creates a new meta group from the newest cluster state.
fn rebuild_meta_group(
    engine: &dyn Engine,
    log: &dyn Log,
    node: NodeId,
    newest: &ClusterState,
) -> Result<(), ForceError> {
    let group = GroupId::META;
    let replica = ReplicaId(newest.next_replica_id.0 + SKIPPED_IDS);
    if hosted(log, group) == Some(replica) {
        return Ok(());
    }

    let placed = Placement { replica, node };
    let configuration = Configuration::from_voters([(replica, node)]);
    let mut batch = WriteBatch { edits: vec![Edit::delete_range(group_range(group))] };
    GroupState::initial(configuration).save(group, &mut batch);
    save_cluster(&skip_ids(newest.clone(), placed), &mut batch);
    engine.write(batch)?;
    engine.flush()?;

    let mut edits = Vec::new();
    if let Some(earlier) = hosted(log, group) {
        edits.push(LogEdit::Remove { group, replica: earlier });
    }
    edits.push(LogEdit::Create { group, replica, index: INITIAL_INDEX, term: INITIAL_TERM });
    let state = HardState { term: INITIAL_TERM, vote: ReplicaId(0), commit: INITIAL_INDEX };
    edits.push(LogEdit::HardState { group, state });
    log.write(&edits)?;
    log.sync()?;
    info!(%replica, "created a new meta group");
    Ok(())
}

/// Returns `state` with `placed` as the meta group's only replica, and with its id counters
/// advanced past any ids that the lost nodes may have used.
fn skip_ids(state: ClusterState, placed: Placement) -> ClusterState {
    let mut next = ClusterState {
        revision: state.revision + SKIPPED_IDS,
        next_node_id: NodeId(state.next_node_id.0 + SKIPPED_NODE_IDS),
        next_replica_id: ReplicaId(state.next_replica_id.0.max(placed.replica.0) + SKIPPED_IDS),
        next_job_id: state.next_job_id + SKIPPED_IDS,
        meta: vec![placed],
        ..state
    };
    next.jobs.remove(&GroupId::META);
    next.skip_group_ids();
    next
}

/// Returns whether [`skip_ids`] was already applied to `state`, by an attempt that then crashed.
fn has_skipped_ids(state: &ClusterState, placed: Placement) -> bool {
    state.meta == [placed] && !state.jobs.contains_key(&GroupId::META)
}

fn save_cluster(state: &ClusterState, out: &mut WriteBatch) {
    out.edits.push(Edit::Put { key: ClusterState::key(), value: Bytes::from(state.to_json()) });
}

/// Empties a group's log so that it starts after `index`, and marks `index` as committed.
fn reset_log_after(
    log: &dyn Log,
    group: GroupId,
    index: LogIndex,
    term: Term,
) -> Result<(), LogError> {
    let state = HardState { term, vote: ReplicaId(0), commit: index };
    log.write(&[LogEdit::Reset { group, index, term }, LogEdit::HardState { group, state }])?;
    log.sync()
}

/// Returns the replica of `group` that this node hosts, if any.
pub fn hosted(log: &dyn Log, group: GroupId) -> Option<ReplicaId> {
    log.groups().into_iter().find(|(id, _)| *id == group).and_then(|(_, record)| match record {
        GroupRecord::Hosted(replica) => Some(replica),
        GroupRecord::Removed(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use flin_data::command::Command;
    use flin_data::operation::Write;
    use flin_engine::log::{LogOptions, SharedLog};
    use flin_fakes::{MemoryDisk, MemoryEngine};
    use flin_groups::membership::hosting::{NewReplica, create_replicas};
    use flin_meta::{Genesis, GenesisMember};
    use flin_replica::{Options, Replica};
    use flin_storage::engine::Reader as _;
    use flin_storage::ids::{ClusterId, FeatureLevel, Timestamp};
    use flin_storage::log::{Entry, EntryKind};

    use super::*;

    const GROUP: GroupId = GroupId(1);
    const OWN: NodeId = NodeId(1);

    /// The disk of node 1 in a three-node cluster.
    struct Node {
        engine: MemoryEngine,
        log: Arc<dyn Log>,
    }

    fn cluster() -> ClusterState {
        let members = (1..=3).map(|id| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:6383"),
            client_address: format!("n{id}:6384"),
            zone: String::new(),
        });
        let genesis = Genesis {
            cluster_id: ClusterId(7),
            partitions: 1,
            replication_factor: 3,
            members: members.collect(),
        };
        ClusterState { formed: true, ..genesis.begin_at(FeatureLevel::FIRST).unwrap() }
    }

    fn own_replica(group: GroupId) -> ReplicaId {
        cluster().first_configuration(group).replica_on(OWN).unwrap()
    }

    impl Node {
        /// Creates a node that hosts a replica of both groups. Neither replica has applied any
        /// entries.
        fn new() -> Node {
            let options = LogOptions::default();
            let log = SharedLog::open(MemoryDisk::new(), Path::new("/log"), options).unwrap();
            let node = Node { engine: MemoryEngine::new(), log: Arc::new(log) };
            let new_replicas = [GroupId::META, GROUP].map(|group| NewReplica {
                group,
                replica: own_replica(group),
                birth: cluster().initial_replica_state(group, own_replica(group)),
            });
            create_replicas(&node.engine, &*node.log, &new_replicas).unwrap();
            node
        }

        /// Appends entries in term 6 that are not known to be committed.
        fn append(&self, group: GroupId, entries: Vec<(EntryKind, Bytes)>) {
            let first = self.log.last_index(group).next();
            let entries = entries.into_iter().zip(first.0..).map(|((kind, data), index)| Entry {
                index: LogIndex(index),
                term: Term(6),
                kind,
                data,
            });
            let entries = entries.collect();
            self.log.write(&[LogEdit::Append { group, entries }]).unwrap();
            self.log.sync().unwrap();
        }

        fn order(&self, groups: &[GroupId], meta: Option<ClusterState>) -> Order {
            let replicas = groups.iter().map(|group| {
                let last = self.log.last_index(*group);
                (*group, ForcedReplica { replica: own_replica(*group), last, term: Term(9) })
            });
            let replicas = replicas.collect();
            Order { cluster_id: ClusterId(7), node: OWN, replicas, meta }
        }

        fn carry_out(&self, order: &Order) {
            let engine: Arc<dyn Engine> = Arc::new(self.engine.clone());
            carry_out(order, &engine, &self.log).unwrap();
        }

        fn state(&self, group: GroupId) -> GroupState {
            GroupState::load(&self.engine, group).unwrap().unwrap()
        }

        fn cluster(&self) -> ClusterState {
            ClusterState::load(&self.engine).unwrap().unwrap()
        }

        /// Returns whether the replica becomes its group's leader as soon as it is allowed to
        /// campaign.
        fn wins_first_election(&self, group: GroupId) -> bool {
            let hosted = self.log.groups().into_iter().find_map(|(id, record)| match record {
                GroupRecord::Hosted(replica) if id == group => Some(replica),
                GroupRecord::Hosted(_) | GroupRecord::Removed(_) => None,
            });

            let GroupState { configuration, applied, .. } = self.state(group);
            let options = Options::new(group, hosted.unwrap(), 7);
            // Wait out the election timeout, since the replica might have responded to an earlier
            // leader just before the restart.
            let ticks = options.election_ticks;
            let mut replica =
                Replica::restore(options, self.log.clone(), configuration, applied).unwrap();
            (0..ticks).for_each(|_| replica.tick(0));
            replica.campaign();
            replica.leading()
        }
    }

    fn set(key: &'static str) -> (EntryKind, Bytes) {
        let pairs = vec![(key.into(), Bytes::from_static(b"value"))];
        let writes = vec![Write::SetMany { pairs }];
        (EntryKind::Command, Command { stamp: Timestamp(1), writes }.encode())
    }

    /// Returns an entry that starts removing the partition's third replica. In terms of nodes, the
    /// joint configuration is `{1 2}` and `{1 2 3}`.
    fn remove(replica: ReplicaId) -> (EntryKind, Bytes) {
        let id = u8::try_from(replica.0).unwrap();
        let number = |n: u8| [0, 0, 0, 0, 0, 0, 0, n];
        let envelope = [&[1, 3][..], &number(0), &number(1), &number(id)].concat();
        let raft = [&[8, 2, 18, 4, 8, 1, 16, id, 26, 26][..], &envelope].concat();
        (EntryKind::Configuration, raft.into())
    }

    fn only_voter(group: GroupId) -> Configuration {
        Configuration::from_voters([(own_replica(group), OWN)])
    }

    #[test]
    fn recovery_keeps_all_log_entries_except_configuration_changes() {
        let node = Node::new();
        let third = cluster().first_configuration(GROUP).replica_on(NodeId(3)).unwrap();
        node.append(GROUP, vec![set("a"), remove(third), set("b"), set("c")]);
        let last = node.log.last_index(GROUP);
        assert!(!node.wins_first_election(GROUP));

        node.carry_out(&node.order(&[GROUP], None));
        let expected = GroupState {
            applied: last.next(),
            applied_term: Term(9),
            ownership: node.state(GROUP).ownership,
            ..GroupState::initial(only_voter(GROUP))
        };
        assert_eq!(node.state(GROUP), expected);
        let partition = PartitionState::load(&node.engine, PartitionId(0)).unwrap().unwrap();
        assert_eq!((partition.keys, partition.last_time), (3, Timestamp(1)));

        // No other log reaches the group's new first index, so all other replicas get a snapshot.
        assert_eq!(node.log.first_index(GROUP), last.next().next());
        assert!(node.wins_first_election(GROUP));

        node.engine.crash(0);
        assert_eq!(node.state(GROUP), expected);
    }

    #[test]
    fn crash_during_recovery_leads_to_the_same_state() {
        let node = Node::new();
        node.append(GROUP, vec![set("a"), set("b")]);
        let order = node.order(&[GROUP, GroupId::META], Some(cluster()));
        node.carry_out(&order);
        let state = node.state(GROUP);
        let meta = node.cluster();

        // The node crashed before it could delete the order.
        node.carry_out(&order);
        assert_eq!((node.state(GROUP), node.cluster()), (state.clone(), meta.clone()));

        // The node crashed after updating the engine, but before updating the log.
        let late = Node::new();
        late.append(GROUP, vec![set("a"), set("b")]);
        for group in [GROUP, GroupId::META] {
            let mut batch = WriteBatch::default();
            node.state(group).save(group, &mut batch);
            save_cluster(&meta, &mut batch);
            late.engine.write(batch).unwrap();
        }
        late.carry_out(&order);
        assert_eq!((late.state(GROUP), late.cluster()), (state, meta));
        assert!(late.wins_first_election(GROUP) && late.wins_first_election(GroupId::META));
    }

    #[test]
    fn meta_group_continues_with_the_newest_state_and_never_reuses_an_id() {
        let node = Node::new();
        let mut newest = cluster();
        newest.revision += 70;
        newest.next_replica_id = ReplicaId(500);
        node.carry_out(&node.order(&[GroupId::META], Some(newest.clone())));

        let recovered = node.cluster();
        assert_eq!(node.state(GroupId::META).configuration, only_voter(GroupId::META));
        let placed = Placement { replica: own_replica(GroupId::META), node: OWN };
        assert_eq!(recovered.meta, [placed]);
        assert_eq!(recovered.placement, newest.placement);
        assert!(
            recovered.revision > newest.revision && recovered.next_node_id > newest.next_node_id
        );
        assert!(
            recovered.next_replica_id > newest.next_replica_id
                && recovered.next_job_id > newest.next_job_id
        );
        assert!(node.wins_first_election(GroupId::META));
    }

    #[test]
    fn completely_lost_meta_group_is_recreated() {
        let node = Node::new();
        let earlier = own_replica(GroupId::META);
        node.log.write(&[LogEdit::Remove { group: GroupId::META, replica: earlier }]).unwrap();
        let newest = ClusterState { revision: 90, ..cluster() };
        let order = Order { replicas: BTreeMap::new(), ..node.order(&[], Some(newest.clone())) };
        for _ in 0..2 {
            node.carry_out(&order);
            node.engine.crash(0);
            let recovered = node.cluster();
            assert!(
                recovered.meta[0].replica >= newest.next_replica_id && recovered.meta.len() == 1
            );
            assert!(recovered.next_replica_id > recovered.meta[0].replica);
            assert!(node.wins_first_election(GroupId::META));
        }
    }

    #[test]
    fn an_order_for_another_replica_changes_nothing() {
        let node = Node::new();
        node.append(GROUP, vec![set("a")]);
        let before = node.state(GROUP);
        let mut order = node.order(&[GROUP], None);
        order.replicas.get_mut(&GROUP).unwrap().replica = ReplicaId(77);
        node.carry_out(&order);
        assert_eq!(node.state(GROUP), before);
        assert_eq!(node.engine.get(b"nothing").unwrap(), None);
    }
}
