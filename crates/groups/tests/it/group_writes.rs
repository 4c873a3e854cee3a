//! Writes of several partitions as one request: they are all in one entry, or none is made.

use flin_data::operation::{ExpireCondition, ExpireTime, Read, Reply, Write};
use flin_data::transaction::{TransactionId, TransactionRead, TransactionWrite};
use flin_groups::routing::requests::{BatchResult, GroupWrites, Requests};
use flin_storage::ids::{PartitionId, Timestamp};

use crate::handovers::{OTHER, Regrouping};
use crate::{GROUP, PARTITION};

fn increment(key: &'static str) -> Write {
    Write::Increment { key: key.into(), by: 1 }
}

fn write_group(
    test: &mut Regrouping,
    writes: Vec<(PartitionId, Write)>,
    is_atomic: bool,
) -> Option<BatchResult> {
    let router = test.cluster.nodes[test.leader(GROUP).expect("a leader")].router();
    test.cluster.wait(router.write_group(GroupWrites { writes, is_atomic }))
}

fn write(test: &mut Regrouping, partition: PartitionId, write: Write) {
    assert!(matches!(write_group(test, vec![(partition, write)], false), Some(Ok(_))));
}

/// What tells a reader of several partitions that it may have seen half of a transaction.
fn commits(test: &mut Regrouping) -> BatchResult {
    let router = test.cluster.nodes[test.leader(GROUP).expect("a leader")].router();
    test.cluster.wait(router.read(OTHER, vec![Read::Transaction(TransactionRead::Commits)]))
}

#[test]
fn writes_are_one_entry_and_only_atomic_ones_are_a_transaction() {
    let mut test = Regrouping::merged();
    let log = test.cluster.nodes[test.leader(GROUP).unwrap()].log.clone();
    for (is_atomic, replies, count) in [(false, [2, 2, 3], 0), (true, [4, 3, 5], 1)] {
        let last = log.last_index(GROUP);
        let writes = [PARTITION, OTHER, PARTITION].map(|partition| (partition, increment("n")));
        let result = write_group(&mut test, writes.into(), is_atomic);
        assert_eq!(result, Some(Ok(replies.map(Reply::Int).into())));
        assert_eq!(log.last_index(GROUP), last.next());
        assert_eq!(commits(&mut test), Ok(vec![Reply::Int(count)]));
    }
}

#[test]
fn nothing_is_done_if_one_partition_is_in_another_group() {
    let mut test = Regrouping::start();
    let writes = [PARTITION, OTHER].map(|partition| (partition, increment("n")));
    assert_eq!(write_group(&mut test, writes.into(), false), None);
    assert_eq!([PARTITION, OTHER].map(|partition| test.increment(partition)), [2, 2]);
}

#[test]
fn nothing_is_done_if_one_key_is_locked() {
    let mut test = Regrouping::merged();
    let id = TransactionId { started: Timestamp(1), nonce: 1 };
    let lock = TransactionWrite::Lock { keys: vec!["locked".into()] };
    write(&mut test, OTHER, Write::Transaction { id, write: lock });
    let writes = vec![(PARTITION, increment("n")), (OTHER, increment("locked"))];
    assert_eq!(write_group(&mut test, writes, false), None);
    assert_eq!(test.increment(PARTITION), 2);
}

#[test]
fn refused_write_undoes_the_others_only_if_they_are_atomic() {
    let mut test = Regrouping::merged();
    write(&mut test, OTHER, Write::set("text", "no number"));
    let writes = vec![(PARTITION, increment("n")), (OTHER, increment("text"))];
    assert_eq!(write_group(&mut test, writes.clone(), true), None);
    let replies = write_group(&mut test, writes, false).unwrap().unwrap();
    assert!(matches!(replies[..], [Reply::Int(2), Reply::Refused(_)]), "{replies:?}");
}

#[test]
fn small_writes_that_rewrite_many_large_values_are_not_one_entry() {
    let mut test = Regrouping::merged();
    let mut writes = vec![(PARTITION, increment("n"))];
    for number in 0..6 {
        let (key, partition) = (format!("large{number}"), [PARTITION, OTHER][number % 2]);
        write(&mut test, partition, Write::set(key.clone(), vec![0; 4 << 20]));
        let (at, condition) = (ExpireTime::In(60_000), ExpireCondition::Always);
        writes.push((partition, Write::Expire { key: key.into(), at, condition }));
    }
    assert_eq!(write_group(&mut test, writes, false), None);
    assert_eq!(test.increment(PARTITION), 2);
}
