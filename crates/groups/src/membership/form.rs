//! Bootstraps a new cluster by proposing the meta group's initial state.

use std::sync::Arc;
use std::time::Duration;

use flin_meta::{Change, Genesis};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::clock::Clock;
use crate::mailbox::Groups;
use crate::routing::cluster_view::ClusterView;
use crate::routing::requests::RequestError;

/// The interval at which this node proposes the initial state, until it receives a cluster state.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_millis(200);

/// Proposes the cluster's initial state until the cluster has a state. Every node in the meta group
/// does this, because any of them may become the leader. Applying the proposal a second time has no
/// effect.
pub async fn form(
    genesis: Genesis,
    groups: Groups,
    cluster_view: Arc<ClusterView>,
    clock: Arc<dyn Clock>,
    stop: CancellationToken,
) {
    let mut state = cluster_view.cluster();
    loop {
        let known = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            known = state.wait_for(Option::is_some) => known.is_ok(),
            () = clock.sleep(BOOTSTRAP_INTERVAL) => false,
        };
        if known {
            return;
        }

        match groups.change(Change::Form { genesis: genesis.clone() }).await {
            Ok(()) => info!("the initial cluster state is committed"),
            Err(RequestError::NotLeader { .. } | RequestError::TryLater(_)) => {}
            Err(error) => warn!(%error, "could not propose the initial cluster state"),
        }
    }
}
