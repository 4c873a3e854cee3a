//! Joins the cluster: a node with an empty disk asks other nodes to make it a member.

use std::time::Duration;

use flin_groups::membership::feature_level::upgrade_advice;
use flin_meta::ClusterState;
use flin_proto::peer::{JoinRequest, JoinResponse};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;
use futures::future::join_all;
use tokio::time::Instant;
use tonic::Status;
use tracing::{info, warn};

use super::seeds::{ResolvedSeeds, Seeds};
use crate::bootstrap::Bootstrap;
use crate::settings::Settings;
use crate::transport::connecting::PeerAddress;
use crate::transport::handshake::Credentials;

/// How long one node may take to answer; the cluster has to commit the change meanwhile.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a first member waits for others to say that the cluster exists. They answer from memory.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause after no node has accepted; it doubles each time up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often it is logged why this node has not joined yet.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Why a node cannot ask to join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// It does not know the addresses at which others reach it.
    #[error(
        "{name} has an empty data directory and is not among the first members ({members}), so it must join \
         the cluster; set advertised_peer_address and advertised_client_address to where others reach it, \
         or check node_name"
    )]
    NoAddress { name: String, members: String },
    /// It knows no node to ask.
    #[error(
        "{name} has an empty data directory, and neither the bootstrap file nor join_address names another \
         node; restore its volume, or set join_address if the cluster has other nodes"
    )]
    NobodyToAsk { name: String },
}

/// A node that asks to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoiningNode {
    name: String,
    peer_address: String,
    client_address: String,
    zone: String,
    seeds: Seeds,
}

/// The membership that a node got.
#[derive(Debug)]
pub(crate) struct Joined {
    pub(crate) node: NodeId,
    pub(crate) state: ClusterState,
}

impl JoiningNode {
    /// The node that `settings` and `bootstrap` describe; settings take precedence.
    ///
    /// # Errors
    /// [`JoinError`], if a setting has to be changed first.
    pub(crate) fn new(settings: &Settings, bootstrap: &Bootstrap) -> Result<Self, JoinError> {
        let name = settings.node_name.clone();
        let namesake = bootstrap.namesake();
        let peer_address = settings.advertised_peer_address.clone();
        let peer_address = peer_address.or_else(|| namesake.map(|m| m.peer_address.clone()));
        let client_address = settings.advertised_client_address.clone();
        let client_address = client_address.or_else(|| namesake.map(|m| m.client_address.clone()));
        let (Some(peer_address), Some(client_address)) = (peer_address, client_address) else {
            return Err(JoinError::NoAddress { name, members: bootstrap.member_names() });
        };
        let seeds = Seeds::new(settings, bootstrap).without(&peer_address);
        if seeds.is_empty() {
            return Err(JoinError::NobodyToAsk { name });
        }
        let zone = settings.zone.clone();
        let zone = zone.or_else(|| namesake.map(|m| m.zone.clone())).unwrap_or_default();
        Ok(JoiningNode { name, peer_address, client_address, zone, seeds })
    }

    /// Asks all seeds whether every group has a healthy majority. One that says so suffices: another may be cut off.
    ///
    /// # Errors
    /// What they lack.
    pub(crate) async fn ask_for_quorum(&self, credentials: &Credentials) -> Result<(), String> {
        let ResolvedSeeds { addresses, .. } = self.seeds.resolve().await;
        let probes = addresses.iter().map(|it| ask(credentials, it, quorum_probe(), PROBE_TIMEOUT));
        let probes = join_all(probes).await;
        match probes.into_iter().filter_map(|answer| answer.ok()?.lacking_quorum).min() {
            Some(lacking) if lacking.is_empty() => Ok(()),
            Some(lacking) => Err(lacking),
            None => Err("no other node of version 0.4.0 or later answers".into()),
        }
    }

    /// Asks one node after the other to join with `nonce`, which is on disk already, until one accepts. Host names are
    /// resolved again in each round.
    pub(crate) async fn join(&self, credentials: &Credentials, nonce: &str) -> Joined {
        let request = JoinRequest {
            nonce: nonce.to_owned(),
            name: self.name.clone(),
            peer_address: self.peer_address.clone(),
            client_address: self.client_address.clone(),
            zone: self.zone.clone(),
            probe: false,
            feature_level: FeatureLevel::NEWEST.0,
            checks_quorum: false,
        };
        info!(name = self.name, nonce, asking = ?self.seeds, "joining the cluster");
        let mut complained = Instant::now();
        let mut pause = PAUSE_MIN;
        loop {
            let ResolvedSeeds { addresses, lookup_error } = self.seeds.resolve().await;
            let mut refusals: Vec<String> = lookup_error.into_iter().collect();
            for address in &addresses {
                match join_at(credentials, address, request.clone()).await {
                    Ok(joined) => {
                        info!(node = %joined.node, at = %address, "joined the cluster");
                        return joined;
                    }
                    Err(status) => refusals.push(format!("{address}: {}", status.message())),
                }
                log_refusals(&refusals, &mut complained);
            }
            log_refusals(&refusals, &mut complained);
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }
}

/// Asks the node at `address` for a membership, unless this node could not run in its cluster.
async fn join_at(
    credentials: &Credentials,
    address: &str,
    request: JoinRequest,
) -> Result<Joined, Status> {
    let probed = ask(credentials, address, quorum_probe(), JOIN_TIMEOUT).await?;
    let Some(state) = read_state(&probed)?.filter(|state| state.formed) else {
        return Err(Status::unavailable("the cluster is still forming"));
    };
    check_seed_version(&probed, state.feature_level)?;

    let answer = ask(credentials, address, request, JOIN_TIMEOUT).await?;
    let state = read_state(&answer)?
        .ok_or_else(|| Status::data_loss("the answer carries no state of the cluster"))?;
    let node = NodeId(answer.node_id);
    if !state.members.contains_key(&node) {
        return Err(Status::data_loss(format!("node {node} is no member of the state it got")));
    }
    Ok(Joined { node, state })
}

/// Checks the version of a node by its answer to a [`quorum_probe`].
///
/// Versions before 0.4.0 say nothing about the quorum. They would admit this node, which would then
/// exit and leave a dead member behind (ADR 58).
fn check_seed_version(probed: &JoinResponse, level: FeatureLevel) -> Result<(), Status> {
    if probed.lacking_quorum.is_some() {
        return Ok(());
    }

    Err(Status::failed_precondition(format!(
        "it runs a version before 0.4.0, which is incompatible with this version. Start this node \
         with the version of the others. To use this version, {}",
        upgrade_advice(level)
    )))
}

/// A probe that also asks whether every group has a healthy majority.
fn quorum_probe() -> JoinRequest {
    JoinRequest { probe: true, checks_quorum: true, ..Default::default() }
}

/// Logs why the node has not joined yet, at most once in [`LOG_INTERVAL`].
fn log_refusals(refusals: &[String], last: &mut Instant) {
    if last.elapsed() >= LOG_INTERVAL {
        *last = Instant::now();
        let reasons = refusals.join("; ");
        warn!(reasons, "cannot join the cluster yet; trying again");
    }
}

/// Whether any of `seeds` answers that the cluster is formed.
pub(crate) async fn is_formed(credentials: &Credentials, seeds: &Seeds) -> bool {
    let ResolvedSeeds { addresses, lookup_error } = seeds.resolve().await;
    if let Some(lookup_error) = lookup_error {
        info!(lookup_error, "cannot resolve the join address yet");
    }
    let probes = addresses.iter().map(|address| probe(credentials, address));
    join_all(probes).await.into_iter().any(|answer| answer.is_ok_and(|answer| answer.formed))
}

/// Asks the node at `address` for its cluster state, whichever node it is; `None` if it has none.
pub(crate) async fn state_at(
    credentials: &Credentials,
    address: &str,
) -> Result<Option<ClusterState>, Status> {
    read_state(&probe(credentials, address).await?)
}

async fn probe(credentials: &Credentials, address: &str) -> Result<JoinResponse, Status> {
    let request = JoinRequest { probe: true, ..Default::default() };
    ask(credentials, address, request, PROBE_TIMEOUT).await
}

async fn ask(
    credentials: &Credentials,
    address: &str,
    request: JoinRequest,
    timeout: Duration,
) -> Result<JoinResponse, Status> {
    let asking = async {
        let address = PeerAddress::new(address.to_owned(), credentials.dialer.clone());
        let unreachable = |error| Status::unavailable(format!("cannot connect: {error}"));
        let mut client = address.connect().await.map_err(unreachable)?.client();
        Ok(client.join(credentials.request_to_address(request)).await?.into_inner())
    };
    tokio::time::timeout(timeout, asking)
        .await
        .unwrap_or_else(|_| Err(Status::deadline_exceeded("it does not answer")))
}

fn read_state(answer: &JoinResponse) -> Result<Option<ClusterState>, Status> {
    let state = answer.state.as_ref().map(|state| ClusterState::from_json(&state.json));
    state
        .transpose()
        .map_err(|error| Status::data_loss(format!("a malformed state of the cluster: {error}")))
}

/// A random UUID (version 4), which identifies an empty disk.
pub(crate) fn random_nonce() -> String {
    let bits: u128 = rand::random();
    let bits = bits & !(0xF << 76) & !(0x3 << 62) | 0x4 << 76 | 0x2 << 62;
    let hex = format!("{bits:032x}");
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

#[cfg(test)]
mod tests {
    use flin_meta::{Genesis, GenesisMember};
    use flin_storage::ids::ClusterId;

    use super::*;
    use crate::bootstrap::Phase;
    use crate::settings::Given;

    fn bootstrap(own: Option<u64>, members: u64) -> Bootstrap {
        let members = (1..=members).map(|id| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:6383"),
            client_address: format!("n{id}:6384"),
            zone: "z".into(),
        });
        let genesis = Genesis {
            cluster_id: ClusterId(7),
            partitions: 2,
            replication_factor: 1,
            members: members.collect(),
        };
        Bootstrap { genesis, phase: Phase::Formed, node_id: own.map(NodeId) }
    }

    fn settings(flags: &[(&str, &str)]) -> Settings {
        let mut given = Given::default();
        for (key, value) in [("node_name", "n2"), ("allow_no_auth", "true")].iter().chain(flags) {
            given.flag(key, value);
        }
        Settings::load(&given).unwrap()
    }

    async fn asked(joining_node: &JoiningNode) -> Vec<String> {
        joining_node.seeds.resolve().await.addresses
    }

    #[tokio::test]
    async fn first_member_without_its_disk_joins_where_the_bootstrap_file_says_it_is() {
        let joining_node = JoiningNode::new(&settings(&[]), &bootstrap(Some(2), 3)).unwrap();
        assert_eq!(joining_node.peer_address, "n2:6383");
        assert_eq!(
            (joining_node.client_address.as_str(), joining_node.zone.as_str()),
            ("n2:6384", "z")
        );
        assert_eq!(asked(&joining_node).await, ["n1:6383", "n3:6383"]);
    }

    #[test]
    fn settings_outrank_the_bootstrap_file() {
        let flags = [("advertised_peer_address", "here:1"), ("zone", "y")];
        let joining_node = JoiningNode::new(&settings(&flags), &bootstrap(Some(2), 3)).unwrap();
        assert_eq!(joining_node.peer_address, "here:1");
        assert_eq!(
            (joining_node.client_address.as_str(), joining_node.zone.as_str()),
            ("n2:6384", "y")
        );
    }

    #[tokio::test]
    async fn later_node_needs_its_advertised_addresses() {
        let one = [("advertised_peer_address", "here:1")];
        let error = JoiningNode::new(&settings(&one), &bootstrap(None, 3)).unwrap_err().to_string();
        assert!(error.contains("set advertised_peer_address and"), "{error}");
        assert!(error.contains("n1, n2, n3"), "{error}");
        let both = [one[0], ("advertised_client_address", "here:2")];
        let joining_node = JoiningNode::new(&settings(&both), &bootstrap(None, 3)).unwrap();
        assert_eq!(asked(&joining_node).await.len(), 3);
    }

    #[test]
    fn only_member_without_its_disk_has_no_node_to_ask() {
        let error = JoiningNode::new(&settings(&[]), &bootstrap(Some(1), 1)).unwrap_err();
        assert!(matches!(error, JoinError::NobodyToAsk { .. }), "{error}");
    }

    #[tokio::test]
    async fn only_member_without_its_disk_asks_at_the_join_address() {
        let settings = settings(&[("join_address", "127.0.0.1:7002")]);
        let joining_node = JoiningNode::new(&settings, &bootstrap(Some(1), 1)).unwrap();
        assert_eq!(asked(&joining_node).await, ["127.0.0.1:7002"]);
        assert_eq!(joining_node.peer_address, "n1:6383");
    }

    #[test]
    fn own_address_as_join_address_is_no_seed() {
        let settings = settings(&[("join_address", "n1:6383")]);
        let error = JoiningNode::new(&settings, &bootstrap(Some(1), 1)).unwrap_err();
        assert!(matches!(error, JoinError::NobodyToAsk { .. }), "{error}");
    }

    #[tokio::test]
    async fn join_address_that_cannot_be_resolved_does_not_prevent_forming() {
        // `.invalid` never resolves.
        let settings = settings(&[("join_address", "nodes.invalid:6383")]);
        let seeds = Seeds::new(&settings, &bootstrap(Some(1), 1));
        let unjoined = Credentials::unjoined(ClusterId(7), &settings);
        assert!(!is_formed(&unjoined, &seeds).await);
    }

    #[test]
    fn nonces_are_uuids_and_differ() {
        let (one, other) = (random_nonce(), random_nonce());
        assert_ne!(one, other);
        for nonce in [one, other] {
            let parts: Vec<_> = nonce.split('-').map(str::len).collect();
            assert_eq!(parts, [8, 4, 4, 4, 12], "{nonce}");
            assert_eq!(&nonce[14..15], "4", "{nonce}");
            assert!("89ab".contains(&nonce[19..20]), "{nonce}");
        }
    }

    #[test]
    fn node_does_not_join_through_a_version_before_0_4_0() {
        let older = JoinResponse { formed: true, ..Default::default() };
        for (level, advice) in [(2, "to 0.3.0, run `flin cluster finalize`"), (3, "to 0.4.0 first")]
        {
            let refused = check_seed_version(&older, FeatureLevel(level)).unwrap_err();
            assert!(refused.message().contains(advice), "{refused}");
        }

        let newer = JoinResponse { lacking_quorum: Some(String::new()), ..older };
        assert!(check_seed_version(&newer, FeatureLevel::THIRD).is_ok());
    }
}
