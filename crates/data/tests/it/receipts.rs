//! Tests that the writes of a ticket run at most once, and that their receipt can be found.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{DatabaseWrite, Reply, Write};
use flin_data::receipt::{ReceiptWrite, Ticket, Verdict};
use flin_data::transaction::{PrepareFlush, Status, TransactionWrite};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

use crate::partition::Partition;
use crate::transactions::{COMMIT, NOW, step};

const MINUTE: u64 = 60_000;
const NOT_RUN: Reply = Reply::Bytes(Bytes::new());

fn ticket(sequence: u64, issued: u64) -> Ticket {
    Ticket { key: Database::receipt_key(b"slot"), sequence, issued: Timestamp(issued) }
}

fn store(partition: &mut Partition, now: u64, ticket: Ticket) -> Verdict {
    let write = Write::Receipt { ticket, write: ReceiptWrite::Store("replies".into()) };
    Verdict::from_reply(&partition.write(now, write)).expect("the reply is a verdict")
}

fn settle(partition: &mut Partition, now: u64, ticket: Ticket) -> Reply {
    partition.write(now, Write::Receipt { ticket, write: ReceiptWrite::Settle })
}

#[test]
fn settling_returns_the_receipt_however_often_it_is_repeated() {
    let mut partition = Partition::at_level_6();
    assert_eq!(store(&mut partition, NOW, ticket(1, NOW)), Verdict::Valid);
    assert_eq!(store(&mut partition, NOW, ticket(1, NOW)), Verdict::Used);

    for now in [NOW, NOW + 4 * MINUTE] {
        assert_eq!(settle(&mut partition, now, ticket(1, NOW)), Reply::Bytes("replies".into()));
    }
}

#[test]
fn settled_ticket_is_shut_out_even_after_its_receipt_has_expired() {
    let mut partition = Partition::at_level_6();
    assert_eq!(store(&mut partition, NOW, ticket(1, NOW)), Verdict::Valid);
    assert_eq!(settle(&mut partition, NOW, ticket(2, NOW)), NOT_RUN);
    assert_eq!(settle(&mut partition, NOW, ticket(2, NOW)), NOT_RUN);
    assert_eq!(store(&mut partition, NOW, ticket(2, NOW)), Verdict::Used);

    let later = NOW + 10 * MINUTE;
    partition.write(later, Write::ExpireDue { limit: 10 });
    assert!(partition.records().is_empty());
    assert_eq!(store(&mut partition, later, ticket(2, NOW)), Verdict::Late(Timestamp(later)));
}

#[test]
fn outcome_is_unknown_once_the_receipt_may_have_expired() {
    let mut partition = Partition::at_level_6();
    assert_eq!(store(&mut partition, NOW, ticket(1, NOW)), Verdict::Valid);
    assert_eq!(settle(&mut partition, NOW + 10 * MINUTE, ticket(1, NOW)), Reply::Nil);
}

#[test]
fn ticket_from_a_clock_that_was_set_back_does_not_admit_an_earlier_ticket_again() {
    let mut partition = Partition::at_level_6();
    let ahead = NOW + 60 * MINUTE;
    assert_eq!(store(&mut partition, NOW, ticket(1, ahead)), Verdict::Valid);
    assert_eq!(store(&mut partition, NOW, ticket(2, NOW)), Verdict::Valid);
    assert_eq!(store(&mut partition, NOW + 10 * MINUTE, ticket(1, ahead)), Verdict::Used);
}

#[test]
fn receipt_has_no_size_and_is_not_evicted() {
    let mut partition = Partition::at_level_6();
    partition.write(NOW, Write::set("k", "v"));
    store(&mut partition, NOW, ticket(1, NOW));
    assert_eq!(partition.state.data_bytes(), Some(2));

    let keys = vec![ticket(1, NOW).key];
    let evict = DatabaseWrite::Evict { keys, down_to_bytes: 0, all_keys: true };
    assert_eq!(partition.write(NOW, Write::Database(evict)), Reply::Int(0));
}

#[test]
fn flush_of_many_keys_takes_one_step_and_keeps_the_receipts() {
    let mut partition = Partition::at_level_6();
    let pairs = (0..5_000).map(|name: u32| (name.to_string().into(), "v".into())).collect();
    partition.write(NOW, Write::SetMany { pairs });
    store(&mut partition, NOW, ticket(1, NOW));

    let prepare = TransactionWrite::PrepareFlush(Box::new(PrepareFlush {
        participants: vec![PartitionId(0), PartitionId(1)],
        read_index: LogIndex(1_000),
        database: None,
    }));
    assert_eq!(step(&mut partition, 1, prepare), Status::Prepared);
    assert_eq!(step(&mut partition, 1, COMMIT), Status::Committed);

    assert_eq!(partition.records().len(), 1);
    assert_eq!(settle(&mut partition, NOW, ticket(1, NOW)), Reply::Bytes("replies".into()));

    partition.write(NOW + 10 * MINUTE, Write::ExpireDue { limit: 10 });
    assert!(partition.records().is_empty());
}
