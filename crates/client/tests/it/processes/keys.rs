//! Tests keys and streams against a real cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use flin_client::{Condition, Entry, EntryId, Error, Set};
use futures::{StreamExt, TryStreamExt};

use crate::processes::cluster::Cluster;

#[tokio::test]
#[ignore = "needs running nodes"]
async fn conditions_decide_whether_a_key_is_set() {
    let (_cluster, client) = Cluster::client().await;
    let set = |condition| Set { ttl: Some(Duration::from_secs(60)), condition };
    assert!(!client.set_with("keys/a", "1", set(Condition::IfPresent)).await.unwrap());
    assert!(client.set_with("keys/a", "1", set(Condition::IfAbsent)).await.unwrap());
    assert!(!client.set_with("keys/a", "2", set(Condition::IfAbsent)).await.unwrap());
    assert!(!client.compare_and_set("keys/a", "2", "3").await.unwrap());
    assert!(client.compare_and_set("keys/a", "1", "3").await.unwrap());
    assert!(!client.compare_and_delete("keys/a", "1").await.unwrap());
    assert!(client.compare_and_delete("keys/a", "3").await.unwrap());
    assert_eq!(client.get("keys/a").await, Ok(None));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn key_expires_at_its_deadline() {
    let (_cluster, client) = Cluster::client().await;
    let brief = Set { ttl: Some(Duration::from_millis(1)), ..Set::default() };
    client.set_with("keys/brief", "1", brief).await.unwrap();
    while client.get("keys/brief").await.unwrap().is_some() {}
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn many_keys_are_set_read_and_found_on_all_nodes() {
    let (_cluster, client) = Cluster::client().await;
    let names: BTreeSet<String> = (0..2_500).map(|number| format!("many/{number}")).collect();
    client.set_many(names.iter().map(|name| (name, name))).await.unwrap();
    let values = client.get_many(&names).await.unwrap();
    assert!(values.iter().flatten().eq(names.iter()));
    let found: BTreeSet<Bytes> = client.scan("many/*").try_collect().await.unwrap();
    assert!(found.iter().eq(names.iter()));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn wrong_key_type_is_reported() {
    let (_cluster, client) = Cluster::client().await;
    client.set("keys/text", "words").await.unwrap();
    let outcome = client.queue("keys/text").push("a").await;
    assert!(matches!(outcome, Err(Error::WrongType(_))), "{outcome:?}");
    let outcome = client.increment("keys/text", 1).await;
    assert!(matches!(outcome, Err(Error::Refused(_))), "{outcome:?}");
    assert_eq!(client.delete("keys/text").await, Ok(true));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn stream_reader_receives_existing_and_new_entries() {
    let (_cluster, client) = Cluster::client().await;
    let stream = client.stream("streams/numbers");
    let number = |entry: Entry| entry.get("number").cloned().unwrap();
    for number in ["1", "2"] {
        stream.add([("number", number)]).await.unwrap();
    }
    let end = stream.end().await.unwrap();
    let all = stream.read(EntryId::START, Duration::ZERO).map_ok(number);
    assert_eq!(all.try_collect::<Vec<_>>().await.unwrap(), ["1", "2"]);

    let mut new = stream.read(end, Duration::MAX).map_ok(number);
    let (next, added) = tokio::join!(new.next(), stream.add([("number", "3")]));
    assert_eq!(next.unwrap().unwrap(), "3");
    assert!(added.unwrap() > end);
    assert_eq!(stream.trim(1).await, Ok(2));
    assert_eq!(stream.length().await, Ok(1));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn transaction_writes_all_its_keys_or_none() {
    let (_cluster, client) = Cluster::client().await;
    let keys @ [a, b, c] = ["transaction/a", "transaction/b", "transaction/c"];
    let create = client.transaction().set(a, "1").set(b, "").if_absent(a);
    let rename = client.transaction().if_equal(a, "1").delete(a).set(c, "1");
    for (transaction, commits) in
        [(&rename, false), (&create, true), (&create, false), (&rename, true)]
    {
        assert_eq!(transaction.clone().commit().await, Ok(commits));
    }

    client.queue("transaction/queue").push("message").await.unwrap();
    let refused = client.transaction().delete(b).set("transaction/queue", "1").commit().await;
    assert!(matches!(refused, Err(Error::WrongType(_))), "{refused:?}");
    assert_eq!(client.get_many(keys).await, Ok(vec![None, Some("".into()), Some("1".into())]));

    client.transaction().expire(b, Duration::ZERO).expire(c, Duration::MAX).commit().await.unwrap();
    assert_eq!(client.get_many(keys).await, Ok(vec![None, None, Some("1".into())]));
}
