//! Streams: append-only entries for any number of readers.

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

/// How many entries are read at once, of all streams together; of batches more.
const READ_COUNT: usize = 1_000;

/// A stream of a cluster: a key, created by its first entry.
#[derive(Clone, Debug)]
pub struct Stream {
    client: Client,
    key: Bytes,
}

/// The id of an entry, which is also its position in the stream: ids only grow.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
#[display("{ms}-{sequence}")]
pub struct EntryId {
    /// When the entry was added, in milliseconds since 1970.
    pub ms: u64,
    /// Tells the entries of one millisecond apart.
    pub sequence: u64,
}

/// An entry of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its place.
    pub id: EntryId,
    /// Names and values, in the order in which they were given.
    pub fields: Vec<(Bytes, Bytes)>,
}

/// Entries behind the names of their streams.
pub(crate) type Found = HashMap<Bytes, Vec<Entry>>;

/// An element of the reply to `T.READ`: an entry, or a batch of them.
struct Piece(Vec<Entry>);

impl EntryId {
    /// The place before every entry.
    pub const START: EntryId = EntryId { ms: 0, sequence: 0 };
}

impl FromStr for EntryId {
    type Err = std::num::ParseIntError;

    /// Reads `1700000000000-0`, or `1700000000000`.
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
        if !matches!(&value, Value::Array(parts) if parts.len() == 3) {
            return Ok(Piece(vec![from_redis_value(value)?]));
        }
        let (first, passed, batch): (EntryId, usize, Bytes) = from_redis_value(value)?;
        let entries = unpack(&batch).map_err(|error| error.to_string())?.into_iter().skip(passed);
        let entries = entries.zip(first.sequence..).map(|(entry, sequence)| Entry {
            id: EntryId { sequence, ..first },
            fields: entry.fields.into_iter().map(|field| (field.name, field.value)).collect(),
        });
        Ok(Piece(entries.collect()))
    }
}

impl Entry {
    /// The value of the first field with this name.
    pub fn get(&self, name: impl AsRef<[u8]>) -> Option<&Bytes> {
        self.fields.iter().find(|(found, _)| found == name.as_ref()).map(|(_, value)| value)
    }
}

impl Client {
    /// The stream at `key`.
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
        let request = Request::of_key("XADD", &self.key, Effect::NotIdempotent).arg("*");
        self.client.ask(with_fields(request, fields)).await
    }

    /// The entries after `after`, oldest first. The stream ends when no entry has come for `wait`:
    /// with zero after the last one there is, with [`Duration::MAX`] never.
    pub fn read(&self, after: EntryId, wait: Duration) -> BoxStream<'static, Result<Entry>> {
        let stream = self.clone();
        let steps = stream::try_unfold(after, move |after| {
            let stream = stream.clone();
            async move {
                let places = [(stream.key.clone(), after)];
                let mut left = wait;
                let entries = loop {
                    let slice = left.min(WAIT_MAX);
                    left -= slice;
                    let mut found = read(&stream.client, &places, slice).await?;
                    let entries = found.remove(&stream.key).unwrap_or_default();
                    if !entries.is_empty() || left.is_zero() {
                        break entries;
                    }
                };
                let Some(last) = entries.last().map(|entry| entry.id) else { return Ok(None) };
                Ok(Some((stream::iter(entries.into_iter().map(Ok)), last)))
            }
        });
        steps.try_flatten().boxed()
    }

    /// The position after the last entry: reading from there returns only new entries.
    pub async fn end(&self) -> Result<EntryId> {
        let request = Request::of_key("XREVRANGE", &self.key, Effect::ReadOnly);
        let last: Vec<Entry> =
            self.client.ask(request.arg("+").arg("-").arg("COUNT").arg(1)).await?;
        Ok(last.first().map_or(EntryId::START, |entry| entry.id))
    }

    /// How many entries there are.
    pub async fn length(&self) -> Result<u64> {
        self.client.ask(Request::of_key("XLEN", &self.key, Effect::ReadOnly)).await
    }

    /// Removes the oldest entries except for `keep`, and returns how many. At most 100,000 go at a
    /// time, unless fewer stay.
    pub async fn trim(&self, keep: u64) -> Result<u64> {
        let request = Request::of_key("XTRIM", &self.key, Effect::NotIdempotent);
        self.client.ask(request.arg("MAXLEN").arg(keep)).await
    }
}

/// What is behind these places, and waits for the first entry if asked to.
pub(crate) async fn read(
    client: &Client,
    places: &[(Bytes, EntryId)],
    wait: Duration,
) -> Result<Found> {
    let count = (READ_COUNT / places.len().max(1)).max(1);
    let mut request = Request::new("T.READ", Effect::ReadOnly).arg("COUNT").arg(count);
    if let [(stream, _)] = places {
        request.slot = Some(Slot::for_key(stream));
    }
    if !wait.is_zero() {
        request = request.waiting("BLOCK", wait);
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

/// Adds what an entry has to a command.
pub(crate) fn with_fields<N: AsRef<[u8]>, V: AsRef<[u8]>>(
    request: Request,
    fields: impl IntoIterator<Item = (N, V)>,
) -> Request {
    let with =
        |request: Request, (name, value): (N, V)| request.arg(name.as_ref()).arg(value.as_ref());
    fields.into_iter().fold(request, with)
}
