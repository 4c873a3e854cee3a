//! The `flin cluster partitions` command, which lists each partition's leader, replicas and current
//! move.

use flin_proto::admin::{Cluster, Partition};
use serde::Serialize;

use super::nonzero_node_id;
use crate::connection::Connection;
use crate::failure::Result;
use crate::output::{Format, NONE, Printable, columns, print};
use crate::units::bytes;

/// All partitions, in order.
#[derive(Debug, Serialize)]
#[serde(transparent)]
struct Partitions<'a> {
    rows: Vec<Row>,
    /// The cluster, which provides the node names for the table.
    #[serde(skip)]
    cluster: &'a Cluster,
}

/// A [`Partition`] in the form that scripts rely on, with `null` for missing values.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    partition: u32,
    first_slot: u32,
    last_slot: u32,
    leader: Option<u64>,
    term: u64,
    nodes: Vec<u64>,
    healthy: u32,
    bytes: u64,
    /// The node that is receiving a new replica.
    adding: Option<u64>,
    /// The node whose replica is being removed.
    removing: Option<u64>,
    /// The partition's Raft group.
    raft_group: u32,
}

/// Lists the partitions.
///
/// # Errors
/// Fails on a connection error.
pub(crate) async fn run(connection: &Connection, format: Format) -> Result<()> {
    let cluster = connection.cluster().await?;
    print(&Partitions::of(&cluster, &connection.partitions().await?), format)
}

impl<'a> Partitions<'a> {
    fn of(cluster: &'a Cluster, partitions: &[Partition]) -> Self {
        let rows = partitions.iter().map(Row::of).collect();
        Partitions { rows, cluster }
    }

    fn cells(&self, row: &Row) -> Vec<String> {
        let name = |node| self.cluster.node_name(node);
        let nodes: Vec<_> = row.nodes.iter().copied().map(name).collect();
        let moving = match (row.removing.map(name), row.adding.map(name)) {
            (None, None) => NONE.to_owned(),
            (Some(from), Some(to)) => format!("{from} to {to}"),
            (None, Some(to)) => format!("added to {to}"),
            (Some(from), None) => format!("removed from {from}"),
        };

        vec![
            row.partition.to_string(),
            format!("{}-{}", row.first_slot, row.last_slot),
            row.leader.map_or_else(|| NONE.to_owned(), name),
            nodes.join(","),
            format!("{}/{}", row.healthy, row.nodes.len()),
            bytes(row.bytes),
            moving,
        ]
    }
}

impl Row {
    fn of(partition: &Partition) -> Row {
        Row {
            partition: partition.partition,
            first_slot: partition.first_slot,
            last_slot: partition.last_slot,
            leader: nonzero_node_id(partition.leader),
            term: partition.term,
            nodes: partition.nodes.clone(),
            healthy: partition.healthy,
            bytes: partition.bytes,
            adding: nonzero_node_id(partition.adding),
            removing: nonzero_node_id(partition.removing),
            raft_group: partition.raft_group,
        }
    }
}

impl Printable for Partitions<'_> {
    fn table(&self) -> String {
        let names = ["PARTITION", "SLOTS", "LEADER", "NODES", "HEALTHY", "DATA", "MOVE"];
        columns(&names, &["PARTITION", "DATA"], self.rows.iter().map(|row| self.cells(row)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::healthy;

    fn partition(partition: u32) -> Partition {
        Partition {
            partition,
            first_slot: partition * 256,
            last_slot: partition * 256 + 255,
            leader: 1,
            term: 7,
            nodes: vec![1, 2, 3],
            healthy: 3,
            bytes: 16 << 20,
            ..Partition::default()
        }
    }

    #[test]
    fn partitions_are_listed_with_their_move_destinations() {
        let partitions = [
            partition(0),
            Partition { adding: 4, removing: 2, ..partition(1) },
            Partition { adding: 4, healthy: 2, ..partition(2) },
            Partition { removing: 3, leader: 0, healthy: 0, bytes: 0, ..partition(10) },
        ];
        let mut cluster = healthy();
        cluster.members.iter_mut().for_each(|member| member.name = format!("n{}", member.node_id));
        let lines = [
            "PARTITION  SLOTS      LEADER  NODES     HEALTHY      DATA  MOVE",
            "        0  0-255      n1      n1,n2,n3  3/3      16.0 MiB  -",
            "        1  256-511    n1      n1,n2,n3  3/3      16.0 MiB  n2 to 4",
            "        2  512-767    n1      n1,n2,n3  2/3      16.0 MiB  added to 4",
            "       10  2560-2815  -       n1,n2,n3  0/3           0 B  removed from n3",
        ];
        let partitions = Partitions::of(&cluster, &partitions);
        let table = partitions.table();
        assert_eq!(table.lines().collect::<Vec<_>>(), lines);
        let json = serde_json::to_value(partitions).unwrap();
        assert_eq!(json[1]["adding"], 4);
        assert!(json[3]["leader"].is_null());
    }
}
