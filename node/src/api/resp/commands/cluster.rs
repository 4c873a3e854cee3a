//! The CLUSTER command, which describes the topology in Redis Cluster's terms.
//!
//! All reported addresses use port 6384, regardless of which port received the request.
//!
//! On port 6380, SLOTS and SHARDS only include replicas after READONLY, because `flin-client`
//! queries that port and expects only leaders. On port 6384 they always include replicas, because
//! Redis Cluster clients query the topology before they send READONLY.
//!
//! Some programs probe for a cluster. Port 6380 therefore rejects INFO, as a single Redis server
//! does. It describes the topology only for the cluster clients that are seeded with it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_commands::Mode;
use flin_commands::errors::{self, SYNTAX};
use flin_data::database::Database;
use flin_data::slot::{SLOTS, slot_of, slots_of};
use flin_groups::routing::requests::Topology;
use flin_meta::{ClusterState, Member};
use flin_resp::Value;
use flin_storage::ids::{NodeId, PartitionId};

use super::server;
use crate::api::resp::Port;
use crate::api::resp::session::Session;

/// The `LIB-NAME`s of the libraries that detect a cluster by asking for its topology: rueidis and
/// its fork valkey-go.
const PROBING_LIBRARIES: [&str; 2] = ["rueidis", "valkey"];

/// The libraries that fail if a node is listed both as a primary and as a replica.
const SINGLE_ROLE_LIBRARIES: [&str; 2] = ["ioredis", "node-redis"];

const NO_CLUSTER: Value = errors::static_error("ERR This instance has cluster support disabled");

/// Executes `CLUSTER name`. `arguments` starts with the subcommand name, and the argument count has
/// already been checked.
pub(super) fn answer(
    port: &Port,
    topology: &Topology,
    session: &Session,
    name: &str,
    arguments: &[Bytes],
) -> Value {
    // A wrapper appends its own name in parentheses, as in `rueidis(my-framework_v1)`.
    let library = session.info.labels().library.split('(').next().unwrap_or_default().to_owned();
    let is_single_server = port.options.mode == Mode::Proxy;
    match name {
        "keyslot" => return Value::Integer(i64::from(slot_of(&arguments[1]))),
        "myid" => return Value::bulk(id(topology.node)),
        "info" if is_single_server => return NO_CLUSTER,
        "nodes" | "shards" | "slots" if session.database != Database::DEFAULT => return NO_CLUSTER,
        "shards" | "slots" if is_single_server && PROBING_LIBRARIES.contains(&&*library) => {
            return NO_CLUSTER;
        }
        "countkeysinslot" => {
            return errors::static_error(
                "ERR keys are not counted by slot; DBSIZE counts all of them",
            );
        }
        "getkeysinslot" => {
            return errors::static_error("ERR keys are not listed by slot; use SCAN");
        }
        _ => {}
    }

    let Some(cluster) = &topology.cluster else { return errors::LOADING };
    let router = port.services.router();
    let failed: BTreeSet<_> =
        cluster.members.keys().copied().filter(|node| !router.is_alive(*node)).collect();
    let listed_ranges = |is_listed: &dyn Fn(NodeId) -> bool| {
        if is_single_server && !session.stale_reads.is_allowed {
            return ranges(topology, cluster, |_| false);
        }
        let mut ranges = ranges(topology, cluster, is_listed);
        if SINGLE_ROLE_LIBRARIES.contains(&&*library) {
            for range in &mut ranges {
                range.replicas.retain(|node| topology.primary_of(*node) == Some(range.node));
            }
        }
        leaders_first(ranges)
    };

    // As in Redis, SLOTS omits the failed replicas, and the other replies mark them.
    match name {
        "info" => info(topology, cluster),
        "nodes" => nodes(topology, cluster, &failed),
        "shards" => shards(cluster, listed_ranges(&|_| true), &failed),
        "slots" => slots(cluster, listed_ranges(&|node| !failed.contains(&node))),
        _ => SYNTAX,
    }
}

/// A range of consecutive slots and the node that leads them.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Range {
    first: u16,
    last: u16,
    node: NodeId,
    /// The other nodes that hold these slots, in ascending order. Empty if replicas are not
    /// reported.
    replicas: Vec<NodeId>,
}

/// Returns all slots in ascending order, merged into as few ranges as possible. The ranges only
/// have the replicas for which `is_listed` returns true.
fn ranges(
    topology: &Topology,
    cluster: &ClusterState,
    is_listed: impl Fn(NodeId) -> bool,
) -> Vec<Range> {
    let mut ranges: Vec<Range> = Vec::new();
    for partition in (0..cluster.partitions).map(PartitionId) {
        let Some(node) = topology.advertised_leader(partition) else { continue };
        let placed = cluster.nodes_of(cluster.group_of(partition)).into_iter();
        let replicas: Vec<_> = placed.filter(|other| *other != node && is_listed(*other)).collect();

        let slots = slots_of(partition, cluster.partitions);
        match ranges.last_mut() {
            Some(range)
                if (range.node, &range.replicas) == (node, &replicas)
                    && range.last + 1 == slots.start =>
            {
                range.last = slots.end - 1;
            }
            _ => ranges.push(Range { first: slots.start, last: slots.end - 1, node, replicas }),
        }
    }
    ranges
}

/// Rearranges the ranges so that every leader first appears without replicas, for a single slot,
/// before any node appears as a replica. Some clients (redis-py) assign a node the role in which it
/// first appears. A client that mistook a leader for a replica would skip it when counting or
/// scanning all keys.
fn leaders_first(ranges: Vec<Range>) -> Vec<Range> {
    let mut alone = Vec::new();
    let mut rest = Vec::new();
    let mut named = BTreeSet::new();
    for mut range in ranges {
        if named.insert(range.node) {
            let first = range.first;
            alone.push(Range { first, last: first, node: range.node, replicas: Vec::new() });
            range.first += 1;
        }
        if range.first <= range.last {
            rest.push(range);
        }
    }

    alone.extend(rest);
    alone
}

fn ranges_by_node(topology: &Topology, cluster: &ClusterState) -> BTreeMap<NodeId, Vec<Range>> {
    let mut by_node: BTreeMap<NodeId, Vec<Range>> = BTreeMap::new();
    for range in ranges(topology, cluster, |_| false) {
        by_node.entry(range.node).or_default().push(range);
    }
    by_node
}

fn slots(cluster: &ClusterState, ranges: Vec<Range>) -> Value {
    let node = |node: &NodeId| {
        let (host, port) = split_address(&cluster.members.get(node)?.client_address);
        Some(Value::Array(vec![
            Value::bulk(host),
            Value::Integer(port),
            Value::bulk(id(*node)),
            Value::Map(Vec::new()),
        ]))
    };

    let entry = |range: Range| {
        let mut entry = vec![Value::Integer(range.first.into()), Value::Integer(range.last.into())];
        entry.push(node(&range.node)?);
        entry.extend(range.replicas.iter().filter_map(node));
        Some(Value::Array(entry))
    };
    Value::Array(ranges.into_iter().filter_map(entry).collect())
}

/// Builds the CLUSTER SHARDS reply. A shard consists of the slots that have the same leader and the
/// same replicas.
fn shards(cluster: &ClusterState, ranges: Vec<Range>, failed: &BTreeSet<NodeId>) -> Value {
    // The map key sorts by replicas first, so leaders that appear without replicas come first here
    // too.
    let mut shards: BTreeMap<(Vec<NodeId>, NodeId), Vec<Value>> = BTreeMap::new();
    for range in ranges {
        let ends = [range.first, range.last].map(|slot| Value::Integer(slot.into()));
        shards.entry((range.replicas, range.node)).or_default().extend(ends);
    }

    let shard = |((replicas, leader), slots): ((Vec<NodeId>, NodeId), Vec<Value>)| {
        let mut nodes = vec![shard_node(leader, cluster.members.get(&leader)?, "master", failed)];
        let known = replicas.iter().filter_map(|node| Some((*node, cluster.members.get(node)?)));
        nodes.extend(known.map(|(node, member)| shard_node(node, member, "replica", failed)));
        Some(Value::map([("slots", Value::Array(slots)), ("nodes", Value::Array(nodes))]))
    };
    Value::Array(shards.into_iter().filter_map(shard).collect())
}

fn shard_node(
    node: NodeId,
    member: &Member,
    role: &'static str,
    failed: &BTreeSet<NodeId>,
) -> Value {
    let (host, port) = split_address(&member.client_address);
    let fields = [
        ("id", Value::bulk(id(node))),
        ("port", Value::Integer(port)),
        ("ip", Value::bulk(host.clone())),
        ("endpoint", Value::bulk(host)),
        ("role", Value::text(role)),
        ("replication-offset", Value::Integer(0)),
        ("health", Value::text(if failed.contains(&node) { "fail" } else { "online" })),
    ];
    Value::map(fields)
}

/// Builds the CLUSTER NODES reply, with one line per node: `id host:port@peer-port flags primary
/// ping pong epoch link slots...`. A line has only one role, so a primary is never a replica here.
fn nodes(topology: &Topology, cluster: &ClusterState, failed: &BTreeSet<NodeId>) -> Value {
    let by_node = ranges_by_node(topology, cluster);
    let mut lines = String::new();
    for (node, member) in &cluster.members {
        let (host, port) = split_address(&member.client_address);
        let (_, peer_port) = split_address(&member.peer_address);
        lines += &format!("{} {host}:{port}@{peer_port} ", id(*node));

        let myself = if *node == topology.node { "myself," } else { "" };
        let fail = if failed.contains(node) { ",fail" } else { "" };
        lines += &match topology.primary_of(*node) {
            Some(primary) if primary != *node => format!("{myself}slave{fail} {}", id(primary)),
            _ => format!("{myself}master{fail} -"),
        };

        let link = if failed.contains(node) { "disconnected" } else { "connected" };
        lines += &format!(" 0 0 {} {link}", cluster.revision);
        for range in by_node.get(node).into_iter().flatten() {
            lines += &format!(" {}-{}", range.first, range.last);
        }
        lines.push('\n');
    }
    Value::Verbatim(lines.into())
}

fn info(topology: &Topology, cluster: &ClusterState) -> Value {
    let covered: u32 = (0..cluster.partitions)
        .filter(|p| topology.leaders.get(usize::from(*p)).copied().flatten().is_some())
        .map(|p| slots_of(PartitionId(p), cluster.partitions).len() as u32)
        .sum();
    let all = u32::from(SLOTS);
    let state = if topology.serving.is_ok() && covered == all { "ok" } else { "fail" };

    let fields = [
        ("cluster_enabled", "1".to_owned()),
        ("cluster_state", state.to_owned()),
        ("cluster_slots_assigned", all.to_string()),
        ("cluster_slots_ok", covered.to_string()),
        ("cluster_slots_pfail", "0".to_owned()),
        ("cluster_slots_fail", (all - covered).to_string()),
        ("cluster_known_nodes", cluster.members.len().to_string()),
        ("cluster_size", ranges_by_node(topology, cluster).len().to_string()),
        ("cluster_current_epoch", cluster.revision.to_string()),
        ("cluster_my_epoch", cluster.revision.to_string()),
    ];
    Value::Verbatim(server::lines(fields).into())
}

/// Formats a node id like Redis Cluster does, as 40 hexadecimal digits.
fn id(node: NodeId) -> String {
    format!("{:040x}", node.0)
}

/// Splits `host:port` into the host and port, removing the brackets around an IPv6 address.
fn split_address(address: &str) -> (String, i64) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    (host.to_owned(), port.parse().unwrap_or(0))
}
