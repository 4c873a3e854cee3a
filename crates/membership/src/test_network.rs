//! A fake network for unit tests, whose nodes respond immediately.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flin_meta::{ClusterState, Genesis, GenesisMember};
use flin_proto::peer::{JoinRequest, JoinResponse, QuorumProof};
use flin_storage::ids::{ClusterId, FeatureLevel, NodeId};
use futures::FutureExt as _;

use crate::network::{Network, Seeds, encode_state};

/// Runs a future that is expected to complete without waiting.
pub(crate) fn run_ready_future<T>(future: impl Future<Output = T>) -> T {
    future.now_or_never().unwrap()
}

/// Returns the genesis of a two-partition cluster whose members `n1`, `n2`, ... have the given peer
/// addresses.
pub(crate) fn genesis_at(addresses: &[&str]) -> Genesis {
    let member = |(id, address): (u64, &&str)| GenesisMember {
        name: format!("n{id}"),
        node_id: NodeId(id),
        peer_address: (*address).to_owned(),
        client_address: format!("n{id}:2"),
        zone: String::new(),
    };
    let members = (1..).zip(addresses).map(member).collect();
    Genesis { cluster_id: ClusterId(7), partitions: 2, replication_factor: 3, members }
}

pub(crate) struct TestNetwork {
    pub(crate) state: ClusterState,
    pub(crate) down: BTreeSet<&'static str>,
    /// The addresses of the nodes that have no cluster state.
    pub(crate) empty: BTreeSet<&'static str>,
    pub(crate) proofs: BTreeMap<&'static str, QuorumProof>,
    pub(crate) requests: RefCell<Vec<JoinRequest>>,
}

impl TestNetwork {
    /// Creates a network of three running members. Only the first member is a seed.
    pub(crate) fn with_three_members() -> Self {
        let state = genesis_at(&["n1:1", "n2:1", "n3:1"]).begin_at(FeatureLevel::FIRST).unwrap();
        Self {
            state: ClusterState { formed: true, feature_level: FeatureLevel::NEWEST, ..state },
            down: BTreeSet::new(),
            empty: BTreeSet::new(),
            proofs: BTreeMap::new(),
            requests: RefCell::default(),
        }
    }
}

impl Network for TestNetwork {
    async fn seeds(&self) -> Seeds {
        Seeds { addresses: vec!["n1:1".into()], lookup_error: None }
    }

    async fn ask(
        &self,
        address: &str,
        request: JoinRequest,
        _: Duration,
    ) -> Result<JoinResponse, String> {
        if self.down.contains(address) {
            return Err("it is down".into());
        }

        if self.empty.contains(address) {
            return Ok(JoinResponse::default());
        }

        self.requests.borrow_mut().push(request);
        Ok(JoinResponse {
            formed: self.state.formed,
            state: Some(encode_state(&self.state)),
            proof: self.proofs.get(address).cloned(),
            ..JoinResponse::default()
        })
    }

    async fn has_node_at(&self, address: &str, _: NodeId) -> bool {
        !self.down.contains(address)
    }
}
