//! The `flin cluster` commands, with one module per command.

mod demote;
mod drain;
mod finalize;
mod form;
mod members;
mod partitions;
mod raft_groups;
mod rebalance;
mod recover;
mod remove;
mod reset_time;
mod status;
mod transfers;

pub(crate) use raft_groups::RaftGroupsStatus;

use std::time::Duration;

use clap::Subcommand;
use flin_proto::admin::{Cluster, Member};
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::failure::{Failure, Result};
use crate::output::Format;

/// How long to wait for a committed change to reach the connected node.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to check whether the change has arrived.
const PROPAGATION_INTERVAL: Duration = Duration::from_millis(100);

/// The subcommands of `flin cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// Show whether the cluster is healthy. Exits with code 10 if it is not
    Status,
    /// List the nodes with their state, replicas and disks
    Members,
    /// List the partitions with their leaders, replicas and moves
    Partitions,
    /// List the Raft groups and their partitions, or set the number of groups
    ///
    /// By default, the number of groups depends on the number of nodes. Groups are split and merged
    /// while the cluster keeps serving clients. Transactions and scripts are faster within one
    /// group, while more groups spread data and writes across more nodes.
    ///
    /// If the operator manages the cluster, change the FlinCluster's `spec.raftGroups` instead. The
    /// operator reverts changes made with this command.
    RaftGroups(raft_groups::Options),
    /// Show the state of replica moves, or change the rebalancing settings
    ///
    /// If the operator manages the cluster, change the FlinCluster's `spec.rebalance` instead. The
    /// operator reverts changes made with this command.
    Rebalance(rebalance::Options),
    /// Open a new cluster to clients, and wait until it is healthy
    ///
    /// The command waits for all nodes in the bootstrap file, and is safe to repeat.
    ///
    /// If the operator manages the cluster, it does this automatically.
    Form(form::Options),
    /// Move all replicas off a node, and wait until it is empty
    ///
    /// Each replica is copied to another node before it is removed, so no data is lost and the
    /// cluster keeps serving clients. Interrupting the command does not stop the drain. The drain
    /// is rejected if it would leave fewer nodes than the replication factor.
    ///
    /// If the operator manages the cluster, lower the FlinCluster's `spec.replicas` to remove
    /// nodes. If you use this command to drain a node that `spec.replicas` still includes, the node
    /// stays drained until you use --undo.
    Drain(drain::Options),
    /// Remove a drained or lost node from the cluster
    ///
    /// The removal is rejected while the node is serving or still has a replica. Stop the node
    /// first, because a removed node that starts again joins as a new node.
    ///
    /// If the operator manages the cluster, change the FlinCluster's `spec.replicas` instead.
    Remove(remove::Options),
    /// Recover partitions after nodes have been permanently lost
    ///
    /// Partitions that still have a majority of their replicas lose nothing and need no recovery.
    /// For every other partition, the most up-to-date surviving replica becomes the only replica,
    /// and writes that only the lost nodes had acknowledged are lost. A partition with no surviving
    /// replica starts empty. Without --accept-data-loss, the command changes nothing and only
    /// prints how much would be affected. The lost nodes are never used again, even if their disks
    /// come back.
    Recover(recover::Options),
    /// Finalize an upgrade, which enables the new version's features and prevents older versions
    /// from starting
    ///
    /// Until then, you can go back to the previous version. The command is rejected while any node
    /// runs an older version than the others or does not respond.
    ///
    /// If the operator manages the cluster, it finalizes an upgrade automatically after one day, or
    /// as configured in the FlinCluster's `spec.upgrade`.
    Finalize,
    /// Reset the partitions' time after clocks ran ahead, so that keys and leases expire again
    ///
    /// A partition's time never goes backwards on its own. If most clocks were briefly ahead,
    /// nothing expires until real time has caught up. Correct the clocks first. TTLs and leases
    /// that started while the time was ahead keep their late expiry times. The command is safe to
    /// repeat.
    ResetTime,
    /// Reject all clients, so that a standby can take over without losing any writes
    ///
    /// The cluster keeps its data, and its log archive must keep running. The command is safe to
    /// repeat.
    ///
    /// If the operator manages the cluster, set the FlinCluster's `spec.demoted` instead.
    Demote(demote::Options),
}

/// Runs a command and prints its result.
///
/// # Errors
/// Returns the error that the command failed with.
pub(crate) async fn run(connection: &Connection, format: Format, task: Task) -> Result<()> {
    match task {
        Task::Status => status::run(connection, format).await,
        Task::Members => members::run(connection, format).await,
        Task::Partitions => partitions::run(connection, format).await,
        Task::RaftGroups(options) => raft_groups::run(connection, format, &options).await,
        Task::Rebalance(options) => rebalance::run(connection, format, &options).await,
        Task::Form(options) => form::run(connection, format, &options).await,
        Task::Drain(options) => drain::run(connection, format, &options).await,
        Task::Remove(options) => remove::run(connection, format, &options).await,
        Task::Recover(options) => recover::run(connection, format, &options).await,
        Task::Finalize => finalize::run(connection, format).await,
        Task::Demote(options) => demote::run(connection, format, &options).await,
        Task::ResetTime => reset_time::run(connection, format).await,
    }
}

/// Waits until the connected node has seen a committed change, and returns its view of the cluster.
/// After [`PROPAGATION_TIMEOUT`], returns the view even if it lacks the change.
async fn wait_for_change(
    connection: &Connection,
    has_change: impl Fn(&Cluster) -> bool,
) -> Result<Cluster> {
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    loop {
        let cluster = connection.cluster().await?;
        if has_change(&cluster) || Instant::now() >= deadline {
            return Ok(cluster);
        }
        sleep(PROPAGATION_INTERVAL).await;
    }
}

/// Returns the reasons that the cluster is unhealthy, including its members' defects. Commands must
/// not wait for this list to become empty, because a defect can last until its node is replaced.
pub(crate) fn problems(cluster: &Cluster) -> Vec<String> {
    let defects = cluster.members.iter().flat_map(|member| &member.defects);
    let problems = cluster.problems().into_iter().map(|problem| problem.what);
    problems.chain(defects.map(|defect| defect.message.clone())).collect()
}

/// Returns the name of a member's state, as shown in tables and JSON.
pub(crate) fn state_name(member: &Member) -> String {
    member.state().as_str_name().to_lowercase()
}

/// Returns a node's id and name for display, or just the id if the node is not a member.
fn node_label(cluster: &Cluster, node_id: u64) -> String {
    match cluster.member(node_id) {
        Some(member) => format!("{node_id} ({})", member.name),
        None => node_id.to_string(),
    }
}

/// Finds a member by name or id.
fn find_member<'a>(cluster: &'a Cluster, given: &str) -> Result<&'a Member> {
    let members = || cluster.members.iter();
    // A replaced member may have the same name as its successor. Prefer the successor.
    let named = members().rfind(|member| member.name == given);
    let numbered = || members().find(|member| given.parse() == Ok(member.node_id));
    named.or_else(numbered).ok_or_else(|| {
        let labels: Vec<_> = members().map(|member| node_label(cluster, member.node_id)).collect();
        let labels = labels.join(", ");
        Failure::Invalid(format!("no node is called `{given}`\nthe members are {labels}"))
    })
}

/// Converts a node id for machine-readable output, where 0 becomes `None`.
fn nonzero_node_id(node_id: u64) -> Option<u64> {
    (node_id != 0).then_some(node_id)
}

#[cfg(test)]
pub(crate) mod tests {
    use flin_proto::admin::member::State;
    use flin_proto::admin::{Defect, RaftGroup, Rebalance, RebalanceSettings};

    use super::*;

    /// Returns a healthy cluster with three nodes, 64 partitions and 1 GiB of data.
    pub(crate) fn healthy() -> Cluster {
        let member = |node_id: u64| Member {
            node_id,
            name: format!("demo-nodes-{}", node_id - 1),
            peer_address: format!("demo-nodes-{}:6383", node_id - 1),
            client_address: format!("demo-nodes-{}:6384", node_id - 1),
            alive: true,
            replicas: 64,
            leaders: 21,
            zone: ["a", "b", ""][node_id as usize - 1].into(),
            holds: 65,
            disk_total_bytes: 10 << 30,
            disk_free_bytes: 9 << 30,
            data_bytes: 1 << 30,
            version: "0.5.0".into(),
            feature_level: 5,
            ..Default::default()
        };
        let settings =
            RebalanceSettings { max_moves: 4, replace_after_seconds: 600, ..Default::default() };
        let rebalance =
            Rebalance { settings: Some(settings), balanced: true, ..Default::default() };
        Cluster {
            cluster_id: "00000000-0000-0000-0000-000000000007".into(),
            formed: true,
            partitions: 64,
            replication_factor: 3,
            revision: 5,
            members: (1..=3).map(member).collect(),
            meta_leader: 2,
            rebalance: Some(rebalance),
            meta_led: true,
            feature_level: 5,
            oldest_version: "0.5.0".into(),
            raft_groups: vec![RaftGroup::default(); 64],
            ..Default::default()
        }
    }

    pub(crate) const DAMAGE: &str = "demo-nodes-1 has a damaged file: replace the node";

    /// Returns a cluster whose only problem is [`DAMAGE`].
    pub(crate) fn damaged() -> Cluster {
        let mut cluster = healthy();
        let defect = Defect { reason: "DataDamaged".into(), message: DAMAGE.into() };
        cluster.members[1].defects.push(defect);
        cluster
    }

    #[test]
    fn node_is_found_by_name_or_id_and_a_name_resolves_to_the_successor() {
        let mut cluster = healthy();
        assert_eq!(find_member(&cluster, "demo-nodes-1").unwrap().node_id, 2);
        assert_eq!(find_member(&cluster, "3").unwrap().node_id, 3);
        let failure = find_member(&cluster, "demo-nodes-9").unwrap_err();
        assert_eq!(failure.exit_code(), 2);
        assert!(failure.to_string().contains("1 (demo-nodes-0), 2 (demo-nodes-1)"), "{failure}");
        cluster.members[0].set_state(State::Replaced);
        cluster.members.push(Member { node_id: 9, ..cluster.members[0].clone() });
        assert_eq!(find_member(&cluster, "demo-nodes-0").unwrap().node_id, 9);
    }
}
