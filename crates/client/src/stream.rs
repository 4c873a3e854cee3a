//! Streams: append-only sequences of entries that any number of readers can consume.

use std::collections::HashMap;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use flin_batch::unpack;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use redis::cluster_routing::Slot;
use redis::{FromRedisValue, ParsingError, Value, from_redis_value};

use crate::client::Client;
use crate::error::Result;
use crate::request::{Effect, Request, WAIT_MAX};

/// The number of entries to read per request, across all streams. A reply can contain more if the
/// entries are stored in batches.
const READ_COUNT: usize = 1_000;

/// A handle to a stream in the cluster. A stream is a key, and is created when its first entry is
/// added.
#[derive(Clone, Debug)]
pub struct Stream {
    client: Client,
    key: Bytes,
}

/// The id of an entry. Ids are strictly increasing, so an id is also a position in the stream.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
#[display("{ms}-{sequence}")]
pub struct EntryId {
    /// The time at which the entry was added, in milliseconds since the Unix epoch.
    pub ms: u64,
    /// A sequence number that distinguishes entries added in the same millisecond.
    pub sequence: u64,
}

/// An entry in a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's id, which is its position in the stream.
    pub id: EntryId,
    /// The field names and values, in the order in which they were added.
    pub fields: Vec<(Bytes, Bytes)>,
}

/// An entry together with the key under which it was published.
#[derive(Debug)]
pub(crate) struct KeyedEntry {
    /// The key, or `None` if it is empty or unknown.
    pub(crate) key: Option<Bytes>,
    pub(crate) entry: Entry,
}

/// The entries returned by a read, keyed by stream name.
pub(crate) type EntriesByStream = HashMap<Bytes, Vec<KeyedEntry>>;

/// An element of the `T.READ` reply, which is either a single entry or a batch of entries.
struct Piece(Vec<KeyedEntry>);

impl EntryId {
    /// The position before the first entry.
    pub const START: EntryId = EntryId { ms: 0, sequence: 0 };
}

impl FromStr for EntryId {
    type Err = std::num::ParseIntError;

    /// Parses an id such as `1700000000000-0` or `1700000000000`.
    fn from_str(text: &str) -> std::result::Result<EntryId, Self::Err> {
        let (ms, sequence) = text.split_once('-').unwrap_or((text, "0"));
        Ok(EntryId { ms: ms.parse()?, sequence: sequence.parse()? })
    }
}

impl FromRedisValue for EntryId {
    fn from_redis_value(value: Value) -> std::result::Result<EntryId, ParsingError> {
        let text: String = from_redis_value(value)?;
        text.parse().map_err(|_| format!("`{text}` is not the id of an entry").into())
    }
}

impl FromRedisValue for Entry {
    fn from_redis_value(value: Value) -> std::result::Result<Entry, ParsingError> {
        let (id, fields) = from_redis_value(value)?;
        Ok(Entry { id, fields })
    }
}

impl FromRedisValue for Piece {
    fn from_redis_value(value: Value) -> std::result::Result<Piece, ParsingError> {
        match value.as_sequence() {
            Some([_, Value::Int(_), _]) => Piece::from_batch(value),
            Some([_, _, _]) => {
                let (id, fields, key) = from_redis_value(value)?;
                Ok(Piece(vec![KeyedEntry { key, entry: Entry { id, fields } }]))
            }
            _ => Ok(Piece(vec![KeyedEntry { key: None, entry: from_redis_value(value)? }])),
        }
    }
}

impl Piece {
    fn from_batch(value: Value) -> std::result::Result<Piece, ParsingError> {
        let (first, skipped, batch): (EntryId, usize, Bytes) = from_redis_value(value)?;
        let entries = unpack(&batch).map_err(|error| error.to_string())?.into_iter().skip(skipped);
        let entries = entries.zip(first.sequence..).map(|(entry, sequence)| {
            let id = EntryId { sequence, ..first };
            let fields = entry.fields.into_iter().map(|field| (field.name, field.value)).collect();
            let key = Some(entry.key).filter(|key| !key.is_empty());
            KeyedEntry { key, entry: Entry { id, fields } }
        });
        Ok(Piece(entries.collect()))
    }
}

impl Entry {
    /// Returns the value of the first field with the given name.
    pub fn get(&self, name: impl AsRef<[u8]>) -> Option<&Bytes> {
        self.fields.iter().find(|(found, _)| found == name.as_ref()).map(|(_, value)| value)
    }
}

impl Client {
    /// Returns a handle to the stream at `key`.
    pub fn stream(&self, key: impl AsRef<[u8]>) -> Stream {
        Stream { client: self.clone(), key: Bytes::copy_from_slice(key.as_ref()) }
    }
}

impl Stream {
    /// Adds an entry and returns its id.
    pub async fn add<N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        fields: impl IntoIterator<Item = (N, V)>,
    ) -> Result<EntryId> {
        let request = Request::for_key("XADD", &self.key, Effect::NotIdempotent).arg("*");
        self.client.ask(with_fields(request, fields)).await
    }

    /// Returns the entries that follow `after`, oldest first. The returned stream ends once no
    /// entry has arrived for `wait`. With a `wait` of zero it ends after the last existing entry,
    /// and with [`Duration::MAX`] it never ends.
    pub fn read(&self, after: EntryId, wait: Duration) -> BoxStream<'static, Result<Entry>> {
        let stream = self.clone();
        let steps = stream::try_unfold(after, move |after| {
            let stream = stream.clone();
            async move {
                let places = [(stream.key.clone(), after)];
                let mut remaining = wait;
                let entries = loop {
                    let slice = remaining.min(WAIT_MAX);
                    remaining -= slice;
                    let mut found = read(&stream.client, &places, slice, false).await?;
                    let entries = found.remove(&stream.key).unwrap_or_default();
                    if !entries.is_empty() || remaining.is_zero() {
                        break entries;
                    }
                };

                let Some(last) = entries.last().map(|last| last.entry.id) else { return Ok(None) };
                Ok(Some((stream::iter(entries.into_iter().map(|keyed| Ok(keyed.entry))), last)))
            }
        });
        steps.try_flatten().boxed()
    }

    /// Returns the position at the end of the stream. Reading from this position returns only new
    /// entries.
    pub async fn end(&self) -> Result<EntryId> {
        let request = Request::for_key("XREVRANGE", &self.key, Effect::ReadOnly);
        let last: Vec<Entry> =
            self.client.ask(request.arg("+").arg("-").arg("COUNT").arg(1)).await?;
        Ok(last.first().map_or(EntryId::START, |entry| entry.id))
    }

    /// Returns the number of entries in the stream.
    pub async fn length(&self) -> Result<u64> {
        self.client.ask(Request::for_key("XLEN", &self.key, Effect::ReadOnly)).await
    }

    /// Removes all but the newest `keep` entries, and returns how many were removed.
    pub async fn trim(&self, keep: u64) -> Result<u64> {
        let request = Request::for_key("XTRIM", &self.key, Effect::NotIdempotent);
        self.client.ask(request.arg("MAXLEN").arg(keep)).await
    }
}

/// Reads the entries that follow the given position in each stream. If there are none, blocks for
/// up to `wait` until one arrives.
pub(crate) async fn read(
    client: &Client,
    places: &[(Bytes, EntryId)],
    wait: Duration,
    with_keys: bool,
) -> Result<EntriesByStream> {
    let count = (READ_COUNT / places.len().max(1)).max(1);
    let mut request = Request::new("T.READ", Effect::ReadOnly).arg("COUNT").arg(count);
    if let [(stream, _)] = places {
        request.slot = Some(Slot::for_key(stream));
    }
    if !wait.is_zero() {
        request = request.waiting("BLOCK", wait);
    }
    if with_keys {
        request = request.arg("WITHKEYS");
    }

    request = request.arg("STREAMS");
    for (stream, _) in places {
        request = request.arg(&stream[..]);
    }
    for (_, after) in places {
        request = request.arg(after.to_string());
    }

    let found: HashMap<Bytes, Vec<Piece>> = client.ask(request).await?;
    let entries = |pieces: Vec<Piece>| pieces.into_iter().flat_map(|piece| piece.0).collect();
    Ok(found.into_iter().map(|(stream, pieces)| (stream, entries(pieces))).collect())
}

/// Appends an entry's fields to a request.
pub(crate) fn with_fields<N: AsRef<[u8]>, V: AsRef<[u8]>>(
    request: Request,
    fields: impl IntoIterator<Item = (N, V)>,
) -> Request {
    let with =
        |request: Request, (name, value): (N, V)| request.arg(name.as_ref()).arg(value.as_ref());
    fields.into_iter().fold(request, with)
}
