//! Scales a cluster with 2 GiB of data from 3 to 5 nodes and back, under load. In each direction,
//! the scenario first deletes a pod that is receiving a snapshot and then kills a leader that is
//! sending one.
//!
//! Moves are throttled until the faults have been injected, so that each fault is certain to hit a
//! transfer. The remaining moves use the default settings.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::api::DeleteParams;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::harness::{
    FlinCluster, Kubernetes, Machine, Observation, Poll, await_condition, small_spec_with,
    with_namespace,
};
use crate::traffic::recorder::unix_us;
use crate::traffic::results::TransferInfo;
use crate::traffic::{Note, OutputLine};
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

/// How long the whole scenario may take. The clients stop on their own half an hour after they
/// start.
pub(super) const TIME_MAX: Duration = Duration::from_secs(1_800);

pub(super) const DATA_BYTES: u64 = 2 << 30;
/// The free disk space required. All nodes share one disk, where their data takes about 10 GiB and
/// they keep another 10 GiB free.
pub(super) const FREE_DISK_GIB: u64 = 25;
pub(super) const VALUE_BYTES: u64 = 4_000;
pub(super) const PARTITIONS: u32 = 64;
/// The number of keys that the clients write and read during the scenario.
const CLIENT_KEYS: u32 = 5_000;
/// The rate limit of each sender until the faults are over. A Raft group holds at least a sixth of
/// the data, so transferring it takes at least 40 s.
const SLOW_BYTES_PER_SECOND: u64 = 8 << 20;
/// The minimum number of bytes that a transfer must have left, so that it outlasts the startup of
/// the Job that kills its sender.
const BYTES_LEFT_MIN: u64 = 20 * SLOW_BYTES_PER_SECOND;
/// The time within which a transfer must show progress. Leaders report once per second.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long writing or reading all data may take.
const BULK_TIMEOUT: Duration = Duration::from_secs(540);
/// How long to wait for a snapshot transfer to start, or for a pod to run again.
const FAULT_TIMEOUT: Duration = Duration::from_secs(180);
/// How long a change may take to finish after its faults.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(480);
/// The interval between progress messages. `cargo xtask test` kills a process that is silent for
/// ten minutes.
const PRINT_INTERVAL: Duration = Duration::from_secs(20);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    for machine in Machine::workers(kubernetes).await? {
        machine.require_free_disk(FREE_DISK_GIB).await?;
    }

    with_namespace(kubernetes, "e2e-scale-large", async |namespace| {
        // The volume size follows docs/operate/sizing.md, and the memory limit is the default.
        let spec = small_spec_with(json!({
            "partitions": PARTITIONS,
            "storage": {"size": "9Gi", "onScaleDown": "Delete"},
            "resources": {
                "requests": {"cpu": "50m", "memory": "96Mi"},
                "limits": {"memory": "1Gi"},
            },
        }));
        let cluster = FlinCluster::create_available(namespace, "large", spec).await?;
        bulk(&cluster, "fill", DATA_BYTES).await.context("write the data")?;

        let options = LoadOptions::modest(CLIENT_KEYS, PARTITIONS);
        let (changes, settled) = with_load(&cluster, &options, async |loaded| {
            let changes = async {
                loaded.settled(3, SETTLE_TIMEOUT).await?;
                let up = scale_with_faults(loaded, 5).await.context("3 -> 5")?;
                let down = scale_with_faults(loaded, 3).await.context("5 -> 3")?;
                Ok(format!("{up}, {down}"))
            };
            tokio::select! {
                changes = changes => changes,
                never = print_progress(loaded) => match never {},
            }
        })
        .await?;

        bulk(&cluster, "verify", DATA_BYTES).await.context("read the data")?;
        let keys = DATA_BYTES / VALUE_BYTES;
        Ok(format!("{changes}; all {keys} values are correct; {}", summarize(&settled)))
    })
    .await
}

/// Runs `load fill` or `load verify` for `bytes` of data in a Job.
pub(super) async fn bulk(cluster: &FlinCluster, verb: &str, bytes: u64) -> Result<()> {
    let address = cluster.address();
    let keys = bytes / VALUE_BYTES;
    let args = format!(
        "load {verb} --target {address} --mode cluster --request-timeout-ms 30000 --keys {keys} \
         --value-bytes {VALUE_BYTES}"
    );
    let job = cluster.job(verb, args.split(' ').map(str::to_owned).collect());
    let mut job = cluster.namespace.start_job(job, BULK_TIMEOUT).await?;
    while let Some(line) = job.next().await? {
        match line {
            OutputLine::Note(Note::Progress { done }) => println!("    {verb}: {done}%"),
            OutputLine::Note(Note::Finished {}) => return Ok(()),
            OutputLine::Note(Note::Problem { text }) => bail!("{text}"),
            OutputLine::Other(text) => eprintln!("    {verb}: {text}"),
            OutputLine::Note(_) | OutputLine::Record(_) => {}
        }
    }
    bail!("{} ended without finishing", job.pod)
}

async fn scale_with_faults(loaded: &LoadedCluster, nodes: u32) -> Result<String> {
    let cluster = &loaded.cluster;
    let began = Instant::now();
    let begin_us = unix_us();
    let rate = SLOW_BYTES_PER_SECOND.to_string();
    cluster.change(json!({"rebalance": {"bytesPerSecond": rate}})).await?;
    let is_slow = |seen: &Observation| seen.cluster().is_some_and(|info| info.bytes_per_second > 0);
    loaded.observer.until("the nodes have the reduced rate limit", FAULT_TIMEOUT, is_slow).await?;
    cluster.scale(nodes).await?;

    inject_fault(loaded, Fault::DeleteReceiver).await.context("delete a receiving pod")?;
    inject_fault(loaded, Fault::KillLeader).await.context("kill a leader")?;

    cluster.change(json!({"rebalance": {"bytesPerSecond": null}})).await?;
    loaded.settled(nodes, SETTLE_TIMEOUT).await?;
    let seconds = began.elapsed().as_secs();
    let impact = loaded.impact(begin_us, unix_us()).await?;
    println!("    {nodes} nodes after {seconds} s: {impact}");
    loaded.await_no_leftovers(nodes).await?;
    Ok(format!("to {nodes} nodes in {seconds} s (longest stall {} ms)", impact.longest_ms()))
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    DeleteReceiver,
    KillLeader,
}

/// Kills one side of a transfer, and waits until the affected pod is running again.
async fn inject_fault(loaded: &LoadedCluster, fault: Fault) -> Result<()> {
    let cluster = &loaded.cluster;
    let namespace = &loaded.cluster.namespace;
    let transfer = await_transfer(loaded).await?;
    let TransferInfo { leader, receiver, bytes_done, bytes_total, .. } = &transfer;
    let done = bytes_done >> 20;
    let total = bytes_total >> 20;
    println!("    {leader} has sent {done} of {total} MiB to {receiver}: {fault:?}");

    let found = Instant::now();
    let name = match fault {
        Fault::DeleteReceiver => receiver,
        Fault::KillLeader => leader,
    };
    let pod = cluster.pod(name).await?;
    match fault {
        Fault::DeleteReceiver => {
            namespace.api::<Pod>().delete(name, &DeleteParams::default()).await?;
        }
        Fault::KillLeader => namespace.sigkill(std::slice::from_ref(&pod)).await?,
    }
    let seconds_left = (bytes_total - bytes_done) / SLOW_BYTES_PER_SECOND;
    ensure!(found.elapsed().as_secs() < seconds_left, "the fault may have missed the transfer");

    await_condition(&format!("{name} is running again"), FAULT_TIMEOUT, async || {
        let container_id = running_container(&cluster.pod(name).await?);
        Ok(Poll::when(
            container_id.is_some() && container_id != running_container(&pod),
            format!("{container_id:?}"),
        ))
    })
    .await
}

/// Waits for a transfer that is making progress and is far from finished, at a time when every Raft
/// group can tolerate losing a replica.
async fn await_transfer(loaded: &LoadedCluster) -> Result<TransferInfo> {
    let transfers = || {
        let probe = loaded.observer.now().probe;
        let cluster = probe.cluster.filter(|info| probe.silent == 0 && info.under_replicated == 0);
        cluster.map(|cluster| cluster.transfers).unwrap_or_default()
    };
    await_condition("a snapshot is being sent", FAULT_TIMEOUT, async || {
        let before = transfers();
        sleep(PROGRESS_TIMEOUT).await;
        let is_suitable = |now: &TransferInfo| {
            let is_ahead_of = |old: &TransferInfo| {
                (old.raft_group, &old.leader, &old.receiver)
                    == (now.raft_group, &now.leader, &now.receiver)
                    && old.bytes_done < now.bytes_done
            };
            before.iter().any(is_ahead_of) && now.bytes_done + BYTES_LEFT_MIN <= now.bytes_total
        };
        Ok(match transfers().into_iter().find(is_suitable) {
            Some(transfer) => Poll::Ready(transfer),
            None => Poll::Pending(format!("{before:?}; {}", loaded.observer.now().probe.summary())),
        })
    })
    .await
}

/// Returns the id of a node's container, if the container is running.
fn running_container(pod: &Pod) -> Option<String> {
    let container = pod.status.as_ref()?.container_statuses.as_ref()?.first()?;
    container.state.as_ref()?.running.as_ref()?;
    container.container_id.clone()
}

pub(super) async fn print_progress(loaded: &LoadedCluster) -> Infallible {
    loop {
        sleep(PRINT_INTERVAL).await;
        println!("    {}", loaded.observer.now().probe.summary());
    }
}
