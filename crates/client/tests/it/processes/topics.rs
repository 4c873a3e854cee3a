//! Tests topics against a real cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use flin_client::{Entry, EntryId, Error, Membership, Once, Place, Retention};
use futures::{StreamExt, TryStreamExt};

use crate::processes::cluster::Cluster;

const KEYS: [&str; 5] = ["ada", "bob", "eve", "joe", "zoe"];

#[tokio::test]
#[ignore = "needs running nodes"]
async fn publish_succeeds_with_a_stale_shard_count() {
    let (_cluster, client) = Cluster::client().await;
    let topic = client.topic("topics/anew");
    let other = client.topic("topics/anew");
    topic.create(8, Retention::default()).await.unwrap();
    for key in KEYS {
        let [place, again] = [&topic, &other].map(|topic| topic.publish(key, [("n", "1")]));
        assert_eq!(place.await.unwrap().stream, again.await.unwrap().stream, "{key}");
    }
    assert_eq!(topic.delete().await, Ok(true));
    topic.create(1, Retention::default()).await.unwrap();
    for key in KEYS {
        assert_eq!(other.publish(key, [("n", "2")]).await.unwrap().stream, "topics/anew[0]");
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn entries_published_together_are_visible_to_all_readers() {
    let (_cluster, client) = Cluster::client().await;
    let topic = client.topic("topics/many");
    topic.create(4, Retention::default()).await.unwrap();
    let entry = |number: usize| (KEYS[number % KEYS.len()], [("n", number.to_string())]);
    let places = topic.publish_all((0..2_000).map(entry)).await.unwrap();

    // Each key maps to one shard, so all of the key's entries are in that shard, in order.
    let mut found = vec![None; places.len()];
    for shard in 0..4 {
        let stream = client.stream(format!("topics/many[{shard}]"));
        let read = stream.read(EntryId::START, Duration::ZERO);
        let entries: Vec<Entry> = read.try_collect().await.unwrap();
        assert_eq!(stream.length().await, Ok(entries.len() as u64));
        assert!(entries.is_sorted_by_key(|entry| entry.id));

        // A reader that resumes in the middle of a batch receives the rest of the batch.
        if let Some(middle) = entries.get(entries.len() / 2) {
            let rest: Vec<_> = stream.read(middle.id, Duration::ZERO).try_collect().await.unwrap();
            assert_eq!(rest, entries[entries.len() / 2 + 1..]);
        }

        for entry in entries {
            let number: usize =
                std::str::from_utf8(entry.get("n").unwrap()).unwrap().parse().unwrap();
            let stream = format!("topics/many[{shard}]").into();
            assert_eq!(found[number].replace(Place { stream, id: entry.id }), None);
        }
    }
    assert_eq!(found.into_iter().flatten().collect::<Vec<_>>(), places);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn republished_batch_is_deduplicated() {
    let (_cluster, client) = Cluster::client().await;
    let topic = client.topic("topics/again");
    topic.create(2, Retention::default()).await.unwrap();
    let entries = || KEYS.map(|key| (key, [("n", "1")]));
    let once = Once { producer: "shop", sequence: 1 };
    let places = topic.publish_all_once(once, entries()).await.unwrap();
    assert!(places.iter().all(Option::is_some));
    assert_eq!(topic.publish_all_once(once, entries()).await, Ok(vec![None; KEYS.len()]));

    let large = vec!["a".repeat(600_000); 2];
    let large = || large.iter().map(|value| ("ada", [("n", value)]));
    let next = Once { sequence: 2, ..once };
    assert!(matches!(topic.publish_all_once(next, large()).await, Err(Error::Refused(_))));
    assert_eq!(topic.publish_all(large()).await.unwrap().len(), 2);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn publisher_fails_and_consumer_waits_until_the_topic_is_created() {
    let (_cluster, client) = Cluster::client().await;
    let topic = client.topic("topics/late");
    let early = topic.clone();
    let consumer = tokio::spawn(async move { early.consume("billing").await });

    let missing = Err(Error::Refused("ERR no such topic, create it first".into()));
    let once = Once { producer: "shop", sequence: 1 };
    assert_eq!(topic.publish("ada", [("n", "1")]).await.map(drop), missing);
    assert_eq!(topic.publish_once(once, "ada", [("n", "1")]).await.map(drop), missing);
    assert_eq!(topic.publish_all([("ada", [("n", "1")])]).await.map(drop), missing);

    assert_eq!(client.topic("topics/late").create(2, Retention::default()).await, Ok(true));
    let place = topic.publish("ada", [("n", "2")]).await.unwrap();
    let mut consumer = consumer.await.unwrap().unwrap();
    assert_eq!(consumer.next().await.unwrap().unwrap().entry.id, place.id);

    // Publishing through a cached shard list does not recreate a deleted topic as a stream.
    client.topic("topics/late").delete().await.unwrap();
    assert_eq!(topic.publish("ada", [("n", "3")]).await.map(drop), missing);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn short_lived_handles_spread_entries_without_a_key() {
    let (_cluster, client) = Cluster::client().await;
    client.topic("topics/spread").create(4, Retention::default()).await.unwrap();
    let mut streams = BTreeSet::new();
    for _ in 0..30 {
        let place = client.topic("topics/spread").publish("", [("n", "1")]).await.unwrap();
        streams.insert(place.stream);
    }
    assert!(streams.len() > 1);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn consumer_receives_keys_and_deletion_markers() {
    let (_cluster, client) = Cluster::client().await;
    let topic = client.topic("topics/keys");
    topic.create(1, Retention::default()).await.unwrap();
    topic.publish("gold", [("eur", "71")]).await.unwrap();
    topic.publish_all(["tin", ""].map(|key| (key, [("eur", "2")]))).await.unwrap();
    topic.delete_key("gold").await.unwrap();

    let mut consumer = topic.consume("prices").await.unwrap();
    for (key, is_deleted) in
        [(Some("gold"), false), (Some("tin"), false), (None, false), (Some("gold"), true)]
    {
        let delivery = consumer.next().await.unwrap().unwrap();
        assert_eq!(delivery.key.as_deref(), key.map(str::as_bytes));
        assert_eq!(delivery.is_deleted(), is_deleted);
        delivery.done();
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn draining_consumer_hands_over_its_idle_shards_and_keeps_the_busy_one() {
    let (_cluster, client) = Cluster::client().await;
    let topic = client.topic("topics/drain");
    topic.create(2, Retention::default()).await.unwrap();
    let membership = || Membership { session: Duration::from_secs(3), ..Membership::default() };
    let mut leaving = topic.consume_with("billing", membership()).await.unwrap();
    client.stream("topics/drain[1]").add([("n", "slow")]).await.unwrap();
    let slow = leaving.next().await.unwrap().unwrap();
    let drained = tokio::spawn(leaving.drain());

    let mut staying = topic.consume_with("billing", membership()).await.unwrap();
    let later = client.stream("topics/drain[1]").add([("n", "later")]).await.unwrap();
    client.stream("topics/drain[0]").add([("n", "idle")]).await.unwrap();
    let idle = staying.next().await.unwrap().unwrap();
    assert_eq!(idle.stream, "topics/drain[0]");
    idle.done();
    assert!(!drained.is_finished());

    slow.done();
    drained.await.unwrap().unwrap();
    assert_eq!(staying.next().await.unwrap().unwrap().entry.id, later);
}
