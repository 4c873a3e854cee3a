//! The `flin cluster members` command, which lists the nodes.

use flin_proto::admin::{Cluster, Defect, Member};
use serde::Serialize;

use super::state_name;
use crate::connection::Connection;
use crate::failure::Result;
use crate::output::{Format, NONE, Printable, columns, non_empty, or_none, print};
use crate::units::bytes;

/// A [`Member`] in the form that scripts rely on, with a stable field order, state names, and
/// `null` for missing values.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Node {
    node_id: u64,
    name: String,
    state: String,
    alive: bool,
    zone: String,
    replicas: u32,
    leaders: u32,
    holds: u32,
    data_bytes: u64,
    disk_total_bytes: u64,
    disk_free_bytes: u64,
    disk_is_short: bool,
    peer_address: String,
    client_address: String,
    version: Option<String>,
    feature_level: Option<u32>,
    defects: Vec<Defect>,
}

/// Lists the nodes.
///
/// # Errors
/// Fails on a connection error.
pub(crate) async fn run(connection: &Connection, format: Format) -> Result<()> {
    print(&nodes(&connection.cluster().await?), format)
}

/// Returns all nodes, ordered by id.
fn nodes(cluster: &Cluster) -> Vec<Node> {
    cluster.members.iter().map(Node::from_member).collect()
}

impl Node {
    fn from_member(member: &Member) -> Node {
        Node {
            node_id: member.node_id,
            name: member.name.clone(),
            state: state_name(member),
            alive: member.alive,
            zone: member.zone.clone(),
            replicas: member.replicas,
            leaders: member.leaders,
            holds: member.holds,
            data_bytes: member.data_bytes,
            disk_total_bytes: member.disk_total_bytes,
            disk_free_bytes: member.disk_free_bytes,
            disk_is_short: member.disk_is_short,
            peer_address: member.peer_address.clone(),
            client_address: member.client_address.clone(),
            version: non_empty(member.version.clone()),
            feature_level: (member.feature_level > 0).then_some(member.feature_level),
            defects: member.defects.clone(),
        }
    }

    fn row(&self) -> Vec<String> {
        let disk = match self.disk_total_bytes {
            0 => NONE.to_owned(),
            total => {
                let warning = if self.disk_is_short { ", nearly full" } else { "" };
                format!("{} of {}{warning}", bytes(self.disk_free_bytes), bytes(total))
            }
        };

        vec![
            self.node_id.to_string(),
            self.name.clone(),
            self.state.clone(),
            if self.alive { "yes" } else { "no" }.to_owned(),
            if self.zone.is_empty() { NONE } else { &self.zone }.to_owned(),
            self.replicas.to_string(),
            self.leaders.to_string(),
            self.holds.to_string(),
            bytes(self.data_bytes),
            disk,
            self.client_address.clone(),
            or_none(self.version.as_ref()),
        ]
    }
}

impl Printable for Vec<Node> {
    fn table(&self) -> String {
        let table = columns(
            &[
                "ID",
                "NAME",
                "STATE",
                "ALIVE",
                "ZONE",
                "PARTITIONS",
                "LEADING",
                "ALL REPLICAS",
                "DATA",
                "DISK FREE",
                "ADDRESS",
                "VERSION",
            ],
            &["ID", "PARTITIONS", "LEADING", "ALL REPLICAS", "DATA", "DISK FREE"],
            self.iter().map(Node::row),
        );
        let defects = self.iter().flat_map(|node| &node.defects);
        defects.fold(table, |text, defect| format!("{text}{}: {}\n", defect.reason, defect.message))
    }
}

#[cfg(test)]
mod tests {
    use flin_proto::admin::member::State;

    use super::*;
    use crate::cluster::tests::{DAMAGE, damaged, healthy};

    #[test]
    fn nodes_are_listed_with_their_replicas() {
        let mut cluster = healthy();
        cluster.members[2].set_state(State::Draining);
        cluster.members[2].alive = false;
        cluster.members[2].disk_total_bytes = 0;
        cluster.members[2].version = String::new();
        let lines = [
            "ID  NAME          STATE     ALIVE  ZONE  PARTITIONS  LEADING  ALL REPLICAS     \
             DATA            DISK FREE  ADDRESS            VERSION",
            " 1  demo-nodes-0  serving   yes    a             64       21            65  1.0 GiB  \
             9.0 GiB of 10.0 GiB  demo-nodes-0:6384  0.5.0",
            " 2  demo-nodes-1  serving   yes    b             64       21            65  1.0 GiB  \
             9.0 GiB of 10.0 GiB  demo-nodes-1:6384  0.5.0",
            " 3  demo-nodes-2  draining  no     -             64       21            65  1.0 \
             GiB                    -  demo-nodes-2:6384  -",
        ];
        let table = nodes(&cluster).table();
        assert_eq!(table.lines().collect::<Vec<_>>(), lines);
        assert!(table.ends_with('\n'));
    }

    #[test]
    fn defect_is_shown_below_the_table_and_listed_with_its_node() {
        let members = nodes(&damaged());
        assert!(members.table().ends_with(&format!("\nDataDamaged: {DAMAGE}\n")));
        let json = serde_json::to_value(members).unwrap();
        assert_eq!(json[0]["defects"], serde_json::json!([]));
        let expected = serde_json::json!([{"reason": "DataDamaged", "message": DAMAGE}]);
        assert_eq!(json[1]["defects"], expected);
    }

    #[test]
    fn machine_readable_output_is_a_list() {
        let json = serde_json::to_value(nodes(&healthy())).unwrap();
        assert_eq!(json[1]["name"], "demo-nodes-1");
        assert_eq!(json[1]["state"], "serving");
        assert_eq!(json[1]["diskFreeBytes"], 9_u64 << 30);
    }
}
