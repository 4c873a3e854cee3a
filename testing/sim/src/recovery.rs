//! Runs Flin's real forced recovery coordinator, as `flin cluster recover` does.

use std::collections::{BTreeMap, BTreeSet};

use flin_groups::routing::requests::RequestError;
use flin_membership::recovery::{Coordinator, Order, Survivors, survey};
use flin_meta::{Change, Sighting};
use flin_proto::peer::SurveyResponse;
use flin_storage::ids::{ClusterId, GroupId, NodeId};
use tokio::sync::oneshot;

use crate::control_plane::ControlPlane;
use crate::endpoints::{Endpoint, Endpoints};
use crate::ids::MachineId;
use crate::network::LATENCY_US;
use crate::runtime::{Owner, Spawner, Time};

/// The pause between two steps of a recovery.
const PAUSE_US: u64 = 500_000;

/// A simulated administrator who asks one node to recover the cluster.
#[derive(Clone)]
pub(crate) struct ForcedRecovery {
    pub machine_id: MachineId,
    pub cluster_id: ClusterId,
    pub time: Time,
    pub endpoints: Endpoints,
    pub control_plane: ControlPlane,
    pub spawner: Spawner,
}

impl ForcedRecovery {
    /// Retries the command until the cluster has accepted the loss of the nodes in `lost`.
    pub(crate) async fn run(self, lost: BTreeSet<NodeId>) {
        loop {
            self.time.sleep(PAUSE_US).await;
            let (reply, outcome) = oneshot::channel();
            let recovery = self.clone();
            let lost = lost.clone();
            if self.endpoints.get(self.machine_id).is_none() {
                continue;
            }

            // The task dies with the coordinator's process.
            self.spawner.spawn(Owner::Process(self.machine_id), async move {
                let _ = reply.send(recovery.step(lost).await);
            });

            let outcome = outcome.await.unwrap_or_else(|_| Err("the node has restarted".into()));
            self.control_plane.log(format!("forced recovery: {outcome:?}"));
            if outcome == Ok(true) {
                return;
            }
        }
    }

    /// Runs one step of the recovery, and returns whether the recovery is complete.
    async fn step(&self, lost: BTreeSet<NodeId>) -> Result<bool, String> {
        let endpoint = self.endpoints.get(self.machine_id).ok_or("the node is down")?;
        let state = endpoint.cluster_view.topology().cluster.clone().ok_or("it has no state")?;
        let coordinator = Coordinator {
            cluster_view: &endpoint.cluster_view,
            clock: &*endpoint.clock,
            survivors: self,
        };

        let answer = coordinator.recover(&state, lost, true).await;
        answer.map(|answer| answer.done).map_err(|refusal| refusal.to_string())
    }

    async fn connect(&self, node: NodeId) -> Result<(MachineId, Endpoint), String> {
        self.time.sleep(LATENCY_US.1).await;
        let mut endpoints = self.endpoints.all().into_iter();
        endpoints.find(|(_, endpoint)| endpoint.node == node).ok_or("it is down".into())
    }
}

impl Survivors for ForcedRecovery {
    async fn survey(&self, node: NodeId) -> Result<SurveyResponse, String> {
        let (_, endpoint) = self.connect(node).await?;
        let state = endpoint.cluster_view.topology().cluster.clone();
        Ok(survey::encode(replicas(&endpoint)?, state.as_deref()))
    }

    async fn send_order(&self, order: &Order) -> Result<(), String> {
        let (machine_id, endpoint) = self.connect(order.node()).await?;
        order.check(self.cluster_id, endpoint.node, &replicas(&endpoint)?)?;
        self.control_plane.store_order(machine_id, order.clone());
        Ok(())
    }

    async fn commit(&self, change: Change) -> Result<(), RequestError> {
        let endpoint = self.endpoints.get(self.machine_id).expect("the coordinator is running");
        endpoint.router.change(change).await
    }
}

fn replicas(endpoint: &Endpoint) -> Result<BTreeMap<GroupId, Sighting>, String> {
    let engine = endpoint.engine.upgrade().ok_or("it is down")?;
    let log = endpoint.log.upgrade().ok_or("it is down")?;
    survey::replicas(&*engine, &*log, &endpoint.cluster_view).map_err(|error| error.to_string())
}
