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
    let mut candidates: Vec<_> = pods.iter().filter(|pod| pod.ip.is_some()).collect();
    candidates.sort_by_key(|pod| (!pod.ready, pod.ordinal));
    let ips = candidates.into_iter().filter_map(|pod| pod.ip.as_deref());
    let addresses: Vec<_> = ips.take(NODES_QUERIED_MAX).map(address).collect();

    let mut reports = Vec::new();
    for response in join_all(addresses.iter().map(|to| nodes.report(to, credentials))).await {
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

/// Returns the first report. Nodes running the first release report neither the feature level nor
/// versions, so those fields are filled in from the next report that has them.
fn merge_reports(reports: Vec<Report>) -> Option<Report> {
    let informed = reports.iter().find(|report| report.feature_level > 0).cloned();
    let mut best = reports.into_iter().next()?;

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
