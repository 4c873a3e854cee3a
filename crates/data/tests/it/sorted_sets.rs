//! Tests sorted sets against a model, and checks the cost of their operations.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_data::operation::Boundary::{After, Before};
use flin_data::operation::{
    AddCondition, Read, Refusal, Reply, Score, SortedRange, SortedSetRead, SortedSetWrite,
    VALUE_BYTES_MAX, Write, scored_members,
};
use flin_data::read::read_partition;
use flin_storage::engine::{self, Reader, Visit};
use flin_storage::ids::Timestamp;
use flin_storage::merge::Direction::{Ascending, Descending};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::partition::{PARTITION, Partition, Store};

const KEY: Bytes = Bytes::from_static(b"z");
const ALL_MEMBERS: SortedSetRead = SortedSetRead::ascending(SortedRange::ALL);

type Members = Vec<(Bytes, Score)>;

/// Applies a write after round-tripping it through its binary encoding.
fn write(partition: &mut Partition, write: SortedSetWrite) -> Reply {
    let encoded = Write::encode_all(&[Write::SortedSet { key: KEY, write }]);
    partition.write(1, Write::decode_all(encoded).expect("a valid reply").remove(0))
}

fn read(partition: &mut Partition, read: SortedSetRead) -> Reply {
    let encoded = Read::encode_all(&[Read::SortedSet { key: KEY, read }]);
    partition.read(1, &Read::decode_all(encoded).expect("a valid reply")[0])
}

fn add(members: Members) -> SortedSetWrite {
    SortedSetWrite::Add { members, condition: AddCondition::default() }
}

fn score(number: i32) -> Score {
    Score::new(number.into()).expect("a valid reply")
}

fn sorted(members: impl IntoIterator<Item = (Bytes, Score)>) -> Members {
    let mut members: Vec<_> = members.into_iter().collect();
    members.sort_by(|a, b| a.1.get().total_cmp(&b.1.get()).then(a.0.cmp(&b.0)));
    members
}

/// Generates writes whose members share prefixes and have lengths near the layout's limits. A few
/// hundred such members produce a tree with three levels.
fn any_write() -> impl Strategy<Value = SortedSetWrite> {
    let width = || prop::sample::select(vec![1_usize, 32, 33, 127, 128, 129, 300]);
    let member = || (0..200, width()).prop_map(|(n, width)| Bytes::from(format!("{n:0width$}")));
    let any_score = || (-5..5).prop_map(score);
    let remove = |range| SortedSetWrite::RemoveRange { range };
    prop_oneof![
        vec((member(), any_score()), 1..10).prop_map(add),
        vec((member(), any_score()), 1..700).prop_map(add),
        vec(member(), 1..300).prop_map(|members| SortedSetWrite::Remove { members }),
        (any_score(), any_score())
            .prop_map(move |(min, max)| remove(SortedRange::Score(Before(min), After(max)))),
        (0..200_u32, prop::sample::select(vec![Ascending, Descending]))
            .prop_map(|(count, direction)| SortedSetWrite::Pop { count, direction }),
    ]
}

fn apply_to_model(model: &mut BTreeMap<Bytes, Score>, write: SortedSetWrite) {
    match write {
        SortedSetWrite::Add { members, .. } => model.extend(members),
        SortedSetWrite::Remove { members } => model.retain(|member, _| !members.contains(member)),
        SortedSetWrite::RemoveRange { range: SortedRange::Score(Before(min), After(max)) } => {
            model.retain(|_, score| !(min.get()..=max.get()).contains(&score.get()));
        }
        SortedSetWrite::Pop { count, direction } => {
            *model =
                direction.order(sorted(model.clone()).into_iter()).skip(count as usize).collect();
        }
        other => panic!("{other:?} is not generated"),
    }
}

fn scan(partition: &mut Partition) -> Members {
    let mut found = Vec::new();
    let mut position = 0;
    loop {
        let page = read(partition, SortedSetRead::Scan { position, count: 50, pattern: None });
        let [next, members] = page.into_parts().expect("a valid reply");
        found.extend(scored_members(members));
        position = next.to_integer().expect("a valid reply").unsigned_abs();
        if position == 0 {
            return sorted(found);
        }
    }
}

fn assert_holds(partition: &mut Partition, expected: &Members) {
    assert_eq!(partition.records().is_empty(), expected.is_empty());
    assert_eq!(&scored_members(read(partition, ALL_MEMBERS)), expected);
    assert_eq!(&scan(partition), expected);
    let random = read(partition, SortedSetRead::Random { count: 20, seed: expected.len() as u64 });
    let random: BTreeSet<_> = scored_members(random).into_iter().collect();
    assert_eq!(random.len(), expected.len().min(20));
    for entry in random {
        let rank = expected.iter().position(|other| *other == entry).expect("a valid reply");
        let reply = read(partition, SortedSetRead::Rank { member: entry.0, direction: Ascending });
        assert_eq!(reply, Reply::Array(vec![Reply::Int(rank as i64), entry.1.into()]));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn sorted_set_matches_the_model(writes in vec(any_write(), 1..24)) {
        let mut partition = Partition::default();
        let mut model = BTreeMap::new();
        let pop_all = SortedSetWrite::Pop { count: u32::MAX, direction: Ascending };
        for operation in writes.into_iter().chain([pop_all]) {
            write(&mut partition, operation.clone());
            apply_to_model(&mut model, operation);
            assert_holds(&mut partition, &sorted(model.clone()));
        }
    }
}

/// A reader that counts point reads and does not allow scans.
struct PointReads<'a>(&'a Store, Cell<usize>);

impl Reader for PointReads<'_> {
    fn get(&self, key: &[u8]) -> engine::Result<Option<Bytes>> {
        self.1.set(self.1.get() + 1);
        self.0.get(key)
    }

    fn scan(&self, _: &[u8], _: &[u8], _: Visit<'_>) -> engine::Result<()> {
        panic!("a scan")
    }

    fn scan_back(&self, _: &[u8], _: &[u8], _: Visit<'_>) -> engine::Result<()> {
        panic!("a scan")
    }
}

#[test]
fn ranks_counts_and_ranges_take_a_few_point_reads() {
    for (size, reads_max) in [(100, 1), (20_000, 5)] {
        let mut partition = Partition::default();
        write(&mut partition, add((0..size).map(|n| (n.to_string().into(), score(n))).collect()));
        for read in [
            SortedSetRead::Rank { member: (size / 2).to_string().into(), direction: Descending },
            SortedSetRead::Count {
                range: SortedRange::Score(After(score(9)), Before(score(size - 9))),
            },
            SortedSetRead::ascending(SortedRange::Rank(9_000, 9_009)),
        ] {
            let reader = PointReads(&partition.store, Cell::new(0));
            let read = Read::SortedSet { key: KEY, read };
            read_partition(&reader, PARTITION, &partition.state, Timestamp(1), &read)
                .expect("a valid reply");
            assert!(reader.1.get() <= reads_max, "{} reads for {read:?}", reader.1.get());
        }
        write(&mut partition, SortedSetWrite::RemoveRange { range: SortedRange::ALL });
        assert!(partition.records().is_empty());
    }
}

#[test]
fn members_can_be_as_large_as_values_and_replies_are_bounded() {
    let mut partition = Partition::default();
    let of_size = |bytes| vec![(Bytes::from(vec![7; bytes]), score(1))];
    assert_eq!(
        write(&mut partition, add(of_size(VALUE_BYTES_MAX + 1))),
        Refusal::ValueTooLong.into()
    );
    write(&mut partition, add(of_size(VALUE_BYTES_MAX)));
    assert!(partition.store.0.keys().all(|key| key.len() < 200));
    assert!(scored_members(read(&mut partition, ALL_MEMBERS)) == of_size(VALUE_BYTES_MAX));
    let five_times = read(&mut partition, SortedSetRead::Random { count: -5, seed: 0 });
    assert_eq!(five_times.accepted().err(), Some(Refusal::ReplyTooLarge));
}
