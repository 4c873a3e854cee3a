//! The key workload: clients read, write and compare-and-set a few keys. The history must be
//! linearizable.
//!
//! A client has one request in flight at a time. Failed operations are not recorded. An operation
//! without a response is recorded as pending, because it may take effect at any later time, or
//! never.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::linear::{Action, Operation, Response};
use flin_data::operation::{Condition, Expiry, Read, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_groups::STALENESS_MAX;
use flin_groups::routing::requests::RequestError;
use flin_groups::routing::requests::Route;
use flin_storage::ids::PartitionId;
use tokio::sync::oneshot;

use super::client::Activity;
use super::connection::{Connection, Request, TIMEOUT_US};
use crate::endpoints::Endpoints;
use crate::prng::Prng;
use crate::runtime::{Owner, Spawner, Time};

/// The number of keys in an object.
const KEYS_PER_OBJECT: u8 = 3;
/// The combined resolution of the clock that sets a deadline and the clock that is compared with
/// it. Timestamps are in whole milliseconds.
const CLOCK_RESOLUTION_US: u64 = 2_000;

/// The number of the first client that reads from any replica, not just the leader.
pub const FIRST_REPLICA_READER: u32 = 1 << 16;

/// The history of all clients. Clones share the same history.
#[derive(Clone, Default)]
pub struct KeyHistory(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    operations: Vec<Operation>,
    /// The number of requests that have finished, with or without a response.
    ended: u32,
    next_value: i64,
    unexpected_replies: Vec<String>,
}

impl KeyHistory {
    /// Returns all operations that did not fail.
    pub fn operations(&self) -> Vec<Operation> {
        self.0.borrow().operations.clone()
    }

    /// Returns the number of requests that have finished, with or without a response.
    pub fn ended(&self) -> u32 {
        self.0.borrow().ended
    }

    /// Returns the replies that do not match their requests.
    pub fn unexpected_replies(&self) -> Vec<String> {
        self.0.borrow().unexpected_replies.clone()
    }

    /// Returns a value that has never been written.
    fn new_value(&self) -> i64 {
        let mut state = self.0.borrow_mut();
        state.next_value += 1_000;
        state.next_value
    }
}

/// The workload's keys, grouped into objects of [`KEYS_PER_OBJECT`] keys each.
#[derive(Clone, Debug)]
pub struct Keyspace {
    /// The number of keys.
    pub keys: u8,
    /// The cluster's mapping from keys to partitions.
    pub partitioner: Partitioner,
    /// The maximum clock error. `None` means that the error is unbounded, so no key may have a TTL.
    pub clock_error_us: Option<u64>,
}

impl Keyspace {
    /// Returns the number of objects.
    pub fn objects(&self) -> u32 {
        u32::from(self.keys.div_ceil(KEYS_PER_OBJECT))
    }

    fn key(object: u32, key: u8) -> Bytes {
        format!("{{o{object}}}{key}").into()
    }

    fn partition(&self, object: u32) -> PartitionId {
        self.partitioner.partition_of(&Keyspace::key(object, 0))
    }

    /// Returns the maximum clock error, including the clock resolution.
    pub fn clock_error_max_us(&self) -> u64 {
        self.clock_error_us.unwrap_or(0) + CLOCK_RESOLUTION_US
    }
}

/// A client of the key workload.
pub struct KeyClient {
    /// The client's id in the history.
    pub number: u32,
    /// The simulated time.
    pub time: Time,
    /// The nodes that the client can connect to.
    pub endpoints: Endpoints,
    /// The spawner that runs requests on the nodes.
    pub spawner: Spawner,
    /// The source of the client's random choices.
    pub prng: Prng,
    /// The keys that the client operates on.
    pub keyspace: Keyspace,
    /// The history that operations are recorded in.
    pub history: KeyHistory,
    /// The signal that stops the client.
    pub activity: Activity,
    /// The maximum pause between two operations.
    pub pause_us: u64,
}

impl KeyClient {
    /// Executes random operations until the workload is stopped.
    pub async fn run(mut self) {
        let _active = self.activity.start();
        while !self.activity.is_stopped() {
            let pause_us = self.prng.below(self.pause_us + 1);
            self.time.sleep(pause_us).await;
            let object =
                u32::try_from(self.prng.below(self.keyspace.objects().into())).unwrap_or(0);
            let action = self.random_action();
            self.execute(object, action).await;
        }
    }

    /// Reads from any replica, not just the leader, until the workload is stopped.
    ///
    /// Such a read may return values that were current up to [`STALENESS_MAX`] before its
    /// invocation, and may return older values than the previous read. Each read is therefore
    /// recorded with an earlier invocation time, and as its client's only operation.
    pub async fn run_replica_reads(mut self) {
        let _active = self.activity.start();
        while !self.activity.is_stopped() {
            self.time.sleep(1 + self.prng.below(self.pause_us)).await;
            let object = self.prng.below(self.keyspace.objects().into());
            self.read_replica(u32::try_from(object).unwrap_or(0)).await;
            self.number += 1;
        }
    }

    async fn read_replica(&mut self, object: u32) {
        let Some((machine_id, endpoint)) = self.prng.pick(&self.endpoints.all()).cloned() else {
            return;
        };
        let action = Action::Get((0..KEYS_PER_OBJECT).collect());
        let Request::Read(read) = request(object, &action) else { return };
        let partition = self.keyspace.partition(object);

        // A node measures staleness with its own clock, which may run 10% slow.
        let staleness_us = u64::try_from(STALENESS_MAX.as_micros()).unwrap_or(u64::MAX) / 8 * 9;
        let from_us = self.time.now_us().saturating_sub(staleness_us);

        let (reply, result) = oneshot::channel();
        let in_part = self.prng.percent(50);
        self.spawner.spawn(Owner::Process(machine_id), async move {
            let route = Route { forward: false, stale_reads: true };
            let result = Request::Read(read).send_via(&endpoint, partition, route, in_part).await;
            let _ = reply.send(result.ok().map(Ok));
        });
        let result = tokio::select! {
            biased;
            result = result => result.ok().flatten(),
            () = self.time.sleep(TIMEOUT_US) => None,
        };

        // If there is no result, a real node would have forwarded the read to the leader.
        if result.is_some() {
            self.record(object, action, from_us, result);
        }
    }

    /// Reads every key, retrying each read until it succeeds.
    pub async fn read_all(mut self) {
        for object in 0..self.keyspace.objects() {
            let keys: Vec<u8> = (0..KEYS_PER_OBJECT).collect();
            while !self.execute(object, Action::Get(keys.clone())).await {
                self.time.sleep(50_000).await;
            }
        }
    }

    fn random_action(&mut self) -> Action {
        let key = u8::try_from(self.prng.below(KEYS_PER_OBJECT.into())).unwrap_or(0);
        let value = self.history.new_value();
        let all = || (0..KEYS_PER_OBJECT).collect::<Vec<u8>>();
        match self.prng.below(100) {
            0..25 => Action::Get(vec![key]),
            25..40 => Action::Get(all()),
            40..52 => Action::Put { pairs: vec![(key, value)] },
            52..60 => {
                let pairs = all().into_iter().map(|key| (key, value + i64::from(key)));
                Action::Put { pairs: pairs.collect() }
            }
            60..70 => Action::Add { key, by: 1 + i64::from(self.prng.percent(50)) },
            70..76 => {
                Action::CompareAndSet { key, expected: self.recent_value(), value: Some(value) }
            }
            76..80 => Action::Swap { key, value: self.prng.percent(60).then_some(value) },
            80..84 => {
                Action::Delete { keys: if self.prng.percent(50) { vec![key] } else { all() } }
            }
            _ if self.keyspace.clock_error_us.is_some() => {
                let ttl_us = 1_000 * self.prng.range(50, 3_000);
                Action::PutWithTtl { key, value, ttl_us }
            }
            _ => Action::Put { pairs: vec![(key, value)] },
        }
    }

    /// Picks a value that a key may currently hold, from the last few operations.
    fn recent_value(&mut self) -> Option<i64> {
        let operations = &self.history.0.borrow().operations;
        let recent = &operations[operations.len().saturating_sub(8)..];
        let values = recent.iter().filter_map(|operation| match &operation.response {
            Some(Response::Values(values)) => values.iter().flatten().next().copied(),
            Some(Response::Found(found)) => *found,
            _ => match &operation.action {
                Action::Put { pairs } => pairs.first().map(|(_, value)| *value),
                _ => None,
            },
        });
        self.prng.pick(&values.collect::<Vec<_>>()).copied()
    }

    /// Executes and records an operation. Returns whether there was a response.
    async fn execute(&mut self, object: u32, action: Action) -> bool {
        let endpoints = self.endpoints.all();
        let Some((machine_id, endpoint)) = self.prng.pick(&endpoints).cloned() else {
            self.time.sleep(20_000).await;
            return false;
        };

        let from_us = self.time.now_us();
        let partition = self.keyspace.partition(object);
        let request = request(object, &action);
        let time = &self.time;
        let spawner = &self.spawner;
        let connection = Connection { time, spawner, machine_id, endpoint };
        let result = connection.request(&mut self.prng, partition, request).await;
        self.record(object, action, from_us, result)
    }

    fn record(
        &mut self,
        object: u32,
        action: Action,
        from_us: u64,
        result: Option<Result<Vec<Reply>, RequestError>>,
    ) -> bool {
        let to_us = self.time.now_us();
        let mut state = self.history.0.borrow_mut();
        state.ended += 1;

        let response = match result {
            Some(Ok(replies)) => match response(&action, &replies) {
                Some(response) => Some(response),
                None => {
                    let unexpected = format!("{action:?} has the unexpected reply {replies:?}");
                    state.unexpected_replies.push(unexpected);
                    return true;
                }
            },
            Some(Err(RequestError::Unknown(_))) | None => None,
            Some(Err(_)) => return false,
        };

        let is_completed = response.is_some();
        if !is_completed && matches!(action, Action::Get(_)) {
            return false;
        }

        let client = self.number;
        let to_us = is_completed.then_some(to_us);
        state.operations.push(Operation { client, object, from_us, to_us, action, response });
        is_completed
    }
}

/// Builds the request for an action.
fn request(object: u32, action: &Action) -> Request {
    let name = |key: &u8| Keyspace::key(object, *key);
    let text = |value: i64| Bytes::from(value.to_string());
    let set = |key: &u8, value: i64, expiry, return_old| Write::Set {
        key: name(key),
        value: text(value),
        expiry,
        condition: Condition::Always,
        return_old,
    };

    Request::Write(match action {
        Action::Get(keys) => {
            return Request::Read(Read::GetMany { keys: keys.iter().map(name).collect() });
        }
        Action::Put { pairs } => Write::SetMany {
            pairs: pairs.iter().map(|(key, value)| (name(key), text(*value))).collect(),
        },
        Action::PutWithTtl { key, value, ttl_us } => {
            let ttl_ms = i64::try_from(ttl_us / 1_000).unwrap_or(i64::MAX);
            set(key, *value, Expiry::In(ttl_ms), false)
        }
        Action::Add { key, by } => Write::Increment { key: name(key), by: *by },
        Action::CompareAndSet { key, expected, value } => Write::CompareAndSet {
            key: name(key),
            expected: expected.map(text),
            value: value.map(text),
        },
        Action::Delete { keys } => Write::Delete { keys: keys.iter().map(name).collect() },
        Action::Swap { key, value: Some(value) } => set(key, *value, Expiry::None, true),
        Action::Swap { key, value: None } => Write::GetDel { key: name(key) },
    })
}

/// Converts the replies to an action into a response. Returns `None` if they do not match the
/// action.
fn response(action: &Action, replies: &[Reply]) -> Option<Response> {
    let value = |reply: &Reply| match reply {
        Reply::Nil => Some(None),
        Reply::Bytes(bytes) => Some(Some(std::str::from_utf8(bytes).ok()?.parse().ok()?)),
        _ => None,
    };

    let [reply] = replies else { return None };
    match (action, reply) {
        (Action::Get(keys), Reply::Array(values)) if keys.len() == values.len() => {
            values.iter().map(value).collect::<Option<Vec<_>>>().map(Response::Values)
        }
        (
            Action::Put { .. } | Action::PutWithTtl { .. } | Action::CompareAndSet { .. },
            Reply::Ok,
        ) => Some(Response::Done),
        (Action::CompareAndSet { .. }, found) => value(found).map(Response::Found),
        (Action::Add { .. }, Reply::Int(sum)) => Some(Response::Sum(*sum)),
        (Action::Delete { .. }, Reply::Int(count)) => {
            u64::try_from(*count).ok().map(Response::Count)
        }
        (Action::Swap { .. }, old) => value(old).map(|old| Response::Values(vec![old])),
        _ => None,
    }
}
