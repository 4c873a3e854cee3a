//! Derives keyspace events from a write and its reply. Expiries and `Delete` record their events
//! where they happen instead.

use super::EventLog;
use crate::operation::{
    Condition, ConsumerGroupWrite, End, ExpireCondition, ExpireTime, Expiry, Kind, ListWrite,
    MembersWrite, Reply, SortedRange, SortedSetWrite, StreamWrite, StringWrite, Write,
};
use flin_storage::merge::Direction;

type Names = &'static [&'static str];

/// Records the events of an applied write. `is_removed` indicates whether the write's first key is
/// absent afterwards.
pub(crate) fn record(log: &mut EventLog, write: &Write, reply: &Reply, is_removed: bool) {
    match (write, reply) {
        (_, Reply::Refused(_)) => return,
        (Write::SetMany { pairs }, _) => pairs.iter().for_each(|(key, _)| log.record(key, "set")),
        (Write::List { write: ListWrite::Move { to, into, .. }, .. }, Reply::Bytes(_)) => {
            log.record(to, if *into == End::Front { "lpush" } else { "rpush" });
        }
        _ => {}
    }

    let names = names(write, reply, is_removed);
    let keys = write.keys();
    let Some(key) = keys.first() else { return };
    names.iter().for_each(|name| log.record(key, name));
    if is_removed && !matches!(names, [] | ["del" | "evicted"]) {
        log.record(key, "del");
    }
}

/// Returns whether a reply that counts or lists the changed items indicates that nothing changed.
fn is_no_change(reply: &Reply) -> bool {
    match reply {
        Reply::Array(replies) => replies.is_empty(),
        reply => matches!(reply, Reply::Nil | Reply::Int(..=0)),
    }
}

fn names(write: &Write, reply: &Reply, is_removed: bool) -> Names {
    match write {
        Write::Set { condition, return_old, .. } if !was_set(condition, *return_old, reply) => &[],
        Write::Set { expiry: Expiry::None | Expiry::Keep, .. } => &["set"],
        Write::Set { .. } => &["set", "expire"],
        Write::Increment { .. } => &["incrby"],
        Write::SortedSet { write: SortedSetWrite::Increment { .. }, .. }
            if *reply != Reply::Nil =>
        {
            &["zincr"]
        }
        Write::Append { .. } => &["append"],
        Write::Members { kind, write, .. } => members_events(*kind, write, reply),
        _ if is_no_change(reply) => &[],
        Write::CompareAndSet { value: Some(_), .. } if *reply == Reply::Ok => &["set"],
        Write::CompareAndSet { expected: Some(_), .. } if *reply == Reply::Ok => &["del"],
        Write::SetRange { value, .. } if !value.is_empty() => &["setrange"],
        // Leaders evict keys with this form of `Expire`.
        Write::Expire { at: ExpireTime::At(0), condition: ExpireCondition::XxLt, .. } => {
            &["evicted"]
        }
        Write::GetDel { .. } | Write::GetEx { .. } | Write::Expire { .. } if is_removed => &["del"],
        Write::GetEx { expiry: Expiry::Keep, .. } => &[],
        Write::GetEx { expiry: Expiry::None, .. } | Write::Persist { .. } => &["persist"],
        Write::GetEx { .. } | Write::Expire { .. } => &["expire"],
        Write::List { write, .. } => list_events(write),
        Write::String { write, .. } => string_events(write, reply),
        Write::SortedSet { write, .. } => sorted_set_events(write, reply),
        Write::Stream { write, .. } => stream_events(write),
        _ => &[],
    }
}

fn was_set(condition: &Condition, return_old: bool, reply: &Reply) -> bool {
    match condition {
        Condition::Always => true,
        Condition::IfAbsent if return_old => *reply == Reply::Nil,
        _ => *reply != Reply::Nil,
    }
}

fn members_events(kind: Kind, write: &MembersWrite, reply: &Reply) -> Names {
    let has = |code| matches!(reply, Reply::Array(codes) if codes.contains(&Reply::Int(code)));
    match (kind, write) {
        (Kind::Hash, MembersWrite::Put { if_absent: false, .. }) => &["hset"],
        (_, MembersWrite::Expire { .. }) if has(2) => &["hdel"],
        (_, MembersWrite::Expire { .. }) if has(1) => &["hexpire"],
        (_, MembersWrite::Persist { .. }) if has(1) => &["hpersist"],
        (_, MembersWrite::Increment { .. }) => &["hincrby"],
        (_, MembersWrite::IncrementFloat { .. }) => &["hincrbyfloat"],
        _ if is_no_change(reply) => &[],
        (Kind::Hash, MembersWrite::Put { .. }) => &["hset"],
        (Kind::Hash, MembersWrite::Remove { .. }) => &["hdel"],
        (Kind::Set, MembersWrite::Put { .. }) => &["sadd"],
        (Kind::Set, MembersWrite::Remove { .. }) => &["srem"],
        (Kind::Set, MembersWrite::Pop { .. }) => &["spop"],
        _ => &[],
    }
}

fn string_events(write: &StringWrite, reply: &Reply) -> Names {
    match (write, reply) {
        (StringWrite::SetIfEqual { .. }, Reply::Array(parts)) if !parts.contains(&Reply::Ok) => &[],
        (StringWrite::SetIfEqual { expiry: Expiry::None | Expiry::Keep, .. }, _) => &["set"],
        (StringWrite::SetIfEqual { .. }, _) => &["set", "expire"],
        (StringWrite::IncrementFloat { .. }, _) => &["incrbyfloat"],
        (StringWrite::BitFields(_), _) => &["setbit"],
        (StringWrite::AddToHyperLogLog { .. }, _) => &["pfadd"],
    }
}

fn sorted_set_events(write: &SortedSetWrite, reply: &Reply) -> Names {
    match write {
        SortedSetWrite::Add { .. }
            if matches!(
                reply,
                Reply::Array(counts) if !counts.iter().all(is_no_change)
            ) =>
        {
            &["zadd"]
        }
        SortedSetWrite::Remove { .. } => &["zrem"],
        SortedSetWrite::RemoveRange { range: SortedRange::Rank { .. } } => &["zremrangebyrank"],
        SortedSetWrite::RemoveRange { range: SortedRange::Score { .. } } => &["zremrangebyscore"],
        SortedSetWrite::RemoveRange { .. } => &["zremrangebylex"],
        SortedSetWrite::Pop { direction: Direction::Ascending, .. } => &["zpopmin"],
        SortedSetWrite::Pop { .. } => &["zpopmax"],
        _ => &[],
    }
}

fn list_events(write: &ListWrite) -> Names {
    match write {
        ListWrite::Push { end: End::Front, .. } => &["lpush"],
        ListWrite::Push { .. } => &["rpush"],
        ListWrite::Pop { end: End::Front, .. } | ListWrite::Move { from: End::Front, .. } => {
            &["lpop"]
        }
        ListWrite::Pop { .. } | ListWrite::Move { .. } => &["rpop"],
        ListWrite::Remove { .. } => &["lrem"],
        ListWrite::Set { .. } => &["lset"],
        ListWrite::Insert { .. } => &["linsert"],
        ListWrite::Trim { .. } => &["ltrim"],
    }
}

fn stream_events(write: &StreamWrite) -> Names {
    match write {
        StreamWrite::Add { .. } | StreamWrite::Append { .. } | StreamWrite::AppendBatch { .. } => {
            &["xadd"]
        }
        StreamWrite::Trim(_) => &["xtrim"],
        StreamWrite::Delete { .. } => &["xdel"],
        StreamWrite::SetLastId { .. } => &["xsetid"],
        StreamWrite::Group { write, .. } => match write {
            ConsumerGroupWrite::Create { .. } => &["xgroup-create"],
            ConsumerGroupWrite::Set { .. } => &["xgroup-setid"],
            ConsumerGroupWrite::Delete => &["xgroup-destroy"],
            ConsumerGroupWrite::CreateConsumer { .. } => &["xgroup-createconsumer"],
            ConsumerGroupWrite::DeleteConsumer { .. } => &["xgroup-delconsumer"],
            _ => &[],
        },
        _ => &[],
    }
}
