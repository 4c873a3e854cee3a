//! Tests that format 3 stores the same data as format 2, regardless of which path the writes take.
//! Values grow and shrink across all layout thresholds, while keys are renamed, flushed and
//! restored.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::operation::{
    BitField, BitFieldAction, BitRange, BitmapRead, Condition, End, ExpireCondition, ExpireTime,
    Expiry, Kind, ListRead, ListWrite, MemberPart, MembersRead, MembersWrite, Overflow, Read,
    Refusal, Reply, StringWrite, Write,
};
use flin_data::partitioner::Partitioner;
use flin_data::restore::{RestoreWrite, Row, read_pages};
use flin_data::transaction::{OptimisticTxn, Status, TransactionWrite};
use flin_storage::ids::{FeatureLevel, Timestamp};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::partition::{PARTITION, Partition};
use crate::transactions::{NOW, step};

const KEYS: [&str; 3] = ["a", "b", "c"];

struct Generator {
    random: u64,
    /// The data type that most writes use, so that values live long enough to grow.
    kind: Kind,
}

impl Generator {
    fn below(&mut self, limit: u64) -> u64 {
        self.random = xxh3_64(&self.random.to_be_bytes());
        self.random % limit
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }

    fn key(&mut self) -> Bytes {
        self.one_of(&KEYS).into()
    }

    fn flag(&mut self) -> bool {
        self.below(2) == 0
    }

    fn end(&mut self) -> End {
        self.one_of(&[End::Front, End::Back])
    }

    fn index(&mut self, limit: u64) -> i64 {
        let limit = self.one_of(&[3, limit / 10, limit]);
        self.below(2 * limit) as i64 - limit as i64
    }

    fn value(&mut self) -> Bytes {
        vec![b'0' + self.below(4) as u8; self.one_of(&[0, 1, 1, 1, 2, 30, 30, 700, 5_000])].into()
    }

    fn members(&mut self) -> Vec<Bytes> {
        let first = self.below(30);
        let count = self.one_of(&[1, 3, 60, 130, 200]);
        (first..first + count).map(|number| number.to_string().into()).collect()
    }

    fn write(&mut self) -> Write {
        let key = self.key();
        match (self.below(50), self.kind) {
            (0, _) => Write::Delete { keys: vec![key] },
            (1..=4, _) => Write::Rename { key, to: self.key() },
            (5, _) => {
                Write::Expire { key, at: ExpireTime::In(3), condition: ExpireCondition::Always }
            }
            (6, _) => Write::Set {
                key,
                value: self.value(),
                expiry: Expiry::In(1),
                condition: Condition::Always,
                return_old: self.flag(),
            },
            (_, Kind::List) => self.list(key),
            (_, Kind::String) => self.string(key),
            (_, kind) => self.hash_or_set(key, kind),
        }
    }

    fn hash_or_set(&mut self, key: Bytes, kind: Kind) -> Write {
        let members = self.members();
        let write = match (self.below(14), kind) {
            (0, Kind::Hash) => MembersWrite::Expire {
                members,
                at: ExpireTime::In(2),
                condition: ExpireCondition::Always,
            },
            (1, Kind::Hash) => MembersWrite::Persist { members },
            (2, Kind::Hash) => MembersWrite::Increment { member: members[0].clone(), by: 1 },
            (3, Kind::Hash) => {
                return Write::Ask(Read::Members {
                    key,
                    kind,
                    read: MembersRead::Ttl { members, absolute: true },
                });
            }
            (4, _) => {
                return Write::Ask(Read::Members {
                    key,
                    kind,
                    read: MembersRead::GetMany { members },
                });
            }
            (5..=9, _) => MembersWrite::Remove { members },
            _ => {
                let value = if kind == Kind::Hash { self.value() } else { Bytes::new() };
                MembersWrite::Put {
                    members: members.into_iter().map(|member| (member, value.clone())).collect(),
                    if_absent: self.flag(),
                }
            }
        };
        Write::Members { key, kind, write }
    }

    fn list(&mut self, key: Bytes) -> Write {
        let value = self.value();
        let end = self.end();
        let count = self.one_of(&[1, 2, 20, 500]);
        let start = self.index(500);
        let stop = self.index(500);
        let write = match self.below(12) {
            0 => ListWrite::Pop { count, end },
            1 => ListWrite::Move { from: end, to: self.key(), into: self.end() },
            2 => ListWrite::Remove { count: start, value },
            3 => ListWrite::Set { index: start, value },
            4 => ListWrite::Insert { pivot: self.value(), value, before: self.flag() },
            5 => ListWrite::Trim { start: start.abs(), stop: -1 - stop.abs() },
            6 => return Write::Ask(Read::List { key, read: ListRead::Range { start, stop } }),
            7 => return Write::Ask(Read::List { key, read: ListRead::Get { index: start } }),
            8 => {
                return Write::Ask(Read::List {
                    key,
                    read: ListRead::Find {
                        value,
                        from: end,
                        skip: 1,
                        count: 3,
                        within: count.into(),
                    },
                });
            }
            _ => ListWrite::Push {
                values: (0..count).map(|_| self.value()).collect(),
                end,
                if_present: false,
            },
        };
        Write::List { key, write }
    }

    fn string(&mut self, key: Bytes) -> Write {
        // Pick a bit near the boundary between two chunks.
        let bit = ((self.below(14) << 15) + self.below(100)).saturating_sub(70);
        let field = BitField::new(self.one_of(&[1, 13, 64]), true).expect("valid").at(bit as u32);
        let start = self.index(60_000);
        let end = self.index(60_000);
        let range = BitRange { start, end: self.flag().then_some(end), in_bits: self.flag() };
        match self.below(16) {
            0 => Write::Append { key, value: self.value() },
            1 => Write::SetRange { key, offset: (bit / 8) as i64, value: self.value() },
            2 => Write::SetRange { key, offset: start, value: vec![0xFF; 9_000].into() },
            3 => Write::GetEx { key, expiry: Expiry::In(4) },
            4 => Write::Increment { key, by: 1 },
            5 => Write::CompareAndSet { key, expected: Some(self.value()), value: None },
            6 if self.flag() => Write::GetDel { key },
            6 => Write::String {
                key,
                write: StringWrite::SetIfEqual {
                    expected: self.value(),
                    value: self.value(),
                    expiry: Expiry::Keep,
                },
            },
            7 => Write::Ask(Read::GetRange { key, start, end }),
            8 => Write::Ask(Read::Bitmap { key, read: BitmapRead::Count(range) }),
            9 | 10 => Write::Ask(Read::Bitmap { key, read: BitmapRead::Find(self.flag(), range) }),
            11 => Write::Ask(Read::Bitmap { key, read: BitmapRead::Fields(vec![field]) }),
            _ => {
                let action = BitFieldAction::Increment(
                    start,
                    self.one_of(&[Overflow::Wrap, Overflow::Fail]),
                );
                Write::String {
                    key,
                    write: StringWrite::BitFields(vec![
                        (field, action),
                        (field.at(bit as u32 + 9), BitFieldAction::Get),
                    ]),
                }
            }
        }
    }
}

/// Executes writes in an optimistic transaction, where a rename is a copy, and commits them.
fn transact(partition: &mut Partition, writes: &[Write]) -> Vec<Reply> {
    let mut txn = OptimisticTxn::new(Partitioner::new(1), partition.state.last_time)
        .with_feature_level(partition.level);
    let mut transaction = txn.transaction(partition);
    let replies = writes.iter().map(|write| match write {
        Write::Rename { key, to } => transaction
            .rename(key, to)
            .map(|exists| if exists { Reply::Ok } else { Refusal::NoSuchKey.into() }),
        write => transaction.write(write.clone()),
    });
    let replies = replies.collect::<Result<_, _>>().expect("nothing aborts");

    for prepare in txn.into_commit().expect("it is small").prepares.into_values() {
        let nonce = partition.state.applied.0;
        assert_eq!(
            step(partition, nonce, TransactionWrite::Prepare(prepare.into())),
            Status::Committed
        );
    }
    replies
}

/// Creates a new partition at `level` by restoring a backup of `source`.
fn restored(source: &Partition, level: FeatureLevel) -> Partition {
    let mut steps = vec![RestoreWrite::Begin {
        index_offset: source.state.applied.0 + source.state.restore.index_offset,
    }];
    let take = |page| Row::decode_page(page).map(|rows| steps.push(RestoreWrite::Rows(rows)));
    read_pages(&source.store, PARTITION, take).expect("readable").expect("decodable");
    let mut target = Partition { level, ..Partition::default() };
    for write in steps.into_iter().chain([RestoreWrite::Finish]) {
        target.write(source.state.last_time.0, Write::Restore { id: 1, write });
    }
    target
}

/// Checks the stored rows, and returns everything that clients can read.
fn content(partition: &mut Partition, kind: Kind) -> Vec<Reply> {
    partition.records();
    let mut content =
        vec![partition.read(0, &Read::ScanRange { from: Bytes::new(), to: None, limit: 9 })];
    for key in KEYS.map(Bytes::from) {
        content.push(partition.read(0, &Read::GetWithTtl { key: key.clone() }));
        content.push(partition.read(
            0,
            &Read::List { key: key.clone(), read: ListRead::Range { start: 0, stop: -1 } },
        ));
        let read = Read::Members { key, kind, read: MembersRead::All { part: MemberPart::Both } };
        if let Reply::Array(all) = partition.read(0, &read) {
            let sorted: BTreeMap<_, _> =
                all.chunks(2).map(|pair| (format!("{:?}", pair[0]), pair)).collect();
            assert_eq!(2 * sorted.len(), all.len());
            content.push(Reply::Array(sorted.into_values().flatten().cloned().collect()));
        }
    }
    content
}

fn compare(kind: Kind, seed: u64) {
    let mut generator = Generator { random: seed, kind };
    // The two replicas split their log into different runs.
    let mut old = Partition::default();
    let mut replicas = [Partition::default(), Partition::default()];
    for round in 0..40 {
        let stamp = Timestamp(NOW + round);
        let path = generator.below(12);
        let mut writes: Vec<_> = (0..6).map(|_| generator.write()).collect();
        writes.retain(|write| !matches!(write, Write::Rename { key, to } if key == to));
        let tick =
            if generator.below(40) == 0 { Write::Flush } else { Write::ExpireDue { limit: 1 } };
        old.write(stamp.0, tick.clone());
        let expected = transact(&mut old, &writes);

        for (replica, run) in replicas.iter_mut().zip([1, 6]) {
            replica.level = if round < 5 { FeatureLevel::SECOND } else { FeatureLevel::THIRD };
            replica.write(stamp.0, tick.clone());
            let command = |write: &Write| Command { stamp, writes: vec![write.clone()] };
            let replies = match round < 5 || path < 3 {
                true => transact(replica, &writes),
                false => writes
                    .chunks(run)
                    .flat_map(|run| replica.run(run.iter().map(command)))
                    .flatten()
                    .collect(),
            };
            assert!(replies == expected, "replies of seed {seed} in round {round}");
            if path == 3 {
                *replica = restored(replica, replica.level);
            }
        }

        assert!(replicas[0].store == replicas[1].store, "rows of seed {seed} in round {round}");
        assert!(
            content(&mut replicas[0], kind) == content(&mut old, kind),
            "seed {seed} in round {round}"
        );
    }

    // Before 0.6.0, an embedded database modified restored format 3 rows with level 1 entries.
    let mut embedded = restored(&replicas[0], FeatureLevel::FIRST);
    for now in NOW + 40..NOW + 60 {
        let write = generator.write();
        assert!(
            embedded.write(now, write.clone()) == old.write(now, write),
            "seed {seed} at {now}"
        );
    }
    assert!(content(&mut embedded, kind) == content(&mut old, kind), "seed {seed}");
}

#[test]
fn hashes_are_the_same_in_both_formats() {
    (0..6).for_each(|seed| compare(Kind::Hash, seed));
}

#[test]
fn sets_are_the_same_in_both_formats() {
    (0..4).for_each(|seed| compare(Kind::Set, seed));
}

#[test]
fn lists_are_the_same_in_both_formats() {
    (0..8).for_each(|seed| compare(Kind::List, seed));
}

#[test]
fn strings_are_the_same_in_both_formats() {
    (0..12).for_each(|seed| compare(Kind::String, seed));
}

/// Nodes running version 0.2.0 apply the same entries, so this hash must never change.
#[test]
fn entries_below_level_3_produce_format_2_rows_and_replies() {
    let mut hash = Xxh3::new();
    for kind in [Kind::Hash, Kind::Set, Kind::List, Kind::String] {
        let mut generator = Generator { random: 7, kind };
        let mut partition = Partition::default();
        for number in 0..500 {
            let write = match generator.write() {
                Write::Rename { key, .. } => Write::Members {
                    key,
                    kind: Kind::Set,
                    write: MembersWrite::Pop { count: 3, dice: number },
                },
                _ if number % 20 == 0 => Write::ExpireDue { limit: 2 },
                write => write,
            };
            hash.update(&Reply::encode_all(&[partition.write(NOW + number / 6, write)]));
            for (key, value) in partition.store.0.iter().filter(|_| number % 10 == 0) {
                hash.update(key);
                hash.update(value);
            }
        }
    }
    assert_eq!(hash.digest(), 2_119_038_303_852_822_561);
}
