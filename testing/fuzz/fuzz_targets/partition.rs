//! Fuzzes applying commands to a partition. The state and the replies must not depend on how the
//! entries are batched, the engine's keys and indexes must agree, and reads must return exactly
//! what is stored.

#![no_main]

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use flin_data::apply::Apply;
use flin_data::command::{Command, Committed, Content};
use flin_data::keys::{EngineKey, Extent, PartitionState, Record, hash_of, partition_range};
use flin_data::operation::{
    Condition, End, ExpireCondition, ExpireTime, Expiry, Kind, ListWrite, MembersWrite, Message,
    QueueWrite, Read, Refusal, Reply, TtlUnit, Write,
};
use flin_data::read::{ReadOutcome, read_partition};
use flin_fakes::MemoryEngine;
use flin_fuzz::input::Input;
use flin_fuzz::queue::{self, Leases};
use flin_storage::engine::{Engine, Reader, WriteBatch};
use flin_storage::ids::{FeatureLevel, PartitionId, Term, Timestamp};
use libfuzzer_sys::fuzz_target;

const PARTITION: PartitionId = PartitionId(7);
/// The maximum number of commands per input. Longer inputs are slow and find nothing new.
const COMMANDS_MAX: usize = 32;

const KEYS: [&[u8]; 8] = [b"", b"a", b"b", b"b\0", b"c", b"\xFF\xFF", b"{a}", b"\0"];
const VALUES: [&[u8]; 8] =
    [b"", b"0", b"41", b"-7", b"007", b"9223372036854775807", b"-9223372036854775808", b"hello"];

fuzz_target!(|data: &[u8]| {
    let mut input = Input::new(data);
    let mut commands = commands(&mut input);
    resolve_receipts(&mut commands);
    let later = Timestamp(input.word() % 512);

    for level in [FeatureLevel::FIRST, FeatureLevel::NEWEST] {
        // Apply the commands one at a time, and then all together, and compare the results.
        let mut alone = Partition::new(level);
        let replies: Vec<_> = commands.chunks(1).flat_map(|one| alone.apply_all(one)).collect();
        let mut together = Partition::new(level);
        assert_eq!(together.apply_all(&commands), replies);
        assert_eq!(together.state, alone.state);
        assert_eq!(together.pairs(), alone.pairs());

        let records = alone.check();
        read(together, records, later);
    }
});

#[derive(Debug)]
struct Partition {
    engine: MemoryEngine,
    state: PartitionState,
    /// The feature level of the log entries.
    level: FeatureLevel,
}

impl Partition {
    fn new(level: FeatureLevel) -> Self {
        Partition { engine: MemoryEngine::new(), state: PartitionState::initial(), level }
    }

    /// Applies commands in as few batches as possible, as a node does.
    fn apply_all(&mut self, commands: &[Command]) -> Vec<Vec<Reply>> {
        let mut replies = Vec::new();
        let mut rest = commands.iter().cloned().peekable();
        while rest.peek().is_some() {
            let mut batch = WriteBatch::default();
            let mut next = self.state.applied;
            let mut run = Apply::begin(&self.engine, PARTITION, self.state.clone());
            while !run.is_full()
                && let Some(command) = rest.next()
            {
                next = next.next();
                let content = Content::Command(command);
                let entry = Committed { index: next, term: Term(6), content };
                replies
                    .push(run.entry(PARTITION, self.level, entry).expect("memory does not fail"));
            }
            run.finish(&mut batch, |_, after| self.state = after).expect("the store does not fail");
            self.engine.write(batch).expect("memory does not fail");
        }
        replies
    }

    fn pairs(&self) -> Vec<(Bytes, Bytes)> {
        let (from, to) = partition_range(PARTITION);
        let mut pairs = Vec::new();
        let visit = &mut |key: &[u8], value: &[u8]| {
            pairs.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        };
        self.engine.scan(&from, &to, visit).expect("memory does not fail");
        pairs
    }

    /// Checks every key-value pair against the storage layout, and returns the records.
    fn check(&self) -> BTreeMap<Bytes, Record> {
        let mut records = BTreeMap::new();
        let mut hashes = BTreeMap::new();
        let mut moments = Vec::new();
        let mut timers = BTreeMap::new();
        let mut extents: BTreeMap<Bytes, (u64, u64)> = BTreeMap::new();
        for (engine_key, value) in self.pairs() {
            let (group, key) = EngineKey::parse(&engine_key).expect("only keys of the layout");
            assert_eq!(group, PARTITION);
            match key {
                EngineKey::Timer(moment, user) => {
                    assert_eq!(timers.insert(Bytes::copy_from_slice(user), moment), None);
                }
                EngineKey::Removal(_) => assert!(self.level >= FeatureLevel::THIRD),
                EngineKey::Standby(_) => panic!("the partition is not a standby"),
                EngineKey::Intent(_) => panic!("no transaction has prepared"),
                EngineKey::Data(user) => {
                    let record = Record::parse(&value).expect("only records of the layout");
                    records.insert(Bytes::copy_from_slice(user), record);
                }
                EngineKey::Element(user, element) => {
                    let (count, bytes) = extents.entry(Bytes::copy_from_slice(user)).or_default();
                    *count += 1;
                    *bytes += (element.len() + value.len()) as u64;
                }
                EngineKey::Hash(hash, user) => {
                    assert_eq!(hash, hash_of(user));
                    let outline = Record::parse(&value).expect("only outlines of the layout");
                    hashes.insert(Bytes::copy_from_slice(user), outline.without_value());
                }
                EngineKey::Meta => {
                    assert_eq!(PartitionState::decode(value).as_ref(), Ok(&self.state))
                }
                EngineKey::Expiry(moment, user) => {
                    let without_value = Record::parse(&value);
                    assert!(
                        value.is_empty()
                            || without_value.is_some_and(|record| record.kind.is_collection())
                    );
                    moments.push((Bytes::copy_from_slice(user), moment));
                }
            }
        }

        // The hash, expiry and timer indexes must match the records exactly.
        moments.sort_unstable();
        let outlines = records.iter().map(|(key, record)| (key.clone(), record.without_value()));
        assert!(outlines.eq(hashes));
        let expiring =
            records.iter().filter_map(|(key, record)| Some((key.clone(), record.expires?)));
        assert!(expiring.eq(moments));
        let first_timers =
            records.iter().filter_map(|(key, record)| Some((key.clone(), record.first_timer()?)));
        assert!(first_timers.eq(timers));
        assert_eq!(self.state.keys, records.len() as u64);

        // Each collection's extent must match its stored elements.
        for (key, record) in records.iter().filter(|(_, record)| record.header().has_elements()) {
            let (extent, _) = Extent::decode(record.value.clone()).expect("only extents");
            let namespace = record.namespace.as_ref().unwrap_or(key);
            let actual = extents.remove(namespace).unwrap_or_default();
            assert_eq!(actual, (extent.count, extent.bytes), "{key:?}");
        }
        assert!(extents.is_empty(), "elements without a record");
        records
    }
}

/// Executes every kind of read at the partition's time plus `later`, and compares the results with
/// `records`.
fn read(mut partition: Partition, mut records: BTreeMap<Bytes, Record>, later: Timestamp) {
    let now = partition.state.last_time.plus_ms(later.0);

    // A read that expires keys also fires timers, which may remove a queue halfway through the
    // comparison.
    if records.values().filter_map(Record::first_timer).any(|timer| timer <= now) {
        partition.expire(now);
        records = partition.check();
    }

    let live: BTreeMap<Bytes, Record> =
        records.into_iter().filter(|(_, record)| !record.is_due(now)).collect();
    let execute_read = &mut |read: Read| partition.execute_read(now, &read);
    assert_eq!(execute_read(Read::Count), Reply::Int(live.len() as i64));

    for key in KEYS.map(Bytes::from_static) {
        let record = live.get(&key);
        let expected = match record {
            Some(record) if record.kind.is_collection() => Reply::Refused(Refusal::WrongType),
            record => Reply::from_value(record.map(|record| record.value.clone())),
        };
        assert_eq!(execute_read(Read::Get { key: key.clone() }), expected);
        let ttl = Read::Ttl { key: key.clone(), unit: TtlUnit::Milliseconds, absolute: true };
        let moment = match record {
            None => -2,
            Some(record) => record.expires.map_or(-1, |at| at.0 as i64),
        };
        assert_eq!(execute_read(ttl), Reply::Int(moment));
        let exists = Read::Exists { keys: vec![key.clone(), key] };
        assert_eq!(execute_read(exists), Reply::Int(2 * i64::from(record.is_some())));
    }

    for count in [1, 3] {
        assert_eq!(scan_by_hash(execute_read, count), live.keys().cloned().collect::<Vec<_>>());
        let strings = live.iter().filter(|(_, record)| !record.kind.is_collection());
        let pairs = strings.map(|(key, record)| (key.clone(), record.value.clone()));
        assert_eq!(scan_in_order(execute_read, count), pairs.collect::<Vec<_>>());
    }
}

impl Partition {
    /// Executes a read and returns its reply. If the read requires it, expired keys are removed
    /// first.
    fn execute_read(&mut self, now: Timestamp, read: &Read) -> Reply {
        let answer = |partition: &Partition| {
            let outcome = read_partition(&partition.engine, PARTITION, &partition.state, now, read);
            outcome.expect("memory does not fail")
        };
        if let ReadOutcome::Reply(reply) = answer(self) {
            return reply;
        }

        self.expire(now);
        match answer(self) {
            ReadOutcome::Reply(reply) => reply,
            ReadOutcome::ExpireFirst => panic!("{read:?} is not answered after the expiry"),
        }
    }

    fn expire(&mut self, now: Timestamp) {
        let writes = vec![Write::ExpireDue { limit: 1_000 }];
        self.apply_all(&[Command { stamp: now, writes }]);
    }
}

fn scan_by_hash(execute_read: &mut impl FnMut(Read) -> Reply, count: u32) -> Vec<Bytes> {
    let mut keys = Vec::new();
    let mut position = Some(0);
    while let Some(from) = position {
        match execute_read(Read::ScanByHash { position: from, count, pattern: None, kind: None }) {
            Reply::Keys(page) => {
                assert!(page.next.is_none_or(|next| next > from), "a scan makes progress");
                keys.extend(page.keys);
                position = page.next;
            }
            other => panic!("{other:?} is not a page of keys"),
        }
    }
    keys.sort_unstable();
    keys
}

fn scan_in_order(execute_read: &mut impl FnMut(Read) -> Reply, limit: u32) -> Vec<(Bytes, Bytes)> {
    let mut pairs = Vec::new();
    let mut next = Some(Bytes::new());
    while let Some(from) = next {
        match execute_read(Read::ScanRange { from: from.clone(), to: None, limit }) {
            Reply::Pairs(page) => {
                assert!(
                    page.next.as_ref().is_none_or(|next| *next > from),
                    "a scan makes progress"
                );
                pairs.extend(page.pairs);
                next = page.next;
            }
            other => panic!("{other:?} is not a page of pairs"),
        }
    }
    pairs
}

/// Generates commands on a small set of keys, so that they conflict. Timestamps usually increase
/// but sometimes go backwards.
fn commands(input: &mut Input<'_>) -> Vec<Command> {
    let mut commands = Vec::new();
    let mut now = 100_u64;
    while !input.is_empty() && commands.len() < COMMANDS_MAX {
        now = (now + input.below(64) as u64).saturating_sub(8);
        let writes = (0..input.below(6)).map(|_| write(input)).collect();
        commands.push(Command { stamp: Timestamp(now), writes });
    }
    commands
}

/// Gives the commands real receipts, which it learns by applying them.
fn resolve_receipts(commands: &mut [Command]) {
    let mut partition = Partition::new(FeatureLevel::NEWEST);
    let mut leases = Leases::default();

    for command in commands {
        command.writes.iter_mut().for_each(|write| leases.resolve(write));
        let replies = partition.apply_all(std::slice::from_ref(command)).concat();
        command.writes.iter().zip(replies).for_each(|(write, reply)| leases.observe(write, reply));
    }
}

fn write(input: &mut Input<'_>) -> Write {
    match input.below(16) {
        0 => Write::Atomic((0..input.below(5)).map(|_| single_write(input)).collect()),
        1 => Write::Atomic(vec![Write::Atomic(vec![single_write(input)])]),
        2..8 => collection(input),
        _ => single_write(input),
    }
}

/// Generates a write to a collection, in the form that it takes in a logged command.
fn collection(input: &mut Input<'_>) -> Write {
    let end = *input.choose(&[End::Front, End::Back]);
    let kind = *input.choose(&[Kind::Hash, Kind::Set]);
    let key = key(input);
    let values =
        |input: &mut Input<'_>| (0..input.below(5)).map(|_| value(input)).collect::<Vec<_>>();
    let members = |write| Write::Members { key: key.clone(), kind, write };
    let list = |write| Write::List { key: key.clone(), write };
    let queue = |write| Write::Queue { key: key.clone(), write };

    match input.below(12) {
        0 | 1 => {
            let pairs = values(input).into_iter().map(|member| (member, value(input))).collect();
            members(MembersWrite::Put { members: pairs, if_absent: input.flag() })
        }
        2 => members(MembersWrite::Remove { members: values(input) }),
        3 => members(MembersWrite::Pop { count: input.below(3) as u32, dice: input.number() }),
        4 | 5 => list(ListWrite::Push { values: values(input), end, if_present: false }),
        6 => list(ListWrite::Pop { count: input.below(3) as u32, end }),
        7 => list(ListWrite::Remove { count: input.below(5) as i64 - 2, value: value(input) }),
        8 => list(ListWrite::Move { from: end, to: self::key(input), into: End::Front }),
        9 => {
            let message = |payload| Message { payload, ..Message::default() };
            queue(QueueWrite::Push {
                messages: values(input).into_iter().map(message).collect(),
                priority: input.below(10) as u8,
                delay_ms: input.below(20) as u64,
                ttl_ms: input.flag().then_some(30),
                to_shard: false,
            })
        }
        _ => queue(queue::write(input)),
    }
}

fn single_write(input: &mut Input<'_>) -> Write {
    match input.below(16) {
        0..4 => {
            let key = key(input);
            let value = value(input);
            let expiry = expiry(input);
            let conditions = [Condition::Always, Condition::IfAbsent, Condition::IfPresent];
            let condition = *input.choose(&conditions);
            let return_old = input.flag();
            Write::Set { key, value, expiry, condition, return_old }
        }
        4 => {
            let pairs = (0..input.below(4)).map(|_| (key(input), value(input)));
            Write::SetMany { pairs: pairs.collect() }
        }
        5 => Write::GetDel { key: key(input) },
        6 => Write::GetEx { key: key(input), expiry: expiry(input) },
        7 => Write::Delete { keys: (0..input.below(4)).map(|_| key(input)).collect() },
        8 => Write::Increment { key: key(input), by: input.signed() },
        9 => Write::Append { key: key(input), value: value(input) },
        10 => {
            // Use offsets that are either beyond every limit or small enough to be fast.
            let far = [i64::MIN, -1, i64::MAX, 1 << 40];
            let offset = match input.byte() {
                near @ 0..=250 => i64::from(near % 16),
                other => far[usize::from(other) % far.len()],
            };
            Write::SetRange { key: key(input), offset, value: value(input) }
        }
        11 | 12 => {
            let at = match input.flag() {
                true => ExpireTime::At(moment(input)),
                false => ExpireTime::In(moment(input)),
            };
            use ExpireCondition::{Always, Gt, Lt, Nx, Xx, XxLt};
            let condition = *input.choose(&[Always, Nx, Xx, Gt, Lt, XxLt]);
            Write::Expire { key: key(input), at, condition }
        }
        13 => Write::Persist { key: key(input) },
        14 => {
            let maybe = |input: &mut Input<'_>| input.flag().then(|| value(input));
            let expected = maybe(input);
            let value = maybe(input);
            Write::CompareAndSet { key: key(input), expected, value }
        }
        _ if input.flag() => Write::Flush,
        _ => Write::ExpireDue { limit: input.below(4) as u32 },
    }
}

fn key(input: &mut Input<'_>) -> Bytes {
    Bytes::from_static(KEYS[input.below(KEYS.len())])
}

fn value(input: &mut Input<'_>) -> Bytes {
    match input.byte() {
        known @ 0..=223 => Bytes::from_static(VALUES[usize::from(known) % VALUES.len()]),
        _ => Bytes::copy_from_slice(input.bytes(24)),
    }
}

fn moment(input: &mut Input<'_>) -> i64 {
    match input.byte() {
        near @ 0..=239 => i64::from(near) * 2 - 8,
        _ => input.signed(),
    }
}

fn expiry(input: &mut Input<'_>) -> Expiry {
    match input.below(4) {
        0 => Expiry::None,
        1 => Expiry::Keep,
        2 => Expiry::In(moment(input)),
        _ => Expiry::At(moment(input)),
    }
}
