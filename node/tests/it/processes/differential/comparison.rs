//! Sends the same requests to both servers and compares their replies.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_commands::Command;
use flin_resp::{Protocol, Value};
use rand::Rng;

use super::connection::Connection;
use super::differences::{Difference, REQUESTS};
use super::requests::{KEYS, Requests, Step, request};
use super::server::RedisServer;
use super::streams::{consumer_creation, masked};
use super::{Request, format_request, integer, name};
use crate::processes::cluster::TIMEOUT;

/// The maximum difference between two replies about a key's expiry. They can differ because the
/// servers are queried at different moments.
const EXPIRY_TOLERANCE_MS: i64 = 10_000;
/// The maximum number of undeclared differences to collect. Further differences would add no
/// information.
const UNDECLARED_MAX: usize = 20;
/// The upper bound for a short TTL. Keys with a longer TTL do not expire during a comparison.
const SHORT_TTL_MS: i64 = 60_000;

/// A connection to each server, both using the same protocol version.
struct Pair {
    redis: Connection,
    flin: Connection,
}

pub struct Comparison {
    requests: Requests,
    pairs: [Pair; 2],
    /// Whether to create consumers explicitly before their first use. Redis 8 creates a consumer
    /// even if it receives no entry.
    creates_consumers: bool,
    compared: usize,
    declared: BTreeMap<&'static str, usize>,
    undeclared: Vec<String>,
}

impl Comparison {
    pub async fn begin(redis: &RedisServer, flin: &str, seed: u64) -> Self {
        let pair = async |protocol| {
            let mut pair = Pair { redis: redis.connect().await, flin: Connection::tcp(flin).await };
            pair.redis.set_protocol(protocol).await;
            pair.flin.set_protocol(protocol).await;
            pair
        };
        Comparison {
            requests: Requests::new(seed),
            pairs: [pair(Protocol::Resp2).await, pair(Protocol::Resp3).await],
            creates_consumers: redis.is_recent().await,
            compared: 0,
            declared: BTreeMap::new(),
            undeclared: Vec::new(),
        }
    }

    pub async fn run(&mut self, count: usize) {
        while self.compared < count && self.undeclared.len() < UNDECLARED_MAX {
            match self.requests.step() {
                Step::Batch(requests) => self.batch(requests).await,
                Step::ShortLife(request) => self.compare_short_ttl(request).await,
                Step::Walk(options) => self.compare_scan(&options).await,
                Step::Count => self.compare_dbsize().await,
            }
        }
    }

    /// Returns a short summary of the compared replies and the declared differences that occurred.
    pub fn summary(&self) -> String {
        let mut lines = vec![format!("{} replies compared", self.compared)];
        for Difference { what, .. } in REQUESTS {
            let times = self.declared.get(what).copied().unwrap_or_default();
            lines.push(format!("{times:>6} times: {what}"));
        }
        lines.join("\n")
    }

    pub fn undeclared(self) -> Vec<String> {
        self.undeclared
    }

    /// Sends requests as a pipeline. A request whose effect is known to differ is sent on its own,
    /// and its keys are deleted afterwards.
    async fn batch(&mut self, requests: Vec<Request>) {
        let mut together = Vec::new();
        for request in requests {
            // Redis 8 omits the error for a failed login if earlier replies are still waiting to be
            // sent.
            if matches!(name(&request).as_str(), "auth" | "hello") {
                self.compare(std::mem::take(&mut together)).await;
            }
            if self.creates_consumers {
                together.extend(consumer_creation(&request));
            }
            if !REQUESTS.iter().any(|known| known.parts && (known.request)(&request)) {
                together.push(request);
                continue;
            }
            self.compare(std::mem::take(&mut together)).await;
            let keys = keys_of(&request);
            self.compare(vec![request]).await;
            if !keys.is_empty() {
                self.delete_keys(&keys).await;
            }
        }
        self.compare(together).await;
    }

    async fn compare(&mut self, requests: Vec<Request>) {
        if requests.is_empty() {
            return;
        }
        let which = self.requests.rng.random_range(0..self.pairs.len());
        let pair = &mut self.pairs[which];
        let (expected, answers) =
            tokio::join!(pair.redis.query_all(&requests), pair.flin.query_all(&requests));

        let mut differ = false;
        for ((request, expected), answer) in requests.iter().zip(expected).zip(answers) {
            self.compared += 1;
            if are_equivalent(request, &expected, &answer) {
                continue;
            }
            let declared = REQUESTS.iter().find(|difference| {
                (difference.request)(request) && (difference.replies)(&expected, &answer)
            });
            match declared {
                Some(difference) => *self.declared.entry(difference.what).or_default() += 1,
                None => {
                    differ = true;
                    self.undeclared.push(format!(
                        "{}\n  Redis: {expected:?}\n  Flin:  {answer:?}\n  in RESP{} within {}",
                        format_request(request),
                        which + 2,
                        requests.iter().map(|r| format_request(r)).collect::<Vec<_>>().join("; "),
                    ));
                }
            }
        }

        if differ {
            // Start over with no keys, because this difference would make later replies differ too.
            self.delete_keys(&[]).await;
        }
    }

    /// Deletes `keys` on both servers, or all keys if `keys` is empty, without comparing the
    /// replies.
    async fn delete_keys(&mut self, keys: &[Bytes]) {
        let forget = match keys {
            [] => request(&["FLUSHALL"]),
            keys => [&[Bytes::from("DEL")], keys].concat(),
        };
        let pair = &mut self.pairs[0];
        let (redis_reply, flin_reply) =
            tokio::join!(pair.redis.query(&forget), pair.flin.query(&forget));
        assert!(
            !redis_reply.is_error() && !flin_reply.is_error(),
            "{redis_reply:?} {flin_reply:?}"
        );
    }

    /// Sends a request that gives a key a short TTL, and waits until the key has expired on both
    /// servers.
    async fn compare_short_ttl(&mut self, request: Request) {
        let key = request[1].clone();
        self.compare(vec![request]).await;
        let left = [Bytes::from("PTTL"), key];
        let deadline = Instant::now() + TIMEOUT;
        for connection in [&mut self.pairs[0].redis, &mut self.pairs[0].flin] {
            while let ms @ 0..SHORT_TTL_MS = integer(&connection.query(&left).await).unwrap_or(0) {
                assert!(Instant::now() < deadline, "{ms} ms remain");
                let rest = Duration::from_millis(ms.unsigned_abs() + 1);
                tokio::time::sleep(rest).await;
            }
        }
    }

    /// Runs a full `SCAN` on both servers and checks that they return the same keys, in any order.
    async fn compare_scan(&mut self, options: &[Bytes]) {
        self.touch_all_keys().await;
        let which = self.requests.rng.random_range(0..self.pairs.len());
        let Pair { redis, flin } = &mut self.pairs[which];
        let expected = scan_all(redis, options).await;
        let found = scan_all(flin, options).await;
        self.compared += 1;
        if expected != found {
            let options = format_request(options);
            self.undeclared
                .push(format!("SCAN with {options}\n  Redis: {expected:?}\n  Flin:  {found:?}"));
        }
    }

    async fn compare_dbsize(&mut self) {
        self.touch_all_keys().await;
        self.compare(vec![request(&["DBSIZE"])]).await;
    }

    /// Accesses every key, because Redis keeps counting expired keys until they are accessed.
    async fn touch_all_keys(&mut self) {
        let keys = KEYS.iter().map(|key| Bytes::from_static(key));
        let all = [Bytes::from("EXISTS")].into_iter().chain(keys).collect();
        self.compare(vec![all]).await;
    }
}

fn keys_of(request: &Request) -> Vec<Bytes> {
    let command = Command::find(&request[0]);
    command.map_or(Vec::new(), |command| command.keys(request).cloned().collect())
}

/// Returns whether two replies are equivalent, allowing for clock differences and unspecified
/// ordering.
fn are_equivalent(request: &[Bytes], redis: &Value, flin: &Value) -> bool {
    let apart = match name(request).as_str() {
        "ttl" | "expiretime" => EXPIRY_TOLERANCE_MS / 1_000,
        "pttl" | "pexpiretime" => EXPIRY_TOLERANCE_MS,
        "xinfo" | "xpending" => return masked(redis) == masked(flin),
        name if UNORDERED_COMMANDS.contains(&name) => return sorted(redis) == sorted(flin),
        _ => return redis == flin,
    };
    match (integer(redis), integer(flin)) {
        (Some(expected @ 0..), Some(actual @ 0..)) => (expected - actual).abs() <= apart,
        _ => redis == flin,
    }
}

/// Commands whose replies have no defined order.
const UNORDERED_COMMANDS: &[&str] = &[
    "hgetall",
    "hkeys",
    "hvals",
    "hrandfield",
    "hscan",
    "smembers",
    "spop",
    "srandmember",
    "sscan",
];

/// Returns a reply with its elements sorted into a canonical order.
fn sorted(value: &Value) -> Value {
    let by_words = |values: &[Value]| {
        let mut values: Vec<_> = values.iter().map(sorted).collect();
        values.sort_by_key(|value| format!("{value:?}"));
        values
    };
    match value {
        Value::Array(values) => Value::Array(by_words(values)),
        Value::Set(values) => Value::Set(by_words(values)),
        Value::Map(pairs) => {
            let mut pairs = pairs.clone();
            pairs.sort_by_key(|pair| format!("{pair:?}"));
            Value::Map(pairs)
        }
        other => other.clone(),
    }
}

async fn scan_all(connection: &mut Connection, options: &[Bytes]) -> Vec<Value> {
    let mut found = Vec::new();
    let mut cursor = Bytes::from("0");
    loop {
        let scan = [&[Bytes::from("SCAN"), cursor], options].concat();
        let (next, keys) = match connection.query(&scan).await {
            Value::Array(parts) => match <[Value; 2]>::try_from(parts) {
                Ok([Value::Bulk(next), Value::Array(keys)]) => (next, keys),
                other => panic!("not a scan page: {other:?}"),
            },
            // Return the error, so that identical errors count as a match.
            error => return vec![error],
        };
        found.extend(keys);
        if next == "0" {
            break;
        }
        cursor = next;
    }
    found.sort_by_key(|key| format!("{key:?}"));
    found.dedup();
    found
}
