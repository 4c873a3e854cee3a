//! Cluster membership: joining a cluster, following its state, and distributing that state within
//! the node.
//!
//! A node that replicates the meta group reads the cluster state from its own replica. Any other
//! node follows a node that does. Each new state is published on this node and passed to the peers
//! and to the worker, which hosts the replicas placed on this node. It is also written to a file,
//! so that a node that restarts without a meta quorum still knows its cluster. A node stops when it
//! is no longer a member.

mod advertise;
mod cache;
mod follow;
mod join;
mod network;
mod search;
mod upgrade;

use std::path::PathBuf;
use std::sync::Arc;

use flin_groups::Input;
use flin_groups::routing::cluster_view::Leadership;
use flin_meta::{ClusterState, Genesis, RemovalReason};
use flin_storage::ids::NodeId;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::warn;

pub(crate) use advertise::AdvertisedMember;
pub(crate) use cache::{load as load_cached, store as store_cached, try_load as try_load_cached};
pub(crate) use follow::follow;
pub use join::JoinError;
pub(crate) use join::{applicant, random_nonce};
pub(crate) use network::PeerNetwork;
pub(crate) use search::search_moved_members;
pub(crate) use upgrade::UpgradeCoordinator;

use crate::peer::transport::peers::Peers;

/// Returns whether a Raft group has a leader that has reported recently.
pub(crate) fn has_leader(known: &Leadership, now_ms: u64) -> bool {
    known.leader.is_some() && known.is_recent(now_ms)
}

/// Returns the nodes that replicate the meta group.
pub(crate) fn meta_nodes(genesis: &Genesis, state: Option<&ClusterState>) -> Vec<NodeId> {
    match state {
        Some(state) => state.meta.iter().map(|placement| placement.node).collect(),
        None => genesis.begin().map_or(Vec::new(), |first| meta_nodes(genesis, Some(&first))),
    }
}

/// Passes each new cluster state to the components of this node that need it. If a state shows that
/// this node is no longer a member, sends the reason to `removal_reasons` and returns.
pub(crate) async fn distribute(
    peers: Arc<Peers>,
    cache: PathBuf,
    removal_reasons: mpsc::Sender<RemovalReason>,
    stop: CancellationToken,
) {
    let Peers { cluster_view, groups, .. } = &*peers;
    let mut states = cluster_view.cluster();
    states.mark_changed();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
        }

        let Some(state) = states.borrow_and_update().clone() else { continue };
        if let Some(removal_reason) = state.removal_reason(cluster_view.node()) {
            // The channel holds only one reason, which is all that the receiver needs.
            let _ = removal_reasons.try_send(removal_reason);
            return;
        }

        peers.update_members(&state);
        let groups = groups.clone();
        let path = cache.clone();
        let cluster_view = cluster_view.clone();
        let delivered = tokio::task::spawn_blocking(move || {
            match cache::store(&path, &state) {
                Ok(()) => cluster_view.set_stored_revision(state.revision),
                Err(error) => {
                    let path = path.display();
                    warn!(
                        %error,
                        %path,
                        "cannot save the cluster state for the next restart"
                    );
                }
            }
            groups.send_blocking(Input::Cluster(state))
        });
        if !delivered.await.unwrap_or(false) {
            return;
        }
    }
}
