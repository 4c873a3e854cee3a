//! Decides when a corrupted node may discard its data (docs/internals/membership.md).
//!
//! **Invariant: a node discards its data only if, in every Raft group, a majority that excludes
//! that node has every committed entry.**
//!
//! Leader reports cannot establish this. A report may have waited in a socket buffer while its
//! receiver was paused, and its sender may have died since. The corrupted node therefore stops
//! first, and then asks every member for a proof. Each leader starts a read index after it receives
//! the request:
//!
//! ```text
//! corrupted node          leader                        followers
//!  stops Raft
//!  asks for a proof  -->  starts a read index  ------>  confirm the leader
//!                         waits until a majority <----  acknowledge entries
//!                         without that node has
//!  has a proof of    <--  the entries up to the index
//!  every group?
//! ```
//!
//! A stopped node acknowledges nothing, so no later entry can depend on it. If two corrupted nodes
//! have stopped, neither counts towards the other's majority.
//!
//! A running node only uses the reports to decide when it is worth stopping
//! ([`wait_until_repair_due`]).

use std::collections::BTreeSet;
use std::time::Duration;

use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_meta::{ClusterState, MemberState};
use flin_proto::peer::JoinRequest;
use flin_storage::ids::NodeId;
use futures::future::join_all;

use crate::network::{Network, decode_state, fetch_state};

/// How long to wait for a member's proof, which takes at least one election timeout.
const PROOF_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the other nodes must have had a majority before a corrupted node stops. This gives the
/// node time to learn about any other corrupted nodes.
const STOP_DELAY_MS: u64 = 5_000;

/// How often a corrupted node checks the reports.
const INTERVAL: Duration = Duration::from_millis(500);

/// Asks all members to prove that the cluster does not need the node called `name`.
///
/// Success only makes it safe to delete the node's data if the node did not participate in Raft
/// during the call.
///
/// # Errors
/// Returns the reason why the cluster cannot do without the node.
pub async fn prove_redundant(network: &impl Network, name: &str) -> Result<(), String> {
    let seeds = network.seeds().await.addresses;
    let states = join_all(seeds.iter().map(|address| fetch_state(network, address))).await;
    let known = newest(states.into_iter().flatten()).ok_or("no other node is responding")?;

    let others = known.members.values();
    let others =
        others.filter(|member| member.name != name && member.state != MemberState::Replaced);
    let request =
        JoinRequest { name: name.into(), probe: true, wants_proof: true, ..Default::default() };
    let answers =
        others.map(|member| network.ask(&member.peer_address, request.clone(), PROOF_TIMEOUT));
    let answers: Vec<_> = join_all(answers).await.into_iter().flatten().collect();

    // A group may have been created since the first state was read.
    let state =
        newest(answers.iter().flat_map(decode_state)).ok_or("no other node is responding")?;
    if state.rebalance.paused {
        return Err("rebalancing is paused".into());
    }

    let proofs = answers.iter().flat_map(|answer| &answer.proof);
    let proven: BTreeSet<u32> = proofs.flat_map(|proof| &proof.groups).copied().collect();
    match state.groups().find(|group| !proven.contains(&group.0.into())) {
        None => Ok(()),
        Some(group) => Err(format!(
            "Raft group {group} has no intact leader with a majority that is up to date"
        )),
    }
}

fn newest(states: impl Iterator<Item = ClusterState>) -> Option<ClusterState> {
    states.max_by_key(|state| state.revision)
}

/// Waits until a corrupted node that is still running should stop in order to repair itself.
pub async fn wait_until_repair_due(
    network: &impl Network,
    cluster_view: &ClusterView,
    clock: &dyn Clock,
) {
    let mut settles_ms = clock.monotonic_ms() + STOP_DELAY_MS;
    loop {
        clock.sleep(INTERVAL).await;
        if !may_stop(cluster_view, clock.monotonic_ms()) {
            settles_ms = clock.monotonic_ms() + STOP_DELAY_MS;
        }
        if clock.monotonic_ms() < settles_ms {
            continue;
        }

        // Try the proof before stopping, since a node that stopped and then failed to get a proof
        // would restart in a loop.
        if prove_redundant(network, &cluster_view.name_of(cluster_view.node())).await.is_ok() {
            return;
        }
    }
}

/// Returns whether the reports suggest that this node can stop without affecting clients. If
/// several nodes are corrupted, the oldest one goes first.
fn may_stop(view: &ClusterView, now_ms: u64) -> bool {
    let own = view.node();
    let topology = view.topology();
    let Some(state) = &topology.cluster else { return false };

    let goes_first = |node: &NodeId| {
        *node < own && view.is_alive(*node, now_ms) && !view.defects_of(*node).damage.is_empty()
    };
    let has_majority_without_it = |group| {
        let known = view.leadership(group);
        let has_replica = state.replicas_of(group).iter().any(|placed| placed.node == own);
        known.is_recent(now_ms)
            && known.leader.is_some_and(|leader| leader != own)
            && known.healthy.saturating_sub(has_replica.into()) > known.replicas / 2
    };

    // A move may need this node's vote in a joint configuration.
    state.jobs.is_empty()
        && !state.members.keys().any(goes_first)
        && state.groups().all(has_majority_without_it)
}

#[cfg(test)]
mod tests {
    use flin_proto::peer::{Defects, LeaderReport, LedGroup, QuorumProof};

    use super::*;
    use crate::test_network::{TestNetwork, run_ready_future};

    /// Returns whether node 2 of a three-node cluster may stop.
    fn stops(leader: u64, healthy: u32, damaged: &[u64], now_ms: u64) -> bool {
        let state = TestNetwork::with_three_members().state;
        let view = ClusterView::new(NodeId(2));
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
        may_stop(&view, now_ms)
    }

    #[test]
    fn node_stops_only_if_the_others_are_a_majority_and_only_one_at_a_time() {
        assert!(stops(3, 3, &[2], 0));
        assert!(stops(1, 3, &[2, 3], 0));
        assert!(!stops(3, 3, &[1, 2], 0), "an older node goes first");
        assert!(!stops(2, 3, &[2], 0), "it leads");
        assert!(!stops(3, 2, &[2], 0), "it is part of the majority");
        assert!(!stops(3, 3, &[2], 4_000), "the reports are old");
    }

    fn proof(groups: &[u32]) -> QuorumProof {
        QuorumProof { groups: groups.to_vec() }
    }

    #[test]
    fn proofs_of_all_members_together_must_cover_every_group() {
        let mut network = TestNetwork::with_three_members();
        network.proofs = [("n1:1", proof(&[0])), ("n3:1", proof(&[1, 2]))].into();
        assert_eq!(run_ready_future(prove_redundant(&network, "n2")), Ok(()));

        network.down.insert("n3:1");
        let lacking = run_ready_future(prove_redundant(&network, "n2")).unwrap_err();
        assert!(lacking.starts_with("Raft group 1 has no intact leader"), "{lacking}");
    }

    #[test]
    fn response_without_a_proof_does_not_count_as_proof() {
        let lacking = run_ready_future(prove_redundant(&TestNetwork::with_three_members(), "n2"))
            .unwrap_err();
        assert!(lacking.contains("has no intact leader"), "{lacking}");
    }

    #[test]
    fn paused_rebalancing_prevents_a_repair() {
        let mut network = TestNetwork::with_three_members();
        network.proofs = [("n1:1", proof(&[0, 1, 2]))].into();
        network.state.rebalance.paused = true;
        assert_eq!(
            run_ready_future(prove_redundant(&network, "n2")).unwrap_err(),
            "rebalancing is paused"
        );
    }
}
