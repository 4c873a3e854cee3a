//! Tests that run the load generator against a small server that records requests and can
//! misbehave.

// Tests may unwrap, because the panic reports the failing line, which is all that a test needs.
#![allow(clippy::unwrap_used)]

mod counts;
mod failures;
mod server;
mod verified;

use std::time::Duration;

use flin_load::{End, KeyDistribution, Outcome, Plan, run};

/// Returns a plan with this many requests, half of them reads, and no warm-up.
fn plan(server: &str, requests: u64) -> Plan {
    Plan {
        servers: vec![server.to_owned()],
        cluster: false,
        unordered: false,
        connector: flin_load::Connector::plain(),
        user: None,
        password: None,
        connections: 7,
        pipeline: 3,
        threads: 2,
        reads_percent: 50,
        prefix: "k:".to_owned(),
        keys: 100,
        distribution: KeyDistribution::Uniform,
        value_bytes: 50,
        rate: None,
        fill: true,
        warm_up: Duration::ZERO,
        end: End::Requests(requests),
        verify: false,
        timeout: Duration::from_secs(30),
    }
}

fn run_plan(plan: &Plan) -> Outcome {
    run(plan, |_| {}).unwrap()
}
