//! Follows the cluster state through other nodes.
//!
//! A node watches a node that replicates the meta group, and so receives every change immediately.
//! However, it knows the meta group's nodes only from its last cluster state. After a long absence,
//! those nodes may all be gone or may be behind other nodes. The node therefore also polls every
//! known address, one at a time and at a long interval, alternating with the addresses that its
//! join address resolves to.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use flin_groups::routing::cluster_view::ClusterView;
use flin_membership::network::fetch_state;
use flin_meta::{ClusterState, Genesis, MemberState};
use flin_proto::peer::WatchClusterRequest;
use flin_storage::ids::{GroupId, NodeId};
use futures::StreamExt as _;
use tonic::Status;
use tracing::debug;

use super::meta_nodes;
use super::network::{PeerNetwork, resolve_all};
use crate::peer::transport::RECONNECT_DELAY;
use crate::peer::transport::opening::open;
use crate::peer::transport::peers::Peers;

/// The interval between polls of other nodes.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Keeps this node's cluster state up to date.
pub(crate) async fn follow(genesis: Genesis, network: Arc<PeerNetwork>, peers: Arc<Peers>) {
    tokio::join!(watch_meta_nodes(&genesis, &peers), poll(&genesis, &network, &peers.cluster_view));
}

/// Watches one of the meta group's nodes for as long as that node replicates the group. A node with
/// its own meta replica also watches, because that replica may have been removed without being
/// told. Only the meta group's leader does not need to watch.
async fn watch_meta_nodes(genesis: &Genesis, peers: &Peers) {
    let cluster_view = &*peers.cluster_view;
    let own = cluster_view.node();
    for turn in 0_usize.. {
        let known = cluster_view.topology().cluster.clone();
        let mut nodes = meta_nodes(genesis, known.as_deref());
        nodes.retain(|node| *node != own);
        if !nodes.is_empty() && cluster_view.leadership(GroupId::META).leader != Some(own) {
            let node = nodes[turn % nodes.len()];
            tokio::select! {
                watched = watch(node, peers) => if let Err(status) = watched {
                    debug!(%node, reason = %status.message(), "cannot follow the meta state here");
                },
                () = wait_until_left_meta(node, genesis, cluster_view) => {}
            }
        }
        tokio::time::sleep(RECONNECT_DELAY).await;
    }
}

/// Waits until this node learns that `node` no longer replicates the meta group.
async fn wait_until_left_meta(node: NodeId, genesis: &Genesis, cluster_view: &ClusterView) {
    let mut states = cluster_view.cluster();
    let gone = states.wait_for(|state| !meta_nodes(genesis, state.as_deref()).contains(&node));
    if gone.await.is_err() {
        std::future::pending().await
    }
}

async fn watch(node: NodeId, peers: &Peers) -> Result<(), Status> {
    let request = peers.credentials.request(node, WatchClusterRequest {});
    let (peer, connection) = peers.connect(node).await?;
    let upgrade = peer.address.upgrade(connection.is_plain);
    let states = open(connection.client().watch_cluster(request)).await?.into_inner();
    // End a plaintext stream once TLS is enabled, so that the next attempt connects with TLS.
    let mut states = pin!(states.take_until(upgrade));
    while let Some(state) = states.next().await.transpose()? {
        let state = ClusterState::from_json(&state.json)
            .map_err(|error| Status::data_loss(format!("a malformed meta state: {error}")))?;
        peers.cluster_view.set_cluster(Arc::new(state));
    }
    Ok(())
}

/// Polls one address at a time for its cluster state. Alternates between the known addresses and
/// those that the join address resolves to, so that many dead addresses do not delay the live ones.
/// This node may end up polling itself, which is harmless.
async fn poll(genesis: &Genesis, network: &PeerNetwork, view: &ClusterView) {
    let join_address = network.join_address();
    let lists = 1 + usize::from(join_address.is_some());
    for turn in 0_usize.. {
        let addresses = match join_address {
            Some(name) if turn % lists == 1 => resolve_or_empty(name).await,
            _ => addresses(genesis, view.topology().cluster.as_deref(), view.node()),
        };
        if !addresses.is_empty() {
            let address = &addresses[turn / lists % addresses.len()];
            match fetch_state(network, address).await {
                Ok(state) => drop(view.set_cluster(Arc::new(state))),
                Err(reason) => debug!(%address, reason, "cannot request the meta state here"),
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn resolve_or_empty(name: &str) -> Vec<String> {
    resolve_all(name).await.unwrap_or_else(|error| {
        debug!(name, %error, "cannot resolve the join address");
        Vec::new()
    })
}

/// Returns the addresses of all current and initial members other than `own`. An initial member's
/// address is included because a node with a different id and a newer state may have taken it over.
fn addresses(genesis: &Genesis, state: Option<&ClusterState>, own: NodeId) -> Vec<String> {
    let members = state.iter().flat_map(|state| &state.members);
    let own_address = members.clone().find(|(node, _)| **node == own).map(|(_, m)| &m.peer_address);
    let members = members
        .filter(|(_, member)| member.state != MemberState::Replaced)
        .map(|(node, member)| (*node, &member.peer_address));
    let first = genesis.members.iter().map(|member| (member.node_id, &member.peer_address));
    let others = members.chain(first).filter(|(node, _)| *node != own);
    let addresses: BTreeSet<&String> = others.map(|(_, address)| address).collect();
    addresses.into_iter().filter(|address| Some(*address) != own_address).cloned().collect()
}

#[cfg(test)]
mod tests {
    use flin_meta::GenesisMember;
    use flin_storage::ids::ClusterId;

    use super::*;

    fn genesis() -> Genesis {
        let members = (1..=3).map(|id| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:6383"),
            client_address: format!("n{id}:6384"),
            zone: String::new(),
        });
        Genesis {
            cluster_id: ClusterId(7),
            partitions: 2,
            replication_factor: 3,
            members: members.collect(),
        }
    }

    #[test]
    fn first_members_are_polled_without_a_state() {
        assert_eq!(addresses(&genesis(), None, NodeId(2)), ["n1:6383", "n3:6383"]);
        assert_eq!(addresses(&genesis(), None, NodeId(9)).len(), 3);
    }

    #[test]
    fn node_that_replaced_a_first_member_polls_the_others_and_not_itself() {
        let genesis = genesis();
        let mut state = genesis.begin().unwrap();
        let replaced = state.members.get_mut(&NodeId(2)).unwrap();
        replaced.state = MemberState::Replaced;
        let mut fresh = replaced.clone();
        fresh.state = MemberState::Serving;
        state.members.insert(NodeId(4), fresh.clone());
        fresh.peer_address = "n5:6383".into();
        state.members.insert(NodeId(5), fresh);
        state.members.remove(&NodeId(3));

        // A removed initial member's address is polled too, because another node may have taken it
        // over.
        let expected = ["n1:6383", "n3:6383", "n5:6383"];
        assert_eq!(addresses(&genesis, Some(&state), NodeId(4)), expected);
    }
}
