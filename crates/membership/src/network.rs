//! How a node calls other nodes while it takes no part in Raft.

use std::time::Duration;

use flin_meta::ClusterState;
use flin_proto::peer::{ClusterState as WireState, JoinRequest, JoinResponse};
use flin_storage::ids::NodeId;

/// How long a node may take to answer a probe. It answers from memory.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The addresses that a node asks first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seeds {
    /// Peer addresses, as host and port.
    pub addresses: Vec<String>,
    /// Why the join address cannot be resolved.
    pub lookup_error: Option<String>,
}

/// Calls to nodes of which only the address is known.
pub trait Network {
    /// Resolves the seeds. They may change from call to call.
    fn seeds(&self) -> impl Future<Output = Seeds>;

    /// Sends `request` to whichever node of the cluster listens at `address`.
    ///
    /// The error says why there is no answer within `timeout`, or why the node rejects the request.
    fn ask(
        &self,
        address: &str,
        request: JoinRequest,
        timeout: Duration,
    ) -> impl Future<Output = Result<JoinResponse, String>>;

    /// Whether a process with the identity `node` answers at `address`.
    fn answers_as(&self, address: &str, node: NodeId) -> impl Future<Output = bool>;
}

/// Asks the node at `address` for its cluster state.
///
/// # Errors
/// Why there is no state.
pub async fn state_at(network: &impl Network, address: &str) -> Result<ClusterState, String> {
    let request = JoinRequest { probe: true, ..JoinRequest::default() };
    state_in(&network.ask(address, request, PROBE_TIMEOUT).await?)
}

/// Decodes the cluster state of an answer.
pub(crate) fn state_in(answer: &JoinResponse) -> Result<ClusterState, String> {
    let state = answer.state.as_ref().ok_or("it does not know the cluster state yet")?;
    ClusterState::from_json(&state.json)
        .map_err(|error| format!("its cluster state is malformed: {error}"))
}

/// Encodes a cluster state for another node.
pub fn wire_state(state: &ClusterState) -> WireState {
    WireState { revision: state.revision, json: state.to_json().into() }
}
