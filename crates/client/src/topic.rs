//! Topics. A topic consists of several streams, called shards, which are distributed among the
//! members of a consumer group.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use redis::Value;
use tokio::sync::OnceCell;
use xxhash_rust::xxh3::xxh3_64;

use crate::POISON;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::request::{Effect, Request, ms};
use crate::stream::{EntryId, with_fields};

/// A handle to a topic in the cluster. The shards of `orders` are the streams `orders[0]`,
/// `orders[1]` and so on.
#[derive(Clone, Debug)]
pub struct Topic {
    pub(crate) client: Client,
    pub(crate) name: Bytes,
    streams: Arc<Streams>,
}

/// The state that the clones of a handle share in order to choose shards.
#[derive(Debug)]
struct Streams {
    /// The latest lookup. Concurrent publications wait for the same one.
    lookup: Mutex<Arc<OnceCell<ShardList>>>,
    turn: AtomicU64,
}

/// The result of looking up the names of a topic's shard streams.
#[derive(Debug)]
struct ShardList {
    streams: Result<Arc<[Bytes]>>,
    expires: Instant,
}

/// The error with which a node rejects a request for a topic that does not exist.
pub(crate) const NO_TOPIC: &str = "ERR no such topic, create it first";

/// How long a topic's shard list is cached. The list changes only if the topic is deleted and
/// recreated.
const SHARD_CACHE_TTL: Duration = Duration::from_secs(10);

/// Approximate limits on how much data a topic retains in each shard. Without limits, the topic
/// retains everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The maximum number of entries.
    pub max_length: Option<u64>,
    /// How long an entry is kept.
    pub time: Option<Duration>,
    /// The maximum size in bytes.
    pub max_bytes: Option<u64>,
    /// Whether to keep only the latest entry for each key. Entries without a key are kept.
    pub compact: bool,
}

/// The identity of a publication, which ensures that a retry does not add duplicate entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Once<'a> {
    /// The name of the producer.
    pub producer: &'a str,
    /// A sequence number, which must be greater than in the producer's earlier publications.
    pub sequence: u64,
}

/// The location of an entry in a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The stream that contains the entry.
    pub stream: Bytes,
    /// The entry's id within that stream.
    pub id: EntryId,
}

impl Client {
    /// Returns a handle to the named topic. Reuse the handle, because it caches the topic's shard
    /// list, which a new handle has to fetch again.
    pub fn topic(&self, name: impl AsRef<[u8]>) -> Topic {
        let name = Bytes::copy_from_slice(name.as_ref());
        // Start at a random shard, or short-lived handles would all publish to the first one.
        let streams = Streams { lookup: Mutex::default(), turn: AtomicU64::new(rand::random()) };
        Topic { client: self.clone(), name, streams: Arc::new(streams) }
    }
}

impl Topic {
    pub(crate) fn request(&self, name: &'static str, effect: Effect) -> Request {
        Request::new(name, effect).arg(&self.name[..])
    }

    /// Creates the topic with 1 to 256 shards. The number of shards cannot be changed later.
    /// Returns false if the topic already exists with the same number of shards.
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

    /// Publishes an entry. Entries with the same key go to the same shard, in order. An entry with
    /// an empty key can go to any shard.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the topic has not been [created](Topic::create).
    pub async fn publish<N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        fields: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Place> {
        let key = key.as_ref();
        let shards = self.shards().await?;
        let shard = self.shard_of(&shards, key, self.turn());
        let request = Request::for_key("T.PUBLISH", shard, Effect::NotIdempotent).arg(key);
        let request = with_fields(request, fields);

        let (stream, id) = match self.client.ask(&request).await {
            // Nothing was added. The topic may have been recreated with different shards, so
            // address the topic itself and let the node pick the shard.
            Err(Error::Refused(_)) if *shard != self.name => {
                self.forget_shards();
                self.shards().await?;
                self.client.ask(request.about(&self.name)).await?
            }
            result => result?,
        };
        Ok(Place { stream, id })
    }

    /// Publishes an entry like `publish`, but is safe to retry after any error. The client retries
    /// automatically if a reply is lost.
    ///
    /// Returns `None` if the entry had already been published.
    pub async fn publish_once<N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        once: Once<'_>,
        key: impl AsRef<[u8]>,
        fields: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Option<Place>> {
        // `T.PUBLISH` would create a plain stream if the topic does not exist.
        self.shards().await?;

        let request = self.request("T.PUBLISH", Effect::Idempotent).arg(key.as_ref());
        let request = with_once(request, Some(once));
        let (stream, id): (_, Option<EntryId>) =
            self.client.ask(with_fields(request, fields)).await?;
        Ok(id.map(|id| Place { stream, id }))
    }

    /// Publishes a deletion marker for `key`. In a compacted topic, the marker replaces the key's
    /// entry. Consumers recognize it with [`Delivery::is_deleted`](crate::Delivery::is_deleted).
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the key is empty.
    pub async fn delete_key(&self, key: impl AsRef<[u8]>) -> Result<Place> {
        let request = self.request("T.MPUBLISH", Effect::NotIdempotent);
        let [(stream, id)] = self.client.ask(request.arg("ENTRY").arg(key.as_ref()).arg(0)).await?;
        Ok(Place { stream, id })
    }

    /// Deletes the topic, including its consumer groups and entries. Returns whether the topic
    /// existed.
    pub async fn delete(&self) -> Result<bool> {
        let deleted = self.client.ask(self.request("T.DELETE", Effect::NotIdempotent)).await;
        self.forget_shards();
        deleted
    }

    /// Returns the shard stream for entries with `key`, so that the client can send them directly
    /// to that stream's leader. If the shards are unknown, returns the topic's name, in which case
    /// any node can forward the entries.
    pub(crate) fn shard_of<'a>(&'a self, shards: &'a [Bytes], key: &[u8], turn: u64) -> &'a Bytes {
        let number = if key.is_empty() { turn } else { xxh3_64(key) };
        let shard = number % shards.len().max(1) as u64;
        shards.get(shard as usize).unwrap_or(&self.name)
    }

    /// Returns the next value of the round-robin counter that spreads keyless entries over the
    /// shards.
    pub(crate) fn turn(&self) -> u64 {
        self.streams.turn.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the names of the shard streams. If the lookup fails, returns an empty list and tries
    /// again once the cache expires. Fails only if the topic does not exist.
    pub(crate) async fn shards(&self) -> Result<Arc<[Bytes]>> {
        let lookup = {
            let mut lookup = self.streams.lookup.lock().expect(POISON);
            if lookup.get().is_some_and(|list| list.expires <= Instant::now()) {
                *lookup = Arc::default();
            }
            lookup.clone()
        };
        lookup.get_or_init(|| self.look_up_shards()).await.streams.clone()
    }

    async fn look_up_shards(&self) -> ShardList {
        let streams = self.client.ask(self.request("T.SHARDS", Effect::ReadOnly)).await;
        let streams: Vec<Bytes> = streams.unwrap_or_default();

        // `T.SHARDS` does not distinguish a plain stream from a name that does not exist.
        if streams == [self.name.clone()]
            && self.client.ask(self.request("T.INFO", Effect::ReadOnly)).await == Ok(Value::Nil)
        {
            // Do not cache this, because another process may be about to create the topic.
            let streams = Err(Error::Refused(NO_TOPIC.into()));
            return ShardList { streams, expires: Instant::now() };
        }
        ShardList { streams: Ok(streams.into()), expires: Instant::now() + SHARD_CACHE_TTL }
    }

    pub(crate) fn forget_shards(&self) {
        *self.streams.lookup.lock().expect(POISON) = Arc::default();
    }
}

/// Appends the producer and sequence number, if given, which make the command safe to retry.
pub(crate) fn with_once(request: Request, once: Option<Once<'_>>) -> Request {
    match once {
        Some(once) => request.arg("ONCE").arg(once.producer).arg(once.sequence),
        None => request,
    }
}
