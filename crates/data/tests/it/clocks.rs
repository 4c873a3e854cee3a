//! Tests writes whose timestamp is earlier than the key's previous write. This happens when the
//! previous write came from a transaction whose coordinator's clock is ahead of the leader's. It
//! also happens after the partition's time has been reset.

use flin_data::operation::{
    Condition, DatabaseWrite, Expiry, Message, QueueWrite, Read, Receipt, Reply, Write,
};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::OptimisticTxn;
use flin_storage::ids::Timestamp;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::partition::Partition;
use crate::strategies::transaction_write;
use crate::transactions::NOW;

const DAY_MS: u64 = 86_400_000;

/// Writes at the time `now`, regardless of the partition's previous time.
fn write_at(partition: &mut Partition, now: u64, write: Write) -> Reply {
    partition.state.last_time = Timestamp(now);
    partition.write(now, write)
}

fn queue(partition: &mut Partition, now: u64, write: QueueWrite) -> Reply {
    write_at(partition, now, Write::Queue { key: "jobs".into(), write })
}

/// Pushes a message and returns its id.
fn push(partition: &mut Partition, now: u64, ttl_ms: Option<u64>) -> u64 {
    let messages = vec![Message::default()];
    let push = QueueWrite::Push { messages, priority: 0, delay_ms: 0, ttl_ms, to_shard: false };
    let Reply::Array(ids) = queue(partition, now, push) else { panic!("it is refused") };
    let [Reply::Int(id)] = ids[..] else { panic!("{ids:?}") };
    id.unsigned_abs()
}

/// Leases messages and returns the number received.
fn lease(partition: &mut Partition, now: u64, count: u32, visible_ms: u64) -> usize {
    match queue(
        partition,
        now,
        QueueWrite::Lease { count, visible_ms: Some(visible_ms), taker: None },
    ) {
        Reply::Array(messages) => messages.len(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn message_expired_by_a_skewed_clock_does_not_remove_other_messages() {
    let mut partition = Partition::at_level_3();
    let ids = [Some(500), Some(500), None].map(|ttl_ms| push(&mut partition, 1_000, ttl_ms));
    assert_eq!(lease(&mut partition, 1_000, 2, 30_000), 2);
    let receipts = [ids[0], ids[1]].map(|id| Receipt { id, delivery: 1 }).to_vec();
    let extend = QueueWrite::Extend { receipts: receipts.clone(), visible_ms: 30_000 };
    assert_eq!(queue(&mut partition, 1_501, extend), Reply::Int(2));
    assert_eq!(queue(&mut partition, 1_495, QueueWrite::Acknowledge { receipts }), Reply::Int(2));
    assert_eq!(lease(&mut partition, 1_495, 9, 0), 1);
    assert_eq!(partition.records().len(), 0);
}

#[test]
fn lease_shorter_than_the_clock_skew_still_expires() {
    let mut partition = Partition::at_level_3();
    push(&mut partition, 5_000, Some(60_000));
    assert_eq!(lease(&mut partition, 1_000, 1, 100), 1);
    assert_eq!(lease(&mut partition, 1_099, 1, 100), 0);
    assert_eq!(lease(&mut partition, 1_100, 1, 100), 1);
}

fn set_with_ttl(key: &'static str, ms: i64) -> Write {
    let expiry = Expiry::In(ms);
    let condition = Condition::Always;
    Write::Set { key: key.into(), value: "v".into(), expiry, condition, return_old: false }
}

#[test]
fn coordinator_whose_clock_is_ahead_neither_misses_nor_removes_a_live_key() {
    let mut partition = Partition::at_level_3();
    partition.write(NOW, set_with_ttl("session", 60_000));

    let mut txn = OptimisticTxn::new(Partitioner::new(1), Timestamp(NOW + 90_000));
    let found = txn.transaction(&partition).read(Read::Get { key: "session".into() });
    assert_eq!(found, Ok(Reply::Bytes("v".into())));
    let prepares = txn.into_commit().expect("it is small").prepares;
    assert!(prepares.values().all(|prepare| prepare.changes.is_empty()));
}

#[test]
fn keys_and_leases_expire_on_time_again_after_a_time_reset() {
    let reset = Write::Database(DatabaseWrite::ResetTime { tolerance_ms: 5_000 });
    let reset = Write::decode_all(Write::encode_all(&[reset])).expect("it is read back").remove(0);
    let expire = Write::ExpireDue { limit: 10 };
    let mut partition = Partition::at_level_3();
    push(&mut partition, NOW + DAY_MS, None);
    partition.write(NOW + DAY_MS, expire.clone());

    assert_eq!(partition.write(NOW + DAY_MS - 5_000, reset.clone()), Reply::Int(0));
    assert_eq!(partition.write(NOW, reset), Reply::Int(DAY_MS.cast_signed()));
    assert_eq!(partition.state.last_time, Timestamp(NOW));

    partition.write(NOW, set_with_ttl("lock", 500));
    assert_eq!(lease(&mut partition, NOW, 1, 500), 1);
    assert_eq!(partition.write(NOW + 499, expire.clone()), Reply::Int(0));
    assert_eq!(partition.write(NOW + 500, expire), Reply::Int(1));
    assert_eq!(lease(&mut partition, NOW + 500, 1, 500), 1);
}

proptest! {
    #[test]
    fn records_match_their_rows_with_out_of_order_timestamps(
        writes in vec((0..300_u64, transaction_write()), 1..60), is_format_3: bool,
    ) {
        let mut partition =
            if is_format_3 { Partition::at_level_3() } else { Partition::default() };
        for (now, write) in writes {
            write_at(&mut partition, now, write);
            prop_assert_eq!(partition.records().len() as u64, partition.state.keys);
        }
    }

    #[test]
    fn queue_keeps_every_non_expiring_message_with_out_of_order_timestamps(
        steps in vec((0..100_u64, 0..6_u8, 1..50_u64), 1..60),
    ) {
        let mut partition = Partition::at_level_3();
        let mut ids = Vec::new();
        let mut lasting = 0;
        for (now, action, ms) in steps {
            // Only messages with a time to live are acknowledged, using a receipt for their first
            // or second delivery.
            let receipt = |id: &u64| Receipt { id: *id, delivery: 1 + ms as u32 % 2 };
            let receipts = ids.iter().map(receipt).collect();
            match action {
                0 => ids.push(push(&mut partition, now, Some(ms))),
                1 => lasting += usize::from(push(&mut partition, now, None) > 0),
                2 => _ = lease(&mut partition, now, 2, ms),
                3 => drop(queue(&mut partition, now, QueueWrite::Acknowledge { receipts })),
                4 => drop(queue(
                    &mut partition,
                    now,
                    QueueWrite::Extend { receipts, visible_ms: ms },
                )),
                _ => {
                    let reason = "again".into();
                    queue(
                        &mut partition,
                        now,
                        QueueWrite::Return { receipts, delay_ms: ms, reason },
                    );
                }
            }
        }

        prop_assert_eq!(lease(&mut partition, 1_000, 100, 0), lasting);
        prop_assert_eq!(partition.records().len(), 0);
    }
}
