//! The pipeline workload: connections to any nodes must see one Redis server that does not fail.
//!
//! The workload consists of short *rounds*, in which a few connections send pipelines at the same
//! time. Each round has its own keys, so that its history is small enough for
//! [`flin_check::one_server`]. The keys are read again at the end of the run, which reveals the
//! writes that ran late.
//!
//! The promise starts at feature level 6, so a node gets no pipeline before it knows that level.

mod history;
mod requests;
mod rounds;

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::one_server::Command;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::PartitionId;
use tokio::sync::oneshot;

pub(crate) use self::history::PipelineHistory;
use self::requests::{SCRIPT, to_request};
use self::rounds::{KEYS, RoundPlanner, read_all_keys};
use super::client::Client;
use super::redis::{self, RedisRequest};
use crate::ids::MachineId;
use crate::runtime::Owner;

/// The maximum time by which a round precedes a fault. A round takes longer than this.
const HEAD_START_US: u64 = 20_000;
/// A connection's maximum pause before each pipeline. It is about as long as a commit.
const PIPELINE_PAUSE_US: u64 = 6_000;

/// Sends pipelines through random nodes.
pub(crate) struct PipelineClient {
    client: Client,
    history: PipelineHistory,
    is_script_loaded: Rc<Cell<bool>>,
}

impl PipelineClient {
    pub fn new(client: Client, history: PipelineHistory) -> Self {
        PipelineClient { client, history, is_script_loaded: Rc::default() }
    }

    /// Starts rounds until the workload is stopped, with pauses of up to `pause_us`.
    ///
    /// A fault would rarely hit a pipeline by chance, so a round also starts just before each of
    /// `fault_times_us`, which must be in ascending order.
    pub async fn run(mut self, pause_us: u64, fault_times_us: Vec<u64>) {
        while !self.client.activity.is_stopped() {
            self.load_script();
            self.start_round();

            let now_us = self.client.time.now_us();
            let mut next_us = now_us + 1 + self.client.prng.below(pause_us);
            if let Some(at_us) = fault_times_us.iter().find(|at| **at > now_us + HEAD_START_US) {
                next_us = next_us.min(at_us - self.client.prng.below(HEAD_START_US));
            }
            self.client.time.sleep_until(next_us).await;
        }
    }

    /// Reads the keys of every round, retrying until the reads succeed.
    pub async fn read_all(mut self) {
        for round in 0..self.history.rounds() {
            loop {
                self.client.time.sleep(PIPELINE_PAUSE_US).await;
                if let Some((machine_id, _)) = self.client.random_node()
                    && self.send(round, machine_id, read_all_keys()).await
                {
                    break;
                }
            }
        }
    }

    /// Starts the connections of a new round, without waiting for them.
    fn start_round(&mut self) {
        let keys = self.new_keys();
        let round = self.history.add_round(keys);

        for pipelines in RoundPlanner::new(self.client.prng.fork()).plan() {
            let connection = PipelineClient {
                client: self.client.fork(),
                history: self.history.clone(),
                is_script_loaded: self.is_script_loaded.clone(),
            };
            self.client.spawner.spawn(Owner::External, connection.connect(round, pipelines));
        }
    }

    /// Returns keys that no round has used. Consecutive keys are in different partitions, if the
    /// cluster has several.
    fn new_keys(&mut self) -> Vec<Bytes> {
        let partitioner = &self.client.partitioner;
        let mut partitions: Vec<_> = (0..partitioner.partitions()).map(PartitionId).collect();
        self.client.prng.shuffle(&mut partitions);
        partitions.truncate(self.client.prng.range(2, KEYS.into()) as usize);

        let round = self.history.rounds();
        let mut keys = Vec::new();
        for (key, partition) in (0..KEYS).zip(partitions.iter().cycle()) {
            let mut names = (0..u32::MAX).map(|n| Bytes::from(format!("round{round}-{key}-{n}")));
            let name = names.find(|name| partitioner.partition_of(name) == *partition);
            keys.push(name.expect("every partition has slots"));
        }
        keys
    }

    /// Loads [`SCRIPT`], unless it has already been loaded. All nodes are tried, because only the
    /// leader of the scripts' partition can access their rows without blocking.
    fn load_script(&self) {
        if self.is_script_loaded.get() {
            return;
        }

        for (machine_id, endpoint) in self.client.endpoints.all() {
            let is_loaded = self.is_script_loaded.clone();
            self.client.spawner.spawn(Owner::Process(machine_id), async move {
                let load = ["script", "load", SCRIPT].map(Bytes::from).into();
                if redis::run(&endpoint, vec![RedisRequest::Command(load)]).await[0].is_ok() {
                    is_loaded.set(true);
                }
            });
        }
    }

    /// Sends `pipelines` to a random node, one after another, until the connection is closed.
    async fn connect(mut self, round: usize, pipelines: Vec<Vec<Command>>) {
        let Some((machine_id, _)) = self.client.random_node() else { return };

        for commands in pipelines {
            // The checker orders two pipelines only if time passes between them.
            self.client.time.sleep(1 + self.client.prng.below(PIPELINE_PAUSE_US)).await;
            if !self.send(round, machine_id, commands).await {
                return;
            }
        }
    }

    /// Sends a pipeline and records it. Returns whether the connection is still open.
    async fn send(&mut self, round: usize, machine_id: MachineId, commands: Vec<Command>) -> bool {
        let Some(endpoint) = self.client.endpoints.get(machine_id) else { return false };
        if !endpoint.cluster_view.topology().allows(FeatureLevel::SIXTH) {
            return false;
        }

        let keys = self.history.keys(round);
        let mut requests = Vec::new();
        for command in &commands {
            let prefers_script = self.is_script_loaded.get() && self.client.prng.percent(50);
            requests.push(to_request(command, &keys, prefers_script));
        }

        let position = self.history.invoke(round, machine_id, self.client.time.now_us(), commands);
        let (sender, results) = oneshot::channel();
        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            let _ = sender.send(redis::run(&endpoint, requests).await);
        });

        // If the node dies, the outcome stays unknown.
        let Ok(results) = results.await else { return false };
        self.history.complete(round, position, self.client.time.now_us(), results)
    }
}
