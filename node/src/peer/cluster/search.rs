//! Searches for members that have restarted at new addresses.
//!
//! A node that has moved tells its peers the new address when it connects to them. If the peers
//! have moved too, no node can connect, and the meta group has no leader that could record the new
//! addresses. While a node knows no such leader, it therefore asks its seeds which member each of
//! them is, and which other addresses they use.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flin_groups::clock::Clock;
use flin_membership::network::Network as _;
use flin_proto::peer::JoinRequest;
use flin_storage::ids::{GroupId, NodeId};
use futures::future::join_all;
use tracing::debug;

use super::has_leader;
use super::network::PeerNetwork;
use crate::peer::transport::peers::Peers;

/// The delay between two rounds of probes.
const INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Updates the addresses of `peers` whenever the meta group has no known leader.
pub(crate) async fn search_moved_members(
    network: Arc<PeerNetwork>,
    peers: Arc<Peers>,
    clock: Arc<dyn Clock>,
) {
    let probe = JoinRequest { probe: true, wants_addresses: true, ..JoinRequest::default() };
    let mut addresses = BTreeSet::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if has_leader(&peers.cluster_view.leadership(GroupId::META), clock.monotonic_ms()) {
            addresses.clear();
            continue;
        }

        addresses.extend(network.seeds().await.addresses);
        let answers =
            addresses.iter().map(|address| network.ask(address, probe.clone(), PROBE_TIMEOUT));
        let answers = join_all(answers).await;

        // Trust each node only for its own address. The other addresses are asked in the next
        // round.
        addresses.clear();
        for found in answers.into_iter().flatten().filter_map(|answer| answer.addresses) {
            if let Some(own) = &found.own
                && let Err(status) = peers.locate(NodeId(found.node_id), own, clock.monotonic_ms())
            {
                let reason = status.message();
                debug!(peer = found.node_id, reason, "cannot use the new address of a peer");
            }
            addresses.extend(found.peers);
        }
    }
}
