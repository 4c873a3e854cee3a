//! Counts the jobs of BullMQ's queues, which consist of ordinary keys with a common prefix.
//!
//! A scan finds such a queue by its stream of events.

use bytes::Bytes;
use flin_data::operation::{Kind, ListRead, Read, Reply, SortedRange, SortedSetRead};
use flin_dispatch::keyspace::reply::number;

use crate::auth::Login;
use crate::console::reader::{ReadResult, Reader};

/// The most queues that are counted for one snapshot.
pub(super) const QUEUES_MAX: usize = 64;

/// The keys that tell a queue from other keys with similar names.
const MARKS: [(&str, Kind); 2] = [("meta", Kind::Hash), ("id", Kind::String)];

/// The keys with jobs, each with its place among the ready, leased, delayed and dead ones.
const STATES: [(&str, Counter, usize); 7] = [
    ("wait", LIST, 0),
    ("paused", LIST, 0),
    ("prioritized", SORTED_SET, 0),
    ("active", LIST, 1),
    ("delayed", SORTED_SET, 2),
    ("waiting-children", SORTED_SET, 2),
    ("failed", SORTED_SET, 3),
];

/// How the jobs in a key are counted: the command whose rights that needs, and the read.
type Counter = (&'static str, fn(Bytes) -> Read);

const LIST: Counter = ("llen", |key| Read::List { key, read: ListRead::Length });
const SORTED_SET: Counter = ("zcard", |key| Read::SortedSet {
    key,
    read: SortedSetRead::Count { range: SortedRange::ALL },
});

/// The prefix of the queue, such as `bull:mails`, if the stream has the name of a queue's events.
pub(super) fn prefix_of(stream: &Bytes) -> Option<Bytes> {
    Some(stream.slice(..stream.strip_suffix(b":events")?.len()))
}

fn key_of(prefix: &[u8], part: &str) -> Bytes {
    [prefix, b":", part.as_bytes()].concat().into()
}

/// The ready, leased, delayed and dead jobs; `None` if the prefix is not that of a queue.
pub(super) async fn count(reader: &Reader, prefix: &[u8]) -> ReadResult<Option<[u64; 4]>> {
    for (part, kind) in MARKS {
        if reader.read(Read::Type { key: key_of(prefix, part) }).await? != Reply::Type(Some(kind)) {
            return Ok(None);
        }
    }

    let mut counts = [0; 4];
    for (part, (_, count), place) in STATES {
        counts[place] += number(&reader.read(count(key_of(prefix, part))).await?)?;
    }
    Ok(Some(counts))
}

/// Whether `login` may count every key that [`count`] does.
pub(super) fn may_count(login: &Login, prefix: &[u8]) -> bool {
    let allows =
        |command: &'static str, part| login.allows(&[command.into(), key_of(prefix, part)]);
    STATES.into_iter().all(|(part, (command, _), _)| allows(command, part))
}
