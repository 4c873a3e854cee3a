//! Tests the members of a consumer group.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flin_client::{Client, Consumer, Delivery, Error, Membership, Retention, Topic};
use futures::StreamExt;

use crate::group::Topics;

const SHARDS: u32 = 4;

/// Creates a topic with entries numbered `0..count`. Each entry's key is its number.
async fn orders(topics: &Topics, count: u32) -> Topic {
    let url = format!("redis://{}", topics.serve().address);
    let topic = Client::connect(&url).await.unwrap().topic("orders");
    assert_eq!(topic.create(SHARDS, Retention::default()).await, Ok(true));
    publish(&topic, 0..count).await;
    topic
}

async fn publish(topic: &Topic, numbers: std::ops::Range<u32>) {
    for number in numbers {
        topic.publish(number.to_string(), [("number", number.to_string())]).await.unwrap();
    }
}

/// Joins the group with a short session timeout, so that tests do not have to wait long.
async fn join(topic: &Topic) -> Consumer {
    let session = Duration::from_millis(1_500);
    topic.consume_with("billing", Membership { session, ..Membership::default() }).await.unwrap()
}

async fn next(consumer: &mut Consumer) -> Delivery {
    consumer.next().await.unwrap().unwrap()
}

fn number(delivery: &Delivery) -> u32 {
    let text = delivery.entry.get("number").unwrap();
    std::str::from_utf8(text).unwrap().parse().unwrap()
}

#[tokio::test]
async fn single_member_receives_every_entry_once_in_shard_order() {
    let topics = Topics::default();
    let topic = orders(&topics, 100).await;
    let mut consumer = join(&topic).await;
    let mut shards: BTreeMap<Bytes, Vec<u32>> = BTreeMap::new();
    for count in 0..200 {
        if count == 100 {
            publish(&topic, 100..200).await;
        }
        let delivery = next(&mut consumer).await;
        shards.entry(delivery.stream.clone()).or_default().push(number(&delivery));
        delivery.done();
    }

    assert_eq!(shards.len(), SHARDS as usize);
    assert!(shards.values().all(|numbers| numbers.is_sorted()));
    let mut all: Vec<u32> = shards.into_values().flatten().collect();
    all.sort_unstable();
    assert!(all.into_iter().eq(0..200));

    consumer.close().await.unwrap();
    assert_eq!((topics.lag(), topics.members()), (0, 0));
}

#[tokio::test]
async fn second_member_gets_its_shards_once_the_first_has_finished_them() {
    let topics = Topics::default();
    let topic = orders(&topics, 40).await;
    let mut first = join(&topic).await;
    let mut held = Vec::new();
    for _ in 0..40 {
        held.push(next(&mut first).await);
    }

    let mut second = join(&topic).await;
    publish(&topic, 40..80).await;
    // The first member has not finished any entries, so the second member receives nothing.
    tokio::select! {
        early = second.next() => panic!("{early:?}"),
        // This is long enough for the second member to ask for shards several times.
        () = tokio::time::sleep(Duration::from_millis(1_200)) => {}
    }

    held.drain(..).for_each(Delivery::done);
    let mut numbers = Vec::new();
    let mut by_second = 0;
    while numbers.len() < 40 {
        let delivery = tokio::select! {
            delivery = next(&mut first) => delivery,
            delivery = next(&mut second) => {
                by_second += 1;
                delivery
            }
        };
        numbers.push(number(&delivery));
        delivery.done();
    }

    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(40..80), "each entry is delivered once");
    assert!(by_second > 0);
}

#[tokio::test]
async fn dropped_entry_is_redelivered() {
    let topics = Topics::default();
    let topic = orders(&topics, 1).await;
    let mut consumer = join(&topic).await;
    drop(next(&mut consumer).await);
    let again = next(&mut consumer).await;
    assert_eq!(number(&again), 0);
    again.done();
    consumer.close().await.unwrap();
    assert_eq!(topics.lag(), 0);
}

#[tokio::test]
async fn member_is_notified_when_it_loses_its_shards() {
    let topics = Topics::default();
    let topic = orders(&topics, 1).await;
    let mut consumer = join(&topic).await;
    let delivery = next(&mut consumer).await;
    topics.revoke_shards();
    delivery.done();
    for _ in 0..SHARDS {
        let outcome = consumer.next().await.unwrap();
        assert!(matches!(outcome, Err(Error::ShardLost { .. })), "{outcome:?}");
    }
    assert_eq!(topics.lag(), 1, "the shard's new owner processes the entry again");
}

#[tokio::test]
async fn dropped_consumer_leaves_the_group_and_the_others_continue() {
    let topics = Topics::default();
    let topic = orders(&topics, 10).await;
    let mut first = join(&topic).await;
    next(&mut first).await.done();
    drop(first);
    while topics.members() > 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(topics.lag(), 9);
    let mut second = join(&topic).await;
    for _ in 0..9 {
        next(&mut second).await.done();
    }
}

#[tokio::test]
async fn drain_commits_a_held_entry_even_if_the_node_cannot_drain() {
    let topics = Topics::default();
    let topic = orders(&topics, 10).await;
    let mut consumer = join(&topic).await;
    let held = next(&mut consumer).await;

    let mut drain = Box::pin(consumer.drain());
    assert!(futures::poll!(&mut drain).is_pending());
    tokio::task::yield_now().await;
    held.done();
    drain.await.unwrap();
    assert_eq!((topics.lag(), topics.members()), (9, 0));
}
