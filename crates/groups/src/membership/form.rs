//! Bootstraps a new cluster: proposes the first state of the meta group.

use std::sync::Arc;
use std::time::Duration;

use flin_meta::{Change, Genesis};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::clock::Clock;
use crate::mailbox::Groups;
use crate::routing::cluster_view::ClusterView;
use crate::routing::requests::RequestError;

/// How often the first state is proposed until it is known.
const FORM_INTERVAL: Duration = Duration::from_millis(200);

/// Proposes the cluster's first state until there is one. Every node of the meta group does so,
/// since any may become the leader; applying the proposal twice changes nothing.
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
            () = clock.sleep(FORM_INTERVAL) => false,
        };
        if known {
            return;
        }
        match groups.change(Change::Form { genesis: genesis.clone() }).await {
            Ok(()) => info!("the cluster's first state is agreed"),
            Err(RequestError::NotLeader { .. } | RequestError::TryLater(_)) => {}
            Err(error) => warn!(%error, "could not propose the cluster's first state"),
        }
    }
}
