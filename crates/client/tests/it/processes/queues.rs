//! Queues of a real cluster.

use std::time::Duration;

use flin_client::{Lengths, Push, QueueSettings, Take};

use crate::processes::cluster::Cluster;

const WAIT: Take = Take { lease: None, wait: Duration::from_secs(30) };

#[tokio::test]
async fn message_carries_what_it_was_pushed_with() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/carry");
    queue.push("low").await.unwrap();
    let push = Push {
        priority: 9,
        deduplication: Some("once".into()),
        headers: vec![("by".into(), "ada".into())],
        ..Push::default()
    };
    let id = queue.push_with("high", push.clone()).await.unwrap();
    assert_eq!(queue.push_with("again", push).await, Ok(id));
    let message = queue.take(Take::default()).await.unwrap().unwrap();
    assert_eq!((message.id, message.deliveries), (id, 1));
    assert_eq!(message.payload, "high");
    assert_eq!(message.headers, [("by".into(), "ada".into())]);
    assert_eq!(message.extend(Duration::from_secs(60)).await, Ok(true));
    assert_eq!(message.ack().await, Ok(true));
    assert_eq!(message.ack().await, Ok(false), "it is done already");
    assert_eq!(queue.purge().await, Ok(1));
}

#[tokio::test]
async fn worker_that_waits_holds_up_nobody_and_gets_what_comes() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/wait");
    let push = async {
        client.set("queues/other", "1").await.unwrap();
        queue.push("now").await.unwrap()
    };
    let (taken, id) = tokio::join!(queue.take(WAIT), push);
    assert_eq!(taken.unwrap().unwrap().id, id);
}

#[tokio::test]
async fn message_that_never_works_is_dead_until_it_is_redriven() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/dead");
    let settings = QueueSettings { max_deliveries: 1, ..queue.settings().await.unwrap() };
    queue.configure(settings).await.unwrap();
    assert_eq!(queue.settings().await, Ok(settings));
    queue.push("a").await.unwrap();
    let message = queue.take(WAIT).await.unwrap().unwrap();
    assert_eq!(message.nack(Duration::ZERO, "no answer").await, Ok(true));
    assert_eq!(queue.lengths().await, Ok(Lengths { dead: 1, ..Lengths::default() }));
    assert_eq!(queue.redrive_some(1, "something else").await, Ok(0));
    assert_eq!(queue.redrive().await, Ok(1));
    assert_eq!(queue.lengths().await, Ok(Lengths { ready: 1, ..Lengths::default() }));
}
