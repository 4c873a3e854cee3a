//! Prints histories along with our checker's verdict, one JSON object per line, for comparison with
//! Porcupine:
//!
//! ```text
//! cargo run --release -p flin-check --example histories -- --seed 1 --count 5000 |
//!     (cd testing/check/porcupine && go run .)
//! ```
//! The histories have no TTLs, and every operation has its own client, because Porcupine models
//! neither TTLs nor the order of a client's requests.

mod store;

use std::io::Write;

use flin_check::linear::{FailureKind, Limits, Operation, check};
use serde::Serialize;

use store::{Prng, Workload, corrupt, record};

#[derive(Serialize)]
struct HistoryLine<'a> {
    id: u64,
    operations: &'a [Operation],
    result: &'a str,
}

fn main() {
    let seed = argument("--seed");
    let count = argument("--count");
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    for id in 0..count {
        let mut prng = Prng::new(seed.wrapping_mul(1_000_003).wrapping_add(id));
        let history = history(id, &mut prng);
        let limits = Limits { clock_error_us: 0, steps_max: 50_000_000 };
        let failures = check(&history, &limits).expect("a valid history");
        let undecided = failures.iter().any(|failure| failure.kind == FailureKind::Undecided);
        let result = match failures.is_empty() {
            true => "linearizable",
            false if undecided => "undecided",
            false => "not",
        };
        let line = HistoryLine { id, operations: &history, result };
        let line = serde_json::to_string(&line).expect("numbers always serialize");
        // The reader may stop at the first disagreement.
        if writeln!(out, "{line}").is_err() {
            return;
        }
    }
}

/// Generates a random history. Two out of three histories are corrupted, which may or may not make
/// them non-linearizable.
fn history(id: u64, prng: &mut Prng) -> Vec<Operation> {
    let workload = Workload {
        operations: 8 + prng.below(30) as usize,
        clients: 2 + prng.below(5) as u32,
        objects: 1 + prng.below(2) as u32,
        keys_max: 1 + prng.below(3) as u8,
        unknown_percent: prng.below(3) * 8,
        ttl_percent: 0,
        ttl_us: 1,
        clock_error_us: 0,
        pipelined_percent: 0,
        unique_values: prng.below(3) == 0,
        latency_us: 100,
        pause_us: 1 + prng.below(100),
    };

    let mut history = record(&workload, prng);
    if !id.is_multiple_of(3) {
        for _ in 0..=prng.below(2) {
            corrupt(&mut history, prng);
        }
    }

    for (client, operation) in (0..).zip(&mut history) {
        operation.client = client;
    }
    history
}

fn argument(name: &str) -> u64 {
    let mut arguments = std::env::args().skip_while(|argument| argument != name).skip(1);
    let value = arguments.next().and_then(|value| value.parse().ok());
    value.unwrap_or_else(|| panic!("{name} requires a number"))
}
