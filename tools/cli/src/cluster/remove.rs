//! `flin cluster remove`: takes an empty node out of the cluster.

use std::time::Duration;

use clap::Args;
use flin_proto::admin::{Cluster, RemoveMemberRequest};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::find_member;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{Format, Printable, print};

/// How long a committed change may take to reach the node that is asked, and how often that is checked.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
const PROPAGATION_INTERVAL: Duration = Duration::from_millis(100);

/// The node to remove.
#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Its name or id, as `flin cluster members` lists them
    node: String,
}

/// The node that is no member any more.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Removed {
    node_id: u64,
    name: String,
}

/// Removes a node that is drained or lost.
///
/// # Errors
/// [`Failure::UnknownNode`], [`Failure::Refused`] while the node serves or has a replica, and those of the connection.
pub(crate) async fn run(
    connection: &Connection,
    format: Format,
    options: &Options,
) -> Result<(), Failure> {
    let cluster = connection.cluster().await?;
    let removed = Removed::of(&cluster, &options.node)?;
    let request = RemoveMemberRequest { cluster_id: cluster.cluster_id, node_id: removed.node_id };
    connection.remove_member(request).await?;
    wait_until_gone(connection, removed.node_id).await;
    print(&removed, format)
}

/// Waits until the node that is asked knows of the removal. An error ends the wait: that node may be the removed one, which stops.
async fn wait_until_gone(connection: &Connection, node_id: u64) {
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    let lists_it = |cluster: Cluster| cluster.members.iter().any(|it| it.node_id == node_id);
    while connection.cluster().await.is_ok_and(lists_it) && Instant::now() < deadline {
        sleep(PROPAGATION_INTERVAL).await;
    }
}

impl Removed {
    fn of(cluster: &Cluster, given: &str) -> Result<Removed, Failure> {
        let member = find_member(cluster, given)?;
        Ok(Removed { node_id: member.node_id, name: member.name.clone() })
    }
}

impl Printable for Removed {
    fn table(&self) -> String {
        format!("node {} ({}) is removed\n", self.node_id, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::healthy;

    #[test]
    fn removed_node_is_told_with_id_and_name() {
        let removed = Removed::of(&healthy(), "demo-nodes-2").unwrap();
        assert_eq!(removed.table(), "node 3 (demo-nodes-2) is removed\n");
        assert_eq!(serde_json::to_value(&removed).unwrap()["nodeId"], 3);
    }
}
