//! The order workload: a pipeline keeps its order within a Raft group, through any node.
//!
//! Each race has three new keys, so that no late write of an earlier race can change them. `A` is
//! in one partition, and `B` and `C` are in another one of the same group, if there is one.
//!
//! ```text
//! writer   SET A, GET C, SET B
//! rival    SET C, GET A             at the same time as the writer
//! readers  GET B, GET A             while the writes commit
//! ```
//!
//! A reader that finds `B` has to find `A`. The writer finds `C`, or the rival finds `A`: both find
//! nothing only if a read has overtaken the write before it.
//!
//! A pipeline counts only if its node knows the keys to be in one group, and all nodes to be of
//! this version. A first write that is not acknowledged promises nothing.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use flin_data::slot::partition_of_key;
use flin_groups::routing::requests::{RequestError, Topology};
use flin_resp::Value;
use flin_storage::ids::{FeatureLevel, PartitionId};

use super::client::Client;
use super::redis::{self, RedisRequest};
use crate::runtime::Owner;

/// The longest pause between two races.
const RACE_PAUSE_US: u64 = 3_000_000;
/// The readers of a race, and the longest pause before each. Together they last about a commit.
const READERS: usize = 4;
const READER_PAUSE_US: u64 = 4_000;
/// How long the race in a healthy cluster gets to end.
const LAST_RACE_US: u64 = 200_000;

/// What the workload has done. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct OrderHistory(Rc<RefCell<Vec<Race>>>);

#[derive(Debug)]
struct Race {
    /// `A`, `B` and `C`.
    keys: [Bytes; 3],
    spans_partitions: bool,
    /// The replies of the pipelines whose order is promised.
    pipelines: Vec<(Role, Vec<Result<Value, RequestError>>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Writer,
    Rival,
    Reader,
}

impl OrderHistory {
    /// The number of pipelines over two partitions whose order was checked.
    pub fn checked_pipelines(&self) -> u64 {
        let races = self.0.borrow();
        let checked = races.iter().filter(|race| race.spans_partitions && race.has_written());
        checked.map(|race| race.pipelines.len() as u64).sum()
    }

    /// A race in which a request has overtaken an earlier one.
    pub fn anomaly(&self) -> Option<String> {
        let races = self.0.borrow();
        let race = races.iter().find(|race| race.is_out_of_order())?;
        Some(format!("a pipeline has lost its order: {race:?}"))
    }
}

impl Race {
    /// Whether the write of `A` was acknowledged.
    fn has_written(&self) -> bool {
        self.pipelines.iter().any(|(role, replies)| *role == Role::Writer && replies[0].is_ok())
    }

    fn is_out_of_order(&self) -> bool {
        // The first request has succeeded, and has found its key if it reads. The second has not.
        let has_missed = |wanted: Role| {
            self.pipelines.iter().any(|(role, replies)| {
                *role == wanted
                    && matches!(&replies[..], [Ok(one), Ok(Value::Null), ..] if *one != Value::Null)
            })
        };
        (self.has_written() && has_missed(Role::Reader))
            || (has_missed(Role::Writer) && has_missed(Role::Rival))
    }
}

impl Role {
    fn requests(self, [a, b, c]: &[Bytes; 3]) -> Vec<RedisRequest> {
        let set = |key: &Bytes| RedisRequest::Command(vec!["set".into(), key.clone(), "1".into()]);
        let get = |key: &Bytes| RedisRequest::Command(vec!["get".into(), key.clone()]);
        match self {
            Role::Writer => vec![set(a), get(c), set(b)],
            Role::Rival => vec![set(c), get(a)],
            Role::Reader => vec![get(b), get(a)],
        }
    }
}

/// Sends pipelines through random nodes without waiting for their replies.
pub(crate) struct OrderClient {
    pub client: Client,
    pub history: OrderHistory,
}

impl OrderClient {
    /// Runs races until it is stopped.
    pub async fn run(mut self) {
        while !self.client.activity.is_stopped() {
            self.race().await;
            self.client.pause(RACE_PAUSE_US).await;
        }
    }

    /// Runs one race in a healthy cluster. A run that mixes versions has no other.
    pub async fn run_once(mut self) {
        self.race().await;
        self.client.time.sleep(LAST_RACE_US).await;
    }

    async fn race(&mut self) {
        let Some((_, endpoint)) = self.client.random_node() else { return };
        let topology = endpoint.cluster_view.topology();
        let partitions = self.choose_partitions(&topology);
        if !promises_order(&topology, partitions) {
            return;
        }

        let (position, [one, other]) = (self.history.0.borrow().len(), partitions);
        let keys = [("a", one), ("b", other), ("c", other)]
            .map(|(name, partition)| self.key_in(partition, &format!("order{position}{name}")));
        let race = Race { keys, spans_partitions: one != other, pipelines: Vec::new() };
        self.history.0.borrow_mut().push(race);

        self.send(position, Role::Writer, partitions);
        self.send(position, Role::Rival, partitions);
        for _ in 0..READERS {
            self.client.pause(READER_PAUSE_US).await;
            self.send(position, Role::Reader, partitions);
        }
    }

    /// Two partitions of one group, or else the same one twice.
    fn choose_partitions(&mut self, topology: &Topology) -> [PartitionId; 2] {
        let mut partitions = Vec::from_iter((0..self.client.partitions).map(PartitionId));
        self.client.prng.shuffle(&mut partitions);

        let mut by_group = BTreeMap::new();
        let pair = partitions.iter().find_map(|partition| {
            Some([by_group.insert(topology.group_of(*partition), *partition)?, *partition])
        });
        pair.unwrap_or([partitions[0]; 2])
    }

    fn key_in(&self, partition: PartitionId, prefix: &str) -> Bytes {
        let mut keys = (0..u32::MAX).map(|number| Bytes::from(format!("{prefix}{number}")));
        keys.find(|key| partition_of_key(key, self.client.partitions) == partition)
            .expect("every partition has slots")
    }

    /// Sends the pipeline of `role` in the race at `position`, whose keys are in `partitions`.
    fn send(&mut self, position: usize, role: Role, partitions: [PartitionId; 2]) {
        let Some((machine_id, endpoint)) = self.client.random_node() else { return };
        let history = self.history.0.clone();
        let requests = role.requests(&history.borrow()[position].keys);

        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            // The pipeline is divided by this very topology, since no other task runs in between.
            let is_promised = || promises_order(&endpoint.cluster_view.topology(), partitions);
            let was_promised = is_promised();
            let replies = redis::run(&endpoint, requests).await;

            if was_promised && is_promised() {
                history.borrow_mut()[position].pipelines.push((role, replies));
            }
        });
    }
}

/// Whether a node that sees `topology` keeps the order of requests to these partitions.
fn promises_order(topology: &Topology, [one, other]: [PartitionId; 2]) -> bool {
    topology.allows(FeatureLevel::FOURTH)
        && topology.group_of(one).is_some_and(|group| topology.group_of(other) == Some(group))
}
