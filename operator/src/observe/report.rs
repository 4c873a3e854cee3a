//! Fetches the nodes' report about their cluster. Several nodes are queried concurrently, because
//! any one of them may be partitioned from the rest and have stale metadata.

use std::cmp::Reverse;

use flin_crds::names;
use futures::future::join_all;
use tracing::debug;

use super::Pod;
use crate::error_chain::error_chain;
use crate::nodes::{Credentials, Nodes, Report};
use crate::version::Version;

/// The maximum number of nodes to query in one pass.
const NODES_QUERIED_MAX: usize = 5;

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
    for response in responses {
        match response {
            Ok(report) => reports.push(report),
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

/// Returns the first report, with the role that all reports together show.
///
/// The nodes learn of a new role at different times. The cluster counts as a primary only once all
/// nodes agree, ignoring nodes that are cut off from the leaders.
fn merge_reports(reports: Vec<Report>) -> Option<Report> {
    let mut best = reports.first()?.clone();

    let connected = reports.iter().filter(|report| report.leaderless <= best.leaderless);
    best.role = connected.clone().filter_map(|report| report.role).max();
    best.successor = connected.filter_map(|report| report.successor.clone()).next();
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
    use super::*;
    use crate::nodes::Role;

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
}
