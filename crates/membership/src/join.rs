//! Lets a node with an empty disk join the cluster through other nodes
//! (docs/internals/membership.md).

use std::time::Duration;

use flin_data::partitioner::KeyFamilies;
use flin_groups::clock::Clock;
use flin_groups::membership::feature_level::UnsupportedUpgrade;
use flin_meta::{ClusterState, Member, MemberState};
use flin_proto::peer::JoinRequest;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;
use tracing::{info, warn};

use crate::copy::{OriginalCluster, is_earlier_pod};
use crate::network::{Network, PROBE_TIMEOUT, Seeds, decode_state};

/// How long to wait for a node to respond to a join request. The cluster must commit the change
/// within this time.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

/// The delay before retrying when no node has accepted the request. It doubles after each round, up
/// to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How often the node logs why it has not joined yet.
const LOG_INTERVAL_MS: u64 = 10_000;

/// A node that asks to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applicant {
    /// The node's name. The node replaces any dead member with the same name.
    pub name: String,
    /// The address that other nodes use to reach this node.
    pub peer_address: String,
    /// The address that cluster-aware clients use to reach this node.
    pub client_address: String,
    /// The node's failure zone, or an empty string if the zone is unknown.
    pub zone: String,
    /// The key families that the node's settings require, or `None` if it accepts any.
    pub key_families: Option<KeyFamilies>,
}

/// The result of a successful join.
#[derive(Debug)]
pub struct Joined {
    /// The id that the cluster assigned to the node.
    pub node: NodeId,
    /// A cluster state that includes the node.
    pub state: ClusterState,
}

/// The reason why an attempt to join failed.
enum Failure {
    Retry(String),
    Copy(OriginalCluster),
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Failure::Retry(reason)
    }
}

impl Applicant {
    /// Tries each seed in turn until one accepts the join request. The `nonce` must already be
    /// durable.
    ///
    /// # Errors
    /// Returns the original cluster if a member with this node's name is running, which means that
    /// this node is a copy.
    pub async fn join(
        &self,
        network: &impl Network,
        clock: &dyn Clock,
        nonce: &str,
    ) -> Result<Joined, OriginalCluster> {
        let mut request = JoinRequest {
            nonce: nonce.to_owned(),
            name: self.name.clone(),
            peer_address: self.peer_address.clone(),
            client_address: self.client_address.clone(),
            zone: self.zone.clone(),
            feature_level: FeatureLevel::NEWEST.0,
            ..JoinRequest::default()
        };
        info!(name = self.name, nonce, "joining the cluster");

        let mut logged_ms = clock.monotonic_ms();
        let mut log = |reasons: &[String]| {
            if clock.monotonic_ms() >= logged_ms + LOG_INTERVAL_MS {
                logged_ms = clock.monotonic_ms();
                warn!(reasons = reasons.join("; "), "cannot join the cluster yet; trying again");
            }
        };

        let mut pause = PAUSE_MIN;
        loop {
            let Seeds { addresses, lookup_error } = network.seeds().await;
            let mut reasons: Vec<String> = lookup_error.into_iter().collect();
            for address in &addresses {
                match join_at(network, address, &mut request, self.key_families.as_ref()).await {
                    Ok(joined) => {
                        info!(node = %joined.node, at = %address, "joined the cluster");
                        return Ok(joined);
                    }
                    Err(Failure::Copy(original)) => return Err(original),
                    Err(Failure::Retry(reason)) => reasons.push(format!("{address}: {reason}")),
                }
                log(&reasons);
            }
            log(&reasons);

            clock.sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }
}

/// Sends a join request to the node at `address`, after checking that this node can run in that
/// cluster.
async fn join_at(
    network: &impl Network,
    address: &str,
    request: &mut JoinRequest,
    key_families: Option<&KeyFamilies>,
) -> Result<Joined, Failure> {
    let probe = JoinRequest { probe: true, ..JoinRequest::default() };
    let probed = network.ask(address, probe, PROBE_TIMEOUT).await?;
    if !probed.formed {
        return Err(Failure::Retry("the cluster is still forming".into()));
    }

    let state = decode_state(&probed)?;
    if !state.allows(FeatureLevel::OLDEST_SERVED) {
        check_seed_version(network, address).await?;
    }

    // With mismatched key families, the node would exit right after joining and leave a dead member
    // behind.
    if let Some(wanted) = key_families.filter(|wanted| **wanted != state.key_families) {
        return Err(Failure::Retry(format!(
            "the key families of its cluster are {}, not {wanted}: remove the setting key_families",
            state.key_families
        )));
    }

    if let Some((node, member)) = predecessor(&state, request) {
        if let Some(original) = OriginalCluster::find(network, &state, node).await {
            return Err(match is_earlier_pod(&member.peer_address, &request.peer_address) {
                true => Failure::Retry("an earlier pod of this name is still running".into()),
                false => Failure::Copy(original),
            });
        }

        // Keep the flag in the request, because the predecessor may already have been replaced by
        // the time of a retry.
        request.drains = member.state == MemberState::Draining;
    }

    let answer = network.ask(address, request.clone(), JOIN_TIMEOUT).await?;
    let state = decode_state(&answer)?;
    let node = NodeId(answer.node_id);
    if !state.members.contains_key(&node) {
        return Err(Failure::Retry(format!("its cluster state lacks the new node {node}")));
    }
    Ok(Joined { node, state })
}

/// Returns the member that `request` would replace, if any.
pub(crate) fn predecessor<'a>(
    state: &'a ClusterState,
    request: &JoinRequest,
) -> Option<(NodeId, &'a Member)> {
    if state.member_by_nonce(&request.nonce).is_some() {
        return None;
    }

    let mut members = state.members.iter().map(|(node, member)| (*node, member));
    members.find(|(_, member)| member.name == request.name && member.state != MemberState::Replaced)
}

/// Checks that the node at `address` is not older than the last release. An older node would admit
/// this one, which would then exit and leave a dead member behind.
async fn check_seed_version(network: &impl Network, address: &str) -> Result<(), String> {
    // The response has no version, but older nodes ignore the request for a proof.
    let probe = JoinRequest { probe: true, wants_proof: true, ..JoinRequest::default() };
    match network.ask(address, probe, JOIN_TIMEOUT).await?.proof {
        Some(_) => Ok(()),
        None => Err(UnsupportedUpgrade { name: "the node".into() }.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_network::{TestNetwork, run_ready_future};

    fn request(name: &str) -> JoinRequest {
        JoinRequest { name: name.into(), nonce: "new".into(), ..JoinRequest::default() }
    }

    #[test]
    fn node_does_not_join_through_a_node_older_than_the_last_release() {
        let mut network = TestNetwork::with_three_members();
        network.state.feature_level = FeatureLevel::FOURTH;

        let joined = run_ready_future(join_at(&network, "n1:1", &mut request("n4"), None));
        assert!(matches!(joined, Err(Failure::Retry(reason)) if reason.contains("before 0.5.0")));
        assert!(network.requests.borrow().iter().all(|request| request.probe));
    }

    #[test]
    fn node_whose_predecessor_answers_is_a_copy_and_never_asks_to_join() {
        let network = TestNetwork::with_three_members();
        let Err(Failure::Copy(original)) =
            run_ready_future(join_at(&network, "n1:1", &mut request("n2"), None))
        else {
            panic!("the copy was not detected");
        };

        assert_eq!(original.0.len(), 3);
        assert!(network.requests.borrow().iter().all(|request| request.probe));
    }

    #[test]
    fn node_with_different_key_families_never_asks_to_join() {
        let network = TestNetwork::with_three_members();
        let families: KeyFamilies = "bull:*:".parse().unwrap();

        let joined =
            run_ready_future(join_at(&network, "n1:1", &mut request("n4"), Some(&families)));
        assert!(
            matches!(joined, Err(Failure::Retry(reason)) if reason.contains("none, not bull:*:"))
        );
        assert!(network.requests.borrow().iter().all(|request| request.probe));
    }

    #[test]
    fn pod_waits_for_the_process_of_a_deleted_pod_and_is_not_treated_as_a_copy() {
        let address = "n2.db-nodes.production.svc:1";
        let mut network = TestNetwork::with_three_members();
        network.state.members.get_mut(&NodeId(2)).unwrap().peer_address = address.into();

        let mut request = JoinRequest { peer_address: address.into(), ..request("n2") };
        let joined = run_ready_future(join_at(&network, "n1:1", &mut request, None));
        assert!(matches!(joined, Err(Failure::Retry(reason)) if reason.contains("earlier pod")));
        assert!(network.requests.borrow().iter().all(|request| request.probe));
    }

    #[test]
    fn successor_of_a_draining_member_asks_to_drain_even_on_retry() {
        let mut network = TestNetwork::with_three_members();
        network.down.insert("n2:1");
        let mut request = request("n2");

        for state in [MemberState::Draining, MemberState::Replaced] {
            network.state.members.get_mut(&NodeId(2)).unwrap().state = state;
            run_ready_future(join_at(&network, "n1:1", &mut request, None)).ok();

            let sent = network.requests.borrow_mut().pop().unwrap();
            assert!(!sent.probe && sent.drains, "{state:?}");
        }
    }
}
