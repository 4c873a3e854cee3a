//! Implements the calls to nodes over the network.

use std::io;
use std::time::Duration;

use flin_proto::admin;
use flin_proto::admin::backup_client::BackupClient;

use super::loaded_tls::{self, LoadedTls};
use super::{
    AdminCommand, ClusterEndpoint, Credentials, NodeConnection, Nodes, RaftGroups, Report, Result,
    Role,
};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for reads.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for commands, which return once a majority of the meta group has committed them.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// A client that calls nodes through their gRPC administration service.
#[derive(Clone, Copy, Debug, Default)]
pub struct RemoteNodes;

#[tonic::async_trait]
impl Nodes for RemoteNodes {
    async fn report(&self, address: &str, credentials: &Credentials) -> Result<Report> {
        let connection = NodeConnection::connect(address, credentials, READ_TIMEOUT).await?;
        let mut node = connection.admin();
        let response = node.get_cluster(admin::GetClusterRequest {}).await;
        let cluster = connection.check("get cluster", response)?;

        // Ignore errors, because the report is useful even without the version.
        let response = node.get_node(admin::GetNodeRequest {}).await;
        let version = response.map(|node| node.into_inner().version).unwrap_or_default();
        Ok(report(address, cluster, version))
    }

    async fn loaded_tls(&self, ip: &str) -> io::Result<Option<LoadedTls>> {
        loaded_tls::query(ip).await
    }

    async fn resolve(&self, name: &str) -> io::Result<()> {
        tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((name, 0))).await?.map(drop)
    }

    async fn confirm_formed(&self, at: &ClusterEndpoint) -> Result<()> {
        let connection =
            NodeConnection::connect(&at.address, &at.credentials, COMMAND_TIMEOUT).await?;
        let request = admin::ConfirmFormedRequest { cluster_id: at.cluster_id.clone() };
        let response = connection.admin().confirm_formed(request).await;
        connection.check("confirm formed", response).map(drop)
    }

    async fn execute(&self, at: &ClusterEndpoint, command: &AdminCommand) -> Result<()> {
        let connection =
            NodeConnection::connect(&at.address, &at.credentials, COMMAND_TIMEOUT).await?;
        send(&connection, at.cluster_id.clone(), command).await
    }

    async fn step_down(&self, address: &str, credentials: &Credentials, undo: bool) -> Result<u32> {
        let connection = NodeConnection::connect(address, credentials, READ_TIMEOUT).await?;
        let response = connection.admin().step_down(admin::StepDownRequest { undo }).await;
        connection.check("step down", response).map(|response| response.remaining)
    }
}

async fn send(
    connection: &NodeConnection,
    cluster_id: String,
    command: &AdminCommand,
) -> Result<()> {
    let mut node = connection.admin();
    match command {
        &AdminCommand::SetReplicationFactor(replication_factor) => {
            let request =
                admin::ConfigureRequest { cluster_id, replication_factor, rebalance: None };
            connection.check("configure", node.configure(request).await).map(drop)
        }
        AdminCommand::SetRaftGroups(count) => {
            let request = admin::SetRaftGroupsRequest { cluster_id, count: count.unwrap_or(0) };
            connection.check("set Raft groups", node.set_raft_groups(request).await).map(drop)
        }
        AdminCommand::SetRebalance(settings) => {
            let rebalance = Some(*settings);
            let request = admin::ConfigureRequest { cluster_id, replication_factor: 0, rebalance };
            connection.check("configure", node.configure(request).await).map(drop)
        }
        AdminCommand::UpdateDraining { drain, undo } => {
            let request = admin::UpdateDrainingRequest {
                cluster_id,
                drain_node_ids: drain.iter().copied().collect(),
                undo_node_ids: undo.iter().copied().collect(),
            };
            connection.check("update draining", node.update_draining(request).await).map(drop)
        }
        AdminCommand::RemoveMember(node_id) => {
            let request = admin::RemoveMemberRequest { cluster_id, node_id: *node_id };
            connection.check("remove member", node.remove_member(request).await).map(drop)
        }
        AdminCommand::SetDemoted(demoted) => {
            let request = admin::SetDemotedRequest { demoted: *demoted };
            let response = BackupClient::new(connection.channel()).set_demoted(request).await;
            connection.check("set demoted", response).map(drop)
        }
        AdminCommand::FinalizeUpgrade => {
            let request = admin::FinalizeUpgradeRequest { cluster_id };
            connection.check("finalize upgrade", node.finalize_upgrade(request).await).map(drop)
        }
    }
}

fn report(address: &str, cluster: admin::Cluster, version: String) -> Report {
    Report {
        address: address.to_owned(),
        raft_groups: raft_groups(&cluster),
        key_families: cluster.key_families,
        cluster_id: cluster.cluster_id,
        formed: cluster.formed,
        partitions: cluster.partitions,
        replication_factor: cluster.replication_factor,
        revision: cluster.revision,
        under_replicated: cluster.under_replicated,
        leaderless: cluster.leaderless,
        meta_led: cluster.meta_led,
        members: cluster.members,
        rebalance: cluster.rebalance.unwrap_or_default(),
        version,
        feature_level: cluster.feature_level,
        uneven_zones: Some(cluster.uneven_zones).filter(|text| !text.is_empty()),
        oldest_version: cluster.oldest_version,
        role: role(&cluster.role),
        successor: Some(cluster.successor).filter(|id| !id.is_empty()),
    }
}

fn role(name: &str) -> Option<Role> {
    match name {
        "" => Some(Role::Primary),
        "demoted" => Some(Role::Demoted),
        "standby" => Some(Role::Standby),
        _ => None,
    }
}

fn raft_groups(cluster: &admin::Cluster) -> RaftGroups {
    RaftGroups {
        count: cluster.raft_group_count(),
        fixed: Some(cluster.fixed_raft_groups).filter(|fixed| *fixed > 0),
        wanted: cluster.wanted_raft_groups,
        handovers_running: u32::try_from(cluster.handovers.len()).unwrap_or(u32::MAX),
        uneven: Some(cluster.uneven.clone()).filter(|uneven| !uneven.is_empty()),
        uneven_reason: cluster.uneven_reason.clone(),
        home_bytes: home_bytes(cluster),
        last_scale_up: Some(cluster.last_scale_up.clone()).filter(|text| !text.is_empty()),
        advice: cluster.advice.clone(),
    }
}

fn home_bytes(cluster: &admin::Cluster) -> u64 {
    let tied_and_bytes = |group: &admin::RaftGroup| {
        let tied = group.partitions.iter().filter(|id| cluster.tied_partitions.contains(id));
        (tied.count(), group.bytes)
    };
    let home = cluster.raft_groups.iter().map(tied_and_bytes).max();
    home.filter(|(tied, _)| *tied > 0).map_or(0, |(_, bytes)| bytes)
}
