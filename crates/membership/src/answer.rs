//! Handles probes, join requests and proof requests from nodes that are not participating in Raft.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flin_groups::Groups;
use flin_groups::clock::{Clock, with_timeout};
use flin_groups::membership::feature_level::UnsupportedUpgrade;
use flin_groups::routing::cluster_view::{ClusterView, LIVENESS_TIMEOUT_MS};
use flin_groups::routing::requests::RequestError;
use flin_groups::routing::router::Router;
use flin_meta::{Change, ClusterState, MemberState};
use flin_proto::peer::{JoinRequest, JoinResponse, QuorumProof};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, NodeId};
use flin_storage::mutant::{Bug, is_active};
use futures::future::join_all;
use tracing::{info, warn};

use crate::copy::AddressBook;
use crate::join::predecessor;
use crate::network::encode_state;

/// How long to wait for a committed change to reach this node.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The reply to `checks_quorum`. A node of the last release joins only through a member that
/// replies. The reply must not be empty, or a corrupted node of 0.4.0 would delete its data.
const UPGRADE_TO_REPAIR_MESSAGE: &str =
    "the other nodes are newer: upgrade this node to let it repair itself";

/// The reason why a join or recovery request failed. Both kinds of request are safe to retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The cluster will keep rejecting the request until the cause is fixed.
    #[error("{0}")]
    Rejected(String),
    /// A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}

impl Refusal {
    /// Converts the error from a change that the meta group did not commit.
    pub(crate) fn from_change_error(error: RequestError, state: &ClusterState) -> Self {
        match error {
            RequestError::Refused(reason) => Refusal::Rejected(state.with_node_names(&reason)),
            error => Refusal::Unavailable(state.with_node_names(&error.to_string())),
        }
    }
}

/// The components of a running node that are needed to handle these requests.
#[derive(Clone)]
pub struct Responder {
    /// The node's view of the cluster.
    pub cluster_view: Arc<ClusterView>,
    /// The node's Raft groups.
    pub groups: Groups,
    /// The router that sends changes to the meta group's leader.
    pub router: Router,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
    /// The address book, which identifies addresses that belong to another copy of the cluster.
    pub address_book: Arc<AddressBook>,
    /// The monotonic time at which the node started receiving reports.
    pub started_ms: u64,
}

impl Responder {
    /// Answers a probe, or adds the caller as a member.
    ///
    /// # Errors
    /// Returns the reason why the caller was not admitted. A probe never fails.
    pub async fn answer(&self, request: JoinRequest) -> Result<JoinResponse, Refusal> {
        if !request.probe {
            return self.admit(request).await;
        }

        let proof = if request.wants_proof { Some(self.prove(&request.name).await) } else { None };

        // Read the state after the proof, so that it includes every group that the proof must
        // cover.
        let state = self.cluster_view.topology().cluster.clone();
        Ok(JoinResponse {
            formed: state.as_ref().is_some_and(|state| state.formed),
            node_id: 0,
            state: state.map(|state| encode_state(&state)),
            lacking_quorum: request.checks_quorum.then(|| UPGRADE_TO_REPAIR_MESSAGE.to_owned()),
            proof,
            addresses: None,
        })
    }

    /// Proves, for each Raft group that this node leads, that the group does not depend on any node
    /// called `name`.
    async fn prove(&self, name: &str) -> QuorumProof {
        let Some(state) = self.cluster_view.topology().cluster.clone() else {
            return QuorumProof::default();
        };
        let namesakes = state.members.iter().filter(|(_, member)| member.name == name);
        let without: BTreeSet<NodeId> = namesakes.map(|(node, _)| *node).collect();

        let prove = async |group: GroupId| {
            let is_proven = match is_active(Bug::RepairOnOldReports) {
                true => self.cluster_view.leadership(group).leader.is_some(),
                false => self.groups.prove_quorum(group, without.clone()).await,
            };
            is_proven.then_some(u32::from(group.0))
        };
        let proven = join_all(state.groups().map(prove)).await;
        QuorumProof { groups: proven.into_iter().flatten().collect() }
    }

    /// Adds the caller as a member unless it already is one, and replies with a cluster state that
    /// includes the new member.
    async fn admit(&self, request: JoinRequest) -> Result<JoinResponse, Refusal> {
        let state = self.cluster_view.topology().cluster.clone().filter(|state| state.formed);
        let state = state.ok_or(Refusal::Unavailable("the cluster is still forming".into()))?;

        // The meta group rejects a caller that is too old for the cluster's level, but that level
        // may have yet to be raised.
        if FeatureLevel(request.feature_level) < FeatureLevel::OLDEST_SERVED {
            return Err(Refusal::Rejected(UnsupportedUpgrade { name: request.name }.to_string()));
        }
        self.check_not_a_copy(&state, &request)?;

        let predecessor = predecessor(&state, &request);
        let drains = request.drains
            || predecessor.is_some_and(|(_, member)| member.state == MemberState::Draining);

        let JoinRequest { nonce, name, peer_address, client_address, zone, feature_level, .. } =
            request;
        let change = Change::Join {
            nonce: nonce.clone(),
            name: name.clone(),
            peer_address,
            client_address,
            zone,
            feature_level: Some(FeatureLevel(feature_level)),
        };
        self.router
            .change(change)
            .await
            .map_err(|error| Refusal::from_change_error(error, &state))?;

        // The new node only starts once it gets the reply, so no replica can move to it before it
        // is marked as draining. A cluster that has yet to be raised may reject that change.
        let (node, state) = self.await_member(&nonce).await?;
        if drains && state.allows(FeatureLevel::FOURTH) {
            self.drain(node).await?;
        }

        info!(%node, name, "a node joined");
        let state = Some(encode_state(&state));
        Ok(JoinResponse { formed: true, node_id: node.0, state, ..JoinResponse::default() })
    }

    /// Repeats the checks in [`crate::copy`], to catch copies that cannot reach the node that they
    /// were copied from.
    fn check_not_a_copy(&self, state: &ClusterState, request: &JoinRequest) -> Result<(), Refusal> {
        if is_active(Bug::AdmitCopies) {
            return Ok(());
        }

        if self.address_book.is_foreign(&request.peer_address) {
            let address = &request.peer_address;
            return Err(Refusal::Rejected(format!(
                "{address} belongs to a copy of this cluster, which cannot join the original"
            )));
        }

        let now_ms = self.clock.monotonic_ms();
        let is_alive = |node| {
            let silent_ms = self.cluster_view.unresponsive_ms(node, now_ms);
            silent_ms.unwrap_or(now_ms.saturating_sub(self.started_ms)) <= LIVENESS_TIMEOUT_MS
        };
        match predecessor(state, request) {
            Some((node, member)) if is_alive(node) => Err(Refusal::Unavailable(format!(
                "the member called {} may still be alive at {}",
                member.name, member.peer_address
            ))),
            _ => Ok(()),
        }
    }

    /// Waits until this node's cluster state includes the member that joined with `nonce`.
    async fn await_member(&self, nonce: &str) -> Result<(NodeId, Arc<ClusterState>), Refusal> {
        let mut states = self.cluster_view.cluster();
        let member = async {
            loop {
                let state = states.borrow_and_update().clone();
                let node = state.as_ref().and_then(|state| state.member_by_nonce(nonce));
                if node.is_some() || states.changed().await.is_err() {
                    return node.zip(state);
                }
            }
        };

        let member = with_timeout(&*self.clock, PROPAGATION_TIMEOUT, member).await.flatten();
        member.ok_or(Refusal::Unavailable(
            "the cluster added the node, but this node does not have that state yet".into(),
        ))
    }

    /// Marks `node` as draining, to continue the drain of the member that it replaced.
    async fn drain(&self, node: NodeId) -> Result<(), Refusal> {
        let change = Change::UpdateDraining { drain: [node].into(), undo: BTreeSet::new() };
        match self.router.change(change).await {
            Ok(()) => Ok(()),
            // Other members have failed since the drain began, so the cluster needs this node.
            Err(RequestError::Refused(reason)) => {
                warn!(%node, reason, "cannot continue the drain of a replaced member");
                Ok(())
            }
            Err(error) => Err(Refusal::Unavailable(error.to_string())),
        }
    }
}
