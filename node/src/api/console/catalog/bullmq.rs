//! Counts the jobs in BullMQ queues, which consist of ordinary keys with a common prefix.
//!
//! A scan recognizes a BullMQ queue by its event stream.

use bytes::Bytes;
use flin_data::operation::{Kind, ListRead, Read, Reply, SortedRange, SortedSetRead};
use flin_dispatch::keyspace::reply::number;

use crate::api::auth::Login;
use crate::api::console::reader::{ReadResult, Reader};

/// The maximum number of queues that are counted for one snapshot.
pub(super) const QUEUES_MAX: usize = 64;

/// The keys that distinguish a BullMQ queue from unrelated keys with similar names.
const SIGNATURE_KEYS: [(&str, Kind); 2] = [("meta", Kind::Hash), ("id", Kind::String)];

/// The keys that hold jobs, each with its index into the ready, leased, delayed and dead counts.
const STATES: [(&str, JobContainer, usize); 7] = [
    ("wait", JobContainer::List, 0),
    ("paused", JobContainer::List, 0),
    ("prioritized", JobContainer::SortedSet, 0),
    ("active", JobContainer::List, 1),
    ("delayed", JobContainer::SortedSet, 2),
    ("waiting-children", JobContainer::SortedSet, 2),
    ("failed", JobContainer::SortedSet, 3),
];

/// The type of a key that holds jobs.
#[derive(Clone, Copy)]
enum JobContainer {
    List,
    SortedSet,
}

impl JobContainer {
    fn command(self) -> &'static str {
        match self {
            JobContainer::List => "llen",
            JobContainer::SortedSet => "zcard",
        }
    }

    fn count(self, key: Bytes) -> Read {
        match self {
            JobContainer::List => Read::List { key, read: ListRead::Length },
            JobContainer::SortedSet => {
                Read::SortedSet { key, read: SortedSetRead::Count { range: SortedRange::ALL } }
            }
        }
    }
}

/// Returns the queue's prefix, such as `bull:mails`, if `stream` is named like a queue's event
/// stream.
pub(super) fn prefix_of(stream: &Bytes) -> Option<Bytes> {
    Some(stream.slice(..stream.strip_suffix(b":events")?.len()))
}

fn key_of(prefix: &[u8], part: &str) -> Bytes {
    [prefix, b":", part.as_bytes()].concat().into()
}

/// Returns the number of ready, leased, delayed and dead jobs, or `None` if `prefix` does not
/// belong to a queue.
pub(super) async fn count(reader: &Reader, prefix: &[u8]) -> ReadResult<Option<[u64; 4]>> {
    for (part, kind) in SIGNATURE_KEYS {
        let key = key_of(prefix, part);
        if reader.read(Read::Type { key: key.clone() }).await? != Reply::Type(Some(kind)) {
            return Ok(None);
        }
    }

    let mut counts = [0; 4];
    for (part, holder, index) in STATES {
        let key = key_of(prefix, part);
        counts[index] += number(&reader.read(holder.count(key.clone())).await?)?;
    }
    Ok(Some(counts))
}

/// Returns whether `login` may count every key that [`count`] reads.
pub(super) fn may_count(login: &Login, prefix: &[u8]) -> bool {
    let request = |part, holder: JobContainer| [holder.command().into(), key_of(prefix, part)];
    STATES.into_iter().all(|(part, holder, _)| login.allows(&request(part, holder)))
}
