//! Blocking calls to one node's `Admin` gRPC service, and helpers that tell from the responses
//! whether a benchmark step is complete.

use std::time::Duration;

use anyhow::{Context, Result};
use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::member::State;
use flin_proto::admin::{
    Cluster, FinalizeUpgradeRequest, GetClusterRequest, Member, SetDrainingRequest,
    SetRaftGroupsRequest, StepDownRequest,
};
use flin_tls::{Connector, grpc_endpoint};
use tokio::runtime::Handle;
use tonic::transport::Channel;

use super::nodes::name;

const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// An `Admin` client that reconnects when its connection breaks.
pub(super) struct Admin(AdminClient<Channel>);

impl Admin {
    pub(super) fn new(address: &str) -> Result<Self> {
        let endpoint = grpc_endpoint(address, CALL_TIMEOUT)?.timeout(CALL_TIMEOUT);
        Ok(Self(AdminClient::new(Connector::plain().lazy_channel(&endpoint))))
    }

    pub(super) fn cluster(&mut self) -> Result<Cluster> {
        let response = Handle::current().block_on(self.0.get_cluster(GetClusterRequest {}));
        Ok(response.context("get the cluster state")?.into_inner())
    }

    /// Drains the nodes in a single change, as the operator does, so that no draining node receives
    /// replicas from another.
    pub(super) fn drain(&mut self, cluster: &Cluster, nodes: &[u16]) -> Result<()> {
        let node_ids = nodes.iter().map(|node| Ok(member(cluster, *node)?.node_id));
        let request = SetDrainingRequest {
            cluster_id: cluster.cluster_id.clone(),
            node_ids: node_ids.collect::<Result<_>>()?,
        };
        Handle::current().block_on(self.0.set_draining(request)).context("drain nodes")?;
        Ok(())
    }

    pub(super) fn set_raft_groups(&mut self, cluster: &Cluster, count: u32) -> Result<()> {
        let request = SetRaftGroupsRequest { cluster_id: cluster.cluster_id.clone(), count };
        Handle::current()
            .block_on(self.0.set_raft_groups(request))
            .context("set the number of Raft groups")?;
        Ok(())
    }

    pub(super) fn finalize_upgrade(&mut self, cluster: &Cluster) -> Result<()> {
        let request = FinalizeUpgradeRequest { cluster_id: cluster.cluster_id.clone() };
        Handle::current()
            .block_on(self.0.finalize_upgrade(request))
            .context("finalize the upgrade")?;
        Ok(())
    }

    /// Tells the node to transfer its leaderships and not to take on new ones.
    pub(super) fn step_down(&mut self) -> Result<()> {
        let call = self.0.step_down(StepDownRequest { undo: false });
        Handle::current().block_on(call).context("step down")?;
        Ok(())
    }
}

/// Returns the cluster member that currently runs as `node`.
pub(super) fn member(cluster: &Cluster, node: u16) -> Result<&Member> {
    let named = cluster.members.iter().filter(|member| member.name == name(node));
    named
        .max_by_key(|member| member.node_id)
        .with_context(|| format!("{} is not a member", name(node)))
}

/// Returns whether a node leads no Raft group.
pub(super) fn only_follows(cluster: &Cluster, node: u16) -> bool {
    member(cluster, node)
        .is_ok_and(|found| found.leaders == 0 && found.node_id != cluster.meta_leader)
}

/// Returns whether exactly `nodes` nodes hold all replicas, and the cluster is healthy and
/// balanced.
pub(super) fn is_settled(cluster: &Cluster, nodes: usize) -> bool {
    let holders: Vec<_> = cluster.members.iter().filter(|member| member.holds > 0).collect();
    holders.len() == nodes
        && holders.iter().all(|member| member.alive && member.state() == State::Serving)
        && is_quiet(cluster)
}

/// Returns whether exactly `nodes` nodes are alive and the cluster is balanced. Some nodes may hold
/// no replicas.
pub(super) fn is_balanced(cluster: &Cluster, nodes: u16) -> bool {
    cluster.members.iter().filter(|member| member.alive).count() == usize::from(nodes)
        && is_quiet(cluster)
}

fn is_quiet(cluster: &Cluster) -> bool {
    (cluster.under_replicated, cluster.leaderless) == (0, 0)
        && cluster.meta_led
        && cluster.handovers.is_empty()
        && cluster.rebalance.as_ref().is_some_and(|moves| moves.balanced && moves.moving == 0)
}

/// Returns the total live data size of all replicas moved so far.
pub(super) fn bytes_moved(cluster: &Cluster) -> u64 {
    cluster.rebalance.as_ref().map_or(0, |moves| moves.bytes_moved)
}

/// Summarizes the state of replica moves in one line.
pub(super) fn summary(cluster: &Cluster) -> String {
    let moves = cluster.rebalance.clone().unwrap_or_default();
    let replicas: Vec<_> = cluster.members.iter().map(|member| member.replicas).collect();
    let blocked = if moves.blocked.is_empty() { "" } else { "; blocked: " };
    format!(
        "{} moving, {} MiB left, {} groups, {} under-replicated partitions, replicas \
         {replicas:?}{blocked}{}",
        moves.moving,
        moves.bytes_left >> 20,
        cluster.raft_groups.len(),
        cluster.under_replicated,
        moves.blocked,
    )
}
