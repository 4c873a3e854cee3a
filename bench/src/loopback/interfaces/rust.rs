//! The operations through `flin-client`.

use std::convert::Infallible;
use std::future::ready;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use flin_client::{BatchError, Client, NewMessage, Queue, Retention, Topic};
use futures::StreamExt as _;
use tokio::sync::Notify;

use super::workload::{Operation, Workload};
use crate::loopback::store::Store;

pub(super) async fn time(
    store: &Store,
    workload: &Workload,
    operation: Operation,
    name: &str,
) -> Result<Duration> {
    let client = Client::connect(&format!("redis://127.0.0.1:{}", store.leader_port()?)).await?;
    let batch = workload.batch;
    let keys = workload.keys(name);
    let value = workload.value();
    let queue = client.queue(format!("{name}-queue"));
    let topic = client.topic(format!("{name}-topic"));
    topic.create(1, Retention::default()).await?;
    let fields = [("value", &value)];

    let began = Instant::now();
    for keys in keys.chunks(batch) {
        match operation {
            Operation::Set if batch == 1 => client.set(&keys[0], &value).await?,
            Operation::Set => client.set_many(keys.iter().map(|key| (key, &value))).await?,
            Operation::Get if batch == 1 => {
                client.get(&keys[0]).await?.context("a key is missing")?;
            }
            Operation::Get => {
                ensure!(!client.get_many(keys).await?.contains(&None), "a key is missing");
            }
            Operation::Push if batch == 1 => {
                queue.push(&value).await?;
            }
            Operation::Push => {
                let messages = vec![NewMessage::new(&value); batch];
                queue.push_many(messages).await.map_err(BatchError::into_error)?;
            }
            Operation::Publish if batch == 1 => {
                topic.publish("key", fields).await?;
            }
            Operation::Publish => {
                topic.publish_all(vec![("key", fields); batch]).await?;
            }
            // Workers and consumers have their own loops.
            Operation::Work => return work(&queue, workload).await,
            Operation::Read => return read(&topic, workload).await,
        }
    }
    Ok(began.elapsed())
}

/// Returns the time until the last handler has run.
async fn work(queue: &Queue, workload: &Workload) -> Result<Duration> {
    let handled = AtomicUsize::new(0);
    let finished = Notify::new();
    let handle = |_| {
        if handled.fetch_add(1, Relaxed) + 1 == workload.count {
            finished.notify_one();
        }
        ready(Ok::<(), Infallible>(()))
    };

    let began = Instant::now();
    let mut duration = Duration::ZERO;
    let stop = async {
        finished.notified().await;
        duration = began.elapsed();
    };
    queue.worker().concurrency(workload.batch).run_until(stop, handle).await?;
    Ok(duration)
}

async fn read(topic: &Topic, workload: &Workload) -> Result<Duration> {
    let began = Instant::now();
    let mut consumer = topic.consume("group").await?;
    for _ in 0..workload.count {
        consumer.next().await.context("the consumer has stopped")??.done();
    }

    let duration = began.elapsed();
    consumer.close().await?;
    Ok(duration)
}
