//! Tests a consumer group while nodes crash and members join and leave.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use flin_client::{Client, Error, Membership, Once, Retention, Topic};
use futures::StreamExt;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::cluster::{Cluster, TIMEOUT};

const SHARDS: u32 = 12;
const ENTRIES: u64 = 2_000;
const CUSTOMERS: u64 = 40;

/// The numbers of the entries, in the order in which the members processed them.
#[derive(Clone, Default)]
struct ProcessedEntries(Arc<Mutex<Vec<u64>>>);

impl ProcessedEntries {
    fn push(&self, number: u64) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(number);
    }

    fn get(&self) -> Vec<u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// A consumer that processes the entries it receives until it is told to leave.
struct Worker {
    leave: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Worker {
    async fn join(topic: &Topic, done: &ProcessedEntries) -> Worker {
        // Use a session that never expires during the test, so that a shard only changes owner
        // after its owner has released it.
        let membership = Membership { session: TIMEOUT * 10, ..Membership::default() };
        let mut consumer = topic.consume_with("billing", membership).await.expect("it joins");

        let (leave, mut leave_requested) = oneshot::channel();
        let done = done.clone();
        let task = tokio::spawn(async move {
            loop {
                let next = tokio::select! {
                    _ = &mut leave_requested => break,
                    next = consumer.next() => next.expect("it goes on"),
                };
                match next {
                    Ok(delivery) => {
                        let number = delivery.entry.get("number").expect("it was published");
                        let number = String::from_utf8_lossy(number);
                        done.push(number.parse().expect("a number"));
                        delivery.done();
                    }
                    // The shard was released, but the reply to the release was lost.
                    Err(Error::ShardLost { .. }) => {}
                    Err(error) => panic!("{error}"),
                }
            }
            consumer.close().await.expect("it leaves");
        });
        Worker { leave, task }
    }

    async fn leave(self) {
        self.leave.send(()).expect("it works");
        self.task.await.expect("it did not fail");
    }
}

/// Publishes the entries one at a time, retrying each until it is acknowledged.
async fn publish(topic: Topic) {
    for number in 1..=ENTRIES {
        let customer = (number % CUSTOMERS).to_string();
        let once = Once { producer: "shop", sequence: number };
        let deadline = Instant::now() + TIMEOUT;
        while let Err(error) =
            topic.publish_once(once, &customer, [("number", number.to_string())]).await
        {
            assert!(Instant::now() < deadline, "{error}");
        }
        // Pace the entries so that the consumers have work throughout the test.
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn consumer_group_processes_every_entry_once_despite_crashes_and_member_churn() {
    let mut cluster = Cluster::start(3, 16, &[]).await;
    let addresses = (0..3).map(|node| cluster.resp_address(node)).collect::<Vec<_>>().join(",");
    let client = Client::connect(&format!("redis://{addresses}")).await.expect("it connects");
    let topic = client.topic("orders");
    topic.create(SHARDS, Retention::default()).await.expect("it is made");

    let done = ProcessedEntries::default();
    let mut workers = Vec::new();
    for _ in 0..3 {
        workers.push(Worker::join(&topic, &done).await);
    }
    let publisher = tokio::spawn(publish(topic.clone()));
    for node in 0..3 {
        tokio::time::sleep(Duration::from_millis(500)).await;
        cluster.kill(node);
        workers.push(Worker::join(&topic, &done).await);
        workers.remove(0).leave().await;
        cluster.launch(node);
        cluster.ready().await;
    }

    publisher.await.expect("everything is published");
    let deadline = Instant::now() + TIMEOUT;
    while done.get().len() < ENTRIES as usize && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for worker in workers {
        worker.leave().await;
    }

    let done = done.get();
    let mut orders: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for number in &done {
        orders.entry(number % CUSTOMERS).or_default().push(*number);
    }
    assert!(orders.values().all(|numbers| numbers.is_sorted()), "in order for each customer");
    let mut numbers = done;
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(1..=ENTRIES), "each once: {numbers:?}");
}
