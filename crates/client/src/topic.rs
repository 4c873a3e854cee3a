//! Topics: several streams, the shards, which are distributed over the members of a consumer group.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::POISON;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::request::{Effect, Request, ms};
use crate::stream::{EntryId, with_fields};

/// A topic of a cluster. The shards of `orders` are the streams `orders[0]`, `orders[1]` and so on.
#[derive(Clone, Debug)]
pub struct Topic {
    pub(crate) client: Client,
    pub(crate) name: Bytes,
    streams: Arc<Streams>,
}

/// The streams that are the shards of a topic, and until when this is cached.
#[derive(Debug, Default)]
struct Streams {
    known: Mutex<Option<(Arc<[Bytes]>, Instant)>>,
    turn: AtomicU64,
}

/// How long the shards of a topic are cached. They only change when it is deleted and created
/// again.
const KNOWN_TIME: Duration = Duration::from_secs(10);

/// About how much a topic keeps of each shard. Without limits it keeps everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The most entries.
    pub max_length: Option<u64>,
    /// How long an entry is kept.
    pub time: Option<Duration>,
    /// The most bytes.
    pub max_bytes: Option<u64>,
    /// Whether only the last entry of each key is kept. Entries without a key stay.
    pub compact: bool,
}

/// Identifies a publication, so that repeating it adds nothing twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Once<'a> {
    /// The name of the producer.
    pub producer: &'a str,
    /// Greater than that of the producer's publications before.
    pub sequence: u64,
}

/// Where an entry is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The stream that has it.
    pub stream: Bytes,
    /// Its place there.
    pub id: EntryId,
}

impl Client {
    /// The topic with this name. Keep it: it caches its shards, which a new one has to ask for.
    pub fn topic(&self, name: impl AsRef<[u8]>) -> Topic {
        let name = Bytes::copy_from_slice(name.as_ref());
        Topic { client: self.clone(), name, streams: Arc::default() }
    }
}

impl Topic {
    pub(crate) fn request(&self, name: &'static str, effect: Effect) -> Request {
        Request::new(name, effect).arg(&self.name[..])
    }

    /// Creates the topic with 1 to 256 shards, which cannot be changed. Returns false if it exists
    /// already with as many.
    pub async fn create(&self, shards: u32, retention: Retention) -> Result<bool> {
        let request = self.request("T.CREATE", Effect::NotIdempotent).arg(shards);
        let request = request.option("MAX-LENGTH", retention.max_length);
        let request = request.option("RETENTION-MS", retention.time.map(ms));
        let request = request.option("MAX-BYTES", retention.max_bytes);
        let request = request.option("COMPACT", retention.compact.then_some(1));
        let created = self.client.ask(request).await;
        self.forget_shards();
        created
    }

    /// Adds an entry. Entries with the same key are in the same shard, in order; an empty key means
    /// any shard.
    pub async fn publish<N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        fields: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Place> {
        let key = key.as_ref();
        let shards = self.shards().await;
        let shard = self.shard_of(&shards, key, self.turn());
        let request = Request::of_key("T.PUBLISH", shard, Effect::NotIdempotent).arg(key);
        let request = with_fields(request, fields);
        let (stream, id) = match self.client.ask(&request).await {
            // Nothing was done: the topic may be another one by now, and knows where the entry
            // belongs.
            Err(Error::Refused(_)) if *shard != self.name => {
                self.forget_shards();
                self.client.ask(request.about(&self.name)).await?
            }
            told => told?,
        };
        Ok(Place { stream, id })
    }

    /// The same, but it can be repeated after every error, and the client does so when an answer
    /// was lost.
    ///
    /// `None` if the entry was there already.
    pub async fn publish_once<N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        once: Once<'_>,
        key: impl AsRef<[u8]>,
        fields: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Option<Place>> {
        let request = self.request("T.PUBLISH", Effect::Idempotent).arg(key.as_ref());
        let request = with_once(request, Some(once));
        let (stream, id): (_, Option<EntryId>) =
            self.client.ask(with_fields(request, fields)).await?;
        Ok(id.map(|id| Place { stream, id }))
    }

    /// Deletes the topic with its groups and entries; returns whether it was there.
    pub async fn delete(&self) -> Result<bool> {
        let deleted = self.client.ask(self.request("T.DELETE", Effect::NotIdempotent)).await;
        self.forget_shards();
        deleted
    }

    /// The stream for the entries of a key, which the client sends to its leader; the name of the
    /// topic if its shards are not known, and any node forwards them.
    pub(crate) fn shard_of<'a>(&'a self, shards: &'a [Bytes], key: &[u8], turn: u64) -> &'a Bytes {
        let number = if key.is_empty() { turn } else { xxh3_64(key) };
        let shard = number % shards.len().max(1) as u64;
        shards.get(shard as usize).unwrap_or(&self.name)
    }

    /// The next number for distributing entries without a key over the shards.
    pub(crate) fn turn(&self) -> u64 {
        self.streams.turn.fetch_add(1, Ordering::Relaxed)
    }

    /// The streams that are the shards; none if no node answers, which is tried again later.
    pub(crate) async fn shards(&self) -> Arc<[Bytes]> {
        if let Some((shards, until)) = &*self.streams.known.lock().expect(POISON)
            && Instant::now() < *until
        {
            return shards.clone();
        }
        let shards = self.client.ask(self.request("T.SHARDS", Effect::ReadOnly)).await;
        let shards: Arc<[Bytes]> = shards.unwrap_or_else(|_| Vec::new()).into();
        let known = Some((shards.clone(), Instant::now() + KNOWN_TIME));
        *self.streams.known.lock().expect(POISON) = known;
        shards
    }

    pub(crate) fn forget_shards(&self) {
        *self.streams.known.lock().expect(POISON) = None;
    }
}

/// Adds producer and sequence number to a command that can be repeated.
pub(crate) fn with_once(request: Request, once: Option<Once<'_>>) -> Request {
    match once {
        Some(once) => request.arg("ONCE").arg(once.producer).arg(once.sequence),
        None => request,
    }
}
