//! Tests that WATCH aborts on exactly those writes that Redis counts as changes.

use bytes::Bytes;
use flin_data::operation::{
    AddCondition, BitField, BitFieldAction, End, EntryId, ExpireCondition, ExpireTime, Kind,
    ListWrite, MembersWrite, NewEntryId, Overflow, Read, Reply, Score, SortedRange, SortedSetWrite,
    StreamWrite, StringWrite, Trim, TrimStrategy, Write,
};
use flin_data::transaction::TransactionWrite;
use flin_storage::ids::PartitionId;

use crate::open_entry::{Replica, run};
use crate::partition::Partition;
use crate::transactions::{self, NOW};

const KEY: Bytes = Bytes::from_static(b"k");
/// A bit offset that is large enough for the bitmap to be stored in chunks.
const FAR_BIT: u32 = 1 << 20;

fn names(count: usize) -> impl Iterator<Item = Bytes> {
    (0..count).map(|number| number.to_string().into())
}

fn put(kind: Kind, count: usize, if_absent: bool) -> Write {
    let members = names(count).map(|member| (member, Bytes::new())).collect();
    Write::Members { key: KEY, kind, write: MembersWrite::Put { members, if_absent } }
}

fn remove_absent(kind: Kind) -> Write {
    Write::Members { key: KEY, kind, write: MembersWrite::Remove { members: vec!["x".into()] } }
}

fn set_bit(offset: u32, value: i64) -> Write {
    let action = (BitField::bit(offset), BitFieldAction::Set(value, Overflow::Wrap));
    Write::String { key: KEY, write: StringWrite::BitFields(vec![action]) }
}

fn sorted_set(write: SortedSetWrite) -> Write {
    Write::SortedSet { key: KEY, write }
}

fn add_scored(count: usize) -> Write {
    let members = names(count).map(|member| (member, Score::default())).collect();
    sorted_set(SortedSetWrite::Add { members, condition: AddCondition::default() })
}

fn list(write: ListWrite) -> Write {
    Write::List { key: KEY, write }
}

fn push(count: usize) -> Write {
    list(ListWrite::Push { values: names(count).collect(), end: End::Back, if_present: false })
}

fn stream(write: StreamWrite) -> Write {
    Write::Stream { key: KEY, write }
}

fn add_entry() -> Write {
    let id = NewEntryId::In(5);
    let fields = names(2).collect();
    stream(StreamWrite::Add { id, fields, trim: None, if_present: false })
}

fn trim(keep: TrimStrategy) -> Write {
    stream(StreamWrite::Trim(Trim { keep, roughly: false, most: 0 }))
}

fn trim_before(ms: u64) -> Write {
    trim(TrimStrategy::From(EntryId { ms, sequence: 0 }))
}

/// Returns pairs of writes. The first write creates the key, and the second leaves it unchanged.
fn without_change() -> Vec<(Write, Write)> {
    let count_one =
        || Write::String { key: KEY, write: StringWrite::AddToHyperLogLog { hashes: vec![7] } };
    let mut pairs = vec![
        (set_bit(9, 1), set_bit(9, 1)),
        (set_bit(9, 1), set_bit(8, 0)),
        (set_bit(FAR_BIT, 1), set_bit(FAR_BIT, 1)),
        (set_bit(FAR_BIT, 1), set_bit(9, 0)),
        (count_one(), count_one()),
        (Write::set(KEY, "1"), Write::Persist { key: KEY }),
        (Write::set(KEY, "1"), Write::SetRange { key: KEY, offset: 5, value: Bytes::new() }),
        (add_entry(), trim_before(5)),
        (add_entry(), trim(TrimStrategy::Length(1))),
        (add_entry(), stream(StreamWrite::Delete { ids: vec![EntryId { ms: 6, sequence: 0 }] })),
    ];

    // Small collections are stored inline in their records, and large collections in separate rows.
    for count in [3, 1_000] {
        let pivot = "x".into();
        let value = "y".into();
        let range = SortedRange::Rank(2_000, 3_000);
        pairs.extend([
            (put(Kind::Set, count, false), put(Kind::Set, 2, false)),
            (put(Kind::Set, count, false), remove_absent(Kind::Set)),
            (put(Kind::Hash, count, false), put(Kind::Hash, 2, true)),
            (put(Kind::Hash, count, false), remove_absent(Kind::Hash)),
            (add_scored(count), add_scored(2)),
            (add_scored(count), sorted_set(SortedSetWrite::Remove { members: vec!["x".into()] })),
            (add_scored(count), sorted_set(SortedSetWrite::RemoveRange { range })),
            (push(count), list(ListWrite::Remove { count: 0, value: "x".into() })),
            (push(count), list(ListWrite::Insert { pivot, value, before: true })),
            (push(count), list(ListWrite::Pop { count: 0, end: End::Back })),
        ]);
    }
    pairs
}

/// Executes each of `writes` on a leader, one per log entry, and applies the entries on a follower.
/// Returns whether the last write changed the key's version, along with that write's reply.
fn lead(writes: &[Write]) -> (bool, Reply) {
    let mut leader = Replica::new();
    let mut follower = Replica::new();
    let mut has_changed = false;
    let mut reply = Reply::Nil;

    for (write, stamp) in writes.iter().zip((NOW..).step_by(10)) {
        let mark = leader.read(&Read::Version { key: KEY });
        let entry = leader.lead(stamp, |entry| {
            run(entry, |transaction| transaction.write(write.clone()).map(|result| reply = result));
        });
        has_changed = leader.read(&Read::Version { key: KEY }) != mark;

        follower.follow(&[entry], &[PartitionId(0), PartitionId(1)]);
        assert_eq!(follower, leader);
    }
    (has_changed, reply)
}

#[test]
fn no_op_write_keeps_the_version_and_returns_its_usual_reply() {
    for (create, write) in without_change() {
        let mut partition = Partition::at_level_3();
        partition.write(NOW, create.clone());
        let usual = partition.write(NOW, write.clone());
        assert_eq!(lead(&[create, write.clone()]), (false, usual), "{write:?}");
    }
}

#[test]
fn no_op_write_does_not_count_as_a_change_in_an_optimistic_transaction() {
    for (create, write) in without_change() {
        let mut partition = Partition::at_level_3();
        partition.write(NOW, create);
        let (_, TransactionWrite::Prepare(prepare)) =
            transactions::run(&partition, vec![write.clone()])
        else {
            panic!("a transaction ends with its Prepare")
        };
        assert!(prepare.changes.is_empty(), "{write:?}");
    }
}

#[test]
fn write_that_redis_counts_as_a_change_updates_the_version() {
    let at = ExpireTime::In(1);
    let condition = ExpireCondition::Always;
    for writes in [
        vec![set_bit(9, 0)],
        vec![set_bit(9, 1), set_bit(9, 0)],
        vec![set_bit(9, 1), set_bit(16, 0)],
        vec![set_bit(FAR_BIT, 1), set_bit(9, 1)],
        vec![set_bit(9, 1), Write::Expire { key: KEY, at, condition }, set_bit(9, 1)],
        vec![put(Kind::Set, 2, false), put(Kind::Set, 3, false)],
        vec![put(Kind::Hash, 2, false), put(Kind::Hash, 2, false)],
        vec![Write::set(KEY, "1"), Write::set(KEY, "1")],
        vec![add_entry(), trim_before(6)],
    ] {
        assert!(lead(&writes).0, "{writes:?}");
    }
}
