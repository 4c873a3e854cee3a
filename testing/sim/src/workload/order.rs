//! The order workload: a pipeline's requests keep their order within a Raft group, whichever node
//! they are sent through.
//!
//! Each race uses three new keys, so that a late write from an earlier race cannot change them. `A`
//! is in one partition, and `B` and `C` are in another partition of the same Raft group, if there
//! is one.
//!
//! ```text
//! writer   SET A, GET C, SET B
//! rival    SET C, GET A             at the same time as the writer
//! readers  GET B, GET A             while the writes commit
//! ```
//!
//! A reader that finds `B` must find `A`. In addition, the writer must find `C` or the rival must
//! find `A`. If neither finds its key, a read has overtaken the write that precedes it.
//!
//! A pipeline is only checked if its node knows that the keys are in one Raft group. If the first
//! write is not acknowledged, nothing is guaranteed.
//!
//! In half of the races, a script reads and writes `A` without declaring it. A script stays in
//! order with all other requests, so the two partitions can then be in any Raft groups.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use flin_groups::routing::requests::{RequestError, Topology};
use flin_resp::Value;
use flin_script::Digest;
use flin_storage::ids::PartitionId;

use super::client::Client;
use super::redis::{self, RedisRequest};
use crate::endpoints::Endpoint;
use crate::ids::MachineId;
use crate::runtime::Owner;

/// The maximum pause between two races.
const RACE_PAUSE_US: u64 = 3_000_000;
/// The number of readers per race, and the maximum pause before each. Together, the readers take
/// about as long as a commit.
const READERS: usize = 4;
const READER_PAUSE_US: u64 = 4_000;
/// How long the final race, which runs on a healthy cluster, is given to finish.
const LAST_RACE_US: u64 = 200_000;

/// A script that runs the command given in its arguments.
const SCRIPT: &str = "return redis.call(unpack(ARGV))";

/// The workload's history. Clones share the same history.
#[derive(Clone, Default)]
pub(crate) struct OrderHistory {
    races: Rc<RefCell<Vec<Race>>>,
    is_script_loaded: Rc<Cell<bool>>,
}

#[derive(Debug)]
struct Race {
    /// `A`, `B` and `C`.
    keys: [Bytes; 3],
    spans_partitions: bool,
    /// Whether `A` is accessed through [`SCRIPT`].
    has_script: bool,
    /// The key that the script declares. It is in the same partition as `A`.
    declared_key: Bytes,
    /// The replies to the pipelines whose order is guaranteed.
    pipelines: Vec<(Role, Vec<Result<Value, RequestError>>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Writer,
    Rival,
    Reader,
}

impl OrderHistory {
    /// Returns the number of two-partition pipelines whose order was checked.
    pub fn checked_pipelines(&self) -> u64 {
        let races = self.races.borrow();
        let checked = races.iter().filter(|race| race.spans_partitions && race.has_written());
        checked.map(|race| race.pipelines.len() as u64).sum()
    }

    /// Describes a race in which a request overtook an earlier one, if there is such a race.
    pub fn anomaly(&self) -> Option<String> {
        let races = self.races.borrow();
        let race = races.iter().find(|race| race.is_out_of_order())?;
        Some(format!("a pipeline has lost its order: {race:?}"))
    }
}

impl Race {
    /// Returns whether the write to `A` was acknowledged.
    fn has_written(&self) -> bool {
        self.pipelines.iter().any(|(role, replies)| *role == Role::Writer && replies[0].is_ok())
    }

    fn is_out_of_order(&self) -> bool {
        // The first request succeeded and, if it was a read, found its key. The second request did
        // not find its key.
        let has_missed = |wanted: Role| {
            self.pipelines.iter().any(|(role, replies)| {
                *role == wanted
                    && matches!(
                        &replies[..],
                        [Ok(first), Ok(Value::Null), ..] if *first != Value::Null
                    )
            })
        };
        (self.has_written() && has_missed(Role::Reader))
            || (has_missed(Role::Writer) && has_missed(Role::Rival))
    }
}

impl Role {
    fn requests(self, race: &Race) -> Vec<RedisRequest> {
        let [a, b, c] = &race.keys;
        let set = |key: &Bytes| vec!["set".into(), key.clone(), "1".into()];
        let get = |key: &Bytes| vec!["get".into(), key.clone()];
        let commands = match self {
            Role::Writer => vec![set(a), get(c), set(b)],
            Role::Rival => vec![set(c), get(a)],
            Role::Reader => vec![get(b), get(a)],
        };

        let request = |mut command: Vec<Bytes>| {
            if race.has_script && command[1] == a {
                let digest = Digest::of(SCRIPT.as_bytes()).to_string();
                let declared = race.declared_key.clone();
                command.splice(..0, ["evalsha".into(), digest.into(), "1".into(), declared]);
            }
            RedisRequest::Command(command)
        };
        commands.into_iter().map(request).collect()
    }
}

/// Sends pipelines through random nodes without waiting for their replies.
pub(crate) struct OrderClient {
    pub client: Client,
    pub history: OrderHistory,
}

impl OrderClient {
    /// Runs races until the workload is stopped.
    pub async fn run(mut self) {
        while !self.client.activity.is_stopped() {
            self.race().await;
            self.client.pause(RACE_PAUSE_US).await;
        }
    }

    /// Runs one race on a healthy cluster.
    pub async fn run_once(mut self) {
        self.race().await;
        self.client.time.sleep(LAST_RACE_US).await;
    }

    async fn race(&mut self) {
        let Some((machine_id, endpoint)) = self.client.random_node() else { return };
        let topology = endpoint.cluster_view.topology();
        let has_script = self.history.is_script_loaded.get() && self.client.prng.percent(50);
        let partitions = self.choose_partitions(&topology, has_script);
        if !guarantees_order(&topology, partitions, has_script) {
            return;
        }
        self.load_script(machine_id, endpoint);

        let position = self.history.races.borrow().len();
        let [one, other] = partitions;
        let [declared_key, keys @ ..] = [("d", one), ("a", one), ("b", other), ("c", other)]
            .map(|(name, partition)| self.key_in(partition, &format!("order{position}{name}")));
        let spans_partitions = one != other;
        let race = Race { keys, spans_partitions, has_script, declared_key, pipelines: Vec::new() };
        self.history.races.borrow_mut().push(race);

        self.send(position, Role::Writer, partitions);
        self.send(position, Role::Rival, partitions);
        for _ in 0..READERS {
            self.client.pause(READER_PAUSE_US).await;
            self.send(position, Role::Reader, partitions);
        }
    }

    /// Loads [`SCRIPT`] for later races, unless it has already been loaded.
    fn load_script(&self, machine_id: MachineId, endpoint: Endpoint) {
        let is_loaded = self.history.is_script_loaded.clone();
        if is_loaded.get() {
            return;
        }

        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            let load = RedisRequest::Command(["script", "load", SCRIPT].map(Bytes::from).into());
            if redis::run(&endpoint, vec![load]).await[0].is_ok() {
                is_loaded.set(true);
            }
        });
    }

    /// Picks two partitions, which are in the same Raft group unless the race uses a script. If no
    /// such pair exists, returns the same partition twice.
    fn choose_partitions(&mut self, topology: &Topology, has_script: bool) -> [PartitionId; 2] {
        let mut partitions: Vec<_> =
            (0..self.client.partitioner.partitions()).map(PartitionId).collect();
        self.client.prng.shuffle(&mut partitions);
        if has_script {
            return [partitions[0], partitions[partitions.len() - 1]];
        }

        let mut by_group = BTreeMap::new();
        let pair = partitions.iter().find_map(|partition| {
            Some([by_group.insert(topology.group_of(*partition), *partition)?, *partition])
        });
        pair.unwrap_or([partitions[0]; 2])
    }

    fn key_in(&self, partition: PartitionId, prefix: &str) -> Bytes {
        let mut keys = (0..u32::MAX).map(|number| Bytes::from(format!("{prefix}{number}")));
        keys.find(|key| self.client.partitioner.partition_of(key) == partition)
            .expect("every partition has slots")
    }

    /// Sends `role`'s pipeline for the race at `position`, whose keys are in `partitions`.
    fn send(&mut self, position: usize, role: Role, partitions: [PartitionId; 2]) {
        let Some((machine_id, endpoint)) = self.client.random_node() else { return };
        let history = self.history.races.clone();
        let requests = role.requests(&history.borrow()[position]);
        let has_script = history.borrow()[position].has_script;

        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            // No other task runs between this check and the splitting of the pipeline, so both use
            // exactly the same topology.
            let is_promised =
                || guarantees_order(&endpoint.cluster_view.topology(), partitions, has_script);
            let was_promised = is_promised();
            let replies = redis::run(&endpoint, requests).await;

            if was_promised && is_promised() {
                history.borrow_mut()[position].pipelines.push((role, replies));
            }
        });
    }
}

/// Returns whether a node that sees `topology` guarantees the order of requests to these
/// partitions.
fn guarantees_order(topology: &Topology, [one, other]: [PartitionId; 2], has_script: bool) -> bool {
    let is_one_group =
        topology.group_of(one).is_some_and(|group| topology.group_of(other) == Some(group));
    has_script || is_one_group
}
