//! Tests that at feature level 3, a command's cost is proportional to the data it touches, measured
//! in rows and their bytes.

use std::cell::Cell;
use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::apply::Apply;
use flin_data::command::{Command, Committed, Content};
use flin_data::keys::PartitionState;
use flin_data::operation::{
    AddCondition, BitField, BitFieldAction, BitRange, BitmapRead, End, ExpireCondition, ExpireTime,
    ListRead, ListWrite, MemberPart, MembersRead, MembersWrite, Message, Overflow, QueueRead,
    QueueWrite, Read, Refusal, Reply, Score, SortedSetRead, SortedSetWrite, StringWrite, Write,
};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{self, Abort, Fetch, OptimisticTxn, Rows};
use flin_storage::engine::{Edit, Reader, Result, Visit, WriteBatch};
use flin_storage::ids::{FeatureLevel, PartitionId, Term, Timestamp};

use crate::members::{self, names, put};
use crate::partition::{PARTITION, Partition, Store};
use crate::pending_entries::{acknowledge, add, create, deliver, searches};

/// The number of bytes that count as one additional row.
const ROW_BYTES: usize = 4_096;

/// An engine that never compacts its tombstones.
#[derive(Default)]
struct Metered {
    store: Store,
    tombstones: BTreeSet<Vec<u8>>,
    rows: Cell<usize>,
    elapsed_ms: u64,
}

impl Metered {
    fn count(&self, bytes: usize) {
        self.rows.set(self.rows.get() + 1 + bytes / ROW_BYTES);
    }

    /// Applies a write, and returns the number of rows that it read, skipped or wrote, excluding
    /// the partition's record.
    fn cost(&mut self, write: Write) -> usize {
        let state = PartitionState::load(&self.store, PARTITION)
            .expect("readable")
            .unwrap_or_else(PartitionState::initial);
        let content = Content::Command(Command {
            stamp: Timestamp(1 + self.elapsed_ms),
            writes: vec![write],
        });
        let entry = Committed { index: state.applied.next(), term: Term(6), content };

        let mut apply = Apply::begin(self, PARTITION, state);
        let mut batch = WriteBatch::default();
        let replies =
            apply.entry(PARTITION, FeatureLevel::THIRD, entry).expect("the store does not fail");
        assert!(!matches!(replies[0], Reply::Refused(_)), "{replies:?}");
        apply.finish(&mut batch, |_, _| {}).expect("the store does not fail");

        for edit in &batch.edits {
            self.count(edit.size_bytes());
            if let Edit::Delete { key } = edit {
                self.tombstones.insert(key.to_vec());
            }
        }
        self.store.write(batch);
        self.rows.take() - 1
    }

    #[track_caller]
    fn assert_at_most(&mut self, rows: usize, write: Write) {
        let cost = self.cost(write);
        assert!(cost <= rows, "{cost} rows");
    }
}

impl Reader for Metered {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.store.get(key).inspect(|value| self.count(value.as_ref().map_or(0, Bytes::len)))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.tombstones.range(from.to_vec()..to.to_vec()).for_each(|_| self.count(0));
        self.store.scan(from, to, &mut |key, value| {
            self.count(value.len());
            visit(key, value)
        })
    }

    fn scan_back(&self, _: &[u8], _: &[u8], _: Visit<'_>) -> Result<()> {
        unreachable!("none of these commands scans backwards")
    }
}

fn read_all() -> Write {
    Write::Ask(members::read(MembersRead::All { part: MemberPart::Both }))
}

#[test]
fn session_is_one_row() {
    let mut engine = Metered::default();
    engine.cost(put(&names(0..5)));
    assert_eq!((engine.cost(read_all()), engine.cost(put(&names(3..8)))), (1, 2));
}

#[test]
fn large_string_is_replaced_without_reading_it() {
    let mut engine = Metered::default();
    engine.cost(Write::set("k", vec![7; 1 << 20]));
    engine.assert_at_most(3, Write::set("k", "short"));
}

#[test]
fn large_hash_is_renamed_and_deleted_without_touching_its_fields() {
    let mut engine = Metered::default();
    engine.cost(put(&names(0..10_000)));
    engine.assert_at_most(200, members::write(MembersWrite::Pop { count: 1, dice: 1 }));
    engine.assert_at_most(7, Write::Rename { key: "k".into(), to: "other".into() });
    engine.assert_at_most(6, Write::Delete { keys: vec!["other".into()] });
}

#[test]
fn deleted_fields_do_not_increase_the_cost_of_later_operations() {
    for (staying, read_rows) in [(5, 1), (200, 1_100)] {
        let mut engine = Metered::default();
        engine.cost(put(&names(0..staying)));
        for round in 1..60 {
            let members = names(200 * round..200 * (round + 1));
            engine.cost(put(&members));
            engine.assert_at_most(2_100, members::write(MembersWrite::Remove { members }));
            engine.assert_at_most(read_rows, read_all());
        }
    }
}

fn list(write: ListWrite) -> Write {
    Write::List { key: "k".into(), write }
}

fn push(values: Vec<Bytes>, end: End) -> Write {
    list(ListWrite::Push { values, end, if_present: false })
}

#[test]
fn change_in_a_long_list_costs_its_search_and_a_few_nodes() {
    let mut engine = Metered::default();
    engine.cost(push(names(0..100_000), End::Back));
    let value = Bytes::from("name:50000");
    let read = ListRead::Find {
        value: value.clone(),
        from: End::Front,
        skip: 0,
        count: 1,
        within: u64::MAX,
    };

    let search = engine.cost(Write::Ask(Read::List { key: "k".into(), read }));
    engine.assert_at_most(
        search + 10,
        list(ListWrite::Insert { pivot: value.clone(), value: "new".into(), before: true }),
    );
    engine.assert_at_most(search + 10, list(ListWrite::Remove { count: 1, value: value.clone() }));
    engine.assert_at_most(10, list(ListWrite::Set { index: 70_000, value }));
    engine.assert_at_most(50_000 / 150, list(ListWrite::Trim { start: 50_000, stop: -1 }));

    for _ in 0..500 {
        engine.assert_at_most(10, push(names(0..1), End::Front));
        engine.assert_at_most(12, list(ListWrite::Pop { count: 1, end: End::Back }));
    }

    engine.cost(list(ListWrite::Trim { start: 0, stop: 4 }));
    assert_eq!(engine.cost(push(names(0..1), End::Back)), 2, "a short list is one row");
}

#[test]
fn large_list_value_is_not_touched_when_its_neighbours_change() {
    let mut engine = Metered::default();
    engine.cost(push(vec![vec![7; 1 << 20].into()], End::Back));
    for end in [End::Front, End::Back] {
        engine.assert_at_most(3, push(names(0..1), end));
        engine.assert_at_most(4, list(ListWrite::Pop { count: 1, end }));
    }
}

/// A partition that counts the requests it receives from a coordinator.
struct Remote(Partition, Cell<usize>);

impl transaction::Source for Remote {
    fn fetch(&self, key: &Bytes, fetch: Fetch) -> std::result::Result<Rows, Abort> {
        self.1.set(self.1.get() + 1);
        self.0.fetch(key, fetch)
    }

    fn read(&self, _: PartitionId, _: Read) -> std::result::Result<Reply, Abort> {
        Err(Abort::Declined)
    }
}

#[test]
fn transaction_fetches_a_long_list_in_pages() {
    for end in [End::Front, End::Back] {
        let mut remote = Remote(Partition::at_level_3(), Cell::new(0));
        (0..1_000).for_each(|number| {
            drop(remote.0.write(1, push(vec![format!("{number:1500}").into()], end)))
        });
        let read = Read::List { key: "k".into(), read: ListRead::Range { start: 0, stop: -1 } };
        let expected = remote.0.read(1, &read);
        assert!(
            OptimisticTxn::new(Partitioner::new(1), Timestamp(1)).transaction(&remote).read(read)
                == Ok(expected)
        );
        assert!(remote.1.get() < 40, "{:?} requests", remote.1);
    }
}

fn set_bit(offset: u32) -> Write {
    let action = (BitField::bit(offset), BitFieldAction::Set(1, Overflow::Wrap));
    Write::String { key: "k".into(), write: StringWrite::BitFields(vec![action]) }
}

#[test]
fn change_in_a_long_string_touches_one_chunk() {
    let mut engine = Metered::default();
    let key = || Bytes::from("k");
    engine.cost(Write::set("k", vec![7; 1 << 20]));
    engine.cost(set_bit(0));
    engine.assert_at_most(8, set_bit(800_000));
    engine.assert_at_most(6, Write::Append { key: key(), value: "tail".into() });
    engine.assert_at_most(6, Write::SetRange { key: key(), offset: 9_000, value: "part".into() });
    engine.assert_at_most(4, Write::Ask(Read::GetRange { key: key(), start: 9_000, end: 9_100 }));
    engine.assert_at_most(6, set_bit(u32::MAX));
}

#[test]
fn longest_bitmap_uses_one_chunk_and_is_only_read_in_parts() {
    let mut partition = Partition::at_level_3();
    let key = || Bytes::from("k");
    partition.write(1, set_bit(u32::MAX));
    assert!(partition.state.data_bytes().unwrap() < 5_000);
    assert_eq!(partition.read(1, &Read::Get { key: key() }), Refusal::ReplyTooLarge.into());
    assert_eq!(partition.write(1, Write::GetDel { key: key() }), Refusal::ReplyTooLarge.into());
    assert_eq!(partition.read(1, &Read::Length { key: key() }), Reply::Int(512 << 20));
    let read = BitmapRead::Find(true, BitRange::default());
    assert_eq!(partition.read(1, &Read::Bitmap { key: key(), read }), Reply::Int(u32::MAX.into()));
    assert_eq!(Partition::default().write(1, set_bit(u32::MAX)), Refusal::ValueTooLong.into());
}

#[test]
fn acknowledged_stream_entries_do_not_increase_the_cost_of_later_operations() {
    for unacknowledged in [0, 3] {
        let mut engine = Metered::default();
        engine.cost(create());
        for ms in 5..1_000 {
            engine.cost(add(ms));
            engine.cost(deliver());
            engine.cost(acknowledge([ms - unacknowledged]));
        }
        searches().into_iter().for_each(|search| engine.assert_at_most(100, search));
    }
}

#[test]
fn sorted_set_scan_does_not_iterate_over_deleted_members() {
    let mut engine = Metered::default();
    let key = || Bytes::from("k");
    let members = names(0..5_000).into_iter().map(|name| (name, Score::default())).collect();
    let write = SortedSetWrite::Add { members, condition: AddCondition::default() };
    engine.cost(Write::SortedSet { key: key(), write });
    let write = SortedSetWrite::Remove { members: names(200..5_000) };
    engine.cost(Write::SortedSet { key: key(), write });
    let read = SortedSetRead::Scan { position: 0, count: 10, pattern: None };
    engine.assert_at_most(20, Write::Ask(Read::SortedSet { key: key(), read }));
}

#[test]
fn length_of_an_idle_queue_does_not_iterate_over_all_expired_messages() {
    let mut engine = Metered::default();
    let key = || Bytes::from("k");
    for _ in 0..12 {
        let messages = vec![Message::default(); 1_000];
        let ttl_ms = Some(10);
        let write =
            QueueWrite::Push { messages, priority: 0, delay_ms: 0, ttl_ms, to_shard: false };
        engine.cost(Write::Queue { key: key(), write });
    }
    engine.elapsed_ms = 100;
    engine.assert_at_most(10_010, Write::Ask(Read::Queue { key: key(), read: QueueRead::Lengths }));
}

#[test]
fn long_string_leaves_its_record_when_its_expiry_is_changed_again() {
    let key = Bytes::from("page");
    let value = Bytes::from(vec![7; 2 << 20]);
    let expire = |ms| Write::Expire {
        key: key.clone(),
        at: ExpireTime::In(ms),
        condition: ExpireCondition::Always,
    };

    for (mut partition, is_split) in
        [(Partition::at_level_5(), false), (Partition::at_level_6(), true)]
    {
        partition.write(1, Write::set(key.clone(), value.clone()));
        assert_eq!(partition.write(1, expire(1_000)), Reply::Int(1));
        assert_eq!(partition.records()[&key[..]].value.len(), value.len());

        assert_eq!(partition.write(1, expire(2_000)), Reply::Int(1));
        let record = &partition.records()[&key[..]];
        assert_eq!(record.value.len() < ROW_BYTES, is_split);
        assert_eq!(record.expires, Some(Timestamp(2_001)));
        assert!(partition.read(2, &Read::Get { key: key.clone() }) == Reply::Bytes(value.clone()));
    }
}
