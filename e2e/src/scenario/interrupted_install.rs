//! Kills the operator twice while it creates a cluster. Each replacement must continue with the
//! same cluster.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_check::{History, check};
use serde_json::Value;

use crate::harness::{
    FlinCluster, JobOptions, Kubernetes, OPERATOR_TIMEOUT, Poll, await_condition, small_spec,
    with_namespace,
};
use crate::traffic::recorder::unix_us;

/// How long each Job may take.
const TIMEOUT: Duration = Duration::from_secs(90);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-interrupted", async |namespace| {
        let cluster = FlinCluster::create(namespace, "whole", small_spec()).await?;
        let id = await_condition("the bootstrap is recorded", OPERATOR_TIMEOUT, async || {
            let recorded = bootstrap(&cluster).await?;
            Ok(recorded.map_or(Poll::Pending("no bootstrap in the status".to_owned()), Poll::Ready))
        });
        let id = id.await?;
        namespace.kill_operator().await.context("after the bootstrap was recorded")?;

        await_condition("pods are created", OPERATOR_TIMEOUT, async || {
            Ok(Poll::when(!cluster.pods().await?.is_empty(), "no pods"))
        })
        .await?;
        namespace.kill_operator().await.context("after the pods were created")?;

        cluster.await_available().await?;
        let current_id = bootstrap(&cluster).await?;
        ensure!(current_id.as_ref() == Some(&id), "the cluster {id} became {current_id:?}");

        let epoch_us = unix_us();
        let mut history = History::default();
        for verb in ["write", "read"] {
            let output = namespace.run_job(options(&cluster, verb, epoch_us), TIMEOUT).await?;
            history.extend(output.records);
        }
        let verdict = check(&history)?;
        ensure!(verdict.is_clean(), "{verdict}");
        Ok(format!("the operator was killed twice, the cluster is still {id}"))
    })
    .await
}

async fn bootstrap(cluster: &FlinCluster) -> Result<Option<String>> {
    let object = cluster.get().await?.data;
    let id = object.pointer("/status/bootstrap/clusterId").and_then(Value::as_str);
    Ok(id.map(str::to_owned))
}

fn options(cluster: &FlinCluster, verb: &str, epoch_us: u64) -> JobOptions {
    let target = cluster.address();
    let epoch_us = epoch_us.to_string();
    let args = ["traffic", verb, "--target", &target, "--keys", "500", "--epoch-us", &epoch_us];
    cluster.job(verb, args.map(str::to_owned).into())
}
