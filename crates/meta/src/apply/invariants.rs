//! The invariants that every change to the cluster state must keep.
//!
//! Only builds with debug assertions check them, because a panic while a committed entry is applied
//! would stop every replica of the meta group. Each check compares the state after a change with
//! the state before it, so that a stored state that is already inconsistent does not fail it.

use crate::{Change, ClusterState};

/// Asserts that `change` was allowed to turn `before` into `after`.
pub(super) fn assert_kept(before: &ClusterState, change: &Change, after: &ClusterState) {
    if after.revision == before.revision {
        assert!(after == before, "a change must either increase the revision or have no effect");
        return;
    }

    assert_eq!(after.cluster_id, before.cluster_id, "a cluster must keep its id");
    assert!(after.feature_level >= before.feature_level, "the feature level must never decrease");
    assert_ids_are_new(before, after);

    // A standby has no keys of its own until it has adopted its source's key families.
    let is_standby = matches!(change, Change::SetKeyFamilies { is_standby: true, .. });
    let keeps_families = after.key_families == before.key_families;
    assert!(
        after.partitions == before.partitions && (keeps_families || !before.formed || is_standby),
        "a key must never change its partition"
    );

    let owned = |state: &ClusterState| -> usize {
        state.data_groups().map(|group| state.partitions_of(group).len()).sum()
    };
    assert_eq!(owned(after), owned(before), "each partition must keep exactly one owner");
}

/// Asserts that no counter went back, and that new members, moves and handovers took their ids from
/// the counters.
fn assert_ids_are_new(before: &ClusterState, after: &ClusterState) {
    assert!(
        after.next_node_id >= before.next_node_id
            && after.next_replica_id >= before.next_replica_id
            && after.next_group_id >= before.next_group_id
            && after.next_handover_id >= before.next_handover_id
            && after.next_job_id >= before.next_job_id,
        "the counters that assign ids must never decrease"
    );

    let new_nodes = before.next_node_id..after.next_node_id;
    for (node, member) in &after.members {
        let is_known = before.members.get(node).is_some_and(|known| known.nonce == member.nonce);
        assert!(is_known || new_nodes.contains(node), "a node id must never be reused");
    }

    let new_replicas = before.next_replica_id..after.next_replica_id;
    for (group, job) in &after.jobs {
        let is_known = before.jobs.get(group).is_some_and(|known| known.id == job.id);
        assert!(
            is_known || job.add.is_none_or(|added| new_replicas.contains(&added.replica)),
            "a replica id must never be reused"
        );
    }

    let new_handovers = before.next_handover_id..after.next_handover_id;
    for id in after.handovers.keys() {
        assert!(
            before.handovers.contains_key(id) || new_handovers.contains(id),
            "a handover id must never be reused"
        );
    }
}

#[cfg(test)]
mod tests {
    use flin_storage::ids::NodeId;

    use super::*;
    use crate::apply::tests::begun;

    /// Checks the state that `edit` makes of a formed cluster.
    fn check(edit: impl FnOnce(&mut ClusterState)) {
        let before = begun(8, 3, 3);
        let mut after = ClusterState { revision: before.revision + 1, ..before.clone() };
        edit(&mut after);
        assert_kept(&before, &Change::RemoveMember { node: NodeId(9) }, &after);
    }

    #[test]
    #[should_panic(expected = "a node id must never be reused")]
    fn new_disk_under_an_old_node_id_panics() {
        check(|state| state.members.get_mut(&NodeId(2)).expect("a member").nonce.push('0'));
    }

    #[test]
    #[should_panic(expected = "a key must never change its partition")]
    fn new_key_families_in_a_formed_cluster_panic() {
        check(|state| state.key_families = "other:*:".parse().expect("a pattern"));
    }
}
