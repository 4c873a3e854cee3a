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
    ensure!(max_deliveries(&mut client).await? == 3, "the queue's settings do not match its spec");

    let () = redis::cmd("Q.PUSH")
        .arg(&["e2e-mails", "VALUES", "to ada", "to bob"])
        .query_async(&mut client)
        .await
        .context("push two messages")?;
    queue.change(json!({"maxDeliveries": 2})).await?;
    queue
        .await_ready("its messages are counted", |status| status["messages"]["ready"] == 2)
        .await?;
    ensure!(max_deliveries(&mut client).await? == 2, "the changed setting was not applied");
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

async fn max_deliveries(client: &mut MultiplexedConnection) -> Result<u64> {
    let settings: HashMap<String, u64> =
        redis::cmd("Q.CONFIG").arg("e2e-mails").query_async(client).await?;
    settings.get("max-deliveries").copied().context("the queue has no such setting")
}
