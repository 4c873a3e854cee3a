//! Helpers that send administrative requests to a cluster of processes.

use flin_proto::admin::member::State;
use flin_proto::admin::{
    Cluster as ClusterStatus, ConfigureRequest, FinalizeUpgradeRequest, Member, RaftGroup,
    RebalanceSettings, RemoveMemberRequest, SetDrainingRequest, SetRaftGroupsRequest,
};
use flin_storage::feature_level::FeatureLevel;
use tonic::Status;

use super::cluster::{CLUSTER_ID, Cluster};
use super::scale::settled;

impl Cluster {
    /// Sets the IDs of the nodes to drain.
    pub async fn drain(&self, at: usize, node_ids: &[u64]) {
        let mut admin = self.wait_for(at, |_| true).await;
        let request =
            SetDrainingRequest { cluster_id: CLUSTER_ID.into(), node_ids: node_ids.to_vec() };
        admin.set_draining(request).await.expect("the cluster agrees");
    }

    /// Pauses or resumes replica moves.
    pub async fn pause(&self, at: usize, paused: bool) {
        self.set_rebalance(at, RebalanceSettings { paused, max_moves: 4, ..Default::default() })
            .await;
    }

    /// Limits the rate at which each node sends data for replica moves.
    pub async fn limit_move_rate(&self, at: usize, bytes_per_second: u64) {
        let rebalance = RebalanceSettings { bytes_per_second, max_moves: 4, ..Default::default() };
        self.set_rebalance(at, rebalance).await;
    }

    /// Replaces the rebalance settings, which control how replicas are moved.
    pub async fn set_rebalance(&self, at: usize, rebalance: RebalanceSettings) {
        let mut admin = self.wait_for(at, |_| true).await;
        let request = ConfigureRequest {
            cluster_id: self.id.into(),
            rebalance: Some(rebalance),
            ..Default::default()
        };
        admin.configure(request).await.expect("the cluster agrees");
    }

    /// Changes the replication factor.
    pub async fn set_replication_factor(&self, at: usize, replication_factor: u32) {
        let mut admin = self.wait_for(at, |_| true).await;
        let cluster_id = CLUSTER_ID.into();
        let request = ConfigureRequest { cluster_id, replication_factor, ..Default::default() };
        admin.configure(request).await.expect("the cluster agrees");
    }

    /// Sets the number of Raft groups. If `count` is 0, the number follows the number of nodes.
    pub async fn set_raft_groups(&self, at: usize, count: u32) -> Result<(), Status> {
        let mut admin = self.wait_for(at, |_| true).await;
        let request = SetRaftGroupsRequest { cluster_id: CLUSTER_ID.into(), count };
        admin.set_raft_groups(request).await.map(drop)
    }

    /// Sets a fixed number of Raft groups and waits until they all exist and have their planned
    /// leaders.
    pub async fn regroup(&self, count: usize) -> ClusterStatus {
        self.set_raft_groups(0, count as u32).await.expect("the cluster agrees");
        let is_done = |answer: &ClusterStatus| {
            let is_led_as_planned = |group: &RaftGroup| group.nodes.first() == Some(&group.leader);
            answer.raft_groups.len() == count
                && answer.raft_groups.iter().all(is_led_as_planned)
                && settled(answer, answer.members.len())
        };
        self.poll_status(0, is_done).await
    }

    /// Returns the node that leads the first Raft group, according to node `at`.
    pub async fn leader(&self, at: usize) -> usize {
        let answer = self.poll_status(at, |answer| answer.leaderless == 0).await;
        let leads = |node: &usize| {
            find_member(&answer, *node)
                .is_some_and(|member| member.node_id == answer.raft_groups[0].leader)
        };
        (0..answer.members.len()).find(leads).expect("a member leads")
    }

    /// Removes a drained node from the cluster's membership.
    pub async fn remove(&self, at: usize, node_id: u64) {
        let mut admin = self.wait_for(at, |_| true).await;
        let request = RemoveMemberRequest { cluster_id: CLUSTER_ID.into(), node_id };
        admin.remove_member(request).await.expect("the cluster agrees");
    }

    /// Returns the member that currently has the name of `node`, according to node `at`. Members
    /// that have been replaced are ignored.
    pub async fn member(&self, at: usize, node: usize) -> Member {
        let answer = self.poll_status(at, |answer| find_member(answer, node).is_some()).await;
        find_member(&answer, node).cloned().expect("it was there")
    }

    /// Finalizes an upgrade through node `at` and returns the new feature level.
    pub async fn finalize_upgrade(&self, at: usize) -> Result<FeatureLevel, Status> {
        let mut admin = self.wait_for(at, |_| true).await;
        let request = FinalizeUpgradeRequest { cluster_id: CLUSTER_ID.into() };
        let response = admin.finalize_upgrade(request).await?;
        Ok(FeatureLevel(response.into_inner().feature_level))
    }
}

/// Returns the member that has the name of `node` and has not been replaced.
fn find_member(answer: &ClusterStatus, node: usize) -> Option<&Member> {
    let name = format!("n{node}");
    answer.members.iter().find(|m| m.name == name && m.state() != State::Replaced)
}
