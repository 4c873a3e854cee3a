//! The `flin cluster remove` command, which removes an empty node from the cluster.

use clap::Args;
use flin_proto::admin::{Cluster, RemoveMemberRequest};
use serde::Serialize;

use super::{find_member, wait_for_change};
use crate::connection::Connection;
use crate::failure::Result;
use crate::output::{Format, Printable, print};

/// The node to remove.
#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// The node's name or id, as listed by `flin cluster members`
    node: String,
}

/// The node that was removed.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Removed {
    node_id: u64,
    name: String,
}

/// Removes a node that is drained or lost.
///
/// # Errors
/// Returns [`Failure::Invalid`](crate::failure::Failure::Invalid) if the node is unknown,
/// [`Failure::Refused`](crate::failure::Failure::Refused) if the node is serving or still has a
/// replica, or a connection error.
pub(crate) async fn run(connection: &Connection, format: Format, options: &Options) -> Result<()> {
    let cluster = connection.cluster().await?;
    let removed = Removed::of(&cluster, &options.node)?;
    let request = RemoveMemberRequest { cluster_id: cluster.cluster_id, node_id: removed.node_id };
    connection.answer(connection.admin().remove_member(request).await)?;

    // Ignore errors while waiting, because the connected node may be the removed node, which shuts
    // down.
    let _ = wait_for_change(connection, |latest| latest.member(removed.node_id).is_none()).await;
    print(&removed, format)
}

impl Removed {
    fn of(cluster: &Cluster, given: &str) -> Result<Removed> {
        let member = find_member(cluster, given)?;
        Ok(Removed { node_id: member.node_id, name: member.name.clone() })
    }
}

impl Printable for Removed {
    fn table(&self) -> String {
        format!("node {} ({}) was removed\n", self.node_id, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::healthy;

    #[test]
    fn removed_node_is_reported_with_id_and_name() {
        let removed = Removed::of(&healthy(), "demo-nodes-2").unwrap();
        assert_eq!(removed.table(), "node 3 (demo-nodes-2) was removed\n");
        assert_eq!(serde_json::to_value(&removed).unwrap()["nodeId"], 3);
    }
}
