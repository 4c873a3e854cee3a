//! Runs the production code for joins and repairs on machines whose node is not running.

use std::time::Duration;

use flin_groups::clock::{Clock, with_timeout};
use flin_membership::join::Applicant;
use flin_membership::network::{Network, Seeds};
use flin_membership::repair::prove_redundant;
use flin_proto::peer::{JoinRequest, JoinResponse};
use flin_storage::ids::NodeId;
use tokio::sync::oneshot;

use crate::clock::MachineClock;
use crate::control_plane::{ControlPlane, DiskStatus, StartRequest};
use crate::endpoints::Endpoints;
use crate::ids::MachineId;
use crate::network::{BlockedLinks, LATENCY_US};
use crate::runtime::{Owner, Spawner, Time};

/// The interval between repair attempts, and between checks of the desired members.
const RETRY_INTERVAL_US: u64 = 300_000;

/// A machine that sends join and repair requests to the running nodes.
#[derive(Clone)]
pub(crate) struct Caller {
    pub disk: DiskStatus,
    pub time: Time,
    pub endpoints: Endpoints,
    pub control_plane: ControlPlane,
    pub blocked: BlockedLinks,
    pub spawner: Spawner,
}

impl Caller {
    /// Joins the cluster with an empty disk. Gives up if the machine stops being a desired member.
    pub(crate) async fn join(self) {
        let DiskStatus { machine_id, disk_id, .. } = self.disk;
        let name = machine_id.node_name();
        let applicant = Applicant {
            peer_address: peer_address(machine_id),
            client_address: format!("{name}:6384"),
            name,
            zone: String::new(),
            key_families: None,
        };
        let nonce = format!("00000000-0000-4000-8000-{disk_id:012x}");
        let clock = MachineClock::new(self.time.clone());

        let is_unwanted = async {
            while self.control_plane.desired_members().contains(&machine_id) {
                self.time.sleep(RETRY_INTERVAL_US).await;
            }
        };
        tokio::select! {
            biased;
            joined = applicant.join(&self, &clock, &nonce) => {
                let joined = joined.expect("no process runs on a machine with an empty disk");
                let format = joined.state.feature_level;
                let start = StartRequest { machine_id, disk_id, node: joined.node, format };
                self.control_plane.request_start(start);
            }
            () = is_unwanted => self.control_plane.end_join(disk_id),
        }
    }

    /// Retries until the cluster proves that it does not need this node's data, and then requests
    /// that the disk be wiped.
    pub(crate) async fn repair(self) {
        while prove_redundant(&self, &self.disk.machine_id.node_name()).await.is_err() {
            self.time.sleep(RETRY_INTERVAL_US).await;
        }
        self.control_plane.request_wipe(self.disk);
    }

    fn machine_at(&self, address: &str) -> Option<MachineId> {
        let mut machines = self.control_plane.disks().into_iter().map(|disk| disk.machine_id);
        machines.find(|machine_id| peer_address(*machine_id) == address)
    }

    /// Waits for the link's latency, or forever if the link is blocked.
    async fn wait_for_link(&self, from: MachineId, to: MachineId) {
        self.time.sleep(LATENCY_US.1).await;
        if self.blocked.contains(from, to) {
            std::future::pending().await
        }
    }
}

impl Network for Caller {
    async fn seeds(&self) -> Seeds {
        let machines = self.control_plane.disks().into_iter().map(|disk| disk.machine_id);
        let others = machines.filter(|machine_id| *machine_id != self.disk.machine_id);
        Seeds { addresses: others.map(peer_address).collect(), lookup_error: None }
    }

    async fn ask(
        &self,
        address: &str,
        request: JoinRequest,
        timeout: Duration,
    ) -> Result<JoinResponse, String> {
        let own = self.disk.machine_id;
        let other = self.machine_at(address).ok_or("there is no such machine")?;
        let call = async {
            self.wait_for_link(own, other).await;
            let endpoint = self.endpoints.get(other).ok_or("the connection is refused")?;

            // Run the task as part of the responding process, so that it is paused and killed along
            // with that process.
            let (reply, answer) = oneshot::channel();
            self.spawner.spawn(Owner::Process(other), async move {
                let _ = reply.send(endpoint.responder.answer(request).await);
            });
            let answer = answer.await.map_err(|_| "the connection broke")?;

            self.wait_for_link(other, own).await;
            answer.map_err(|refusal| refusal.to_string())
        };

        let clock: &dyn Clock = &MachineClock::new(self.time.clone());
        with_timeout(clock, timeout, call).await.unwrap_or_else(|| Err("it does not answer".into()))
    }

    async fn has_node_at(&self, address: &str, node: NodeId) -> bool {
        let endpoint = self.machine_at(address).and_then(|machine| self.endpoints.get(machine));
        endpoint.is_some_and(|endpoint| endpoint.node == node)
    }
}

fn peer_address(machine_id: MachineId) -> String {
    format!("{}:6383", machine_id.node_name())
}
