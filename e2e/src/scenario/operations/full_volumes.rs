//! Fills all volumes until no node can start. The status must advise growing the volumes and must
//! never report data loss. Once the volumes have grown, the cluster must recover automatically with
//! every key.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_bench::client::Reply as _;
use flin_check::{History, check};
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::api::{DeleteParams, ListParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::volumes::{apply_class, expand};
use super::{TIMEOUT, await_ready};
use crate::harness::{
    FlinCluster, Kubernetes, Output, Poll, SmallDisks, TestNamespace, await_condition_every,
    condition, small_spec_with, with_namespace,
};
use crate::traffic::recorder::unix_us;

const CLASS: &str = "e2e-full-volumes";
const NODES: [&str; 3] = ["full-0", "full-1", "full-2"];
/// The real size of each disk. The claims request 1Gi, but a tmpfs consumes memory. On a volume
/// this small, a node keeps half of the space in reserve.
const DISK_MIB: u32 = 256;
/// The space left on a nearly full disk, which is half of the reserve.
const LEFT_MIB: u32 = 64;
const KEYS: u64 = 5_000;
const EXIT_DISK_FULL: i32 = 73;
/// The maximum number of restarts. A node that frees some of its own files may manage to start
/// again on a full volume.
const RESTARTS_MAX: u32 = 3;
/// How long the pods may take to stop, start and fail.
const RESTART_TIMEOUT: Duration = Duration::from_secs(45);
const REFILL_INTERVAL: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, CLASS, async |namespace| {
        let classes = Api::all(kubernetes.client.clone());
        apply_class(&classes, CLASS, true).await?;
        let result = async {
            let disks = SmallDisks::make(kubernetes, CLASS, DISK_MIB).await?;
            let result = fill_and_grow(namespace, &disks).await;
            let removed = disks.remove().await.context("remove the small disks");
            result.and_then(|summary| removed.map(|()| summary))
        };
        let result = result.await;
        let removed = classes.delete(CLASS, &DeleteParams::default()).await;
        let summary = result?;
        removed.context("remove the StorageClass")?;
        Ok(summary)
    })
    .await
}

async fn fill_and_grow(namespace: &TestNamespace, disks: &SmallDisks) -> Result<String> {
    let spec = small_spec_with(json!({"storage": {"size": "1Gi", "storageClassName": CLASS}}));
    let cluster = FlinCluster::create_available(namespace, "full", spec).await?;
    let epoch_us = unix_us();
    let mut history = History::default();
    history.extend(traffic(&cluster, "write", "before", epoch_us).await?.records);

    disks.fill(LEFT_MIB).await.context("nearly fill the disks")?;
    await_degraded(&cluster, "DisksNearlyFull").await?;
    ensure_writes_are_refused(&cluster).await?;

    restart_on_full_disks(&cluster, disks).await?;
    let advice = await_degraded(&cluster, "DisksFull").await?;
    ensure!(advice.contains("raise spec.storage.size"), "unexpected advice: {advice}");

    cluster.change(json!({"storage": {"size": "2Gi"}})).await?;
    expand(&cluster, disks).await.context("grow the volumes")?;
    await_ready(&cluster).await?;
    ensure_no_loss_was_reported(namespace).await?;

    history.extend(traffic(&cluster, "read", "before", epoch_us).await?.records);
    history.extend(traffic(&cluster, "write", "after", epoch_us).await?.records);
    history.extend(traffic(&cluster, "read", "after", epoch_us).await?.records);
    let verdict = check(&history)?;
    ensure!(verdict.is_clean(), "after the volumes have grown: {verdict}");
    let acknowledged = verdict.counts.keys_acknowledged;
    ensure!(acknowledged == 2 * KEYS, "only {acknowledged} keys were written");
    Ok(format!("DisksNearlyFull, DisksFull, grown, Ready; {}", verdict.counts))
}

/// Writes or reads the keys with this prefix.
async fn traffic(cluster: &FlinCluster, verb: &str, prefix: &str, epoch_us: u64) -> Result<Output> {
    let target = cluster.address();
    let args = format!(
        "traffic {verb} --target {target} --keys {KEYS} --prefix {prefix} --epoch-us {epoch_us} \
         --seconds-max 60"
    );
    let job =
        cluster.job(&format!("{verb}-{prefix}"), args.split(' ').map(str::to_owned).collect());
    let output = cluster.namespace.run_job(job, TIMEOUT).await;
    output.with_context(|| format!("{verb} the keys {prefix}*"))
}

/// Waits until the `Degraded` condition has this reason and names every node, and returns its
/// message.
async fn await_degraded(cluster: &FlinCluster, reason: &str) -> Result<String> {
    let message = |object: &Value| {
        condition(object, "Degraded")["message"].as_str().unwrap_or_default().to_owned()
    };
    let holds = |object: &Value| {
        condition(object, "Degraded")["reason"] == reason
            && NODES.into_iter().all(|node| message(object).contains(node))
    };
    let what = format!("it is Degraded with {reason} for all nodes");
    Ok(message(&cluster.await_status(&what, TIMEOUT, holds).await?))
}

async fn ensure_writes_are_refused(cluster: &FlinCluster) -> Result<()> {
    let credentials = cluster.user().credentials().await?;
    let mut connection = cluster.namespace.connect(NODES[0], &credentials).await?;
    let reply = connection.call(&[b"SET", b"refused", b"value"], REQUEST_TIMEOUT).await?;
    let is_refused = reply.error().is_some_and(|error| error.starts_with("OOM"));
    ensure!(is_refused, "a write to nearly full disks got {reply:?}");
    let reply = connection.call(&[b"GET", b"refused"], REQUEST_TIMEOUT).await?;
    ensure!(reply == redis::Value::Nil, "a read of the rejected key got {reply:?}");
    Ok(())
}

/// Restarts the pods until each has failed for lack of space. Any space that a node frees in the
/// meantime is filled too.
async fn restart_on_full_disks(cluster: &FlinCluster, disks: &SmallDisks) -> Result<()> {
    let api = cluster.namespace.api::<Pod>();
    let mut restarts = 0;
    loop {
        disks.fill_completely().await?;
        for pod in cluster.pods().await?.into_iter().filter(|pod| !has_run_out_of_space(pod)) {
            api.delete(&pod.name_any(), &DeleteParams::default()).await?;
        }
        restarts += 1;

        let what = "every node has exited because its volume is full";
        let failed = await_condition_every(REFILL_INTERVAL, what, RESTART_TIMEOUT, async || {
            disks.fill_completely().await?;
            let failed = cluster.pods().await?.into_iter().filter(has_run_out_of_space).count();
            Ok(Poll::when(failed == NODES.len(), format!("{failed} have")))
        })
        .await;
        if failed.is_ok() || restarts == RESTARTS_MAX {
            return failed;
        }
    }
}

fn has_run_out_of_space(pod: &Pod) -> bool {
    let status = json!(pod.status);
    let node = &status["containerStatuses"][0];
    let has_exited = |state: &str| node[state]["terminated"]["exitCode"] == EXIT_DISK_FULL;
    pod.metadata.deletion_timestamp.is_none()
        && (has_exited("state") || (node["state"]["running"].is_null() && has_exited("lastState")))
}

/// Checks that data loss was never reported. An event is emitted for every reason that the
/// `Degraded` condition has had, even if that reason was set too briefly for a poll to see it.
async fn ensure_no_loss_was_reported(namespace: &TestNamespace) -> Result<()> {
    let events = namespace.api::<Event>().list(&ListParams::default()).await?.items;
    let find = |reason: &str| events.iter().find(|event| event.reason.as_deref() == Some(reason));
    ensure!(find("DisksFull").is_some(), "there is no DisksFull event");
    let loss = find("DataLost").or(find("MemberDataLost")).map(|event| &event.message);
    ensure!(loss.is_none(), "lost data was reported: {loss:?}");
    Ok(())
}
