//! Fetches the nodes' report about their cluster. Several nodes are queried concurrently, because
//! any one of them may be partitioned from the rest and have stale metadata.

use std::cmp::Reverse;

use flin_crds::names;
use futures::future::join_all;
use tracing::debug;

use super::Pod;
use crate::error_chain::error_chain;
use crate::nodes::{Credentials, Nodes, Report, Role};
use crate::version::Version;

/// The maximum number of nodes to query in one pass.
const NODES_QUERIED_MAX: usize = 5;
/// The first version in which a node without replicas knows the cluster's role.
const ROLE_VERSION_MIN: Version = Version::new(0, 5, 0);

/// Queries the nodes and returns the report with the newest metadata, or `None` if none of this
/// cluster's nodes responds.
///
/// The nodes are addressed by pod IP rather than by name, because DNS caches a failed lookup for 30
/// seconds. Reports from other clusters are ignored.
pub(super) async fn query(
    nodes: &dyn Nodes,
    cluster_id: &str,
    credentials: &Credentials,
    pods: &[Pod],
) -> Option<Report> {
    let mut candidates: Vec<_> =
        pods.iter().filter_map(|pod| Some((pod, address(pod.ip.as_deref()?)))).collect();
    candidates.sort_by_key(|(pod, _)| (!pod.ready, pod.ordinal));
    candidates.truncate(NODES_QUERIED_MAX);
    let responses = join_all(candidates.iter().map(|(_, to)| nodes.report(to, credentials))).await;

    let mut reports = Vec::new();
    for ((pod, _), response) in candidates.iter().zip(responses) {
        match response {
            Ok(report) => reports.push(Report { role: known_role(&report, &pod.name), ..report }),
            Err(error) => debug!(error = %error_chain(&error), "node did not report"),
        }
    }
    reports.retain(|report| report.cluster_id == cluster_id);

    // The sort is stable, so ties go to the first ready node. This keeps the status from changing
    // with the order of the responses.
    reports.sort_by_key(|report| {
        (Reverse(report.revision), report.leaderless, report.under_replicated)
    });

    let versions =
        reports.iter().map(|report| &report.version).filter(|version| !version.is_empty());
    let lowest = versions.min_by_key(|version| Version::parse(version)).cloned();
    let mut best = merge_reports(reports)?;
    best.members.sort_by_key(|member| member.node_id);
    best.version = lowest.unwrap_or_default();
    Some(best)
}

/// Returns the role in the report of a pod's node. An older node without replicas always reports a
/// primary, which means nothing.
fn known_role(report: &Report, pod: &str) -> Option<Role> {
    let is_older = Version::parse(&report.version) < Some(ROLE_VERSION_MIN);
    let has_replicas =
        report.members.iter().any(|member| member.name == pod && member.replicas > 0);
    report.role.filter(|role| *role != Role::Primary || !is_older || has_replicas)
}

/// Returns the first report. Nodes running the first release report neither the feature level nor
/// versions, so those fields are filled in from the next report that has them.
///
/// The nodes learn of a new role at different times. The cluster counts as a primary only once all
/// nodes agree, ignoring nodes that are cut off from the leaders.
fn merge_reports(reports: Vec<Report>) -> Option<Report> {
    let informed = reports.iter().find(|report| report.feature_level > 0).cloned();
    let mut best = reports.first()?.clone();

    let connected = reports.iter().filter(|report| report.leaderless <= best.leaderless);
    best.role = connected.clone().filter_map(|report| report.role).max();
    best.successor = connected.filter_map(|report| report.successor.clone()).next();

    if let Some(informed) = informed.filter(|_| best.feature_level == 0) {
        best.feature_level = informed.feature_level;
        best.oldest_version = informed.oldest_version;
        for member in &mut best.members {
            let same = informed.members.iter().find(|other| other.node_id == member.node_id);
            if let Some(same) = same {
                member.version.clone_from(&same.version);
                member.feature_level = same.feature_level;
            }
        }
    }
    Some(best)
}

/// Returns the address of a node's administration service.
pub fn address(ip: &str) -> String {
    host_and_port(ip, names::PORT_GRPC)
}

/// Formats `host:port`, putting brackets around an IPv6 address.
pub fn host_and_port(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use flin_proto::admin::Member;

    use super::*;

    #[test]
    fn older_node_without_replicas_does_not_know_the_role() {
        let role = |version: &str, replicas| {
            let members = vec![Member { name: "demo-0".to_owned(), replicas, ..Member::default() }];
            let version = version.to_owned();
            let report =
                Report { role: Some(Role::Primary), version, members, ..Report::default() };
            known_role(&report, "demo-0")
        };

        assert_eq!(role("0.4.0", 0), None);
        assert_eq!(role("0.4.0", 1), Some(Role::Primary));
        assert_eq!(role("0.5.0", 0), Some(Role::Primary));
    }

    #[test]
    fn cluster_is_a_primary_once_all_connected_nodes_agree() {
        let merged = |leaderless| {
            let primary = Report { role: Some(Role::Primary), ..Report::default() };
            let demoted = Report { role: Some(Role::Demoted), leaderless, ..Report::default() };
            merge_reports(vec![Report::default(), primary, demoted]).expect("there are three").role
        };

        assert_eq!(merged(0), Some(Role::Demoted));
        assert_eq!(merged(64), Some(Role::Primary));
    }

    #[test]
    fn versions_are_taken_from_a_node_that_knows_them() {
        let member = |version: &str, feature_level| Member {
            node_id: 1,
            version: version.to_owned(),
            feature_level,
            ..Member::default()
        };
        let first_release =
            Report { revision: 7, members: vec![member("", 0)], ..Report::default() };
        let newer = Report {
            revision: 6,
            feature_level: 1,
            members: vec![member("0.2.0", 2)],
            ..Report::default()
        };

        let best = merge_reports(vec![first_release.clone(), newer]).expect("there are two");
        assert_eq!((best.revision, best.feature_level), (7, 1));
        assert_eq!(best.members, [member("0.2.0", 2)]);
        assert_eq!(merge_reports(vec![first_release.clone()]), Some(first_release));
    }
}
