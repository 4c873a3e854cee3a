//! Creates a FlinQueue and a FlinTopic in the demo cluster, checks their counts, changes them, and
//! deletes them along with their data.

use std::collections::HashMap;

use anyhow::{Context, Result, ensure};
use redis::aio::MultiplexedConnection;
use serde_json::json;

use crate::harness::{DEMO, DEMO_NAMESPACE, Kubernetes, Resource, connect_demo};

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let mut client = connect_demo(kubernetes).await?;
    let queue = Resource::new(kubernetes, DEMO_NAMESPACE, "FlinQueue", "e2e-mails");
    let topic = Resource::new(kubernetes, DEMO_NAMESPACE, "FlinTopic", "e2e-orders");
    // Remove any leftovers from an interrupted run.
    queue.delete().await?;
    topic.delete().await?;

    queue.create(json!({"cluster": DEMO, "maxDeliveries": 3, "deletionPolicy": "Delete"})).await?;
    topic.create(json!({"cluster": DEMO, "shards": 2, "deletionPolicy": "Delete"})).await?;
    queue.await_ready("it exists", |_| true).await?;
    topic.await_ready("it is empty", |status| status["entries"] == 0).await?;
    expect_setting(&mut client, "max-deliveries", Some("3")).await?;

    let () = redis::cmd("Q.PUSH")
        .arg(&["e2e-mails", "VALUES", "to ada", "to bob"])
        .query_async(&mut client)
        .await
        .context("push two messages")?;
    queue.change(json!({"maxDeliveries": 2})).await?;
    queue
        .await_ready("its messages are counted", |status| status["messages"]["ready"] == 2)
        .await?;
    expect_setting(&mut client, "max-deliveries", Some("2")).await?;
    pause_and_schedule(&queue, &mut client).await?;
    ensure!(
        topic.change(json!({"shards": 3})).await.is_err(),
        "a change to the number of shards was accepted"
    );

    queue.delete().await?;
    topic.delete().await?;
    let left: u64 = redis::cmd("EXISTS")
        .arg(&["e2e-mails", "e2e-orders", "e2e-orders[0]", "e2e-orders[1]"])
        .query_async(&mut client)
        .await?;
    ensure!(left == 0, "{left} keys are left");
    Ok("a queue and a topic created, counted, changed and deleted".to_owned())
}

/// Checks that the spec lifts its own pause but not a manual one, and that it sets a schedule.
async fn pause_and_schedule(queue: &Resource, client: &mut MultiplexedConnection) -> Result<()> {
    queue.change(json!({"paused": true})).await?;
    queue.await_ready("it is paused", |status| status["pausedBySpec"] == true).await?;
    expect_setting(client, "paused", Some("1")).await?;

    queue.change(json!({"paused": null})).await?;
    queue.await_ready("it is resumed", |status| status["pausedBySpec"].is_null()).await?;
    expect_setting(client, "paused", None).await?;

    redis::cmd("Q.CONFIG").arg(&["e2e-mails", "paused", "1"]).exec_async(client).await?;
    queue.change(json!({"schedule": {"cron": "0 3 1 1 *", "payload": "report"}})).await?;
    queue.await_ready("it has a schedule", |_| true).await?;
    expect_setting(client, "schedule", Some("0 3 1 1 *")).await?;
    expect_setting(client, "paused", Some("1")).await
}

/// Checks a setting of the queue. `Q.CONFIG` omits some settings while they have their defaults.
async fn expect_setting(
    client: &mut MultiplexedConnection,
    name: &str,
    expected: Option<&str>,
) -> Result<()> {
    let settings: HashMap<String, String> =
        redis::cmd("Q.CONFIG").arg("e2e-mails").query_async(client).await?;
    let found = settings.get(name).map(String::as_str);
    ensure!(found == expected, "the setting {name} is {found:?} instead of {expected:?}");
    Ok(())
}
