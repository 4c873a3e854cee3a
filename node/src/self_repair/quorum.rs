//! Whether a cluster can do without a damaged node.

use flin_groups::routing::cluster_view::ClusterView;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;

use crate::cluster::has_leader;

/// Checks that the nodes which run could give a new node all data, also without the replicas of the `leaving` one.
///
/// # Errors
/// What they lack.
pub(crate) fn check(
    view: &ClusterView,
    leaving: Option<NodeId>,
    now_ms: u64,
) -> Result<(), String> {
    let topology = view.topology();
    let state = topology.cluster.as_ref().ok_or("the state of the cluster is not known")?;
    if state.rebalance.paused {
        return Err("rebalancing is paused".into());
    }

    for group in state.groups() {
        let known = view.leadership(group);
        let Some(leader) = known.leader.filter(|_| has_leader(&known, now_ms)) else {
            return Err(format!("Raft group {group} has no leader"));
        };
        let defects = view.defects_of(leader);
        if Some(leader) == leaving || defects.differs || !defects.damage.is_empty() {
            return Err(format!("the leader of Raft group {group} is not intact"));
        }
        let leaves = state.replicas_of(group).iter().any(|placed| Some(placed.node) == leaving);
        if known.healthy.saturating_sub(leaves.into()) <= known.replicas / 2 {
            return Err(format!("Raft group {group} has no majority that is up to date"));
        }
    }
    Ok(())
}

/// Whether this node, which is damaged and runs, may stop for its repair. Of several such nodes the oldest goes first.
pub(super) fn may_stop(view: &ClusterView, now_ms: u64) -> bool {
    let (own, topology) = (view.node(), view.topology());
    let Some(state) = &topology.cluster else { return false };
    let goes_first = |node: &NodeId| {
        *node < own && view.is_alive(*node, now_ms) && !view.defects_of(*node).damage.is_empty()
    };
    // Older versions do not answer its question, and a move may need its vote in a joint configuration.
    state.allows(FeatureLevel::FOURTH)
        && state.jobs.is_empty()
        && !state.members.keys().any(goes_first)
        && check(view, Some(own), now_ms).is_ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flin_meta::{ClusterState, Genesis, GenesisMember};
    use flin_proto::peer::{Defects, LeaderReport, LedGroup};
    use flin_storage::ids::ClusterId;

    use super::*;

    /// What node 2 of three knows.
    struct Sight {
        state: ClusterState,
        leader: u64,
        healthy: u32,
        damaged: Vec<u64>,
    }

    fn view(change: impl FnOnce(&mut Sight)) -> Arc<ClusterView> {
        let member = |id: u64| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:1"),
            client_address: format!("n{id}:2"),
            zone: String::new(),
        };
        let (cluster_id, members) = (ClusterId(7), (1..=3).map(member).collect());
        let mut state =
            Genesis { cluster_id, partitions: 2, replication_factor: 3, members }.begin().unwrap();
        state.feature_level = FeatureLevel::FOURTH;
        let mut sight = Sight { state, leader: 3, healthy: 3, damaged: vec![2] };
        change(&mut sight);

        let (view, Sight { state, leader, healthy, damaged }) =
            (ClusterView::new(NodeId(2)), sight);
        for node_id in 1..=3 {
            let led = state.groups().filter(|_| node_id == leader).map(|group| LedGroup {
                group: group.0.into(),
                healthy,
                replicas: 3,
                ..LedGroup::default()
            });
            let defects = Defects { damage: "a checksum".into(), ..Defects::default() };
            let defects = damaged.contains(&node_id).then_some(defects);
            let groups = led.collect();
            view.apply_report(&LeaderReport { node_id, groups, defects, ..Default::default() }, 0);
        }
        view.set_cluster(state.into());
        view
    }

    #[test]
    fn node_stops_only_beside_an_intact_leader_with_a_majority_and_only_one_at_a_time() {
        let stops = |change: fn(&mut Sight)| may_stop(&view(change), 0);
        assert!(stops(|_| {}));
        assert!(stops(|it| (it.leader, it.damaged) = (1, vec![2, 3])));
        assert!(!stops(|it| it.damaged.push(1)));
        assert!(!stops(|it| it.damaged.push(3)));
        assert!(!stops(|it| it.leader = 2));
        assert!(!stops(|it| it.healthy = 2));
        assert!(!stops(|it| it.state.rebalance.paused = true));
        assert!(!stops(|it| it.state.feature_level = FeatureLevel::THIRD));
    }

    #[test]
    fn node_that_has_stopped_is_spared_while_the_others_are_a_majority() {
        let lacks = |healthy, now_ms| check(&view(|it| it.healthy = healthy), None, now_ms).err();
        assert_eq!(lacks(2, 0), None);
        assert_eq!(lacks(1, 0).unwrap(), "Raft group 0 has no majority that is up to date");
        assert_eq!(lacks(2, 4_000).unwrap(), "Raft group 0 has no leader");
    }
}
