//! A cluster in memory: the real state machines of all partitions, without log, raft or network.

use std::sync::{Arc, Mutex};

use flin_data::apply::apply_partition;
use flin_data::command::{Command, Committed, Content};
use flin_data::keys::PartitionState;
use flin_data::operation::{Reply, Write};
use flin_data::read::{ReadOutcome, read_all};
use flin_engine::memory::MemoryEngine;
use flin_groups::routing::requests::{
    BatchResult, Operations, RequestError, Requests, Route, Topology,
};
use flin_meta::{Genesis, GenesisMember};
use flin_storage::engine::{Engine, WriteBatch};
use flin_storage::ids::{ClusterId, NodeId, PartitionId, Timestamp};

/// The cluster. Clones are the same one.
#[derive(Clone)]
pub struct MemoryCluster(Arc<Inner>);

struct Inner {
    engine: MemoryEngine,
    state: Mutex<State>,
}

struct State {
    topology: Topology,
    now: Timestamp,
    records: Vec<PartitionState>,
    /// What every request to a partition is answered with, if anything.
    failures: Vec<Option<RequestError>>,
    /// How many runs of reads came for replicas that need not lead.
    replica_reads: usize,
}

impl MemoryCluster {
    /// A formed cluster of one node with `partitions`.
    pub fn new(partitions: u16) -> Self {
        let member = GenesisMember {
            name: "node-0".into(),
            node_id: NodeId(1),
            peer_address: "127.0.0.1:6383".into(),
            client_address: "127.0.0.1:6384".into(),
            zone: String::new(),
        };
        let cluster_id = ClusterId(7);
        let genesis =
            Genesis { cluster_id, partitions, replication_factor: 1, members: vec![member] };
        let mut cluster = genesis.begin().expect("the genesis is valid");
        cluster.formed = true;
        let all = usize::from(partitions);
        let topology = Topology {
            groups: (0..partitions).map(|it| PartitionId(it).first_group()).collect(),
            node: NodeId(1),
            cluster: Some(Arc::new(cluster)),
            leaders: vec![Some(NodeId(1)); all],
            serving: Ok(()),
            space_is_short: false,
        };
        let state = State {
            topology,
            now: Timestamp(1_000_000),
            records: vec![PartitionState::initial(); all],
            failures: vec![None; all],
            replica_reads: 0,
        };
        MemoryCluster(Arc::new(Inner { engine: MemoryEngine::new(), state: Mutex::new(state) }))
    }

    /// From now on clients are not served, for the reason given.
    pub fn close(&self, reason: &str) {
        self.0.state.lock().unwrap().topology.serving = Err(reason.to_owned());
    }

    /// From now on `partition` answers every request with `error`.
    pub fn fail(&self, partition: PartitionId, error: RequestError) {
        self.0.state.lock().unwrap().failures[usize::from(partition.0)] = Some(error);
    }

    /// How many runs of reads came for replicas that need not lead.
    pub fn replica_reads(&self) -> usize {
        self.0.state.lock().unwrap().replica_reads
    }

    /// Moves the leaders' clock.
    pub fn pass_ms(&self, ms: u64) {
        let mut state = self.0.state.lock().unwrap();
        state.now = state.now.plus_ms(ms);
    }
}

impl State {
    fn check(&self, partition: PartitionId) -> Result<(), RequestError> {
        match &self.failures[usize::from(partition.0)] {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    fn apply(
        &mut self,
        engine: &MemoryEngine,
        partition: PartitionId,
        index: usize,
        writes: Vec<Write>,
    ) -> Vec<Reply> {
        let record = &mut self.records[index];
        let entry = Committed {
            index: record.applied.next(),
            term: record.applied_term,
            content: Content::Command(Command { stamp: self.now, writes }),
        };
        let mut batch = WriteBatch::default();
        let replies = apply_partition(engine, partition, record, [entry], &mut batch).unwrap();
        engine.write(batch).unwrap();
        replies.into_iter().next().expect("one entry gives one list of replies")
    }
}

impl Requests for MemoryCluster {
    async fn run(
        &self,
        partition: PartitionId,
        operations: Operations,
        route: Route,
    ) -> BatchResult {
        let mut state = self.0.state.lock().unwrap();
        state.replica_reads += usize::from(route.stale_reads);
        state.check(partition)?;
        let index = usize::from(partition.0);
        let engine = &self.0.engine;
        let reads = match operations {
            Operations::Writes(writes) => return Ok(state.apply(engine, partition, index, writes)),
            Operations::Reads(reads) => reads,
        };
        loop {
            let now = state.now;
            match read_all(engine, partition, &state.records[index], now, &reads).unwrap() {
                ReadOutcome::Reply(replies) => return Ok(replies),
                ReadOutcome::ExpireFirst => {
                    state.apply(engine, partition, index, vec![Write::ExpireDue { limit: 100 }]);
                }
            }
        }
    }

    fn topology(&self) -> Arc<Topology> {
        Arc::new(self.0.state.lock().unwrap().topology.clone())
    }
}
