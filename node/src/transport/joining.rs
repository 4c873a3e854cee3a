//! Answers requests of nodes that ask to join the cluster.

use std::sync::Arc;
use std::time::Duration;

use flin_groups::membership::feature_level::check_versions;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::requests::RequestError;
use flin_groups::routing::router::Router;
use flin_meta::{Change, ClusterState};
use flin_proto::peer::{ClusterState as WireState, JoinRequest, JoinResponse};
use flin_storage::feature_level::FeatureLevel;
use tonic::Status;
use tracing::info;

use crate::self_repair::quorum;

/// How long a change that the cluster has committed may take to reach this node.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the cluster is formed, and the state that this node knows.
pub(super) fn probe(cluster_view: &ClusterView) -> JoinResponse {
    let state = cluster_view.topology().cluster.clone();
    JoinResponse {
        formed: state.as_ref().is_some_and(|state| state.formed),
        node_id: 0,
        state: state.map(|state| wire_state(&state)),
        lacking_quorum: None,
    }
}

/// The same, and whether every group has a healthy majority.
pub(super) fn probe_quorum(cluster_view: &ClusterView, now_ms: u64) -> JoinResponse {
    let lacking = quorum::check(cluster_view, None, now_ms).err().unwrap_or_default();
    JoinResponse { lacking_quorum: Some(lacking), ..probe(cluster_view) }
}

/// Adds the caller as a member, unless it is one already, and returns a state with it.
///
/// # Errors
/// `FAILED_PRECONDITION` with the reason when the cluster rejects it, `UNAVAILABLE` when a later attempt may succeed. The same
/// nonce always gets the same membership, so a request can be repeated.
pub(super) async fn admit(
    router: &Router,
    cluster_view: &ClusterView,
    request: JoinRequest,
    now_ms: u64,
) -> Result<JoinResponse, Status> {
    let Some(state) = cluster_view.topology().cluster.clone().filter(|state| state.formed) else {
        return Err(Status::unavailable("the cluster is still forming"));
    };

    // The caller and a member must not be too far apart to run side by side (ADR 58). At higher
    // levels, the meta group rejects a caller that is too old.
    if !state.allows(FeatureLevel::OLDEST_PEER) {
        if FeatureLevel(request.feature_level) < FeatureLevel::OLDEST_PEER {
            return Err(Status::failed_precondition(format!(
                "{} runs a version before 0.4.0, which is incompatible with Flin {}; start it \
                 with 0.4.0 or later",
                request.name,
                env!("CARGO_PKG_VERSION")
            )));
        }
        check_versions(cluster_view, &state, now_ms)
            .map_err(|unsupported| Status::failed_precondition(unsupported.to_string()))?;
    }

    let JoinRequest { nonce, name, peer_address, client_address, zone, feature_level, .. } =
        request;
    let change = Change::Join {
        nonce: nonce.clone(),
        name: name.clone(),
        peer_address,
        client_address,
        zone,
        feature_level: state.allows(FeatureLevel(2)).then_some(FeatureLevel(feature_level)),
    };
    router.change(change).await.map_err(|error| match error {
        RequestError::Refused(words) => Status::failed_precondition(state.with_node_names(&words)),
        error => Status::unavailable(error.to_string()),
    })?;
    let mut states = cluster_view.cluster();
    let heard = states
        .wait_for(|state| state.as_ref().is_some_and(|s| s.member_of_nonce(&nonce).is_some()));
    let state = match tokio::time::timeout(PROPAGATION_TIMEOUT, heard).await {
        Ok(Ok(state)) => state.clone(),
        Ok(Err(_)) | Err(_) => None,
    };
    let joined =
        state.and_then(|state: Arc<ClusterState>| Some((state.member_of_nonce(&nonce)?, state)));
    let Some((node, state)) = joined else {
        return Err(Status::unavailable(
            "the cluster added the node, but this node does not have that state yet; ask again",
        ));
    };
    info!(%node, name, "a node joined");
    let state = Some(wire_state(&state));
    Ok(JoinResponse { formed: true, node_id: node.0, state, lacking_quorum: None })
}

/// A meta state as it is sent between nodes.
pub(crate) fn wire_state(state: &ClusterState) -> WireState {
    WireState { revision: state.revision, json: state.to_json().into() }
}

#[cfg(test)]
mod tests {
    use flin_meta::{Genesis, GenesisMember};
    use flin_storage::ids::{ClusterId, NodeId};

    use super::*;

    #[test]
    fn probe_tells_forming_from_formed_and_carries_the_state() {
        let cluster_view = ClusterView::new(NodeId(1));
        let lacking_quorum = Some("the state of the cluster is not known".into());
        assert_eq!(
            probe_quorum(&cluster_view, 0),
            JoinResponse { lacking_quorum, ..Default::default() }
        );
        let member = GenesisMember {
            name: "n1".into(),
            node_id: NodeId(1),
            peer_address: "n1:6383".into(),
            client_address: "n1:6384".into(),
            zone: String::new(),
        };
        let genesis = Genesis {
            cluster_id: ClusterId(7),
            partitions: 2,
            replication_factor: 1,
            members: vec![member],
        };
        let mut state = genesis.begin().unwrap();
        cluster_view.set_cluster(Arc::new(state.clone()));
        assert!(!probe(&cluster_view).formed);
        state.formed = true;
        state.revision += 1;
        cluster_view.set_cluster(Arc::new(state.clone()));
        let answer = probe(&cluster_view);
        assert!(answer.formed);
        assert_eq!(ClusterState::from_json(&answer.state.unwrap().json).unwrap(), state);
    }
}
