//! The reply to CLUSTER NODES, in which each line marks a node as either a primary or a replica.
//!
//! Libraries differ in what they do with a replica's line, so the reply depends on the library:
//!
//! - Redisson reads from replicas by default. A follower applies entries in batches, so a program
//!   would rarely see its own writes. Redisson reports no library name, and ignores a replica whose
//!   primary is not given. Only clients that report a name are therefore told the primary.
//! - Lettuce finds replicas in this reply alone, and accepts one address under several ids. It gets
//!   an extra line for each further primary that a node replicates, so that it finds replicas even
//!   if every node is a primary.

use std::collections::BTreeSet;

use flin_groups::routing::requests::Topology;
use flin_meta::ClusterState;
use flin_resp::Value;
use flin_storage::ids::NodeId;

use super::{id, ranges_by_node, split_address};

/// Builds the reply for a client of `library`. Each line has the form
/// `id host:port@peer-port flags primary ping pong epoch link slots...`
pub(super) fn describe(
    topology: &Topology,
    cluster: &ClusterState,
    failed: &BTreeSet<NodeId>,
    library: &str,
) -> Value {
    let library = library.to_ascii_lowercase();
    let by_node = ranges_by_node(topology, cluster);

    let mut lines = String::new();
    let mut extra_lines = String::new();
    for (node, member) in &cluster.members {
        let (host, port) = split_address(&member.client_address);
        let (_, peer_port) = split_address(&member.peer_address);
        let (fail, link) =
            if failed.contains(node) { (",fail", "disconnected") } else { ("", "connected") };
        let line = |id: &str, role: &str, primary: &str| {
            let epoch = cluster.revision;
            format!("{id} {host}:{port}@{peer_port} {role}{fail} {primary} 0 0 {epoch} {link}")
        };

        let primary = topology.primary_of(*node).filter(|primary| primary != node);
        let myself = if *node == topology.node { "myself," } else { "" };
        let role = if primary.is_some() { "slave" } else { "master" };
        let primary_id = match primary {
            Some(primary) if !matches!(&*library, "" | "redisson") => id(primary),
            _ => "-".to_owned(),
        };

        lines += &line(&id(*node), &format!("{myself}{role}"), &primary_id);
        for range in by_node.get(node).into_iter().flatten() {
            lines += &format!(" {}-{}", range.first, range.last);
        }
        lines.push('\n');

        if library != "lettuce" {
            continue;
        }
        for other in topology.primaries_replicated_by(*node) {
            if Some(other) != primary {
                let extra_id = format!("{:020x}{:020x}", other.0, node.0);
                extra_lines += &line(&extra_id, "slave", &id(other));
                extra_lines.push('\n');
            }
        }
    }
    Value::Verbatim((lines + &extra_lines).into())
}
