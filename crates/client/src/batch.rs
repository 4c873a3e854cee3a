//! Publishes many entries in one call. Entries for the same shard are compressed, sent and stored
//! together.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_batch::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, Batch, Entry, Field};
use futures::future::join_all;

use crate::error::{Error, Result};
use crate::request::{Effect, Request};
use crate::stream::{EntryId, with_fields};
use crate::topic::{Once, Place, Topic, with_once};

/// The approximate number of bytes that are compressed together. Larger batches would save little
/// space, and reading a single entry requires decompressing its whole batch.
const BATCH_BYTES: usize = 256 * 1024;

/// An entry, paired with its index in the caller's list.
type IndexedEntry = (usize, Entry);

/// The locations of published entries, each paired with the entry's index. The location is `None`
/// if the entry had already been published.
type IndexedPlaces = Vec<(usize, Option<Place>)>;

impl Topic {
    /// Publishes entries, each consisting of a key and its fields, and returns where each entry was
    /// stored. Entries with the same key go to the same shard, in order. All entries without a key
    /// go together to one arbitrary shard. The client compresses the entries, and they are stored
    /// and read in compressed form.
    ///
    /// # Errors
    /// After [`Error::Unknown`], some of the entries may have been added, and a retry may add them
    /// twice. [`publish_all_once`](Topic::publish_all_once) is safe to retry.
    pub async fn publish_all<K: AsRef<[u8]>, N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        entries: impl IntoIterator<Item = (K, impl IntoIterator<Item = (N, V)>)>,
    ) -> Result<Vec<Place>> {
        let places = Publication { topic: self, once: None }.publish(collect(entries)).await?;
        Ok(places.into_iter().flatten().collect())
    }

    /// Publishes entries like `publish_all`, but is safe to retry with the same entries after any
    /// error. The client retries automatically if a reply is lost. Returns `None` for an entry that
    /// had already been published.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if a shard would receive more than 10,000 entries, or several
    /// entries that total more than 1 MiB before compression.
    pub async fn publish_all_once<K: AsRef<[u8]>, N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        once: Once<'_>,
        entries: impl IntoIterator<Item = (K, impl IntoIterator<Item = (N, V)>)>,
    ) -> Result<Vec<Option<Place>>> {
        Publication { topic: self, once: Some(once) }.publish(collect(entries)).await
    }
}

/// A single call that publishes entries.
#[derive(Clone, Copy)]
struct Publication<'a> {
    topic: &'a Topic,
    /// The producer and sequence number for deduplication, or `None` if the call is not safe to
    /// retry.
    once: Option<Once<'a>>,
}

impl Publication<'_> {
    async fn publish(self, entries: Vec<Entry>) -> Result<Vec<Option<Place>>> {
        let Publication { topic, once } = self;
        if once.is_some() {
            // Refresh the shard list first. If the topic was recreated with different shards, a
            // shard may have recorded this publication with a different set of entries.
            topic.forget_shards();
        }

        match self.try_to_publish(&entries).await {
            // No shard added anything, so it is safe to retry. The topic may have been recreated
            // with different shards.
            Err(Error::Refused(_)) if once.is_none() => {
                topic.forget_shards();
                self.try_to_publish(&entries).await
            }
            result => result,
        }
    }

    async fn try_to_publish(self, entries: &[Entry]) -> Result<Vec<Option<Place>>> {
        let Publication { topic, once } = self;
        let shards = topic.shards().await?;
        // A retried publication must go to the same shard, so that the shard can recognize it as a
        // duplicate.
        let turn = once.map_or_else(|| topic.turn(), |once| once.sequence);
        let mut parts: BTreeMap<&Bytes, Vec<IndexedEntry>> = BTreeMap::new();
        for entry in entries.iter().cloned().enumerate() {
            parts.entry(topic.shard_of(&shards, &entry.1.key, turn)).or_default().push(entry);
        }

        let max_bytes = if once.is_some() { BATCH_BYTES_MAX } else { BATCH_BYTES };
        let parts: Vec<_> =
            parts.into_iter().map(|(shard, part)| (shard, split(part, max_bytes))).collect();
        if once.is_some() && parts.iter().any(|(_, batches)| batches.len() > 1) {
            let message = format!(
                "a shard takes at most {BATCH_ENTRIES_MAX} entries and {BATCH_BYTES_MAX} bytes at \
                 once that may be repeated"
            );
            return Err(Error::Refused(message));
        }

        let parts = parts.into_iter().map(|(shard, batches)| self.send(shard, batches));
        let mut placed = IndexedPlaces::with_capacity(entries.len());
        let mut failed = None;
        for (places, error) in join_all(parts).await {
            placed.extend(places);
            failed = match (failed, error) {
                // An unknown outcome takes precedence over other shards' errors, because that shard
                // may have added entries.
                (Some(unknown @ Error::Unknown(_)), _) | (_, Some(unknown @ Error::Unknown(_))) => {
                    Some(unknown)
                }
                (failed, error) => failed.or(error),
            };
        }

        match failed {
            Some(error) if placed.is_empty() => return Err(error),
            Some(error) => {
                return Err(Error::Unknown(format!("some of the entries are there: {error}")));
            }
            None => {}
        }

        placed.sort_unstable_by_key(|(number, _)| *number);
        Ok(placed.into_iter().map(|(_, place)| place).collect())
    }

    /// Sends batches to one shard sequentially, stopping at the first failure.
    async fn send(
        self,
        shard: &Bytes,
        batches: Vec<Vec<IndexedEntry>>,
    ) -> (IndexedPlaces, Option<Error>) {
        let mut placed = IndexedPlaces::new();
        for batch in batches {
            match self.send_batch(shard, batch).await {
                Ok(places) => placed.extend(places),
                Err(error) => return (placed, Some(error)),
            }
        }
        (placed, None)
    }

    async fn send_batch(self, shard: &Bytes, entries: Vec<IndexedEntry>) -> Result<IndexedPlaces> {
        let Publication { topic, once } = self;
        let effect = if once.is_some() { Effect::Idempotent } else { Effect::NotIdempotent };

        // A single entry does not need a batch, and may be too large for one.
        if let [(number, entry)] = &entries[..] {
            let request = Request::for_key("T.PUBLISH", shard, effect).arg(&entry.key[..]);
            let fields = entry.fields.iter().map(|field| (&field.name, &field.value));
            let request = with_fields(with_once(request, once), fields);
            let (stream, id): (_, Option<EntryId>) = topic.client.ask(request).await?;
            return Ok(vec![(*number, id.map(|id| Place { stream, id }))]);
        }

        let (numbers, entries): (Vec<_>, _) = entries.into_iter().unzip();
        let batch = Batch::pack(entries).map_err(|error| Error::Refused(error.to_string()))?;
        let request = Request::for_key("T.BATCH", shard, effect).arg(&batch.frame()[..]);
        let ends: Option<(EntryId, EntryId)> = topic.client.ask(with_once(request, once)).await?;
        let Some((first, _)) = ends else {
            return Ok(numbers.into_iter().map(|number| (number, None)).collect());
        };

        let ids = (first.sequence..).map(|sequence| EntryId { sequence, ..first });
        let places = ids.map(|id| Some(Place { stream: shard.clone(), id }));
        Ok(numbers.into_iter().zip(places).collect())
    }
}

fn collect<K: AsRef<[u8]>, N: AsRef<[u8]>, V: AsRef<[u8]>>(
    entries: impl IntoIterator<Item = (K, impl IntoIterator<Item = (N, V)>)>,
) -> Vec<Entry> {
    let bytes = Bytes::copy_from_slice;
    let field =
        |(name, value): (N, V)| Field { name: bytes(name.as_ref()), value: bytes(value.as_ref()) };
    let entries = entries.into_iter().map(|(key, fields)| Entry {
        key: bytes(key.as_ref()),
        fields: fields.into_iter().map(field).collect(),
    });
    entries.collect()
}

/// Splits entries into batches of at most `most` bytes. An entry that exceeds the limit gets a
/// batch of its own.
fn split(entries: Vec<IndexedEntry>, most: usize) -> Vec<Vec<IndexedEntry>> {
    let mut batches = Vec::<Vec<_>>::new();
    let mut size = 0;
    for entry in entries {
        size += entry.1.size();
        match batches.last_mut() {
            Some(batch) if size <= most && batch.len() < BATCH_ENTRIES_MAX => batch.push(entry),
            _ => {
                size = entry.1.size();
                batches.push(vec![entry]);
            }
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_respect_limits_and_large_entries_get_their_own_batch() {
        let entry = |bytes| collect([("", [("name", vec![7; bytes])])]).remove(0);
        let sizes = [10, 10, 3_000, 10, 900, 900, 900, 10];
        let entries = sizes.map(entry).into_iter().enumerate().collect();
        let batches: Vec<_> = split(entries, 2_000)
            .into_iter()
            .map(|batch| batch.into_iter().map(|(number, _)| number).collect::<Vec<_>>())
            .collect();
        assert_eq!(batches, [vec![0, 1], vec![2], vec![3, 4, 5], vec![6, 7]]);
        let many = (0..BATCH_ENTRIES_MAX + 1).map(|number| (number, entry(0))).collect();
        assert_eq!(split(many, usize::MAX).len(), 2);
    }
}
