//! Checks that applications notice a leader's failure only as a pause. Workers of five frameworks
//! run with their default settings on a follower, while the leader is killed three times and the
//! cluster scales from 3 nodes to 6 and back.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;
use tokio::process::Command;

use crate::harness::{
    FlinCluster, Kubernetes, Observation, Poll, await_condition, small_spec_with, with_namespace,
};
use crate::under_load::{LoadOptions, LoadedCluster, summarize, with_load};

/// How long the scenario may take.
pub(super) const TIME_MAX: Duration = Duration::from_secs(1_800);

/// The program that runs and checks the workers. `xtask` installs its packages.
const WORKERS: &str = "e2e/frameworks/unmodified/run.py";
const KILLS: u32 = 3;
const KEYS: u32 = 1_000;
const PARTITIONS: u32 = 64;
/// How long each change may take. The kubelet waits longer before each restart of a pod.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-one-server", async |namespace| {
        // The default TLS mode accepts plaintext clients, so the workers need no TLS settings.
        let spec = small_spec_with(json!({
            "partitions": PARTITIONS,
            "storage": {"size": "1Gi", "onScaleDown": "Delete"},
            "tls": null,
        }));
        let mut cluster = FlinCluster::create(namespace, "single", spec).await?;
        cluster.add_user().await?;
        cluster.await_available().await?;

        let options = LoadOptions::modest(KEYS, PARTITIONS);
        let (summary, settled) = with_load(&cluster, &options, async |loaded| {
            // The first three pods outlast the scale-down.
            let leader = await_leader(loaded, None).await?;
            let mut pods = (0..3).map(|ordinal| format!("{}-{ordinal}", cluster.name));
            let follower = pods.find(|pod| *pod != leader).context("there is no follower")?;

            // The program is never killed, because it has to stop its workers. It exits when its
            // stdin is closed.
            let mut command = Command::new("python3");
            command.arg(WORKERS);
            cluster.with_host_program(&mut command, &follower, disturb(loaded, &follower)).await
        })
        .await?;
        Ok(format!("{summary}; concurrently, {}", summarize(&settled)))
    })
    .await
}

/// Kills the leader and scales the cluster, without touching the pod `spared`.
async fn disturb(loaded: &LoadedCluster, spared: &str) -> Result<String> {
    let cluster = &loaded.cluster;
    let before = cluster.pod(spared).await?;

    for kill in 1..=KILLS {
        // A restarted node gets its leadership back, even if the spared pod won the election.
        let leader = await_leader(loaded, Some(spared)).await?;
        let killed = kill_and_await_restart(cluster, &leader).await;
        killed.with_context(|| format!("kill {kill} of {KILLS}"))?;
    }
    loaded.settled(3, TIMEOUT).await?;

    for nodes in [6, 3] {
        cluster.scale(nodes).await?;
        loaded.settled(nodes, TIMEOUT).await?;
    }

    let after = cluster.pod(spared).await?;
    ensure!(
        after.metadata.uid == before.metadata.uid && restarts(&after) == restarts(&before),
        "{spared}, which the workers use, was restarted"
    );
    Ok(format!("{KILLS} leaders killed, 3 -> 6 -> 3 nodes"))
}

/// Waits until the three nodes have settled and a pod other than `spared` leads all partitions.
/// Returns that pod's name.
async fn await_leader(loaded: &LoadedCluster, spared: Option<&str>) -> Result<String> {
    let is_led = |seen: &Observation| {
        seen.is_settled(3) && leader(seen).is_some_and(|name| Some(name) != spared)
    };
    let what = "one pod leads all partitions, and the workers do not use it";
    let seen = loaded.observer.until(what, TIMEOUT, is_led).await?;
    Ok(leader(&seen).context("there is no leader")?.to_owned())
}

fn leader(seen: &Observation) -> Option<&str> {
    let leader = seen.cluster()?.members.iter().find(|member| member.leaders == PARTITIONS)?;
    Some(&leader.name)
}

async fn kill_and_await_restart(cluster: &FlinCluster, name: &str) -> Result<()> {
    let pod = cluster.pod(name).await?;
    cluster.namespace.sigkill(std::slice::from_ref(&pod)).await?;

    await_condition(&format!("{name} is ready again"), TIMEOUT, async || {
        let now = cluster.pod(name).await?;
        let mut containers =
            now.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
        let is_ready = containers.all(|container| container.ready);
        let count = restarts(&now);
        Ok(Poll::when(is_ready && count > restarts(&pod), format!("{count} restarts")))
    })
    .await
}

fn restarts(pod: &Pod) -> i32 {
    let containers =
        pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    containers.map(|container| container.restart_count).sum()
}
