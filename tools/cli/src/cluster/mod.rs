//! `flin cluster`: one file for each command.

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
mod update;

pub(crate) use raft_groups::RaftGroupsStatus;

use std::time::Duration;

use clap::Subcommand;
use flin_proto::admin::{Cluster, Member};
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::failure::{Failure, Result};
use crate::output::Format;

/// How long a committed change may take to reach the node that is asked.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How often that is checked.
const PROPAGATION_INTERVAL: Duration = Duration::from_millis(100);

/// The commands for a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// Show whether the cluster is healthy; exit code 10 if not
    Status,
    /// List the nodes with their state, replicas and disks
    Members,
    /// List the partitions with their leaders, replicas and moves
    Partitions,
    /// List the Raft groups with their partitions, or set their number
    ///
    /// By default the number follows the nodes. Groups are split and merged while clients are
    /// served. Transactions and scripts within one group are faster; more groups spread data and
    /// writes over more nodes.
    ///
    /// Where the operator runs, change `spec.raftGroups` of the FlinCluster instead: it puts back
    /// what is changed here.
    RaftGroups(raft_groups::Options),
    /// Show how replicas are moved, or change the settings for it
    ///
    /// Where the operator runs, change `spec.rebalance` of the FlinCluster instead: it puts back
    /// what is changed here.
    Rebalance(rebalance::Options),
    /// Let a new cluster serve its clients, and wait until it is healthy
    ///
    /// It waits for all nodes of the bootstrap file. Repeating it does no harm. Afterwards change
    /// `phase` to `Formed` in every copy of that file.
    ///
    /// Where the operator runs, it does this by itself.
    Form(form::Options),
    /// Move every replica away from a node, and wait until it is empty
    ///
    /// Its replicas are copied to other nodes before they are removed; nothing is lost and clients
    /// are served. Ending the program does not end the draining. It is refused when fewer nodes
    /// would remain than each partition has replicas.
    ///
    /// Where the operator runs, change `spec.replicas` of the FlinCluster to have fewer nodes; a
    /// node within that number that is drained here stays drained until --undo.
    Drain(drain::Options),
    /// Remove a drained or lost node from the cluster
    ///
    /// It is refused while the node serves or has a replica. Stop the node first: a removed node
    /// that starts again joins as a new one.
    ///
    /// Where the operator runs, change `spec.replicas` of the FlinCluster instead.
    Remove(remove::Options),
    /// Recover partitions after nodes were lost for good
    ///
    /// Partitions that keep a majority of their replicas lose nothing and need no help. Of every
    /// other, the most recent replica becomes the only one, and writes that only the lost nodes had
    /// acknowledged are lost; one without any replica left starts empty. Without --accept-data-loss
    /// nothing is changed, and the numbers are printed. The lost nodes are never used again, even
    /// if their disks come back.
    Recover(recover::Options),
    /// Finalize an upgrade: the cluster uses what the new version adds, and older versions do not
    /// start any more
    ///
    /// Until then the previous version can be used again. It is refused while a node runs an older
    /// version than others, or does not respond.
    ///
    /// Where the operator runs, it does this by itself a day after an upgrade, or when
    /// `spec.upgrade` of the FlinCluster says.
    Finalize,
    /// Set the time of partitions back after clocks were ahead, so that keys and leases expire
    /// again
    ///
    /// The time of a partition never goes back by itself. If most clocks were ahead for a moment,
    /// nothing expires until the real time has caught up. Correct the clocks first. Times to live
    /// and leases that began while the time was ahead keep their far ends. Repeating it does no
    /// harm.
    ResetTime,
    /// Refuse all clients, so that a standby can take over without losing a write
    ///
    /// The cluster keeps its data, and its archive has to go on. Repeating it does no harm.
    ///
    /// Where the operator runs, set `spec.demoted` of the FlinCluster instead.
    Demote(demote::Options),
}

/// Runs a command, and prints its result.
///
/// # Errors
/// Those of the task.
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

/// Waits until the node that is asked knows of a committed change, and returns its cluster. After
/// [`PROPAGATION_TIMEOUT`] it returns the cluster without the change.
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

/// Why the cluster is not healthy, with the defects of its members. No command may wait until this
/// is empty, because a defect can last until its node is replaced.
pub(crate) fn problems(cluster: &Cluster) -> Vec<String> {
    let defects = cluster.members.iter().flat_map(|member| &member.defects);
    let problems = cluster.problems().into_iter().map(|problem| problem.what);
    problems.chain(defects.map(|defect| defect.message.clone())).collect()
}

/// The name of a member's state in tables and in JSON.
pub(crate) fn state_name(member: &Member) -> String {
    member.state().as_str_name().to_lowercase()
}

/// A node for people: its id and name, or the id alone of one that is no member.
fn node_label(cluster: &Cluster, node_id: u64) -> String {
    match cluster.member(node_id) {
        Some(member) => format!("{node_id} ({})", member.name),
        None => node_id.to_string(),
    }
}

/// The member that is called so, by name or by id.
fn find_member<'a>(cluster: &'a Cluster, given: &str) -> Result<&'a Member> {
    let members = || cluster.members.iter();
    // A member that was replaced may share its name with its successor, who is meant.
    let named = members().rfind(|member| member.name == given);
    let numbered = || members().find(|member| given.parse() == Ok(member.node_id));
    named.or_else(numbered).ok_or_else(|| {
        let labels: Vec<_> = members().map(|known| node_label(cluster, known.node_id)).collect();
        let labels = labels.join(", ");
        Failure::Invalid(format!("no node is called `{given}`\nthe members are {labels}"))
    })
}

/// A node for programs; none for 0.
fn known_node(node_id: u64) -> Option<u64> {
    (node_id != 0).then_some(node_id)
}

#[cfg(test)]
pub(crate) mod tests {
    use flin_proto::admin::member::State;
    use flin_proto::admin::{Defect, Rebalance, RebalanceSettings};

    use super::*;

    /// A healthy cluster of three nodes, 64 partitions and 1 GiB.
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
            version: "0.2.0".into(),
            feature_level: 2,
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
            feature_level: 2,
            oldest_version: "0.2.0".into(),
            ..Default::default()
        }
    }

    pub(crate) const DAMAGE: &str = "demo-nodes-1 has a damaged file: replace the node";

    /// A cluster whose only problem is [`DAMAGE`].
    pub(crate) fn damaged() -> Cluster {
        let mut cluster = healthy();
        let defect = Defect { reason: "DataDamaged".into(), message: DAMAGE.into() };
        cluster.members[1].defects.push(defect);
        cluster
    }

    #[test]
    fn node_is_found_by_name_or_id_and_its_successor_rather_than_itself() {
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
