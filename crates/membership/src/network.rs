//! The interface that a node uses to call other nodes while it is not participating in Raft.

use std::time::Duration;

use flin_meta::ClusterState;
use flin_proto::peer::{ClusterState as WireState, JoinRequest, JoinResponse};
use flin_storage::ids::NodeId;

/// How long to wait for the response to a probe. Nodes serve probes from memory.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The addresses that a node contacts first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seeds {
    /// The peer addresses, each with a host and a port.
    pub addresses: Vec<String>,
    /// The error from resolving the join address, if that failed.
    pub lookup_error: Option<String>,
}

/// A client for calling nodes that are known only by their address.
pub trait Network {
    /// Resolves the seed addresses, which may change between calls.
    fn seeds(&self) -> impl Future<Output = Seeds>;

    /// Sends `request` to whichever cluster node is listening at `address`.
    ///
    /// The error describes why no response arrived within `timeout`, or why the node rejected the
    /// request.
    fn ask(
        &self,
        address: &str,
        request: JoinRequest,
        timeout: Duration,
    ) -> impl Future<Output = Result<JoinResponse, String>>;

    /// Returns whether a process with the identity `node` responds at `address`.
    fn has_node_at(&self, address: &str, node: NodeId) -> impl Future<Output = bool>;
}

/// Fetches the cluster state from the node at `address`.
///
/// # Errors
/// Returns the reason why the state could not be fetched.
pub async fn fetch_state(network: &impl Network, address: &str) -> Result<ClusterState, String> {
    let request = JoinRequest { probe: true, ..JoinRequest::default() };
    decode_state(&network.ask(address, request, PROBE_TIMEOUT).await?)
}

/// Decodes the cluster state in a response.
pub(crate) fn decode_state(answer: &JoinResponse) -> Result<ClusterState, String> {
    let state = answer.state.as_ref().ok_or("it does not know the cluster state yet")?;
    ClusterState::from_json(&state.json)
        .map_err(|error| format!("its cluster state is malformed: {error}"))
}

/// Encodes a cluster state for sending to another node.
pub fn encode_state(state: &ClusterState) -> WireState {
    WireState { revision: state.revision, json: state.to_json().into() }
}
