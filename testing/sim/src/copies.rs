//! Starts copies of a running node, which must never be admitted to the cluster.

use std::time::Duration;

use flin_groups::clock::with_timeout;
use flin_membership::copy::OriginalCluster;
use flin_membership::join::Applicant;
use flin_membership::network::{Network, Seeds};
use flin_meta::ClusterState;
use flin_proto::peer::{JoinRequest, JoinResponse};
use flin_storage::ids::NodeId;

use crate::clock::MachineClock;
use crate::ids::MachineId;
use crate::membership::Caller;
use crate::runtime::Owner;
use crate::simulator::Simulator;

/// The address of the simulated cluster's Service, from which the nodes derive their namespace.
pub(crate) const JOIN_ADDRESS: &str = "db-nodes.production.svc:6383";

/// How long a copy keeps trying to join. Other faults may stop the original node during that time.
const LIFETIME: Duration = Duration::from_secs(6);

impl Simulator {
    /// Starts three copies of the node on `machine_id`: a pod in another namespace, a machine with
    /// an empty disk, and a machine with a cloned disk.
    pub(crate) fn start_copies(&mut self, machine_id: MachineId) -> bool {
        let Some(process) = self.running_process(machine_id) else { return false };
        let node = process.node;
        let state = process.cluster_view.topology().cluster.clone();
        let Some(state) = state.filter(|state| state.serves(node)) else { return false };

        let name = machine_id.node_name();
        let pod = self.caller(machine_id);
        let machine = CopyNetwork { caller: pod.clone(), original: node };
        let cloned = machine.clone();
        let spawner = self.spawner();

        let address = format!("{name}.db-nodes.drill.svc:6383");
        spawner.spawn(Owner::External, async move { try_to_join(&pod, &pod, address).await });

        let address = format!("copy-of-{name}:6383");
        let join = async move { try_to_join(&machine.caller, &machine, address).await };
        spawner.spawn(Owner::External, join);

        spawner.spawn(Owner::External, async move { cloned.try_to_start(&state).await });
        true
    }
}

async fn try_to_join(caller: &Caller, network: &impl Network, peer_address: String) {
    let applicant = Applicant {
        name: caller.disk.machine_id.node_name(),
        client_address: peer_address.replace(":6383", ":6384"),
        peer_address,
        zone: String::new(),
        key_families: None,
    };
    let nonce = format!("00000000-0000-4000-9000-{:012x}", caller.time.now_us());
    let clock = MachineClock::new(caller.time.clone());

    if let Some(Ok(joined)) =
        with_timeout(&clock, LIFETIME, applicant.join(network, &clock, &nonce)).await
    {
        let address = &applicant.peer_address;
        let violation = format!("the copy at {address} has joined as node {}", joined.node);
        caller.control_plane.report_violation(violation);
    }
}

/// The network of a copied machine. It stalls the copy whenever the original node does not respond,
/// because outside Kubernetes a copy of an unresponsive node is indistinguishable from a
/// replacement for that node.
#[derive(Clone)]
struct CopyNetwork {
    caller: Caller,
    original: NodeId,
}

impl CopyNetwork {
    async fn try_to_start(&self, cached: &ClusterState) {
        if OriginalCluster::search(self, cached, self.original).await.is_none() {
            let violation = format!("a copy has started with the disk of node {}", self.original);
            self.caller.control_plane.report_violation(violation);
        }
    }

    async fn stall_if_original_is_down(&self) {
        let endpoint = self.caller.endpoints.get(self.caller.disk.machine_id);
        if endpoint.is_none_or(|endpoint| endpoint.node != self.original) {
            std::future::pending().await
        }
    }
}

impl Network for CopyNetwork {
    async fn seeds(&self) -> Seeds {
        self.caller.seeds().await
    }

    /// Sends a join request, but discards the response if the seed node does not know that the
    /// original is a member. Such a seed node would admit the copy as a new node.
    async fn ask(
        &self,
        address: &str,
        request: JoinRequest,
        timeout: Duration,
    ) -> Result<JoinResponse, String> {
        let answer = self.caller.ask(address, request, timeout).await?;
        let state = answer.state.as_ref().and_then(|wire| ClusterState::from_json(&wire.json).ok());
        if answer.node_id == 0 && state.is_none_or(|state| !state.serves(self.original)) {
            return Err("it does not know the original".into());
        }
        Ok(answer)
    }

    async fn has_node_at(&self, address: &str, node: NodeId) -> bool {
        self.stall_if_original_is_down().await;
        self.caller.has_node_at(address, node).await
    }
}
