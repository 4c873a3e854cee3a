//! Calls to nodes over the network.

use std::io;
use std::time::Duration;

use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{self, member};
use futures::FutureExt;
use futures::future::BoxFuture;

use super::loaded_tls::{self, LoadedTls};
use super::{
    AdminCommand, Credentials, Defect, MemberState, NodeConnection, NodeError, Nodes, RaftGroups,
    Rebalance, RebalanceSettings, Report, ReportedMember, Transfer,
};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout of reads.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of commands, which return once a majority of the meta group has committed them.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Calls nodes through their gRPC administration service.
#[derive(Clone, Copy, Debug, Default)]
pub struct RemoteNodes;

impl Nodes for RemoteNodes {
    fn report<'a>(
        &'a self,
        address: &'a str,
        credentials: &'a Credentials,
    ) -> BoxFuture<'a, Result<Report, NodeError>> {
        async move {
            let connection = NodeConnection::connect(address, credentials, READ_TIMEOUT).await?;
            let mut node = AdminClient::new(connection.channel());
            let response = node.get_cluster(connection.request(admin::GetClusterRequest {})).await;
            let cluster = connection.check("get cluster", response)?;
            // The report is useful without the version, too.
            let version = match node.get_node(connection.request(admin::GetNodeRequest {})).await {
                Ok(node) => node.into_inner().version,
                Err(_) => String::new(),
            };
            Ok(report(address, cluster, version))
        }
        .boxed()
    }

    fn loaded_tls<'a>(&'a self, ip: &'a str) -> BoxFuture<'a, io::Result<Option<LoadedTls>>> {
        loaded_tls::query(ip).boxed()
    }

    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>> {
        let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((name, 0)));
        async { lookup.await?.map(drop) }.boxed()
    }

    fn confirm_formed<'a>(
        &'a self,
        address: &'a str,
        credentials: &'a Credentials,
        cluster_id: &'a str,
    ) -> BoxFuture<'a, Result<(), NodeError>> {
        async move {
            let connection = NodeConnection::connect(address, credentials, COMMAND_TIMEOUT).await?;
            let mut node = AdminClient::new(connection.channel());
            let request = admin::ConfirmFormedRequest { cluster_id: cluster_id.to_owned() };
            let response = node.confirm_formed(connection.request(request)).await;
            connection.check("confirm formed", response).map(|_| ())
        }
        .boxed()
    }

    fn execute<'a>(
        &'a self,
        address: &'a str,
        credentials: &'a Credentials,
        cluster_id: &'a str,
        command: &'a AdminCommand,
    ) -> BoxFuture<'a, Result<(), NodeError>> {
        async move {
            let connection = NodeConnection::connect(address, credentials, COMMAND_TIMEOUT).await?;
            send(&connection, cluster_id.to_owned(), command).await
        }
        .boxed()
    }

    fn step_down<'a>(
        &'a self,
        address: &'a str,
        credentials: &'a Credentials,
        undo: bool,
    ) -> BoxFuture<'a, Result<u32, NodeError>> {
        async move {
            let connection = NodeConnection::connect(address, credentials, READ_TIMEOUT).await?;
            let mut node = AdminClient::new(connection.channel());
            let response =
                node.step_down(connection.request(admin::StepDownRequest { undo })).await;
            connection.check("step down", response).map(|response| response.remaining)
        }
        .boxed()
    }
}

async fn send(
    connection: &NodeConnection,
    cluster_id: String,
    command: &AdminCommand,
) -> Result<(), NodeError> {
    let mut node = AdminClient::new(connection.channel());
    match command {
        AdminCommand::SetReplicationFactor(replication_factor) => {
            let replication_factor = *replication_factor;
            let request =
                admin::ConfigureRequest { cluster_id, replication_factor, rebalance: None };
            connection
                .check("configure", node.configure(connection.request(request)).await)
                .map(|_| ())
        }
        AdminCommand::SetRaftGroups(count) => {
            let request = admin::SetRaftGroupsRequest { cluster_id, count: count.unwrap_or(0) };
            let response = node.set_raft_groups(connection.request(request)).await;
            connection.check("set Raft groups", response).map(|_| ())
        }
        AdminCommand::SetRebalance(settings) => {
            let rebalance = Some(admin::RebalanceSettings {
                paused: settings.paused,
                max_moves: settings.max_moves,
                bytes_per_second: settings.bytes_per_second,
                replace_after_seconds: settings.replace_after_seconds,
            });
            let request = admin::ConfigureRequest { cluster_id, replication_factor: 0, rebalance };
            connection
                .check("configure", node.configure(connection.request(request)).await)
                .map(|_| ())
        }
        AdminCommand::SetDraining(nodes) => {
            let node_ids = nodes.iter().copied().collect();
            let request = admin::SetDrainingRequest { cluster_id, node_ids };
            connection
                .check("set draining", node.set_draining(connection.request(request)).await)
                .map(|_| ())
        }
        AdminCommand::UpdateDraining { drain, undo } => {
            let request = admin::UpdateDrainingRequest {
                cluster_id,
                drain_node_ids: drain.iter().copied().collect(),
                undo_node_ids: undo.iter().copied().collect(),
            };
            let response = node.update_draining(connection.request(request)).await;
            connection.check("update draining", response).map(|_| ())
        }
        AdminCommand::RemoveMember(node_id) => {
            let request = admin::RemoveMemberRequest { cluster_id, node_id: *node_id };
            let response = node.remove_member(connection.request(request)).await;
            connection.check("remove member", response).map(|_| ())
        }
        AdminCommand::FinalizeUpgrade => {
            let request = admin::FinalizeUpgradeRequest { cluster_id };
            let response = node.finalize_upgrade(connection.request(request)).await;
            connection.check("finalize upgrade", response).map(|_| ())
        }
    }
}

fn report(address: &str, cluster: admin::Cluster, version: String) -> Report {
    Report {
        address: address.to_owned(),
        raft_groups: raft_groups(&cluster),
        cluster_id: cluster.cluster_id,
        formed: cluster.formed,
        partitions: cluster.partitions,
        replication_factor: cluster.replication_factor,
        revision: cluster.revision,
        under_replicated: cluster.under_replicated,
        leaderless: cluster.leaderless,
        meta_led: cluster.meta_led,
        members: cluster.members.into_iter().map(reported_member).collect(),
        rebalance: rebalance(cluster.rebalance.unwrap_or_default()),
        version,
        feature_level: cluster.feature_level,
        uneven_zones: Some(cluster.uneven_zones).filter(|words| !words.is_empty()),
        oldest_version: cluster.oldest_version,
    }
}

fn raft_groups(cluster: &admin::Cluster) -> RaftGroups {
    RaftGroups {
        count: cluster.raft_group_count(),
        fixed: Some(cluster.fixed_raft_groups).filter(|fixed| *fixed > 0),
        wanted: cluster.wanted_raft_groups,
        handovers_running: u32::try_from(cluster.handovers.len()).unwrap_or(u32::MAX),
        handovers_left: cluster.rebalance.as_ref().map_or(0, |now| now.handovers_left),
        uneven: Some(cluster.uneven.clone()).filter(|uneven| !uneven.is_empty()),
        spanning: cluster.spanning(),
    }
}

fn reported_member(member: admin::Member) -> ReportedMember {
    ReportedMember {
        state: match member.state() {
            member::State::Serving => MemberState::Serving,
            member::State::Draining => MemberState::Draining,
            member::State::Lost => MemberState::Lost,
            member::State::Replaced => MemberState::Replaced,
        },
        name: member.name,
        zone: member.zone,
        node_id: member.node_id,
        alive: member.alive,
        replicas: member.replicas,
        leaders: member.leaders,
        holds: member.holds,
        disk_total_bytes: member.disk_total_bytes,
        disk_free_bytes: member.disk_free_bytes,
        disk_is_short: member.disk_is_short,
        data_bytes: member.data_bytes,
        version: member.version,
        feature_level: member.feature_level,
        defects: member.defects.into_iter().map(defect).collect(),
    }
}

fn defect(reported: admin::Defect) -> Defect {
    Defect { reason: reported.reason, message: reported.message }
}

fn rebalance(reported: admin::Rebalance) -> Rebalance {
    let settings = reported.settings.unwrap_or_default();
    Rebalance {
        settings: RebalanceSettings {
            paused: settings.paused,
            max_moves: settings.max_moves,
            bytes_per_second: settings.bytes_per_second,
            replace_after_seconds: settings.replace_after_seconds,
        },
        moving: reported.moving,
        replicas_left: reported.replicas_left,
        bytes_left: reported.bytes_left,
        blocked: reported.blocked,
        balanced: reported.balanced,
        stalled: reported.stalled,
        transfers: reported.transfers.iter().map(transfer).collect(),
    }
}

fn transfer(reported: &admin::Transfer) -> Transfer {
    Transfer {
        to: reported.to,
        replaces: reported.replaces,
        bytes_done: reported.bytes_done,
        bytes_per_second: reported.bytes_per_second,
        is_stalled: reported.is_stalled,
        is_slow: reported.is_slow,
    }
}
