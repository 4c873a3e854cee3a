//! Tests when a queue exists, and which state outlives its messages.

use flin_data::operation::{
    ExpireCondition, ExpireTime, Message, QueueSetting, QueueWrite, Receipt, Refusal, Reply, Write,
};

use crate::partition::Partition;

#[test]
fn receipts_round_trip_through_text() {
    let receipt = Receipt { id: 1 << 40, delivery: 3 };
    assert_eq!(receipt.to_string().parse(), Ok(receipt));
    for other in ["", "1", "1-", "-1", "a-b", "1-2-3", "1-99999999999"] {
        assert_eq!(other.parse::<Receipt>(), Err(Refusal::MalformedReceipt), "{other}");
    }
}

#[test]
fn queue_without_messages_or_settings_does_not_exist() {
    let mut partition = Partition::default();
    let queue = |write| Write::Queue { key: "jobs".into(), write };
    let push = QueueWrite::Push {
        messages: vec![Message { payload: "a".into(), ..Message::default() }],
        priority: 0,
        delay_ms: 0,
        ttl_ms: None,
        to_shard: false,
    };

    partition.write(1, queue(push));
    assert_eq!(partition.records().len(), 1);
    partition.write(1, queue(QueueWrite::Lease { count: 1, visible_ms: Some(0), taker: None }));
    assert_eq!(partition.records().len(), 0);
    let settings = vec![(QueueSetting::MaxLength, 5)];
    partition.write(1, queue(QueueWrite::Configure { settings, schedule: None }));
    assert_eq!(partition.records().len(), 1);
}

#[test]
fn empty_queue_is_removed_once_its_last_deduplication_id_expires() {
    let mut partition = Partition::default();
    let queue = |write| Write::Queue { key: "jobs".into(), write };
    let deduplication_id = Some("report-7".into());
    let push = QueueWrite::Push {
        messages: vec![Message {
            payload: "a".into(),
            deduplication: deduplication_id,
            ..Message::default()
        }],
        priority: 0,
        delay_ms: 0,
        ttl_ms: None,
        to_shard: false,
    };

    partition.write(1, queue(push));
    partition.write(2, queue(QueueWrite::Lease { count: 1, visible_ms: Some(0), taker: None }));
    assert_eq!(partition.records().len(), 1, "it knows the words");
    partition
        .write(300_002, queue(QueueWrite::Lease { count: 1, visible_ms: Some(0), taker: None }));
    assert_eq!(partition.records().len(), 0, "nothing is left to remember");
}

#[test]
fn a_shard_that_was_deleted_does_not_come_back() {
    let mut partition = Partition::default();
    let queue = |write| Write::Queue { key: "jobs[1]".into(), write };
    let push = || QueueWrite::Push {
        messages: vec![Message { payload: "a".into(), ..Message::default() }],
        priority: 0,
        delay_ms: 0,
        ttl_ms: None,
        to_shard: true,
    };

    assert_eq!(partition.write(1, queue(push())), Refusal::NoShard.into());
    let settings = vec![(QueueSetting::Shards, 2)];
    partition.write(1, queue(QueueWrite::Configure { settings, schedule: None }));
    assert!(matches!(partition.write(1, queue(push())), Reply::Array(_)));
    assert_eq!(partition.write(1, queue(QueueWrite::Delete)), Reply::Int(1));
    assert_eq!(partition.write(1, queue(QueueWrite::Delete)), Reply::Int(0));
    assert_eq!(partition.write(1, queue(push())), Refusal::NoShard.into());
}

#[test]
fn a_queue_does_not_leave_its_other_shards_behind() {
    let mut partition = Partition::default();
    let queue = |write| Write::Queue { key: "jobs".into(), write };
    let spread =
        || QueueWrite::Configure { settings: vec![(QueueSetting::Shards, 2)], schedule: None };
    let expire = || {
        let key = "jobs".into();
        let at = ExpireTime::In(5);
        let condition = ExpireCondition::Always;
        Write::Expire { key, at, condition }
    };

    let settings = vec![(QueueSetting::MaxLength, 5)];
    partition.write(1, queue(QueueWrite::Configure { settings, schedule: None }));
    assert_eq!(partition.write(1, expire()), Reply::Int(1));
    assert_eq!(partition.write(1, queue(spread())), Refusal::SpreadQueue.into());
    partition.write(1, Write::Persist { key: "jobs".into() });
    assert_eq!(partition.write(1, queue(spread())), Reply::Ok);
    assert_eq!(partition.write(1, expire()), Refusal::SpreadQueue.into());

    let delete = Write::Delete { keys: vec!["other".into(), "jobs".into()] };
    assert_eq!(partition.write(1, delete), Refusal::SpreadQueue.into());
    let pairs = vec![("other".into(), "1".into()), ("jobs".into(), "1".into())];
    assert_eq!(partition.write(1, Write::SetMany { pairs }), Refusal::SpreadQueue.into());
    assert_eq!(partition.records().len(), 1);
}
