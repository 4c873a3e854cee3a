//! Updates the addresses and the zone of this node in the cluster state when its settings have changed.

use std::sync::Arc;
use std::time::Duration;

use flin_groups::cluster_view::ClusterView;
use flin_groups::router::Router;
use flin_state::cluster::{Change, ClusterState};
use flin_state::ids::NodeId;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::settings::Settings;

/// The pause after a failed attempt.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The addresses and zone in the settings of this node. What is not set stays as it is in the cluster state.
#[derive(Clone, Debug, Default)]
pub(crate) struct AdvertisedMember {
    peer_address: Option<String>,
    client_address: Option<String>,
    zone: Option<String>,
}

impl AdvertisedMember {
    pub(crate) fn of(settings: &Settings) -> Self {
        AdvertisedMember {
            peer_address: settings.advertised_peer_address.clone(),
            client_address: settings.advertised_client_address.clone(),
            zone: settings.zone.clone(),
        }
    }

    /// The change that makes `state` agree with the settings of `node`; `None` if it does, or does not have the node.
    fn change(&self, state: &ClusterState, node: NodeId) -> Option<Change> {
        let known = state.members.get(&node)?;
        let told = |told: &Option<String>, known: &String| told.as_ref().unwrap_or(known).clone();
        let mut wanted = known.clone();
        wanted.peer_address = told(&self.peer_address, &known.peer_address);
        wanted.client_address = told(&self.client_address, &known.client_address);
        wanted.zone = told(&self.zone, &known.zone);
        (wanted != *known).then_some(Change::DescribeMember {
            node,
            peer_address: wanted.peer_address,
            client_address: wanted.client_address,
            zone: wanted.zone,
        })
    }
}

/// Updates the cluster state once there is one, and tries until it agrees with the settings. They do not change before a
/// restart, so this is done once.
pub(crate) async fn advertise(
    description: AdvertisedMember,
    cluster_view: Arc<ClusterView>,
    router: Router,
    stop: CancellationToken,
) {
    let work = async {
        let mut states = cluster_view.cluster();
        loop {
            let Ok(Some(state)) = states.wait_for(Option::is_some).await.map(|state| state.clone())
            else {
                return;
            };
            let change = description.change(&state, cluster_view.node());
            let Some(change) = change else { return };
            match router.change(change).await {
                Ok(()) => return info!("updated the addresses of this node in the cluster state"),
                Err(error) => {
                    let error = state.with_node_names(&error.to_string());
                    warn!(%error, "cannot update the addresses of this node in the cluster state")
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    };
    let _ = stop.run_until_cancelled(work).await;
}

#[cfg(test)]
mod tests {
    use flin_state::cluster::{Genesis, GenesisMember};
    use flin_state::ids::ClusterId;

    use super::*;

    #[test]
    fn only_settings_that_differ_are_changed() {
        let member = GenesisMember {
            name: "n1".into(),
            node_id: NodeId(1),
            peer_address: "n1:6383".into(),
            client_address: "n1:6384".into(),
            zone: "a".into(),
        };
        let (cluster_id, members) = (ClusterId(7), vec![member]);
        let genesis = Genesis { cluster_id, partitions: 1, replication_factor: 1, members };
        let state = genesis.begin().unwrap();
        let told = |peer: Option<&str>, zone: Option<&str>| AdvertisedMember {
            peer_address: peer.map(Into::into),
            client_address: None,
            zone: zone.map(Into::into),
        };
        assert_eq!(told(None, None).change(&state, NodeId(1)), None);
        assert_eq!(told(Some("n1:6383"), Some("a")).change(&state, NodeId(1)), None);
        assert_eq!(told(Some("elsewhere:1"), None).change(&state, NodeId(2)), None);
        let expected = Change::DescribeMember {
            node: NodeId(1),
            peer_address: "n1:6383".into(),
            client_address: "n1:6384".into(),
            zone: "b".into(),
        };
        assert_eq!(told(None, Some("b")).change(&state, NodeId(1)), Some(expected));
    }
}
