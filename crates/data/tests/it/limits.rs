//! Tests that oversized input is rejected with a specific error, and that memory usage is always
//! bounded.

use bytes::Bytes;
use flin_data::apply::{Apply, RUN_BYTES_MAX};
use flin_data::command::{Command, Committed, Content};
use flin_data::operation::{
    KEY_BYTES_MAX, PATTERN_BYTES_MAX, Read, Refusal, Reply, STRING_BYTES_MAX, VALUE_BYTES_MAX,
    Write,
};
use flin_data::partitioner::Partitioner;
use flin_data::read::{ReadOutcome, read_all};
use flin_data::transaction::{Abort, Slice};
use flin_storage::ids::{FeatureLevel, NodeId, PartitionId, ReplicaId, Term, Timestamp};
use flin_storage::membership::Configuration;

use crate::envelope::{AdmitAll, NoOtherPartition};
use crate::open_entry::Replica;
use crate::partition::{PARTITION, Partition};

fn largest_value() -> Bytes {
    Bytes::from(vec![b'x'; VALUE_BYTES_MAX])
}

#[test]
fn keys_and_values_at_the_limit_are_accepted_and_larger_ones_rejected() {
    let mut partition = Partition::default();
    let longest = Bytes::from(vec![b'k'; KEY_BYTES_MAX]);
    assert_eq!(partition.write(1, Write::set(longest, largest_value())), Reply::Ok);
    let longer = Bytes::from(vec![b'k'; KEY_BYTES_MAX + 1]);
    let refused = Reply::Refused(Refusal::KeyTooLong);
    assert_eq!(partition.write(1, Write::set(longer.clone(), "")), refused);
    assert_eq!(partition.read(1, &Read::Get { key: longer }), refused);
    let larger = Bytes::from(vec![b'x'; VALUE_BYTES_MAX + 1]);
    assert_eq!(partition.write(1, Write::set("a", larger)), Reply::Refused(Refusal::ValueTooLong));
    assert_eq!(partition.records().len(), 1);
}

#[test]
fn values_do_not_grow_beyond_the_limit() {
    let mut partition = Partition::default();
    partition.write(1, Write::set("a", largest_value()));
    let refused = Reply::Refused(Refusal::ValueTooLong);
    let append = Write::Append { key: "a".into(), value: "y".into() };
    assert_eq!(partition.write(1, append), refused);
    for offset in [VALUE_BYTES_MAX as i64, i64::MAX] {
        let patch = Write::SetRange { key: "b".into(), offset, value: "y".into() };
        assert_eq!(partition.write(1, patch), refused);
    }
    assert_eq!(partition.records().len(), 1);
}

#[test]
fn strings_can_grow_to_the_maximum_bitmap_length_from_level_4() {
    let mut partition = Partition { level: FeatureLevel::FOURTH, ..Partition::default() };
    let offset = STRING_BYTES_MAX as i64 - 2;
    let append = || Write::Append { key: "a".into(), value: "y".into() };
    let patch = Write::SetRange { key: "a".into(), offset, value: "x".into() };
    let replies = [patch, append(), append()].map(|write| partition.write(1, write));
    assert_eq!(
        replies,
        [Reply::Int(offset + 1), Reply::Int(offset + 2), Refusal::StringTooLong.into()]
    );
}

#[test]
fn writes_past_the_batch_size_limit_are_rejected_deterministically() {
    let append = |key: usize| Write::Append { key: format!("k{key}").into(), value: "y".into() };
    let mut partition = Partition::default();
    let half = Bytes::from(vec![b'x'; VALUE_BYTES_MAX / 2]);
    for key in 0..20 {
        partition.write(1, Write::set(format!("k{key}"), half.clone()));
    }
    let batch = Command { stamp: Timestamp(1), writes: (0..20).map(append).collect() };
    let replies = partition.run([batch.clone(), batch]);
    let refused = |replies: &[Reply]| {
        replies.iter().filter(|reply| **reply == Reply::Refused(Refusal::BatchTooLarge)).count()
    };
    assert_eq!((refused(&replies[0]), refused(&replies[1])), (4, 4));
}

#[test]
fn deleting_and_overwriting_large_values_never_exceeds_the_limit() {
    let mut partition = Partition::default();
    let keys: Vec<Bytes> = (0..20).map(|key| Bytes::from(format!("k{key}"))).collect();
    for key in &keys {
        partition.write(1, Write::set(key.clone(), largest_value()));
    }
    let pairs = keys.iter().map(|key| (key.clone(), Bytes::from("small"))).collect();
    let writes = vec![Write::SetMany { pairs }, Write::Delete { keys }, Write::set("a", "b")];
    let replies = partition.run([Command { stamp: Timestamp(1), writes }]).remove(0);
    assert_eq!(replies, [Reply::Ok, Reply::Int(20), Reply::Ok]);
}

#[test]
fn run_reports_when_it_is_full() {
    let partition = Partition::default();
    let state = partition.state.clone();
    let mut index = state.applied;
    let mut apply = Apply::begin(&partition.store, PARTITION, state);
    let mut kept = 0;
    while !apply.is_full() {
        index = index.next();
        let write = Write::set(format!("k{}", index.0), largest_value());
        let command = Command { stamp: Timestamp(1), writes: vec![write] };
        let entry = Committed { index, term: Term(6), content: Content::Command(command) };
        apply.entry(PARTITION, FeatureLevel::FIRST, entry).expect("the store does not fail");
        kept += VALUE_BYTES_MAX;
    }
    assert!(kept <= RUN_BYTES_MAX + VALUE_BYTES_MAX);
}

/// Repeats `operation` within a bulk script's time slice until the transaction is declined. Checks
/// that the transaction leaves no trace, and returns the number of operations that it completed.
fn operations_until_declined(operation: impl Fn(u32) -> Write) -> u32 {
    let mut leader = Replica::new();
    let mut done = 0;
    let entry = leader.lead(1, |entry| {
        let ran = entry.run(
            &Partitioner::new(1),
            PartitionId(0),
            &NoOtherPartition,
            &mut AdmitAll,
            |transaction| {
                transaction.begin_slice(Slice::Bulk);
                assert_eq!(transaction.write(Write::set("first", "1"))?, Reply::Ok);
                while done < 2_000 {
                    transaction.write(operation(done))?;
                    done += 1;
                }
                Ok(())
            },
        );
        assert_eq!(ran.expect("the store does not fail"), Err(Abort::Declined));
    });

    let mut untouched = Replica::new();
    assert_eq!(entry, untouched.lead(1, |_| {}));
    assert_eq!(leader, untouched);
    done
}

#[test]
fn a_bulk_script_is_declined_once_its_rows_take_too_much_memory() {
    let value = Bytes::from(vec![b'x'; 15 << 20]);
    let set = |number| Write::set(format!("k{number}"), value.clone());
    assert_eq!(operations_until_declined(set), 5, "the last one has exceeded 64 MiB");
}

#[test]
fn bulk_script_is_declined_once_the_names_it_read_use_too_much_memory() {
    let get = |number| {
        // A hash tag lets the slot be computed without reading the whole name.
        let mut key = format!("{{{number}}}").into_bytes();
        key.resize(KEY_BYTES_MAX, b'k');
        Write::Ask(Read::Get { key: key.into() })
    };
    assert_eq!(operations_until_declined(get), 1_023, "each takes a little more than 64 KiB");
}

#[test]
fn oversized_pattern_is_rejected() {
    let mut partition = Partition::default();
    let pattern = Some(Bytes::from(vec![b'*'; PATTERN_BYTES_MAX + 1]));
    let read = Read::ScanByHash { position: 0, count: 10, pattern, kind: None };
    assert_eq!(partition.read(1, &read), Reply::Refused(Refusal::PatternTooLong));
}

#[test]
fn oversized_reply_is_rejected() {
    let mut partition = Partition::default();
    partition.write(1, Write::set("a", largest_value()));
    let read = Read::GetMany { keys: vec!["a".into(); 5] };
    assert_eq!(partition.read(1, &read), Reply::Refused(Refusal::ReplyTooLarge));
    let reads = vec![Read::Get { key: "a".into() }; 2];
    let outcome = read_all(&partition.store, PARTITION, &partition.state, Timestamp(1), &reads);
    let ReadOutcome::Reply(replies) = outcome.expect("reads") else { panic!("nothing expires") };
    assert!(matches!(replies[0], Reply::Bytes(_)));
    assert_eq!(replies[1], Reply::Refused(Refusal::ReplyTooLarge));
}

#[test]
fn page_of_large_values_ends_early_but_holds_at_least_one_value() {
    let mut partition = Partition::default();
    for key in ["a", "b", "c"] {
        partition.write(1, Write::set(key, largest_value()));
    }
    let read = Read::ScanRange { from: Bytes::new(), to: None, limit: 1000 };
    let Reply::Pairs(page) = partition.read(1, &read) else { panic!("no page") };
    assert_eq!((page.pairs.len(), page.next), (1, Some(Bytes::from("b"))));
}

#[test]
fn a_batch_inside_a_batch_is_rejected() {
    let mut partition = Partition::default();
    let inner = Write::Atomic(vec![Write::set("a", "1")]);
    let outer = Write::Atomic(vec![inner, Write::set("b", "2")]);
    assert_eq!(outer.check(), Err(Refusal::NestedBatch));
    let expected = Reply::Array(vec![Reply::Refused(Refusal::NestedBatch), Reply::Ok]);
    assert_eq!(partition.write(1, outer), expected);
}

#[test]
fn entries_without_a_command_still_count_as_applied() {
    let mut partition = Partition::default();
    let before = partition.state.applied;
    let members = Configuration::from_voters([(ReplicaId(4), NodeId(2))]);
    let replies =
        partition.run_contents(vec![Content::Nothing, Content::Configuration(members.clone())]);
    assert_eq!(replies, [vec![], vec![]]);
    assert_eq!(partition.state.applied.0, before.0 + 2);
    assert_eq!(partition.state.owner, flin_data::keys::Owner::FirstGroup(members));
}
