//! Starts and finishes replica moves, and changes preferred leaders.

use std::collections::{BTreeMap, BTreeSet};

use flin_storage::mutant::{Bug, is_active};

use crate::apply::{Effect, Result, set};
use crate::{ClusterState, Move, MoveJob, Placement, Position, Rejected};
use flin_storage::ids::{GroupId, NodeId, ReplicaId};

pub(super) fn start(cluster: &mut ClusterState, based_on: u64, moves: &[Move]) -> Result {
    check_revision(cluster, based_on)?;
    if moves.is_empty() {
        return Ok(Effect::Nothing);
    }
    if cluster.rebalance.paused {
        return Err(Rejected::Paused);
    }

    let mut groups = BTreeSet::new();
    for planned in moves {
        if !groups.insert(planned.group) {
            return Err(Rejected::GroupMoves(planned.group));
        }
        check_move(cluster, planned)?;
    }

    let total = cluster.running_jobs().count() + moves.len();
    let max = cluster.rebalance.max_moves;
    if u32::try_from(total).is_ok_and(|total| total > max) {
        return Err(Rejected::TooManyMoves { moves: total, max });
    }

    for planned in moves {
        begin(cluster, planned);
    }
    Ok(Effect::Changed)
}

fn check_move(cluster: &ClusterState, wanted: &Move) -> Result<()> {
    let &Move { group, add, remove } = wanted;
    let replicas = check_group(cluster, group)?;
    check_idle(cluster, group)?;

    if let Some(node) = add {
        check_serves(cluster, node)?;
        if replicas.iter().any(|placement| placement.node == node) {
            return Err(Rejected::HeldAlready { group, node });
        }
    }
    if let Some(replica) = remove {
        check_replica(cluster, group, replica)?;
    }

    let replication_factor = cluster.replication_factor;
    let wanted = usize::from(replication_factor);
    let (replicas, fits) = match (add, remove) {
        (None, None) => return Err(Rejected::EmptyMove(group)),
        (Some(_), Some(_)) => (replicas.len(), true),
        (Some(_), None) => (replicas.len() + 1, replicas.len() < wanted),
        (None, Some(_)) => (replicas.len() - 1, replicas.len() > wanted),
    };
    if fits { Ok(()) } else { Err(Rejected::ReplicaCount { group, replicas, replication_factor }) }
}

/// Starts a move that has already been validated.
fn begin(cluster: &mut ClusterState, wanted: &Move) {
    let add = wanted.add.map(|node| {
        let replica = cluster.next_replica_id;
        if !is_active(Bug::ReuseReplicaIds) {
            cluster.next_replica_id = ReplicaId(replica.0 + 1);
        }
        Placement { replica, node }
    });
    let placed = cluster.replicas_of(wanted.group).iter();
    let remove = placed.copied().find(|placement| Some(placement.replica) == wanted.remove);
    let id = cluster.next_job_id;
    cluster.next_job_id += 1;
    cluster.jobs.insert(wanted.group, MoveJob { id, add, remove, undo: false });
}

pub(super) fn undo(cluster: &mut ClusterState, group: GroupId, id: u64) -> Effect {
    match cluster.jobs.get_mut(&group) {
        Some(job) if job.id == id && !job.undo => {
            job.undo = true;
            Effect::Changed
        }
        _ => Effect::Nothing,
    }
}

/// Finishes a move. The group's configuration determines whether the move completed or was rolled
/// back, regardless of what was requested.
pub(super) fn finish(
    cluster: &mut ClusterState,
    group: GroupId,
    id: u64,
    undone: bool,
    bytes: u64,
    as_of: Position,
) -> Effect {
    let Some(job) = cluster.jobs.get(&group).filter(|job| job.id == id).copied() else {
        return Effect::Nothing;
    };

    cluster.jobs.remove(&group);
    set_reported_position(cluster, group, as_of);
    if undone {
        return Effect::Changed;
    }

    if let Some(replicas) = cluster.replicas_mut(group) {
        let place = replicas.iter().position(|placement| Some(*placement) == job.remove);
        match (job.add, place) {
            (Some(added), Some(place)) => replicas[place] = added,
            (Some(added), None) => replicas.push(added),
            (None, Some(place)) => drop(replicas.remove(place)),
            (None, None) => {}
        }
    }

    if job.add.is_some() {
        cluster.moved.replicas += cluster.weight(group) as u64;
        cluster.moved.bytes = cluster.moved.bytes.saturating_add(bytes);
    }
    Effect::Changed
}

pub(super) fn adopt_voters(
    cluster: &mut ClusterState,
    group: GroupId,
    voters: &[Placement],
    as_of: Position,
) -> Result {
    // A running job reports the voters itself when it finishes, and a report from before the last
    // job finished is stale.
    if cluster.jobs.contains_key(&group) || cluster.is_overtaken(group, as_of) {
        return Ok(Effect::Nothing);
    }

    if cluster.replicas_of(group).is_empty() || voters.is_empty() {
        return Err(Rejected::UnknownGroup(group));
    }
    if let Some(voter) = voters.iter().find(|voter| !cluster.members.contains_key(&voter.node)) {
        return Err(Rejected::UnknownMember(voter.node));
    }
    if let Some(unassigned) = voters.iter().find(|voter| voter.replica >= cluster.next_replica_id) {
        return Err(Rejected::UnknownReplica { group, replica: unassigned.replica });
    }

    // Keep the remaining replicas in their existing order, since the first one is the preferred
    // leader.
    let Some(replicas) = cluster.replicas_mut(group) else { return Ok(Effect::Nothing) };
    let stays = replicas.iter().filter(|placed| voters.contains(placed));
    let new = voters.iter().filter(|voter| !replicas.contains(voter));
    let adopted = stays.chain(new).copied().collect();
    let effect = set(replicas, adopted);
    if effect == Effect::Changed {
        set_reported_position(cluster, group, as_of);
    }
    Ok(effect)
}

/// Records the log position at which the group's placement was reported.
fn set_reported_position(cluster: &mut ClusterState, group: GroupId, as_of: Position) {
    let known = cluster.known.entry(group).or_default();
    *known = as_of.max(*known);
}

pub(super) fn prefer_leaders(
    cluster: &mut ClusterState,
    based_on: u64,
    leaders: &BTreeMap<GroupId, ReplicaId>,
) -> Result {
    check_revision(cluster, based_on)?;
    for (group, replica) in leaders {
        check_serves(cluster, check_replica(cluster, *group, *replica)?)?;
    }

    let mut effect = Effect::Nothing;
    for (group, replica) in leaders {
        let Some(replicas) = cluster.replicas_mut(*group) else { continue };
        let place = replicas.iter().position(|placement| placement.replica == *replica);
        if let Some(place) = place.filter(|place| *place > 0) {
            replicas.swap(0, place);
            effect = Effect::Changed;
        }
    }
    Ok(effect)
}

pub(super) fn check_revision(cluster: &ClusterState, based_on: u64) -> Result<()> {
    let actual = cluster.revision;
    if based_on == actual { Ok(()) } else { Err(Rejected::Stale { based_on, actual }) }
}

/// Checks that a group is neither being moved nor taking part in a handover.
pub(super) fn check_idle(cluster: &ClusterState, group: GroupId) -> Result<()> {
    if cluster.jobs.contains_key(&group) {
        return Err(Rejected::GroupMoves(group));
    }
    cluster.handover_of(group).map_or(Ok(()), |_| Err(Rejected::GroupHandsOver(group)))
}

fn check_serves(cluster: &ClusterState, node: NodeId) -> Result<()> {
    match cluster.members.contains_key(&node) {
        false => Err(Rejected::UnknownMember(node)),
        true if !cluster.serves(node) => Err(Rejected::NotServing(node)),
        true => Ok(()),
    }
}

/// Checks that a group exists, and returns its replicas.
fn check_group(cluster: &ClusterState, group: GroupId) -> Result<&[Placement]> {
    let replicas = cluster.replicas_of(group);
    if replicas.is_empty() { Err(Rejected::UnknownGroup(group)) } else { Ok(replicas) }
}

/// Checks that a replica is in its group's placement, and returns its node.
fn check_replica(cluster: &ClusterState, group: GroupId, replica: ReplicaId) -> Result<NodeId> {
    let placed = check_group(cluster, group)?.iter().find(|placement| placement.replica == replica);
    placed.map(|p| p.node).ok_or(Rejected::UnknownReplica { group, replica })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::tests::{begun, refused, run};
    use crate::{Change, MoveTotals};
    use flin_storage::ids::{LogIndex, Term};

    const GROUP: GroupId = GroupId(1);

    /// Returns a cluster whose partition 0 has replicas 4, 5 and 6 on nodes 1, 2 and 3, in that
    /// order.
    fn cluster() -> ClusterState {
        let cluster = begun(8, 3, 5);
        let placed: Vec<_> =
            cluster.replicas_of(GROUP).iter().map(|p| (p.replica.0, p.node.0)).collect();
        assert_eq!(placed, [(4, 1), (5, 2), (6, 3)]);
        cluster
    }

    fn planned_move(add: Option<u64>, remove: Option<u64>) -> Move {
        Move { group: GROUP, add: add.map(NodeId), remove: remove.map(ReplicaId) }
    }

    fn start(cluster: &ClusterState, moves: &[Move]) -> Change {
        Change::StartMoves { based_on: cluster.revision, moves: moves.to_vec() }
    }

    fn finish(job: u64, undone: bool) -> Change {
        Change::FinishMove { group: GROUP, job, undone, bytes: 7, as_of: at(3, 100) }
    }

    fn at(term: u64, index: u64) -> Position {
        Position { term: Term(term), index: LogIndex(index) }
    }

    fn placed(cluster: &ClusterState) -> Vec<(u64, u64)> {
        cluster.replicas_of(GROUP).iter().map(|p| (p.replica.0, p.node.0)).collect()
    }

    #[test]
    fn finished_move_replaces_the_old_replica_with_the_new_one() {
        let mut cluster = cluster();
        let new = cluster.next_replica_id.0;
        let begin = start(&cluster, &[planned_move(Some(4), Some(4))]);
        assert_eq!(run(&mut cluster, begin), Ok(true));
        assert_eq!(placed(&cluster), [(4, 1), (5, 2), (6, 3)]);
        assert_eq!(run(&mut cluster, finish(1, false)), Ok(true));
        assert_eq!(placed(&cluster), [(new, 4), (5, 2), (6, 3)]);
        assert_eq!(cluster.moved, MoveTotals { replicas: 1, bytes: 7 });
        assert_eq!(run(&mut cluster, finish(1, false)), Ok(false));
        assert_eq!((cluster.next_replica_id.0, cluster.next_job_id), (new + 1, 2));
    }

    #[test]
    fn stale_voters_from_before_a_move_finished_do_not_restore_the_old_replica() {
        let mut cluster = cluster();
        let before = cluster.replicas_of(GROUP).to_vec();
        let adopt = |voters: &[Placement], as_of| Change::AdoptVoters {
            group: GROUP,
            voters: voters.to_vec(),
            as_of,
        };

        let begin = start(&cluster, &[planned_move(Some(4), Some(4))]);
        run(&mut cluster, begin).expect("a good move");
        run(&mut cluster, finish(1, false)).expect("no error");
        let after = cluster.replicas_of(GROUP).to_vec();

        for overtaken in [at(3, 99), at(2, 200)] {
            assert_eq!(run(&mut cluster, adopt(&before, overtaken)), Ok(false));
        }
        assert_eq!(cluster.replicas_of(GROUP), after);

        // A later report wins even if it restores the old voters, and its position becomes the new
        // cutoff for stale reports.
        assert_eq!(run(&mut cluster, adopt(&before, at(4, 90))), Ok(true));
        assert_eq!(run(&mut cluster, adopt(&after, at(3, 101))), Ok(false));
    }

    #[test]
    fn rolled_back_move_leaves_no_trace_except_its_ids() {
        let mut cluster = cluster();
        let new = cluster.next_replica_id.0;
        let begin = start(&cluster, &[planned_move(Some(4), Some(4))]);
        run(&mut cluster, begin).expect("a good move");
        let undo = |job| Change::UndoMove { group: GROUP, job };
        assert_eq!(run(&mut cluster, undo(9)), Ok(false));
        assert_eq!(run(&mut cluster, undo(1)), Ok(true));
        assert_eq!(run(&mut cluster, undo(1)), Ok(false));
        assert_eq!(run(&mut cluster, finish(1, true)), Ok(true));
        assert_eq!(placed(&cluster), [(4, 1), (5, 2), (6, 3)]);
        assert_eq!(cluster.moved, MoveTotals::default());
        assert_eq!(run(&mut cluster, undo(1)), Ok(false));
        assert_eq!((cluster.next_replica_id.0, cluster.next_job_id), (new + 1, 2));
    }

    #[test]
    fn new_replica_is_added_last_and_the_second_leads_when_the_first_is_removed() {
        let mut cluster = cluster();
        let new = cluster.next_replica_id.0;
        cluster.replication_factor = 5;
        let begin = start(&cluster, &[planned_move(Some(5), None)]);
        run(&mut cluster, begin).expect("two are missing");
        run(&mut cluster, finish(1, false)).expect("no error");
        assert_eq!(placed(&cluster), [(4, 1), (5, 2), (6, 3), (new, 5)]);
        cluster.replication_factor = 3;
        let begin = start(&cluster, &[planned_move(None, Some(4))]);
        run(&mut cluster, begin).expect("one is too many");
        run(&mut cluster, finish(2, false)).expect("no error");
        assert_eq!(placed(&cluster), [(5, 2), (6, 3), (new, 5)]);
        assert_eq!(cluster.preferred_leader(GROUP), Some(NodeId(2)));
        assert_eq!(cluster.moved.replicas, 1);
    }

    #[test]
    fn a_bad_move_is_rejected_with_the_reason() {
        let drained = |cluster: &mut ClusterState| {
            let nodes = [NodeId(4)].into();
            run(cluster, Change::SetDraining { nodes }).expect("four remain");
        };
        let busy = |cluster: &mut ClusterState| {
            let begin = start(cluster, &[planned_move(Some(4), Some(4))]);
            run(cluster, begin).expect("a good move");
        };
        let nothing = |_: &mut ClusterState| {};
        let of = |group| Move { group: GroupId(group), ..planned_move(Some(4), Some(4)) };
        type Prepare<'a> = &'a dyn Fn(&mut ClusterState);

        let cases: [(Prepare<'_>, Vec<Move>, &str); 14] = [
            (&nothing, vec![of(9)], "there is no group 9"),
            (&nothing, vec![planned_move(None, None)], "neither adds nor removes"),
            (&nothing, vec![planned_move(Some(9), Some(4))], "node 9 is no member"),
            (
                &nothing,
                vec![planned_move(Some(2), Some(4))],
                "node 2 holds a replica of group 1 already",
            ),
            (&nothing, vec![planned_move(Some(4), Some(1))], "group 1 has no replica 1"),
            (&nothing, vec![planned_move(Some(4), None)], "group 1 would have 4 replicas"),
            (&nothing, vec![planned_move(None, Some(4))], "group 1 would have 2 replicas"),
            (&nothing, vec![planned_move(Some(4), Some(4)); 2], "group 1 can only be moved once"),
            (&busy, vec![planned_move(Some(5), Some(5))], "group 1 can only be moved once"),
            (&drained, vec![planned_move(Some(4), Some(4))], "node 4 does not serve"),
            (
                &|c| c.rebalance.paused = true,
                vec![planned_move(Some(4), Some(4))],
                "moves are paused",
            ),
            (
                &|c| c.rebalance.max_moves = 0,
                vec![planned_move(Some(4), Some(4))],
                "1 moves at a time",
            ),
            (
                &|c| c.replication_factor = 5,
                vec![planned_move(None, Some(4))],
                "replicationFactor is 5",
            ),
            (
                &|c| c.replication_factor = 1,
                vec![planned_move(Some(4), None)],
                "replicationFactor is 1",
            ),
        ];

        for (prepare, moves, reason) in cases {
            let mut cluster = cluster();
            prepare(&mut cluster);
            let begin = start(&cluster, &moves);
            let message = refused(&mut cluster, begin);
            assert!(message.contains(reason), "{message}, not {reason}");
        }
    }

    #[test]
    fn plan_for_a_different_state_is_rejected_entirely() {
        let mut cluster = cluster();
        let begin = start(&cluster, &[planned_move(Some(4), Some(4))]);
        let lead = prefer(&cluster, 1, 5);
        run(&mut cluster, begin.clone()).expect("a good move");
        let reason = format!("planned for revision 1, the cluster is at {}", cluster.revision);
        assert!(refused(&mut cluster, begin).contains(&reason));
        assert!(refused(&mut cluster, lead).contains(&reason));
        let again = start(&cluster, &[]);
        assert_eq!(run(&mut cluster, again), Ok(false));
    }

    fn prefer(cluster: &ClusterState, group: u16, replica: u64) -> Change {
        let leaders = [(GroupId(group), ReplicaId(replica))].into();
        Change::PreferLeaders { based_on: cluster.revision, leaders }
    }

    #[test]
    fn preferred_leader_must_be_a_replica_of_the_group_on_a_serving_node() {
        let mut cluster = cluster();
        let lead = prefer(&cluster, 1, 6);
        assert_eq!(run(&mut cluster, lead), Ok(true));
        assert_eq!(placed(&cluster), [(6, 3), (5, 2), (4, 1)]);
        let lead = prefer(&cluster, 1, 6);
        assert_eq!(run(&mut cluster, lead), Ok(false));
        run(&mut cluster, Change::SetLost { node: NodeId(2), lost: true }).expect("it serves");
        for (group, replica, reason) in [
            (9, 4, "there is no group 9"),
            (1, 1, "group 1 has no replica 1"),
            (1, 5, "node 2 does not serve"),
        ] {
            let lead = prefer(&cluster, group, replica);
            let message = refused(&mut cluster, lead);
            assert!(message.contains(reason), "{message}, not {reason}");
        }
    }

    #[test]
    fn moves_of_groups_without_a_quorum_do_not_count_toward_the_move_limit() {
        let mut cluster = cluster();
        cluster.rebalance.max_moves = 1;
        let begin = start(&cluster, &[planned_move(Some(4), Some(4))]);
        run(&mut cluster, begin).expect("a good move");
        let meta = Move { group: GroupId::META, add: Some(NodeId(4)), remove: Some(ReplicaId(1)) };
        let begin = start(&cluster, &[meta]);
        assert!(refused(&mut cluster, begin).contains("2 moves at a time are more than 1"));

        cluster.replicas_mut(GROUP).unwrap()[0].node = NodeId(5);
        for node in [5, 2] {
            run(&mut cluster, Change::SetLost { node: NodeId(node), lost: true }).expect("serves");
        }
        let begin = start(&cluster, &[meta]);
        assert_eq!(run(&mut cluster, begin), Ok(true));
    }
}
