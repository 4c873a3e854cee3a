//! Checks that invalid node counts are rejected with a reason, and that the last of two changes in
//! quick succession wins.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::harness::{
    FlinCluster, Kubernetes, Poll, await_condition, condition, small_spec_with, with_namespace,
};

/// How long a change may take.
const TIMEOUT: Duration = Duration::from_secs(150);

/// Returns spec changes that must be rejected, each with a substring of the expected message.
fn refused() -> Vec<(Value, &'static str)> {
    vec![
        (json!({"replicas": 2}), "replicas must be at least replicationFactor"),
        (json!({"replicas": 0}), "greater than or equal to 1"),
        (json!({"replicas": -1}), "greater than or equal to 1"),
        (json!({"replicas": 101}), "less than or equal to 100"),
        (
            json!({"replicas": 4, "replicationFactor": 5}),
            "replicas must be at least replicationFactor",
        ),
        (json!({"replicationFactor": 2}), "Unsupported value: 2"),
        (json!({"rebalance": {"maxMoves": 0}}), "greater than or equal to 1"),
        (json!({"rebalance": {"maxMoves": 65}}), "less than or equal to 64"),
        (json!({"rebalance": {"bytesPerSecond": "1Ki"}}), "at least 64Ki"),
        (json!({"rebalance": {"replaceAfterSeconds": -1}}), "greater than or equal to 0"),
        (json!({"storage": {"onScaleDown": "Forget"}}), "Unsupported value: \"Forget\""),
    ]
}

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-bad-scale", async |namespace| {
        let spec = small_spec_with(json!({
            "partitions": 4,
            "storage": {"size": "1Gi", "onScaleDown": "Delete"},
        }));
        let cluster = FlinCluster::create_available(namespace, "meant", spec).await?;
        let generation = cluster.get().await?.metadata.generation;

        let refused = refused();
        for (spec, words) in &refused {
            expect_rejection(spec, cluster.change(spec.clone()).await, words)?;
        }
        let scaled = cluster.scale(2).await;
        expect_rejection(
            &json!("scale to 2"),
            scaled,
            "replicas must be at least replicationFactor",
        )?;
        ensure!(cluster.get().await?.metadata.generation == generation, "something was changed");

        two_changes_in_a_second(&cluster).await.context("3 -> 5 -> 4 in a second")?;
        Ok(format!(
            "{} changes rejected with a reason; of two changes within a second, the last one won",
            refused.len() + 1
        ))
    })
    .await
}

fn expect_rejection(what: &Value, result: Result<()>, words: &str) -> Result<()> {
    let Err(error) = result else { bail!("{what} was accepted") };
    let message = format!("{error:#}");
    ensure!(message.contains(words), "{what} was rejected without mentioning {words:?}: {message}");
    Ok(())
}

/// Scales twice in quick succession. The operator either sees only the second change or reverts the
/// first.
async fn two_changes_in_a_second(cluster: &FlinCluster) -> Result<()> {
    cluster.scale(5).await?;
    cluster.scale(4).await?;
    cluster
        .await_status("it has 4 nodes and is settled", TIMEOUT, |object| {
            let status = &object["status"];
            let members = status["members"].as_array().map_or(0, Vec::len);
            status["scale"]["phase"] == "Idle"
                && status["readyReplicas"] == 4
                && members == 4
                && condition(object, "Progressing")["reason"] == "Settled"
        })
        .await?;
    await_condition("there are 4 pods", TIMEOUT, async || {
        let pods = cluster.pods().await?.len();
        Ok(Poll::when(pods == 4, format!("{pods} pods")))
    })
    .await
}
