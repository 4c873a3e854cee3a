//! Generates random transactions.

use bytes::Bytes;
use rand::Rng;

use super::Request;
use super::requests::Requests;

/// The requests that transactions are built from. Their replies depend on neither randomness nor
/// clocks.
const REQUESTS: &[&str] = &[
    "SET {tag}a 1",
    "SET {tag}a x NX GET",
    "GET {tag}a",
    "INCR {tag}a",
    "APPEND {tag}b yz",
    "DEL {tag}a {tag}b",
    "MGET {tag}a {tag}b {tag}none",
    "MSET {tag}a 5 {tag}b 6",
    "EXISTS {tag}a {tag}l {tag}l",
    "TYPE {tag}l",
    "HSET {tag}h f v",
    "HINCRBY {tag}h n 2",
    "HGET {tag}h f",
    "HDEL {tag}h f n",
    "RPUSH {tag}l a b",
    "LRANGE {tag}l 0 -1",
    "LPOP {tag}l",
    "LPOP {tag}l 2",
    "LMOVE {tag}l {tag}m LEFT RIGHT",
    "BLPOP {tag}l 0",
    "SADD {tag}x a b",
    "SCARD {tag}x",
    "SISMEMBER {tag}x a",
    "XADD {tag}y 1-* a b",
    "XRANGE {tag}y - +",
    "XREVRANGE {tag}y + - COUNT 1",
    "XREAD COUNT 1 STREAMS {tag}y 0",
    "PERSIST {tag}a",
    "EXPIRE {tag}a 100",
    "PING",
    "ECHO a",
    "SET {tag}a 1 EX 0",
    "GET",
    "NONSENSE a",
    "MULTI",
];

impl Requests {
    /// Returns a random transaction along with the requests that may surround it. It sometimes
    /// contains a mistake.
    pub(super) fn transaction(&mut self) -> Vec<Request> {
        // Without the hash tag, the keys are spread across several partitions.
        let tag = if self.rng.random_bool(0.5) { "{tag}" } else { "spread:" };
        let words = |line: &str| super::words(&line.replace("{tag}", tag));

        let mut requests = Vec::new();
        if self.rng.random_bool(0.3) {
            requests.push(words("WATCH {tag}a {tag}l {tag}h"));
        }
        if self.rng.random_bool(0.2) {
            // Modify the watched keys from the watching connection itself.
            requests.push(words("SET {tag}a changed"));
            requests.push(words("RPUSH {tag}l changed"));
        }

        let is_open = self.rng.random_bool(0.95);
        if is_open {
            requests.push(words("MULTI"));
        }
        for _ in 0..self.rng.random_range(0..8) {
            let usual = if self.rng.random_bool(0.9) { REQUESTS.len() - 3 } else { REQUESTS.len() };
            let line = self.choice(&REQUESTS[..usual]);
            // Outside a transaction, `BLPOP` would block forever.
            if is_open || !line.starts_with(b"BLPOP") {
                requests.push(words(&String::from_utf8_lossy(&line)));
            }
        }

        let end = if self.rng.random_bool(0.9) { "EXEC" } else { "DISCARD" };
        // The extra `DISCARD` closes any transaction that a mistake left open.
        requests.extend([vec![Bytes::from(end)], vec!["DISCARD".into()], vec!["UNWATCH".into()]]);
        requests
    }
}
