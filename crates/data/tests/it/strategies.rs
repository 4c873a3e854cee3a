//! Strategies that generate random operations over a small set of keys and times, so that the
//! operations interact.

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::operation::{
    Condition, End, EntryId, ExpireCondition, ExpireTime, Expiry, Kind, ListRead, ListWrite,
    MemberPart, MembersRead, MembersWrite, Message, Position, QueueRead, QueueSetting, QueueWrite,
    Read, Receipt, Start, StreamRead, StreamWrite, TopicGroupWrite, TopicRead, TopicWrite, TtlUnit,
    WaitFor, Write,
};
use flin_storage::ids::Timestamp;
use proptest::prelude::*;

use crate::stream_writes::stream_write;

pub fn key() -> impl Strategy<Value = Bytes> {
    let keys = [&b""[..], b"a", b"b", b"b\x00", b"c", b"\xff\xff"];
    prop::sample::select(keys.map(Bytes::from_static).to_vec())
}

pub fn value() -> impl Strategy<Value = Bytes> {
    let values = [&b""[..], b"1", b"41", b"-7", b"007", b"9223372036854775807", b"hello"];
    prop::sample::select(values.map(Bytes::from_static).to_vec())
}

fn ms() -> impl Strategy<Value = i64> {
    prop_oneof![20 => -5..60_i64, 1 => Just(i64::MAX), 1 => Just(i64::MIN)]
}

fn at_ms() -> impl Strategy<Value = i64> {
    prop_oneof![20 => 0..300_i64, 1 => Just(i64::MAX), 1 => Just(i64::MIN)]
}

fn expiry() -> impl Strategy<Value = Expiry> {
    prop_oneof![
        Just(Expiry::None),
        Just(Expiry::Keep),
        ms().prop_map(Expiry::In),
        at_ms().prop_map(Expiry::At),
    ]
}

fn expire_time() -> impl Strategy<Value = ExpireTime> {
    prop_oneof![ms().prop_map(ExpireTime::In), at_ms().prop_map(ExpireTime::At)]
}

fn condition() -> impl Strategy<Value = Condition> {
    prop::sample::select(vec![Condition::Always, Condition::IfAbsent, Condition::IfPresent])
}

fn expire_condition() -> impl Strategy<Value = ExpireCondition> {
    use ExpireCondition::*;
    prop::sample::select(vec![Always, Nx, Xx, Gt, Lt, XxLt])
}

fn keys() -> impl Strategy<Value = Vec<Bytes>> {
    prop::collection::vec(key(), 0..4)
}

pub fn single_write() -> impl Strategy<Value = Write> {
    prop_oneof![
        6 => (key(), value(), expiry(), condition(), any::<bool>()).prop_map(
            |(key, value, expiry, condition, return_old)| Write::Set {
                key, value, expiry, condition, return_old,
            }
        ),
        1 => prop::collection::vec((key(), value()), 0..4)
            .prop_map(|pairs| Write::SetMany { pairs }),
        1 => key().prop_map(|key| Write::GetDel { key }),
        2 => (key(), expiry()).prop_map(|(key, expiry)| Write::GetEx { key, expiry }),
        2 => keys().prop_map(|keys| Write::Delete { keys }),
        2 => (key(), prop_oneof![-3..4_i64, any::<i64>()])
            .prop_map(|(key, by)| Write::Increment { key, by }),
        1 => (key(), value()).prop_map(|(key, value)| Write::Append { key, value }),
        3 => read()
            .prop_filter("it asks about all keys", Read::accesses_only_named_keys)
            .prop_map(Write::Ask),
        1 => (key(), -1..9_i64, value())
            .prop_map(|(key, offset, value)| Write::SetRange { key, offset, value }),
        3 => (key(), expire_time(), expire_condition())
            .prop_map(|(key, at, condition)| Write::Expire { key, at, condition }),
        1 => key().prop_map(|key| Write::Persist { key }),
        2 => (key(), prop::option::of(value()), prop::option::of(value()))
            .prop_map(|(key, expected, value)| Write::CompareAndSet { key, expected, value }),
        10 => (key(), hash_or_set(), members_write())
            .prop_map(|(key, kind, write)| Write::Members { key, kind, write }),
        14 => (key(), list_write()).prop_map(|(key, write)| Write::List { key, write }),
        1 => Just(Write::Flush),
        1 => (0..4_u32).prop_map(|limit| Write::ExpireDue { limit }),
    ]
}

fn hash_or_set() -> impl Strategy<Value = Kind> {
    prop::sample::select(vec![Kind::Hash, Kind::Set])
}

fn members_write() -> impl Strategy<Value = MembersWrite> {
    prop_oneof![
        4 => (prop::collection::vec((key(), value()), 0..4), any::<bool>())
            .prop_map(|(members, if_absent)| MembersWrite::Put { members, if_absent }),
        2 => keys().prop_map(|members| MembersWrite::Remove { members }),
        1 => (key(), prop_oneof![-3..4_i64, any::<i64>()])
            .prop_map(|(member, by)| MembersWrite::Increment { member, by }),
        // Always pop every member, because popping fewer would be random.
        1 => any::<u64>().prop_map(|dice| MembersWrite::Pop { count: 1_000, dice }),
    ]
}

fn end() -> impl Strategy<Value = End> {
    prop::sample::select(vec![End::Front, End::Back])
}

fn index() -> impl Strategy<Value = i64> {
    prop_oneof![20 => -6..6_i64, 1 => Just(i64::MAX), 1 => Just(i64::MIN)]
}

fn list_write() -> impl Strategy<Value = ListWrite> {
    prop_oneof![
        6 => (prop::collection::vec(value(), 0..5), end(), prop::bool::weighted(0.2))
            .prop_map(|(values, end, if_present)| ListWrite::Push { values, end, if_present }),
        2 => (0..4_u32, end()).prop_map(|(count, end)| ListWrite::Pop { count, end }),
        2 => (end(), key(), end()).prop_map(|(from, to, into)| ListWrite::Move { from, to, into }),
        2 => (-2..3_i64, value()).prop_map(|(count, value)| ListWrite::Remove { count, value }),
        1 => (index(), value()).prop_map(|(index, value)| ListWrite::Set { index, value }),
        2 => (value(), value(), any::<bool>())
            .prop_map(|(pivot, value, before)| ListWrite::Insert { pivot, value, before }),
        1 => (index(), index()).prop_map(|(start, stop)| ListWrite::Trim { start, stop }),
    ]
}

fn part() -> impl Strategy<Value = MemberPart> {
    prop::sample::select(vec![MemberPart::Member, MemberPart::Value, MemberPart::Both])
}

fn members_read() -> impl Strategy<Value = MembersRead> {
    prop_oneof![
        Just(MembersRead::Count),
        key().prop_map(|member| MembersRead::Get { member }),
        keys().prop_map(|members| MembersRead::GetMany { members }),
        keys().prop_map(|members| MembersRead::Has { members }),
        key().prop_map(|member| MembersRead::Length { member }),
        part().prop_map(|part| MembersRead::All { part }),
    ]
}

fn list_read() -> impl Strategy<Value = ListRead> {
    prop_oneof![
        Just(ListRead::Length),
        index().prop_map(|index| ListRead::Get { index }),
        (index(), index()).prop_map(|(start, stop)| ListRead::Range { start, stop }),
    ]
}

pub fn write() -> impl Strategy<Value = Write> {
    let batch = prop::collection::vec(single_write(), 0..5).prop_map(Write::Atomic);
    prop_oneof![8 => single_write(), 1 => batch]
}

/// Generates commands whose timestamps usually increase but sometimes go backwards.
pub fn commands() -> impl Strategy<Value = Vec<Command>> {
    let command = (-10..40_i64, prop::collection::vec(write(), 0..5));
    prop::collection::vec(command, 1..20).prop_map(|steps| {
        let mut now = 100_i64;
        let commands = steps.into_iter().map(|(step, writes)| {
            now += step;
            Command { stamp: Timestamp(now.unsigned_abs()), writes }
        });
        commands.collect()
    })
}

/// Generates non-paginated reads.
pub fn read() -> impl Strategy<Value = Read> {
    let unit = prop::sample::select(vec![TtlUnit::Seconds, TtlUnit::Milliseconds]);
    prop_oneof![
        key().prop_map(|key| Read::Get { key }),
        key().prop_map(|key| Read::GetWithTtl { key }),
        keys().prop_map(|keys| Read::GetMany { keys }),
        keys().prop_map(|keys| Read::Exists { keys }),
        key().prop_map(|key| Read::Length { key }),
        (key(), unit, any::<bool>()).prop_map(|(key, unit, absolute)| Read::Ttl {
            key,
            unit,
            absolute
        }),
        key().prop_map(|key| Read::Type { key }),
        (key(), hash_or_set(), members_read()).prop_map(|(key, kind, read)| Read::Members {
            key,
            kind,
            read
        }),
        (key(), list_read()).prop_map(|(key, read)| Read::List { key, read }),
        Just(Read::Count),
    ]
}

fn queue_write() -> impl Strategy<Value = QueueWrite> {
    let receipts = || {
        prop::collection::vec((any::<u64>(), any::<u32>()), 0..3).prop_map(|receipts| {
            receipts.into_iter().map(|(id, delivery)| Receipt { id, delivery }).collect::<Vec<_>>()
        })
    };
    let ms = || 0..1_000_000_u64;
    let message =
        (value(), keys(), prop::option::of(key())).prop_map(|(payload, headers, deduplication)| {
            Message { payload, headers, deduplication, group: None }
        });
    let messages = prop::collection::vec(message, 0..3);
    prop_oneof![
        (messages, any::<u8>(), ms(), prop::option::of(ms()), any::<bool>()).prop_map(
            |(messages, priority, delay_ms, ttl_ms, to_shard)| {
                QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard }
            }
        ),
        (any::<u32>(), prop::option::of(ms())).prop_map(|(count, visible_ms)| QueueWrite::Lease {
            count,
            visible_ms,
            taker: None
        }),
        receipts().prop_map(|receipts| QueueWrite::Acknowledge { receipts }),
        (receipts(), ms(), value()).prop_map(|(receipts, delay_ms, reason)| QueueWrite::Return {
            receipts,
            delay_ms,
            reason
        }),
        (receipts(), ms())
            .prop_map(|(receipts, visible_ms)| QueueWrite::Extend { receipts, visible_ms }),
        (any::<u32>(), any::<u64>(), value())
            .prop_map(|(count, after, reason)| QueueWrite::Redrive { count, after, reason }),
        any::<u64>().prop_map(|id| QueueWrite::RedriveOne { id }),
        any::<u64>().prop_map(|id| QueueWrite::RemoveDead { id }),
        Just(QueueWrite::Purge),
        Just(QueueWrite::Delete),
        (prop::sample::select(QueueSetting::ALL.to_vec()), any::<u64>())
            .prop_map(|setting| QueueWrite::Configure { settings: vec![setting], schedule: None }),
    ]
}

/// Generates every kind of write, for the codec tests.
pub fn any_write() -> impl Strategy<Value = Write> {
    prop_oneof![
        3 => write(),
        1 => (
            prop::collection::vec((key(), any::<u64>()), 0..3),
            prop::collection::vec(single_write(), 0..3),
        )
            .prop_map(|(marks, writes)| Write::IfUnchanged { marks, writes }),
        1 => (key(), key()).prop_map(|(key, to)| Write::Rename { key, to }),
        1 => (key(), queue_write()).prop_map(|(key, write)| Write::Queue { key, write }),
        1 => (key(), stream_write()).prop_map(|(key, write)| Write::Stream { key, write }),
        1 => (key(), any::<[Option<u64>; 4]>())
            .prop_map(|(key, limits)| Write::Stream { key, write: StreamWrite::Limit(limits) }),
        1 => (key(), topic_write()).prop_map(|(key, write)| Write::Topic { key, write }),
    ]
}

/// Generates any write that a transaction can execute, meaning a write that names its keys and is
/// not a batch.
pub fn transaction_write() -> impl Strategy<Value = Write> {
    any_write().prop_filter("no transaction makes it", |write| {
        !matches!(write, Write::Atomic(_) | Write::IfUnchanged { .. }) && !write.keys().is_empty()
    })
}

fn entry_id() -> impl Strategy<Value = EntryId> {
    any::<(u64, u64)>().prop_map(|(ms, sequence)| EntryId { ms, sequence })
}

fn awaited() -> impl Strategy<Value = WaitFor> {
    prop_oneof![
        Just(WaitFor::Value),
        Just(WaitFor::Message),
        entry_id().prop_map(|after| WaitFor::Entry { after }),
        value().prop_map(|group| WaitFor::Delivery { group }),
    ]
}

fn stream_read() -> impl Strategy<Value = StreamRead> {
    let range = || (entry_id(), entry_id(), any::<u32>());
    prop_oneof![
        Just(StreamRead::Length),
        Just(StreamRead::Last),
        Just(StreamRead::Summary),
        entry_id().prop_map(|id| StreamRead::Behind { id }),
        Just(StreamRead::Info),
        Just(StreamRead::Groups),
        (range(), any::<[bool; 3]>()).prop_map(
            |((from, to, count), [all, reversed, with_keys])| {
                let count = (!all).then_some(count);
                StreamRead::Range { from, to, count, reversed, with_keys }
            }
        ),
        (range(), any::<bool>()).prop_map(|((id, _, count), with_keys)| StreamRead::After {
            id,
            count,
            with_keys
        }),
        (range(), any::<bool>()).prop_map(|((id, _, count), with_keys)| StreamRead::Batches {
            id,
            count,
            with_keys
        }),
        value().prop_map(|group| StreamRead::Consumers { group }),
        value().prop_map(|group| StreamRead::Pending { group }),
        (value(), prop::option::of(value()), range(), any::<u64>()).prop_map(
            |(group, consumer, (from, to, count), idle_ms)| {
                StreamRead::PendingRange { group, consumer, from, to, count, idle_ms }
            }
        ),
    ]
}

fn topic_write() -> impl Strategy<Value = TopicWrite> {
    let start = || {
        prop_oneof![
            entry_id().prop_map(Start::After),
            prop::collection::vec(entry_id(), 0..4).prop_map(Start::AfterEach),
        ]
    };
    let position = (any::<(u32, u64)>(), entry_id(), any::<bool>())
        .prop_map(|((shard, generation), id, release)| Position { shard, generation, id, release });
    let write = prop_oneof![
        (key(), any::<u64>(), prop::option::of(start())).prop_map(|(member, session_ms, start)| {
            TopicGroupWrite::Join { member, session_ms, start }
        }),
        key().prop_map(|member| TopicGroupWrite::Leave { member }),
        (key(), any::<bool>())
            .prop_map(|(member, cancel)| TopicGroupWrite::Drain { member, cancel }),
        prop::collection::vec(position, 0..4)
            .prop_map(|positions| TopicGroupWrite::Commit { positions }),
        start().prop_map(|start| TopicGroupWrite::Seek { start }),
        Just(TopicGroupWrite::Delete),
    ];
    prop_oneof![
        any::<u32>().prop_map(|shards| TopicWrite::Create { shards }),
        (key(), write).prop_map(|(name, write)| TopicWrite::Group { name, write }),
        Just(TopicWrite::Delete),
    ]
}

fn topic_read() -> impl Strategy<Value = TopicRead> {
    prop_oneof![
        Just(TopicRead::Shards),
        Just(TopicRead::Groups),
        key().prop_map(|name| TopicRead::Group { name }),
    ]
}

/// Generates every kind of read, for the codec tests.
pub fn any_read() -> impl Strategy<Value = Read> {
    prop_oneof![
        3 => read(),
        1 => (key(), any::<i64>(), any::<i64>())
            .prop_map(|(key, start, end)| Read::GetRange { key, start, end }),
        1 => (
            any::<u64>(),
            any::<u32>(),
            prop::option::of(value()),
            prop::option::of(hash_or_set()),
        )
            .prop_map(|(position, count, pattern, kind)| {
                Read::ScanByHash { position, count, pattern, kind }
            }),
        1 => (key(), hash_or_set(), any::<i64>(), any::<u64>(), part()).prop_map(
            |(key, kind, count, dice, part)| {
                Read::Members { key, kind, read: MembersRead::Random { count, dice, part } }
            }
        ),
        1 => (key(), any::<u64>(), any::<u32>(), prop::option::of(value()), part()).prop_map(
            |(key, position, count, pattern, part)| {
                let read = MembersRead::Scan { position, count, pattern, part };
                Read::Members { key, kind: Kind::Hash, read }
            }
        ),
        1 => (key(), awaited(), any::<u32>())
            .prop_map(|(key, what, ms)| Read::Await { key, what, ms }),
        1 => (key(), stream_read()).prop_map(|(key, read)| Read::Stream { key, read }),
        1 => (key(), topic_read()).prop_map(|(key, read)| Read::Topic { key, read }),
        1 => key().prop_map(|key| Read::Version { key }),
        1 => (key(), 0..8u64).prop_map(|(key, version)| Read::VersionSince { key, version }),
        1 => (key(), any::<u32>(), any::<bool>()).prop_map(|(key, count, dead)| {
            let read = if dead { QueueRead::Dead { count } } else { QueueRead::Peek { count } };
            Read::Queue { key, read }
        }),
        1 => (key(), any::<bool>()).prop_map(|(key, lengths)| {
            let read = if lengths { QueueRead::Lengths } else { QueueRead::Settings };
            Read::Queue { key, read }
        }),
        1 => (key(), prop::option::of(key()), any::<u32>())
            .prop_map(|(from, to, limit)| Read::ScanRange { from, to, limit }),
    ]
}
