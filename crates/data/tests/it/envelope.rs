//! Tests the binary encoding of log entries with sections, and the digests that leaders and
//! followers compute.

use bytes::Bytes;
use flin_data::apply::{Apply, MeteredReader, OpenEntry};
use flin_data::command::Command;
use flin_data::digest::Digest;
use flin_data::envelope::{Envelope, Section};
use flin_data::handover::{HandoverStep, Outcome};
use flin_data::operation::{Condition, Expiry, Read, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Admission, Fetch, Rows, Slice, Source, WriteDemand};
use flin_storage::engine::{Reader, Result, Visit};
use flin_storage::ids::{
    FeatureLevel, GroupId, HandoverId, LogIndex, PARTITIONS_MAX, PartitionId, ReplicaId, Timestamp,
};
use proptest::prelude::*;

use crate::partition::{Partition, Store};
use crate::strategies::{any_write, commands};

const PARTITION: PartitionId = PartitionId(0);
const GROUP: GroupId = GroupId(1);
const LEVEL: FeatureLevel = FeatureLevel::THIRD;

fn envelope() -> impl Strategy<Value = (Envelope, Vec<Vec<Write>>)> {
    let section = (any::<u64>(), prop::collection::vec(any_write(), 0..4));
    let sections = prop::collection::btree_map(0..PARTITIONS_MAX, section, 0..4);
    (1..u64::MAX, sections).prop_map(|(stamp, sections)| {
        let section = |(id, (digest, writes)): (u16, (u64, Vec<Write>))| {
            (Section::new(PartitionId(id), LogIndex(digest >> 9), Digest(digest), &writes), writes)
        };
        let (sections, writes) = sections.into_iter().map(section).unzip();
        (Envelope { level: LEVEL, stamp: Timestamp(stamp), sections, step: None }, writes)
    })
}

fn increment(key: &'static str) -> Write {
    Write::Increment { key: key.into(), by: -1 }
}

fn set_expiring(key: &'static str, ms: i64) -> Write {
    let expiry = Expiry::In(ms);
    let condition = Condition::Always;
    Write::Set { key: key.into(), value: "1".into(), expiry, condition, return_old: false }
}

/// Executes an entry on a leader and returns the entry's content.
fn lead(leader: &mut Partition, stamp: Timestamp, fill: impl FnOnce(&mut OpenEntry<'_>)) -> Bytes {
    let reader = MeteredReader::new(&leader.store);
    let state = &leader.state;
    let before = |partition| (partition == PARTITION).then_some(state);
    let mut entry = OpenEntry::new(&reader, &before, leader.level.max(LEVEL), stamp);
    entry.require(PARTITION);
    fill(&mut entry);

    let executed = entry.finish(GROUP, state.applied.next());
    let mut executed = executed.expect("the store does not fail").expect("it is required");
    leader.store.write(executed.batch);
    leader.state = executed.sections.remove(0).state;
    executed.data
}

fn lead_command(leader: &mut Partition, command: Command) -> Bytes {
    lead(leader, command.stamp, |entry| {
        entry.write_all(PARTITION, command.writes).expect("the store does not fail");
    })
}

/// A store that has all rows cached in memory, so that writes see old values that they would not
/// otherwise read.
struct Cached<'a>(&'a Store);

impl Reader for Cached<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.get(key)
    }

    fn peek(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.0.get(key).ok()
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.0.scan(from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.0.scan_back(from, to, visit)
    }
}

/// Applies entries on a follower as a single run. Returns, for each entry, whether its digest
/// matches the leader's.
fn follow(follower: &mut Partition, entries: &[Bytes]) -> Vec<bool> {
    let reader = Cached(&follower.store);
    let mut apply = Apply::begin(&reader, PARTITION, follower.state.clone());
    let agrees = entries.iter().map(|entry| {
        let Envelope { level, stamp, sections, .. } =
            Envelope::decode(entry.clone()).expect("decodable");
        let writes = sections[0].writes().expect("decodable");
        apply.section(&sections[0], level, stamp, writes).expect("the store does not fail");
        sections[0].digest == apply.digest(PARTITION)
    });
    let agrees = agrees.collect();

    let mut batch = Default::default();
    apply.finish(&mut batch, |_, after| follower.state = after).expect("the store does not fail");
    follower.store.write(batch);
    agrees
}

proptest! {
    #[test]
    fn each_section_can_be_read_independently((envelope, writes) in envelope()) {
        let decoded = Envelope::decode(envelope.encode()).unwrap();
        prop_assert_eq!(&decoded, &envelope);
        for (section, writes) in envelope.sections.iter().zip(writes) {
            prop_assert_eq!(
                decoded.section(section.partition).map(Section::writes),
                Some(Ok(writes))
            );
        }
    }

    #[test]
    fn truncated_or_overlong_envelope_is_malformed(
        (envelope, _) in envelope(),
        cut: prop::sample::Index,
    ) {
        let bytes = envelope.encode();
        prop_assert!(Envelope::decode(bytes.slice(..cut.index(bytes.len()))).is_err());
        prop_assert!(Envelope::decode([&bytes[..], b"\0"].concat().into()).is_err());
    }

    #[test]
    fn envelope_with_a_flipped_bit_is_decoded_or_rejected(
        (envelope, _) in envelope(), at: prop::sample::Index, bit in 0..8_u8,
    ) {
        let mut bytes = envelope.encode().to_vec();
        *at.get_mut(&mut bytes) ^= 1 << bit;
        for section in Envelope::decode(bytes.into()).iter().flat_map(|decoded| &decoded.sections) {
            let _ = section.writes();
        }
    }

    #[test]
    fn digests_do_not_depend_on_runs_or_the_cache(commands in commands(), run in 1..20_usize) {
        let mut leader = Partition::default();
        let mut follower = Partition::default();
        let entries = commands.into_iter().map(|command| lead_command(&mut leader, command));
        for run in entries.collect::<Vec<_>>().chunks(run) {
            prop_assert!(!follow(&mut follower, run).contains(&false));
        }
    }
}

/// This encoding has been persisted since feature level 3, so changing it is a format change.
const TWO_SECTIONS: &[u8] = b"\x03\xac\x02\x02\
    \x00\x06\x00\x08\x07\x06\x05\x04\x03\x02\x01\x05\x06\x01n\x01\x0d\
    \x80\x01\x07\x00\x09\x00\x00\x00\x00\x00\x00\x00\x01\x0d";

#[test]
fn envelope_encoding_is_stable() {
    let sections = vec![
        Section::new(
            PARTITION,
            LogIndex(6),
            Digest(0x0102_0304_0506_0708),
            &[increment("n"), Write::Flush],
        ),
        Section::new(PartitionId(128), LogIndex(7), Digest(9), &[Write::Flush]),
    ];
    let envelope = Envelope { level: LEVEL, stamp: Timestamp(300), sections, step: None };
    assert_eq!(envelope.encode(), TWO_SECTIONS);
}

/// Followers running later versions must compute the same digest for a level 3 entry.
#[test]
fn digest_is_stable() {
    let writes = vec![
        set_expiring("a", 5),
        Write::set("long", vec![7; 1_000]),
        Write::set("b", "text"),
        Write::Atomic(vec![increment("n"), increment("b"), Write::GetDel { key: "b".into() }]),
        Write::GetDel { key: "absent".into() },
    ];
    let command = Command { stamp: Timestamp(300), writes };
    let entry = lead_command(&mut Partition::default(), command);
    assert_eq!(Envelope::decode(entry).unwrap().sections[0].digest, Digest(0x9d7f_e681_408b_f56c));
}

#[test]
fn section_is_readable_even_if_another_is_corrupted() {
    let mut bytes = TWO_SECTIONS.to_vec();
    *bytes.last_mut().unwrap() = 99;
    let envelope = Envelope::decode(bytes.into()).unwrap();
    assert!(envelope.section(PARTITION).unwrap().writes().is_ok());
    assert!(envelope.section(PartitionId(128)).unwrap().writes().is_err());
    assert_eq!(envelope.section(PartitionId(1)), None);
}

#[test]
fn steps_of_a_handover_are_read_back() {
    let id = HandoverId(300);
    let partitions = [0, 9, PARTITIONS_MAX - 1].map(PartitionId);
    for step in [
        HandoverStep::Freeze { id, target: GroupId(2_000), partitions: partitions.into() },
        HandoverStep::TakeOver {
            id,
            partitions: partitions.into(),
            confirmed: [ReplicaId(7)].into(),
        },
        HandoverStep::CallOff { id },
        HandoverStep::Resolve(Outcome { id, is_taken: true }),
    ] {
        let entry = Envelope::from_step(step.clone()).encode();
        assert!(Envelope::is_step(&entry) && !Envelope::is_step(TWO_SECTIONS));
        assert_eq!(Envelope::decode(entry).unwrap().step, Some(step));
    }
}

#[test]
fn two_sections_of_one_partition_are_malformed() {
    let twice = [&[3, 0, 2][..], &[0; 24]].concat();
    assert_eq!(Envelope::decode(twice.into()).unwrap_err().what, "order of sections");
}

#[test]
fn unknown_level_is_rejected_with_a_specific_error() {
    for level in [0, 2, FeatureLevel::NEWEST_DATA_LEVEL.0 as u8 + 1] {
        let error = Envelope::decode(vec![level, 0, 0].into()).unwrap_err();
        assert_eq!(error.to_string(), "malformed feature level at byte 0");
    }
}

#[test]
fn follower_with_different_rows_has_a_different_digest() {
    let append = Write::Append { key: "k".into(), value: "0".into() };
    let one = || Write::set("k", "1");
    for (what, on_follower, write) in [
        ("a reply", Write::set("k", "2"), Write::GetDel { key: "k".into() }),
        ("a new value", Write::set("k", "2"), append.clone()),
        ("an expiry", set_expiring("k", 9), append),
        ("the number of keys", Write::Flush, Write::set("other", "1")),
    ] {
        let command = |write| Command { stamp: Timestamp(1), writes: vec![write] };
        let mut leader = Partition::default();
        let mut follower = Partition::default();
        lead_command(&mut leader, command(one()));
        lead_command(&mut follower, command(on_follower));

        let entry = lead_command(&mut leader, command(write));
        assert_eq!(follow(&mut follower, &[entry]), [false], "{what}");
    }
}

pub struct NoOtherPartition;

impl Source for NoOtherPartition {
    fn fetch(&self, _: &Bytes, _: Fetch) -> std::result::Result<Rows, Abort> {
        Err(Abort::Declined)
    }

    fn read(&self, _: PartitionId, _: Read) -> std::result::Result<Reply, Abort> {
        Err(Abort::Declined)
    }
}

pub struct AdmitAll;

impl Admission for AdmitAll {
    fn admit_keys(&mut self, _: &[Bytes], _: Option<&Write>) -> std::result::Result<(), Abort> {
        Ok(())
    }

    fn admit_write(
        &mut self,
        _: PartitionId,
        _: &Write,
        _: WriteDemand,
    ) -> std::result::Result<(), Abort> {
        Ok(())
    }
}

#[test]
fn digest_excludes_a_rolled_back_transaction() {
    let entry = lead(&mut Partition::default(), Timestamp(1), |entry| {
        entry.write_all(PARTITION, vec![increment("kept")]).unwrap();
        let undone = entry.run(
            &Partitioner::new(1),
            PARTITION,
            &NoOtherPartition,
            &mut AdmitAll,
            |transaction| {
                transaction.begin_slice(Slice::Short);
                assert_eq!(transaction.write(increment("kept")), Ok(Reply::Int(-2)));
                assert_eq!(transaction.write(increment("undone")), Ok(Reply::Int(-1)));
                Err(Abort::Declined)
            },
        );
        assert_eq!(undone.unwrap(), Err(Abort::Declined));
    });
    assert_eq!(follow(&mut Partition::default(), &[entry]), [true]);
}

#[test]
fn deletion_logs_only_the_keys_that_have_a_record() {
    let delete = |keys: &[&'static str]| Write::Delete {
        keys: keys.iter().map(|key| Bytes::from(*key)).collect(),
    };
    let mut leader = Partition::default();
    let first = lead(&mut leader, Timestamp(1), |entry| {
        let writes = vec![increment("a"), increment("b"), set_expiring("expired", 1)];
        entry.write_all(PARTITION, writes).unwrap();
    });

    let second = lead(&mut leader, Timestamp(9), |entry| {
        let ran = entry.run(
            &Partitioner::new(1),
            PARTITION,
            &NoOtherPartition,
            &mut AdmitAll,
            |transaction| {
                transaction.write(increment("new"))?;
                let keys = ["x", "b", "expired", "y", "new", "a", "b"];
                assert_eq!(transaction.write(delete(&keys)), Ok(Reply::Int(3)));
                assert_eq!(transaction.write(delete(&["a", "x"])), Ok(Reply::Int(0)));
                Ok(())
            },
        );
        assert_eq!(ran.unwrap(), Ok(()));
    });

    let logged = Envelope::decode(second.clone()).unwrap().sections[0].writes().unwrap();
    assert_eq!(logged, [increment("new"), delete(&["b", "expired", "new", "a", "b"])]);
    let mut follower = Partition::default();
    assert_eq!(follow(&mut follower, &[first, second]), [true, true]);
    assert_eq!((leader.state.keys, follower.state.keys), (0, 0));
}
