//! The transaction workload: Lua scripts, `MULTI`, `MSET`, `MGET`, transactions whose coordinators
//! fail, and plain reads and appends on the same keys. The history must be strictly serializable.
//!
//! Requests come in bursts on a few keys, so that even a small number of requests causes many
//! conflicts. Lists are stored as strings, because a coordinator blocks its thread when it fetches
//! a collection's elements.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::Outcome;
use flin_check::list_append::{Operation, Transaction};
use flin_data::operation::{Read, Reply, Write};
use flin_groups::routing::requests::{
    Batch, BatchResult, Operations, RequestError, Requests, Route,
};
use flin_resp::Value;
use flin_script::Digest;

use super::client::Client;
use super::coordinators::{Coordinators, coordinate, outcome_of};
use super::redis::{self, RedisRequest};
use crate::endpoints::Endpoint;
use crate::runtime::Owner;

/// The number of keys per burst.
const BURST_KEYS: u32 = 3;
/// The maximum pauses between bursts, and between the requests of a burst.
const BURST_PAUSE_US: u64 = 3_600_000;
const REQUEST_PAUSE_US: u64 = 15_000;
/// The number of reads that race with a write, and the maximum pause between them. Together, they
/// take about as long as a commit.
const RACING_READS: usize = 8;
const RACING_PAUSE_US: u64 = 2_000;
/// The first key for racing reads. It is higher than the keys of all bursts.
const FIRST_RACING_KEY: u32 = 1 << 20;
/// A range of even higher keys that no client writes.
const UNWRITTEN_KEYS: Range<u32> = (1 << 30)..(1 << 30) + 16;

/// The workload's script. Its first argument is a message to publish, or empty. The rest are pairs
/// of a key and a value to append, where an empty value means that the key is read.
const SCRIPT: &str = "
local replies = {}
for i = 2, #ARGV, 2 do
  replies[i / 2] = ARGV[i + 1] ~= '' and redis.call('APPEND', ARGV[i], ARGV[i + 1]) or redis.call('GET', ARGV[i])
end
if ARGV[1] ~= '' then redis.call('PUBLISH', 'channel', ARGV[1]) end
return replies";

/// The workload's history. Clones share the same history.
#[derive(Clone, Default)]
pub(crate) struct TransactionHistory {
    pub transactions: Rc<RefCell<Vec<Transaction>>>,
    /// The number of transactions that are acknowledged scripts.
    pub scripts: Rc<Cell<u64>>,
}

/// Sends requests through random nodes without waiting for their replies.
pub(crate) struct TransactionClient {
    client: Client,
    history: TransactionHistory,
    coordinators: Coordinators,
    last_value: u64,
    is_script_loaded: Rc<Cell<bool>>,
}

impl TransactionClient {
    pub fn new(client: Client, history: TransactionHistory, coordinators: Coordinators) -> Self {
        TransactionClient {
            client,
            history,
            coordinators,
            last_value: 0,
            is_script_loaded: Rc::default(),
        }
    }

    /// Sends bursts until the workload is stopped.
    pub async fn run(mut self) {
        let mut first_key = 0;
        let mut racing_key = FIRST_RACING_KEY;
        while !self.client.activity.is_stopped() {
            self.load_script();
            for _ in 0..self.client.prng.range(2, 16) {
                self.send_random(first_key);
                self.client.pause(REQUEST_PAUSE_US).await;
            }
            if self.client.prng.percent(30) {
                self.race_reads_with_a_write(racing_key).await;
                racing_key += BURST_KEYS;
            }
            first_key += BURST_KEYS * u32::from(self.client.prng.percent(75));
            self.client.pause(BURST_PAUSE_US).await;
        }
    }

    /// Reads every key, retrying each read until it succeeds.
    pub async fn read_all(mut self) {
        let history = self.history.transactions.clone();
        let mut unread: BTreeSet<u32> =
            history.borrow().iter().flat_map(|sent| &sent.operations).map(Operation::key).collect();
        let start = history.borrow().len();
        while !unread.is_empty() {
            unread.iter().for_each(|key| self.send_plain(Operation::Read(*key, Vec::new())));
            self.client.time.sleep(100_000).await;
            for read in &history.borrow()[start..] {
                if read.outcome == Outcome::Acknowledged {
                    unread.remove(&read.operations[0].key());
                }
            }
        }
    }

    /// Appends to some new keys with one `MULTI` or `MSET`, while `MGET` reads them repeatedly. No
    /// other request writes these keys, because below feature level 6, `MGET` may see only the
    /// later of two separate writes to different Raft groups.
    async fn race_reads_with_a_write(&mut self, first_key: u32) {
        let keys = first_key..first_key + BURST_KEYS;
        // Within one Raft group, `MGET` reads a single snapshot. If its keys span several groups,
        // it needs several reads, and only then could it see half of a log entry.
        let far_key = self.key_of_another_group(first_key).filter(|_| self.client.prng.percent(85));

        for round in 0..RACING_READS {
            if round == 1 {
                self.last_value += u64::from(BURST_KEYS);
                let values = (0..).map(|back| self.last_value - back);
                let appends: Vec<_> = keys
                    .clone()
                    .zip(values)
                    .map(|(key, value)| Operation::Append(key, value))
                    .collect();
                let is_mset = self.client.prng.percent(50);
                self.send_alone(
                    if is_mset { to_mset_request(&appends) } else { to_multi_request(&appends) },
                    appends,
                );
            }

            let read_keys = keys.clone().chain(far_key);
            let reads: Vec<_> = read_keys.map(|key| Operation::Read(key, Vec::new())).collect();
            let words = [Bytes::from("mget")].into_iter().chain(reads.iter().map(operation_key));
            self.send_alone(RedisRequest::Command(words.collect()), reads);
            self.client.pause(RACING_PAUSE_US).await;
        }
    }

    /// Returns an unwritten key that a random node believes to be in a different Raft group from
    /// `key`.
    fn key_of_another_group(&mut self, key: u32) -> Option<u32> {
        let topology = self.client.random_node()?.1.cluster_view.topology();
        let group_of = |key| {
            let name = operation_key(&Operation::Read(key, Vec::new()));
            topology.group_of(topology.partitioner.partition_of(&name))
        };
        let mut unwritten = UNWRITTEN_KEYS;
        unwritten.find(|other| group_of(*other) != group_of(key))
    }

    /// Sends `request`, which performs `operations`, through a random node.
    fn send_alone(&mut self, request: RedisRequest, operations: Vec<Operation>) {
        let Some((machine_id, endpoint)) = self.client.random_node() else { return };
        let complete = self.invoke(operations);
        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            complete(redis::run(&endpoint, vec![request]).await.remove(0).map(to_replies));
        });
    }

    fn send_random(&mut self, first_key: u32) {
        if self.client.prng.percent(40) {
            self.send_pipeline(first_key);
        }
        if self.client.prng.percent(20) {
            return self.send_plain_pipeline(first_key);
        }
        if self.client.prng.percent(60) {
            let operation = self.random_operation(first_key, 30);
            return self.send_plain(operation);
        }
        let count = self.client.prng.range(2, 4);
        let operations = (0..count).map(|_| self.random_operation(first_key, 50)).collect();
        self.send_transaction(operations);
    }

    fn random_operation(&mut self, first_key: u32, appends_percent: u64) -> Operation {
        let key = first_key + u32::try_from(self.client.prng.below(BURST_KEYS.into())).unwrap_or(0);
        self.last_value += 1;
        match self.client.prng.percent(appends_percent) {
            true => Operation::Append(key, self.last_value),
            false => Operation::Read(key, Vec::new()),
        }
    }

    fn send_plain(&mut self, operation: Operation) {
        let Some((machine_id, endpoint)) = self.client.random_node() else { return };
        let partition = self.client.partitioner.partition_of(&operation_key(&operation));
        let operations = match to_write(&operation) {
            Write::Ask(read) => Operations::Reads(vec![read]),
            write => Operations::Writes(vec![write]),
        };
        let complete = self.invoke(vec![operation]);
        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            let batch = Batch { partition, operations, route: Route::LEADER };
            complete(endpoint.router.run_all(vec![batch]).await.remove(0));
        });
    }

    /// Sends a pipeline of `APPEND` and `GET`.
    fn send_plain_pipeline(&mut self, first_key: u32) {
        let Some((machine_id, endpoint)) = self.client.random_node() else { return };
        let operations = [(); 3].map(|()| self.random_operation(first_key, 70));
        let requests = operations.iter().map(to_command).map(RedisRequest::Command).collect();
        let completions = operations.map(|operation| self.invoke(vec![operation]));
        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            let results = run_pipeline(&endpoint, requests).await;
            for (complete, result) in completions.into_iter().zip(results) {
                complete(result.map(|value| vec![to_reply(value)]));
            }
        });
    }

    /// Loads the script. All nodes are tried, because only the leader of the scripts' partition can
    /// access their rows without blocking.
    fn load_script(&mut self) {
        for (machine_id, endpoint) in self.client.endpoints.all() {
            let is_loaded = self.is_script_loaded.clone();
            self.client.spawner.spawn(Owner::Process(machine_id), async move {
                let load =
                    RedisRequest::Command(["script", "load", SCRIPT].map(Bytes::from).into());
                if !is_loaded.get() && redis::run(&endpoint, vec![load]).await[0].is_ok() {
                    is_loaded.set(true);
                }
            });
        }
    }

    /// Sends a pipeline of scripts and `MULTI` transactions, most of which stay within one
    /// partition. Half of the pipelines go to a node that believes it leads that partition, rightly
    /// or not.
    fn send_pipeline(&mut self, first_key: u32) {
        let partitioner = self.client.partitioner.clone();
        let partition_of =
            |operation: &Operation| partitioner.partition_of(&operation_key(operation));
        let partition = partition_of(&self.random_operation(first_key, 0));
        let mut nodes = self.client.endpoints.all();
        if self.client.prng.percent(50) {
            nodes.retain(|(_, endpoint)| endpoint.cluster_view.topology().leads(partition));
        }
        let Some((machine_id, endpoint)) = self.client.prng.pick(&nodes).cloned() else { return };

        let mut requests = Vec::new();
        let mut completions = Vec::new();
        for _ in 0..self.client.prng.range(1, 2) {
            let appends_percent = if self.client.prng.percent(50) { 0 } else { 60 };
            let mut operations =
                Vec::from([(); 3].map(|()| self.random_operation(first_key, appends_percent)));
            if self.client.prng.percent(80) {
                operations.retain(|operation| partition_of(operation) == partition);
            }
            if !operations.is_empty() {
                let (request, message) = self.random_request(&operations);
                let is_script = matches!(request, RedisRequest::Command(_));
                requests.push(request);
                completions.push((self.invoke(operations), is_script, message));
            }
        }

        let scripts = self.history.scripts.clone();
        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            let results = run_pipeline(&endpoint, requests).await;
            for ((complete, is_script, message), result) in completions.into_iter().zip(results) {
                scripts.set(scripts.get() + u64::from(is_script && result.is_ok()));
                if let Some(message) = message {
                    check_message(endpoint.published.count(&message), outcome_of(&result));
                }
                complete(result.map(to_replies));
            }
        });
    }

    /// Builds a request for `operations`, and returns it with the message that it publishes, if
    /// any.
    fn random_request(&mut self, operations: &[Operation]) -> (RedisRequest, Option<Bytes>) {
        let prng = &mut self.client.prng;
        if prng.percent(25) {
            return (to_multi_request(operations), None);
        }

        let message = prng.percent(40).then(|| Bytes::from(self.last_value.to_string()));
        // The executor only discovers the partitions and locks of undeclared keys while the script
        // runs.
        let named = &operations[..if prng.percent(50) { 1 } else { operations.len() }];
        let digest = Digest::of(SCRIPT.as_bytes()).to_string();
        let mut arguments = vec!["evalsha".into(), digest.into(), named.len().to_string().into()];
        arguments
            .extend(named.iter().map(operation_key).chain([message.clone().unwrap_or_default()]));
        arguments.extend(operations.iter().flat_map(|operation| {
            [operation_key(operation), appended_value(operation).unwrap_or_default()]
        }));
        (RedisRequest::Command(arguments), message)
    }

    fn send_transaction(&mut self, operations: Vec<Operation>) {
        let Some(node) = self.client.random_node() else { return };
        let complete = self.invoke(operations.clone());
        self.coordinators.spawn(&mut self.client, node, async move |coordinator| {
            coordinate(coordinator, operations.iter().map(to_write).collect(), complete).await;
        });
    }

    /// Records a transaction. Its outcome stays unknown until the returned function is called.
    fn invoke(&self, operations: Vec<Operation>) -> impl FnOnce(BatchResult) + use<> {
        let history = self.history.transactions.clone();
        let time = self.client.time.clone();
        let position = history.borrow().len();
        let from_us = time.now_us();
        let invoked =
            Transaction { from_us, to_us: from_us, outcome: Outcome::Unknown, operations };
        history.borrow_mut().push(invoked);

        move |result: BatchResult| {
            let transaction = &mut history.borrow_mut()[position];
            transaction.to_us = time.now_us();
            transaction.outcome = outcome_of(&result);
            let replies = result.unwrap_or_default();
            transaction.operations.iter_mut().zip(replies).for_each(record_reply);
        }
    }
}

/// Runs `requests` on one connection. The requests behind an unknown outcome get no reply, but they
/// may have been in flight too, so their outcomes are also unknown.
async fn run_pipeline(
    endpoint: &Endpoint,
    requests: Vec<RedisRequest>,
) -> Vec<Result<Value, RequestError>> {
    let mut results = redis::run(endpoint, requests).await;

    let mut is_behind_unknown = false;
    for result in &mut results {
        is_behind_unknown |= matches!(result, Err(RequestError::Unknown(_)));
        if is_behind_unknown && let Err(error) = result {
            *error = RequestError::Unknown(error.to_string());
        }
    }
    results
}

fn operation_key(operation: &Operation) -> Bytes {
    // Hashing spreads each burst's keys differently across the partitions.
    format!("list{:x}", crc32fast::hash(&operation.key().to_be_bytes())).into()
}

fn appended_value(operation: &Operation) -> Option<Bytes> {
    match operation {
        Operation::Append(_, value) => Some(value.to_be_bytes().to_vec().into()),
        Operation::Read(..) => None,
    }
}

fn to_command(operation: &Operation) -> Vec<Bytes> {
    match appended_value(operation) {
        Some(value) => vec!["append".into(), operation_key(operation), value],
        None => vec!["get".into(), operation_key(operation)],
    }
}

fn to_multi_request(operations: &[Operation]) -> RedisRequest {
    RedisRequest::Multi(operations.iter().map(to_command).collect())
}

/// Builds an `MSET` for `appends`. Setting a key that does not exist is equivalent to appending to
/// it.
fn to_mset_request(appends: &[Operation]) -> RedisRequest {
    let pairs = appends.iter().flat_map(|append| to_command(append).into_iter().skip(1));
    RedisRequest::Command([Bytes::from("mset")].into_iter().chain(pairs).collect())
}

fn to_write(operation: &Operation) -> Write {
    let key = operation_key(operation);
    match appended_value(operation) {
        Some(value) => Write::Append { key, value },
        None => Write::Ask(Read::Get { key }),
    }
}

/// Returns the replies to a transaction's operations. `MSET` has none.
fn to_replies(reply: Value) -> Vec<Reply> {
    match reply {
        Value::Array(values) => values.into_iter().map(to_reply).collect(),
        reply if reply == Value::OK => Vec::new(),
        other => panic!("unexpected reply to a transaction: {other:?}"),
    }
}

fn to_reply(value: Value) -> Reply {
    match value {
        Value::Bulk(bytes) => Reply::Bytes(bytes),
        Value::Integer(length) => Reply::Int(length),
        Value::Null => Reply::Nil,
        other => panic!("unexpected reply to a command: {other:?}"),
    }
}

/// Checks that a committed transaction published its message exactly once on the node where the
/// transaction ran.
fn check_message(count: usize, outcome: Outcome) {
    let expected = match outcome {
        Outcome::Acknowledged => 1..=1,
        Outcome::Failed => 0..=0,
        Outcome::Unknown => 0..=1,
    };
    assert!(
        expected.contains(&count),
        "a transaction has sent its messages {count} times: {outcome:?}"
    );
}

fn record_reply(pair: (&mut Operation, Reply)) {
    match pair {
        (Operation::Read(_, values), Reply::Bytes(bytes)) => {
            values.extend(bytes.as_chunks::<8>().0.iter().copied().map(u64::from_be_bytes));
        }
        (Operation::Read(..), Reply::Nil) | (Operation::Append(..), Reply::Int(_)) => {}
        (operation, reply) => panic!("{operation:?} has the unexpected reply {reply:?}"),
    }
}
