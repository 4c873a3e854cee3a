//! The `flin cluster status` command, which shows the cluster's health.

use std::collections::BTreeMap;

use flin_proto::admin::Cluster;
use flin_proto::admin::member::State;
use serde::Serialize;

use super::raft_groups::RaftGroupsStatus;
use super::rebalance::RebalanceStatus;
use super::{node_label, nonzero_node_id, problems};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{Format, NONE, Printable, key_value_table, non_empty, print};
use crate::units::seconds;

/// A short summary of the cluster.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    cluster_id: String,
    healthy: bool,
    /// The reasons that the cluster is not healthy.
    problems: Vec<String>,
    formed: bool,
    /// The cluster's role, unless it is a primary. The role does not affect the cluster's health.
    role: Option<String>,
    /// The id of the cluster that a demoted cluster has handed over to.
    #[serde(skip_serializing_if = "Option::is_none")]
    successor: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    standby_lag_ms: Option<u64>,
    revision: u64,
    members: usize,
    members_alive: usize,
    /// The node names, grouped by version. Nodes whose version is unknown are omitted.
    versions: BTreeMap<String, Vec<String>>,
    feature_level: u32,
    oldest_version: Option<String>,
    /// Whether all members support a higher feature level than the cluster has.
    #[serde(skip)]
    can_finalize: bool,
    partitions: u32,
    key_families: Vec<String>,
    replication_factor: u32,
    leaderless: u32,
    under_replicated: u32,
    meta_leader: Option<u64>,
    meta_led: bool,
    rebalance: RebalanceStatus,
    raft_groups: RaftGroupsStatus,
    /// Warnings about how the nodes' zones affect the data. They do not make the cluster unhealthy.
    zones: Vec<String>,
    #[serde(skip)]
    meta_leader_label: String,
}

/// Prints the cluster's status.
///
/// # Errors
/// Returns [`Failure::Unhealthy`] after printing the status of an unhealthy cluster, or a
/// connection error.
pub(crate) async fn run(connection: &Connection, format: Format) -> Result<(), Failure> {
    let status = Status::of(&connection.cluster().await?);
    print(&status, format)?;
    if status.healthy { Ok(()) } else { Err(Failure::Unhealthy(status.problems.join("; "))) }
}

impl Status {
    fn of(cluster: &Cluster) -> Status {
        let problems = problems(cluster);
        let label = match cluster.meta_leader {
            0 => NONE.to_owned(),
            node => node_label(cluster, node),
        };

        Status {
            cluster_id: cluster.cluster_id.clone(),
            healthy: problems.is_empty(),
            problems,
            formed: cluster.formed,
            role: non_empty(cluster.role.clone()),
            successor: non_empty(cluster.successor.clone()),
            standby_lag_ms: cluster.standby_lag_ms,
            revision: cluster.revision,
            members: cluster.members.len(),
            members_alive: cluster.members.iter().filter(|member| member.alive).count(),
            versions: versions(cluster),
            feature_level: cluster.feature_level,
            oldest_version: non_empty(cluster.oldest_version.clone()),
            can_finalize: can_finalize(cluster),
            partitions: cluster.partitions,
            key_families: cluster.key_families.clone(),
            replication_factor: cluster.replication_factor,
            leaderless: cluster.leaderless,
            under_replicated: cluster.under_replicated,
            meta_leader: nonzero_node_id(cluster.meta_leader),
            meta_led: cluster.meta_led,
            rebalance: RebalanceStatus::of(cluster),
            raft_groups: RaftGroupsStatus::of(cluster),
            zones: [&cluster.exposed_to_zone, &cluster.uneven_zones]
                .into_iter()
                .cloned()
                .filter_map(non_empty)
                .collect(),
            meta_leader_label: label,
        }
    }
}

impl Printable for Status {
    fn table(&self) -> String {
        let health = match self.problems.join("; ") {
            problems if problems.is_empty() => "healthy".to_owned(),
            problems => problems,
        };
        let mut lines = vec![
            ("Cluster", self.cluster_id.clone()),
            ("Health", health),
            ("Nodes", format!("{} of {} alive", self.members_alive, self.members)),
            ("Version", self.version()),
            ("Features", self.features()),
            (
                "Partitions",
                format!(
                    "{}, {} without a leader, {} short of replicas",
                    self.partitions, self.leaderless, self.under_replicated
                ),
            ),
            ("Replicas", format!("{} of each partition", self.replication_factor)),
            ("Meta leader", self.meta_leader_label.clone()),
            ("Balance", self.rebalance.summary()),
        ];

        lines.splice(2..2, self.role_lines());
        if !self.key_families.is_empty() {
            lines.push(("Families", self.key_families.join(", ")));
        }
        lines.extend(self.raft_groups.lines());
        lines.extend(self.zones.iter().map(|warning| ("Zones", warning.clone())));
        key_value_table(&lines)
    }
}

impl Status {
    fn role_lines(&self) -> Vec<(&'static str, String)> {
        let role = self.role.as_deref().map(|role| match role {
            "unknown" => "unknown, because this node has not heard from all leaders".to_owned(),
            "changing" => {
                "changing, because a demotion, promotion or restore is incomplete".to_owned()
            }
            role => format!("{role}, refuses clients"),
        });
        let lag = self.standby_lag_ms.map(|lag_ms| seconds(lag_ms.div_ceil(1_000)));

        let lines = [("Role", role), ("Successor", self.successor.clone()), ("Lag", lag)];
        lines.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    /// Returns the version that all nodes run, or each node's version if they differ.
    fn version(&self) -> String {
        let mut versions = self.versions.iter();
        match (versions.next(), versions.next()) {
            (None, _) => NONE.to_owned(),
            (Some((version, nodes)), None) if nodes.len() == self.members => version.clone(),
            _ => {
                let describe = |(version, nodes): (&String, &Vec<String>)| {
                    format!("{version} on {}", nodes.join(", "))
                };
                self.versions.iter().map(describe).collect::<Vec<_>>().join("; ")
            }
        }
    }

    fn features(&self) -> String {
        let level = self.feature_level;
        let mut text = match &self.oldest_version {
            None => format!("level {level}"),
            Some(oldest) => format!("level {level}, for nodes of version {oldest} or later"),
        };

        if self.can_finalize {
            text += " (the upgrade can be finalized)";
        }
        text
    }
}

fn can_finalize(cluster: &Cluster) -> bool {
    let members = cluster.members.iter().filter(|member| member.state() != State::Replaced);
    members.map(|member| member.feature_level).min() > Some(cluster.feature_level)
}

fn versions(cluster: &Cluster) -> BTreeMap<String, Vec<String>> {
    let mut versions = BTreeMap::<_, Vec<_>>::new();
    let members = cluster.members.iter().filter(|member| member.state() != State::Replaced);
    for member in members.filter(|member| !member.version.is_empty()) {
        versions.entry(member.version.clone()).or_default().push(member.name.clone());
    }
    versions
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::{DAMAGE, damaged, healthy};

    #[test]
    fn healthy_cluster_is_summarized_in_ten_lines() {
        assert_eq!(
            Status::of(&healthy()).table(),
            "Cluster      00000000-0000-0000-0000-000000000007\n\
             Health       healthy\n\
             Nodes        3 of 3 alive\n\
             Version      0.5.0\n\
             Features     level 5, for nodes of version 0.5.0 or later\n\
             Partitions   64, 0 without a leader, 0 short of replicas\n\
             Replicas     3 of each partition\n\
             Meta leader  2 (demo-nodes-1)\n\
             Balance      balanced\n\
             Raft groups  64\n"
        );
    }

    #[test]
    fn role_is_shown_with_the_successor_or_the_lag() {
        let demoted = Cluster { role: "demoted".into(), successor: "other".into(), ..healthy() };
        let table = Status::of(&demoted).table();
        assert!(table.contains("demoted, refuses clients\nSuccessor    other\n"), "{table}");

        let standby = Cluster { role: "standby".into(), standby_lag_ms: Some(2_500), ..healthy() };
        let table = Status::of(&standby).table();
        assert!(table.contains(&format!("\nLag          {}\n", seconds(3))), "{table}");
    }

    #[test]
    fn anything_that_needs_an_administrator_is_listed_as_a_problem() {
        let mut silent = healthy();
        silent.members[2].alive = false;
        let mut replaced = silent.clone();
        replaced.members[2].set_state(State::Replaced);
        let mut lost = silent.clone();
        lost.members[2].set_state(State::Lost);
        let rows: [(Cluster, &[&str]); 9] = [
            (healthy(), &[]),
            (damaged(), &[DAMAGE]),
            (replaced, &[]),
            (silent, &["not responding: demo-nodes-2"]),
            (lost, &["not responding: demo-nodes-2"]),
            (
                Cluster { formed: false, ..healthy() },
                &["it is still forming and serves no clients"],
            ),
            (Cluster { meta_led: false, ..healthy() }, &["the meta group has no leader"]),
            (Cluster { leaderless: 1, ..healthy() }, &["1 of 64 partitions without a leader"]),
            (
                Cluster { under_replicated: 2, ..healthy() },
                &["2 of 64 partitions with fewer than 3 live replicas"],
            ),
        ];
        for (cluster, expected) in rows {
            let status = Status::of(&cluster);
            assert_eq!(status.problems, expected);
            assert_eq!(status.healthy, expected.is_empty());
        }
    }

    #[test]
    fn standby_is_healthy_and_says_that_it_rejects_clients() {
        let table = Status::of(&Cluster { role: "standby".into(), ..healthy() }).table();
        assert!(table.contains("Health       healthy\nRole         standby, refuses clients\n"));
    }

    #[test]
    fn stalled_move_is_a_problem() {
        let mut cluster = healthy();
        cluster.rebalance.as_mut().unwrap().stalled = "why".into();
        assert_eq!(Status::of(&cluster).problems, ["why"]);
    }

    #[test]
    fn version_of_each_node_is_shown_while_versions_differ() {
        let mut cluster = healthy();
        cluster.members[2].version = "0.6.0".into();
        let version = |cluster: &Cluster| Status::of(cluster).version();
        assert_eq!(version(&cluster), "0.5.0 on demo-nodes-0, demo-nodes-1; 0.6.0 on demo-nodes-2");
        // The connected node has not heard from this node since it started.
        cluster.members[2].version = String::new();
        assert_eq!(version(&cluster), "0.5.0 on demo-nodes-0, demo-nodes-1");
        cluster.members.iter_mut().for_each(|member| member.version = String::new());
        assert_eq!(version(&cluster), "-");
    }

    #[test]
    fn json_field_names_are_stable() {
        let json = serde_json::to_value(Status::of(&healthy())).unwrap();
        assert_eq!(json["healthy"], true);
        assert_eq!(json["clusterId"], "00000000-0000-0000-0000-000000000007");
        assert_eq!(json["metaLeader"], 2);
        assert_eq!(json["underReplicated"], 0);
        assert_eq!(json["featureLevel"], 5);
        assert_eq!(json["versions"]["0.5.0"][1], "demo-nodes-1");
        assert_eq!(json["rebalance"]["settings"]["maxMoves"], 4);
        assert!(json.get("metaLeaderLabel").is_none(), "{json}");
    }

    #[test]
    fn features_say_that_an_upgrade_can_be_finalized_once_all_members_support_a_higher_level() {
        let mut cluster = healthy();
        for index in 0..cluster.members.len() {
            assert!(!Status::of(&cluster).features().contains("finalized"));
            cluster.members[index].feature_level = cluster.feature_level + 1;
        }
        assert!(Status::of(&cluster).features().ends_with("(the upgrade can be finalized)"));
    }
}
