//! Tests the checkers with injected anomalies, brute-force searches and large histories.

mod exhaustive;
mod injected;
mod jobs;
mod linear;
mod list_append;
mod one_server;
mod queue;
mod rules;

use flin_check::{Outcome, Read, Write};

/// Returns an acknowledged write to the key `k`.
fn put(value: &str, from: u64, to: u64) -> Write {
    let key = "k".to_owned();
    let value = Some(value.to_owned());
    Write { key, value, from, to, outcome: Outcome::Acknowledged }
}

/// Returns an acknowledged delete of the key `k`.
fn remove(from: u64, to: u64) -> Write {
    Write { value: None, ..put("", from, to) }
}

/// Returns `write` with its outcome replaced.
fn with(outcome: Outcome, write: Write) -> Write {
    Write { outcome, ..write }
}

/// Returns a read of the key `k`.
fn get(value: Option<&str>, from: u64, to: u64) -> Read {
    Read { key: "k".to_owned(), value: value.map(str::to_owned), from, to }
}
