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
const STATES: [(&str, Holder, usize); 7] = [
    ("wait", Holder::List, 0),
    ("paused", Holder::List, 0),
    ("prioritized", Holder::SortedSet, 0),
    ("active", Holder::List, 1),
    ("delayed", Holder::SortedSet, 2),
    ("waiting-children", Holder::SortedSet, 2),
    ("failed", Holder::SortedSet, 3),
];

/// The type of a key with jobs.
#[derive(Clone, Copy)]
enum Holder {
    List,
    SortedSet,
}

impl Holder {
    fn command(self) -> &'static str {
        match self {
            Holder::List => "llen",
            Holder::SortedSet => "zcard",
        }
    }

    fn count(self, key: Bytes) -> Read {
        match self {
            Holder::List => Read::List { key, read: ListRead::Length },
            Holder::SortedSet => {
                Read::SortedSet { key, read: SortedSetRead::Count { range: SortedRange::ALL } }
            }
        }
    }
}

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
        let key = key_of(prefix, part);
        if reader.read(Read::Type { key: key.clone() }).await? != Reply::Type(Some(kind)) {
            return Ok(None);
        }
    }

    let mut counts = [0; 4];
    for (part, holder, place) in STATES {
        let key = key_of(prefix, part);
        counts[place] += number(&reader.read(holder.count(key.clone())).await?)?;
    }
    Ok(Some(counts))
}

/// Whether `login` may count every key that [`count`] does.
pub(super) fn may_count(login: &Login, prefix: &[u8]) -> bool {
    let request = |part, holder: Holder| [holder.command().into(), key_of(prefix, part)];
    STATES.into_iter().all(|(part, holder, _)| login.allows(&request(part, holder)))
}
