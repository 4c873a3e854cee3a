//! Tests the order of fields in small hashes, and the distribution of random members.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::keys::{HASH_BITS, hash_of};
use flin_data::operation::{
    ExpireCondition, ExpireTime, KeyPage, Kind, MemberPart, MembersRead, MembersWrite, Read,
    Refusal, Reply, VALUE_BYTES_MAX, Write,
};

use crate::partition::Partition;

pub fn names(numbers: impl IntoIterator<Item = u64>) -> Vec<Bytes> {
    numbers.into_iter().map(|number| format!("name:{number}").into()).collect()
}

pub fn write(write: MembersWrite) -> Write {
    Write::Members { key: "k".into(), kind: Kind::Hash, write }
}

pub fn read(read: MembersRead) -> Read {
    Read::Members { key: "k".into(), kind: Kind::Hash, read }
}

pub fn put(names: &[Bytes]) -> Write {
    write(MembersWrite::Put {
        members: names.iter().map(|name| (name.clone(), "v".into())).collect(),
        if_absent: false,
    })
}

#[test]
fn small_hash_is_returned_in_one_page_in_insertion_order() {
    let mut partition = Partition::at_level_3();
    let keys = names(0..128);
    partition.write(1, put(&keys));
    partition.write(1, put(&keys[5..9]));
    let scan = MembersRead::Scan { position: 0, count: 1, pattern: None, part: MemberPart::Member };
    assert_eq!(partition.read(1, &read(scan)), Reply::Keys(KeyPage { keys, next: None }));
}

#[test]
fn expiries_of_small_hashes_do_not_fill_a_batch() {
    let mut partition = Partition::at_level_3();
    let members = (0..128)
        .map(|number| Bytes::from(format!("{number:64}")))
        .map(|name| (name.clone(), name))
        .collect();
    partition.write(1, write(MembersWrite::Put { members, if_absent: false }));

    let expire = Write::Expire {
        key: "k".into(),
        at: ExpireTime::In(9),
        condition: ExpireCondition::Always,
    };
    assert!(
        partition.write(1, Write::Atomic(vec![expire; 9_000]))
            == Reply::Array(vec![Reply::Int(1); 9_000])
    );
}

/// Draws 40 times per member, and runs a chi-squared test with a margin of five standard
/// deviations.
fn assert_uniform(members: &[Bytes], draw: impl Fn(&mut Partition, u64) -> Reply) {
    let mut partition = Partition::at_level_3();
    partition.write(1, put(members));

    let mut counts: BTreeMap<_, _> = members.iter().map(|member| (member.clone(), 0.0)).collect();
    for dice in 0..40 * members.len() as u64 {
        let Ok([Reply::Bytes(member)]) = draw(&mut partition, dice).into_parts() else {
            panic!("no member")
        };
        *counts.get_mut(&member).expect("a member") += 1.0;
        partition.write(
            1,
            write(MembersWrite::Put { members: vec![(member, "v".into())], if_absent: true }),
        );
    }

    let deviation: f64 = counts.values().map(|count| (count - 40.0) * (count - 40.0) / 40.0).sum();
    let size = members.len() as f64;
    assert!(deviation < size + 5.0 * (2.0 * size).sqrt(), "{deviation} with {size} members");
}

#[test]
fn all_members_are_equally_likely_to_be_picked() {
    let mut left_by_a_scan = names(0..2_400);
    left_by_a_scan.retain(|name| hash_of(name) >> (HASH_BITS - 4) == 15);
    for members in [names(0..20), names(0..150), left_by_a_scan] {
        assert_uniform(&members, |partition, dice| {
            partition
                .read(1, &read(MembersRead::Random { count: 1, dice, part: MemberPart::Member }))
        });
        assert_uniform(&members, |partition, dice| {
            partition.write(1, write(MembersWrite::Pop { count: 1, dice }))
        });
    }
}

#[test]
fn huge_value_in_a_small_hash_gets_a_row_or_changes_nothing() {
    let mut partition = Partition::at_level_3();
    partition.write(1, put(&names(0..5)));
    let before = partition.records();
    let huge = |bytes| {
        let members = vec![("small".into(), "v".into()), ("huge".into(), vec![7; bytes].into())];
        write(MembersWrite::Put { members, if_absent: false })
    };
    assert_eq!(partition.write(1, huge(VALUE_BYTES_MAX + 1)), Refusal::ValueTooLong.into());
    assert_eq!(partition.records(), before);
    assert_eq!(partition.write(1, huge(VALUE_BYTES_MAX)), Reply::Int(2));
    assert!(partition.records()[&b"k"[..]].value.len() < 100);
    assert_eq!(partition.read(1, &read(MembersRead::Count)), Reply::Int(7));
}
