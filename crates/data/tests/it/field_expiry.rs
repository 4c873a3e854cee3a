//! Tests hash field expiry against a model.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::operation::{
    ExpireCondition, ExpireTime, Kind, MemberPart, MembersRead, MembersWrite, Read, Reply, TtlUnit,
    Write,
};
use flin_data::read::{ReadOutcome, has_due_work};
use flin_storage::ids::Timestamp;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::partition::{PARTITION, Partition};

const KEY: Bytes = Bytes::from_static(b"h");
const FIELDS: u8 = 12;

fn fields(numbers: impl IntoIterator<Item = u8>) -> Vec<Bytes> {
    numbers.into_iter().map(|number| vec![number].into()).collect()
}

/// Builds a write that has been round-tripped through its binary encoding.
fn write(write: MembersWrite) -> Write {
    let encoded = Write::encode_all(&[Write::Members { key: KEY, kind: Kind::Hash, write }]);
    Write::decode_all(encoded).expect("a valid write").remove(0)
}

fn read(read: MembersRead) -> Read {
    let encoded = Read::encode_all(&[Read::Members { key: KEY, kind: Kind::Hash, read }]);
    Read::decode_all(encoded).expect("a valid read").remove(0)
}

fn put(members: Vec<Bytes>, if_absent: bool) -> Write {
    let members = members.into_iter().map(|member| (member, "1".into())).collect();
    write(MembersWrite::Put { members, if_absent })
}

fn expire(members: Vec<Bytes>, ms: i64) -> Write {
    write(MembersWrite::Expire {
        members,
        at: ExpireTime::In(ms),
        condition: ExpireCondition::Always,
    })
}

fn any_write() -> impl Strategy<Value = Write> {
    let members = || prop_oneof![vec(0..FIELDS, 1..3), vec(0..FIELDS, 1..30)].prop_map(fields);
    let condition = ExpireCondition::Always;
    prop_oneof![
        6 => (members(), any::<bool>()).prop_map(|(members, if_absent)| put(members, if_absent)),
        9 => (members(), 0..9_i64).prop_map(|(members, ms)| expire(members, ms)),
        2 => members().prop_map(|members| write(MembersWrite::Remove { members })),
        2 => members().prop_map(|members| write(MembersWrite::Persist { members })),
        3 => (0..3_u32).prop_map(|limit| Write::ExpireDue { limit }),
        2 => (0..20_i64).prop_map(move |ms| Write::Expire {
            key: KEY,
            at: ExpireTime::In(ms),
            condition,
        }),
        1 => Just(Write::Persist { key: KEY }),
        1 => prop_oneof![Just(Write::Delete { keys: vec![KEY] }), Just(Write::Flush)],
    ]
}

/// A model of the expiry times of the key and its fields.
#[derive(Default)]
struct Model {
    key: Option<i64>,
    fields: BTreeMap<Bytes, Option<i64>>,
}

impl Model {
    fn advance(&mut self, now: i64) {
        self.fields.retain(|_, at| at.iter().chain(&self.key).all(|at| *at > now));
        self.key.take_if(|_| self.fields.is_empty());
    }

    fn apply(&mut self, now: i64, write: &Write) {
        self.advance(now);
        match write {
            Write::Members { write, .. } => self.change(now, write),
            Write::Expire { at: ExpireTime::In(ms), .. } => self.key = Some(now + ms),
            Write::Persist { .. } => self.key = None,
            Write::ExpireDue { .. } => {}
            _ => self.fields.clear(),
        }
        self.advance(now);
    }

    fn change(&mut self, now: i64, write: &MembersWrite) {
        let (members, expiry) = match write {
            MembersWrite::Put { members, if_absent } => {
                for (member, _) in members {
                    self.fields.entry(member.clone()).or_default().take_if(|_| !if_absent);
                }
                return;
            }
            MembersWrite::Expire { members, at: ExpireTime::In(ms), .. } => {
                (members, Some(now + ms))
            }
            MembersWrite::Remove { members } => (members, Some(now)),
            MembersWrite::Persist { members } => (members, None),
            other => panic!("{other:?} is not generated"),
        };
        for member in members {
            self.fields.entry(member.clone()).and_modify(|at| *at = expiry);
        }
    }

    fn compare(&self, partition: &mut Partition, now: u64) {
        let ttl = |at: Option<&Option<i64>>| Reply::Int(at.map_or(-2, |at| at.unwrap_or(-1)));
        let members = fields(0..FIELDS);
        let count = self.fields.len();
        let ttls = members.iter().map(|member| ttl(self.fields.get(member))).collect();
        for (read, expected) in [
            (read(MembersRead::Ttl { members, absolute: true }), Reply::Array(ttls)),
            (read(MembersRead::Count), Reply::Int(count as i64)),
            (
                read(MembersRead::All { part: MemberPart::Value }),
                Reply::Array(vec![Reply::Bytes("1".into()); count]),
            ),
            (
                Read::Ttl { key: KEY, unit: TtlUnit::Milliseconds, absolute: true },
                ttl((count > 0).then_some(&self.key)),
            ),
            (Read::Count, Reply::Int((count > 0).into())),
        ] {
            assert_eq!(partition.read(now, &read), expected, "{read:?}");
        }
    }
}

proptest! {
    #[test]
    fn fields_expire_as_in_the_model_regardless_of_run_boundaries(
        steps in vec((0..3_u64, any_write()), 1..50),
        run in 2..9_usize,
    ) {
        let mut partition = Partition::default();
        let mut model = Model::default();
        let mut now = 1;
        let mut commands = Vec::new();
        for (pause, write) in steps {
            now += pause;
            model.apply(now.cast_signed(), &write);
            partition.write(now, write.clone());
            model.compare(&mut partition, now);
            partition.records();
            commands.push(Command { stamp: Timestamp(now), writes: vec![write] });
        }

        let mut other = Partition::default();
        commands.chunks(run).for_each(|run| drop(other.run(run.to_vec())));
        prop_assert_eq!(&other.store, &partition.store);

        partition.write(now + 100, Write::ExpireDue { limit: 100 });
        prop_assert!(
            !has_due_work(&partition.store, PARTITION, Timestamp(0), Timestamp(u64::MAX)).unwrap()
        );
    }
}

#[test]
fn read_requests_expiry_first_if_a_field_expired_only_by_the_readers_clock() {
    let mut partition = Partition::default();
    partition.write(1, put(fields(0..2), false));
    partition.write(1, expire(fields([0]), 9));
    let is_due =
        |now| has_due_work(&partition.store, PARTITION, Timestamp(0), Timestamp(now)).unwrap();
    assert_eq!([9, 10].map(is_due), [false, true]);
    for operation in [MembersRead::Count, MembersRead::Has { members: fields([0]) }] {
        assert_eq!(partition.try_read(10, &read(operation)), ReadOutcome::ExpireFirst);
    }
}
