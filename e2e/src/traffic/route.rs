//! Checks that clients that speak the Redis Cluster protocol can find the node for each key.
//!
//! Three things must hold inside the cluster:
//!
//! - A Redis Cluster client finds every key.
//! - A client that uses `CLUSTER SLOTS` gets no `MOVED` redirects while nothing is moving.
//! - Port 6384 of a node that does not lead a key redirects to the key's leader, while port 6380 of
//!   any node serves every key.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use flin_bench::client::{
    Answer, Client, Connection, Mode, Reply as _, SLOTS, Topology, Value, parse_slots, slot_of,
};
use redis::AsyncCommands;
use redis::cluster::ClusterClientBuilder;

use super::Options;
use super::note::{self, Note};

/// The timeout for a single request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the three routing checks.
///
/// # Errors
/// Returns the first check that fails.
pub(super) async fn run(options: Options) -> Result<()> {
    let owners = owners(&options).await.context("ask for the topology")?;
    with_redis_cluster_client(&options).await.context("a Redis Cluster client")?;
    without_redirections(&options).await.context("a client that routes by CLUSTER SLOTS")?;
    check_ports(&options, &owners).await.context("the ports of each node")
}

/// Returns the slot ranges as (first slot, last slot, owner's address), after checking that they
/// cover all slots.
async fn owners(options: &Options) -> Result<Vec<(u16, u16, String)>> {
    let target = options.target.target();
    let mut connection = Connection::open(&target.address, &target.login.read()).await?;
    let answer = connection.call(&[b"CLUSTER", b"SLOTS"], TIMEOUT).await?;
    let mut ranges = parse_slots(&answer).map_err(anyhow::Error::msg)?;
    ranges.sort();

    let mut next = 0;
    for (first, last, address) in &ranges {
        ensure!(*first == next, "slot {next} has no owner, or two, in {ranges:?}");
        ensure!(address.ends_with(":6384"), "{address} is advertised, but its port is not 6384");
        next = last + 1;
    }
    ensure!(next == SLOTS, "the slots from {next} have no owner");
    Ok(ranges)
}

async fn with_redis_cluster_client(options: &Options) -> Result<()> {
    let target = options.target.target();
    let credentials = target.login.read();
    let builder = ClusterClientBuilder::new(vec![credentials.url(&target.address)])
        .certs(credentials.redis_certificates())
        .connection_timeout(TIMEOUT)
        .response_timeout(TIMEOUT)
        .retries(0);
    let mut connection = builder.build()?.get_async_connection().await.context("connect")?;

    for key in 0..options.keys.keys {
        let name = options.keys.name(key);
        let value = format!("by a cluster client {key}");
        let () = connection.set(&name, &value).await.with_context(|| format!("SET {name}"))?;
        let seen: Option<String> =
            connection.get(&name).await.with_context(|| format!("GET {name}"))?;
        ensure!(seen.as_deref() == Some(value.as_str()), "{name} holds {seen:?}, not {value:?}");
    }
    report(format!("a Redis Cluster client wrote and read {} keys", options.keys.keys));
    Ok(())
}

async fn without_redirections(options: &Options) -> Result<()> {
    let topology = Arc::new(Topology::default());
    let mut client = Client::new(options.target.in_mode(Mode::Cluster), topology);
    client.refresh().await.map_err(anyhow::Error::msg)?;
    for key in 0..options.keys.keys {
        let name = options.keys.name(key);
        match client.attempt(name.as_bytes(), &[b"GET", name.as_bytes()]).await {
            Answer::Done(Value::BulkString(_)) => {}
            other => bail!("GET {name} returned {other:?}"),
        }
    }
    ensure!(client.redirections == 0, "{} redirections though nothing moved", client.redirections);
    report(format!("{} reads went straight to their owners", options.keys.keys));
    Ok(())
}

/// Checks, for every node and key, that port 6384 redirects to the key's owner and that port 6380
/// serves the key.
async fn check_ports(options: &Options, owners: &[(u16, u16, String)]) -> Result<()> {
    let credentials = options.target.login.read();
    let mut nodes: Vec<&str> = owners.iter().map(|(_, _, address)| address.as_str()).collect();
    nodes.sort_unstable();
    nodes.dedup();

    let mut moved = 0;
    let mut answered = 0;
    for node in &nodes {
        let mut routed = Connection::open(node, &credentials).await?;
        let proxying = node.replace(":6384", ":6380");
        let mut proxied = Connection::open(&proxying, &credentials).await?;
        for key in 0..options.keys.keys.min(200) {
            let name = options.keys.name(key);
            let request: [&[u8]; 2] = [b"GET", name.as_bytes()];
            let slot = slot_of(name.as_bytes());
            let owner = owners.iter().find(|(first, last, _)| (*first..=*last).contains(&slot));
            let owner =
                owner.map(|(_, _, address)| address.as_str()).context("a slot has no owner")?;

            let reply = routed.call(&request, TIMEOUT).await?;
            if owner == *node {
                ensure!(
                    matches!(reply, Value::BulkString(_)),
                    "{node} leads {name} but replied {reply:?}"
                );
            } else {
                let expected = format!("MOVED {slot} {owner}");
                let is_moved = reply.error().as_ref() == Some(&expected);
                ensure!(is_moved, "{node} replied {reply:?} for {name}, not {expected:?}");
                moved += 1;
            }

            let reply = proxied.call(&request, TIMEOUT).await?;
            ensure!(
                matches!(reply, Value::BulkString(_)),
                "{proxying} replied {reply:?} for {name}"
            );
            answered += 1;
        }
    }

    report(format!(
        "{} nodes: port 6384 redirected {moved} requests, port 6380 answered {answered}",
        nodes.len()
    ));
    Ok(())
}

fn report(text: String) {
    note::print(&Note::Routed { text });
}
