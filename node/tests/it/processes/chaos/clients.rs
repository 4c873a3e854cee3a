//! Redis clients that send one request at a time through any node and record the outcomes.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flin_check::linear::{Action, Key, Operation, Response};
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, Value};

use super::recorder::HistoryRecorder;

/// The keys that make up one object.
const KEYS: Range<Key> = 0..3;
/// How long a client waits for a connection and for a reply.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest pause between two requests. The client also pauses like this when no node answers.
const PAUSE_MS: u64 = 20;
/// The maximum number of redirects that a client follows before it abandons a request.
const REDIRECTS_MAX: usize = 4;

/// A client of a chaos test.
pub struct Client {
    /// The client's ID.
    pub number: u32,
    /// The addresses that the client may connect to initially. On some of them, the node redirects
    /// the client to the key's leader.
    pub addresses: Arc<Vec<String>>,
    /// The random number generator that picks the client's actions.
    pub rng: StdRng,
    /// The recorder for the client's operations.
    pub recorder: Arc<HistoryRecorder>,
    /// The client's current connection, if any.
    pub connection: Option<MultiplexedConnection>,
}

impl Client {
    /// Sends random requests for `objects` until `stop` is set.
    pub async fn work(mut self, objects: Range<u32>, stop: Arc<AtomicBool>) {
        while !stop.load(Ordering::Relaxed) {
            if self.rng.random_ratio(1, 20) {
                self.connection = None;
            }
            let object = self.rng.random_range(objects.clone());
            let action = self.random_action();
            self.perform(object, action).await;
            self.pause().await;
        }
    }

    /// Reads every key of `objects`, retrying each read until it succeeds.
    pub async fn read_all(mut self, objects: Range<u32>) {
        for object in objects {
            while !self.perform(object, Action::Get(KEYS.collect())).await {
                self.pause().await;
            }
        }
    }

    /// Sleeps for a short random time.
    pub async fn pause(&mut self) {
        let pause = Duration::from_millis(self.rng.random_range(0..=PAUSE_MS));
        tokio::time::sleep(pause).await;
    }

    fn random_action(&mut self) -> Action {
        let key = self.rng.random_range(KEYS);
        let value = self.recorder.fresh_value();
        match self.rng.random_range(0..100) {
            0..25 => Action::Get(vec![key]),
            25..45 => Action::Get(KEYS.collect()),
            45..60 => Action::Put { pairs: vec![(key, value)] },
            60..70 => {
                Action::Put { pairs: KEYS.map(|key| (key, value + i64::from(key))).collect() }
            }
            70..82 => Action::Add { key, by: 1 },
            82..88 => Action::CompareAndSet { key, expected: None, value: Some(value) },
            88..94 => Action::Swap { key, value: self.rng.random_bool(0.5).then_some(value) },
            _ => Action::Delete { keys: vec![key] },
        }
    }

    /// Performs an action and records its outcome. Returns whether the client received a reply.
    async fn perform(&mut self, object: u32, action: Action) -> bool {
        let from_us = self.recorder.now_us();
        let reply = self.send(&request(object, &action)).await;
        let to_us = self.recorder.now_us();

        let response = match reply {
            Reply::NotDone => return false,
            // A read with an unknown outcome carries no information.
            Reply::Unknown if matches!(action, Action::Get(_)) => return false,
            Reply::Unknown => None,
            Reply::Said(value) => {
                let response = parse_response(&action, &value);
                assert!(response.is_some(), "{action:?} returned {value:?}");
                response
            }
        };

        let is_answered = response.is_some();
        let client = self.number;
        let to_us = is_answered.then_some(to_us);
        self.recorder.add(Operation { client, object, from_us, to_us, action, response });
        is_answered
    }

    /// Sends a request and follows any redirects.
    pub async fn send(&mut self, request: &Cmd) -> Reply {
        for _ in 0..REDIRECTS_MAX {
            let Some(mut connection) = self.connected().await else { return Reply::NotDone };
            let error = match request.query_async(&mut connection).await {
                Ok(value) => return Reply::Said(value),
                Err(error) => error,
            };
            if let Some((leader, _)) = error.redirect_node() {
                self.connection = connect(leader).await;
                continue;
            }
            self.connection = None;
            return match error.code() {
                Some("TRYAGAIN" | "CLUSTERDOWN" | "LOADING" | "OOM") => Reply::NotDone,
                Some("UNKNOWNOUTCOME") | None => Reply::Unknown,
                Some(_) => panic!("a request that is always valid was rejected: {error}"),
            };
        }
        Reply::NotDone
    }

    /// Returns the current connection, or tries to connect to a random address if there is none.
    async fn connected(&mut self) -> Option<MultiplexedConnection> {
        if self.connection.is_none() {
            let address = self.addresses.choose(&mut self.rng).expect("there are addresses");
            self.connection = connect(address).await;
        }
        self.connection.clone()
    }
}

/// The outcome of a request, as far as the client knows.
pub enum Reply {
    /// The request was answered.
    Said(Value),
    /// The request definitely had no effect.
    NotDone,
    /// The request may take effect at any later time, or never.
    Unknown,
}

async fn connect(address: &str) -> Option<MultiplexedConnection> {
    let client = redis::Client::open(format!("redis://{address}/")).expect("an address");
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(CONNECT_TIMEOUT))
        .set_response_timeout(Some(REPLY_TIMEOUT));
    client.get_multiplexed_async_connection_with_config(&config).await.ok()
}

/// Translates an action into a Redis command.
fn request(object: u32, action: &Action) -> Cmd {
    let name = |key: &Key| format!("{{chaos-{object}}}{key}");
    let mut request = Cmd::new();
    match action {
        Action::Get(keys) => request.arg("MGET").arg(keys.iter().map(name).collect::<Vec<_>>()),
        Action::Put { pairs } => {
            request.arg("MSET");
            for (key, value) in pairs {
                request.arg(name(key)).arg(value);
            }
            &mut request
        }
        Action::Add { key, by } => request.arg("INCRBY").arg(name(key)).arg(by),
        Action::CompareAndSet { key, expected: None, value: Some(value) } => {
            request.arg("SET").arg(name(key)).arg(value).arg("NX").arg("GET")
        }
        Action::Swap { key, value: Some(value) } => {
            request.arg("SET").arg(name(key)).arg(value).arg("GET")
        }
        Action::Swap { key, value: None } => request.arg("GETDEL").arg(name(key)),
        Action::Delete { keys } => {
            request.arg("DEL").arg(keys.iter().map(name).collect::<Vec<_>>())
        }
        Action::PutWithTtl { .. } | Action::CompareAndSet { .. } => {
            unreachable!("no client does {action:?}")
        }
    };
    request
}

/// Parses the reply to an action. Returns `None` if the reply is not valid for that kind of action.
fn parse_response(action: &Action, reply: &Value) -> Option<Response> {
    let value = |reply: &Value| match reply {
        Value::Nil => Some(None),
        Value::BulkString(bytes) => Some(Some(std::str::from_utf8(bytes).ok()?.parse().ok()?)),
        _ => None,
    };
    match (action, reply) {
        (Action::Get(_), Value::Array(values)) => {
            values.iter().map(value).collect::<Option<Vec<_>>>().map(Response::Values)
        }
        (Action::Put { .. }, Value::Okay) => Some(Response::Done),
        (Action::Add { .. }, Value::Int(sum)) => Some(Response::Sum(*sum)),
        (Action::CompareAndSet { .. }, Value::Nil) => Some(Response::Done),
        (Action::CompareAndSet { .. }, found) => value(found).map(Response::Found),
        (Action::Swap { .. }, old) => value(old).map(|old| Response::Values(vec![old])),
        (Action::Delete { .. }, Value::Int(count)) => {
            u64::try_from(*count).ok().map(Response::Count)
        }
        _ => None,
    }
}
