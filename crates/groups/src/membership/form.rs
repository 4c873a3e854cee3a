//! Founds a new cluster by proposing the meta group's initial state.

use std::sync::Arc;
use std::time::Duration;

use flin_meta::{Change, Genesis};
use flin_storage::ids::{FeatureLevel, GroupId};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::clock::Clock;
use crate::mailbox::Groups;
use crate::membership::feature_level::NotUpgraded;
use crate::membership::log_filter::LogFilter;
use crate::routing::cluster_view::ClusterView;
use crate::routing::requests::RequestError;

/// The interval at which the meta group's leader checks the members' reports.
const INTERVAL: Duration = Duration::from_millis(20);

/// Proposes the cluster's initial state whenever this node leads the meta group, until the cluster
/// has a state. The cluster is founded at `level`, which is the newest one that this node supports.
/// Applying the proposal a second time has no effect.
pub async fn form(
    genesis: Genesis,
    level: FeatureLevel,
    founding_nonce: u64,
    groups: Groups,
    cluster_view: Arc<ClusterView>,
    clock: Arc<dyn Clock>,
    stop: CancellationToken,
) {
    let mut filter = LogFilter::new(clock.monotonic_ms());
    loop {
        let changed = cluster_view.topology_changed();
        if cluster_view.topology().cluster.is_some() {
            return;
        }

        if cluster_view.leadership(GroupId::META).leader == Some(cluster_view.node()) {
            match check_members(&genesis, level, &cluster_view) {
                Ok(()) => propose(&genesis, level, founding_nonce, &groups).await,
                Err(reason) if filter.passes(&reason, clock.monotonic_ms()) => {
                    warn!(reason, "cannot found the cluster yet");
                }
                Err(_) => {}
            }
        }

        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = changed => {}
            () = clock.sleep(INTERVAL) => {}
        }
    }
}

/// Checks that every initial member has reported that it supports `level`. An older member would
/// stop at the initial state, or store data that it cannot read.
///
/// # Errors
/// Returns a message that names the members that prevent the founding.
pub fn check_members(
    genesis: &Genesis,
    level: FeatureLevel,
    cluster_view: &ClusterView,
) -> Result<(), String> {
    let mut silent = Vec::new();
    for member in &genesis.members {
        match cluster_view.build(member.node_id) {
            None => silent.push(member.name.as_str()),
            Some(build) if build.feature_level < level => {
                let older =
                    NotUpgraded::Older { name: member.name.clone(), version: build.version };
                return Err(older.to_string());
            }
            Some(_) => {}
        }
    }

    if silent.is_empty() { Ok(()) } else { Err(format!("not responding: {}", silent.join(", "))) }
}

async fn propose(genesis: &Genesis, level: FeatureLevel, founding_nonce: u64, groups: &Groups) {
    let change =
        Change::Form { genesis: genesis.clone(), feature_level: Some(level), founding_nonce };
    match groups.change(change).await {
        Ok(()) => info!("the initial cluster state is committed"),
        Err(RequestError::NotLeader { .. } | RequestError::TryLater(_)) => {}
        Err(error) => warn!(%error, "could not propose the initial cluster state"),
    }
}
