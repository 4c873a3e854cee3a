//! Publishing many entries at once: those of one shard are compressed, sent and stored together.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_batch::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, Batch, Entry, Field};
use futures::future::join_all;

use crate::error::{Error, Result};
use crate::request::{Effect, Request};
use crate::stream::{EntryId, with_fields};
use crate::topic::{Once, Place, Topic, with_once};

/// About how many bytes are compressed together. More would save little, and reading one entry
/// decompresses the whole batch.
const BATCH_BYTES: usize = 256 * 1024;

/// An entry with its index in the call.
type Numbered = (usize, Entry);

/// The places of the entries of a call, each with its index; `None`: it was there before.
type Placed = Vec<(usize, Option<Place>)>;

impl Topic {
    /// Adds entries, each a key and its fields, and returns their places. Those with the same key
    /// are in the same shard, in order, and all without one are together in any shard. They are
    /// compressed by the client, and stored and read that way.
    ///
    /// # Errors
    /// After [`Error::Unknown`] some of the entries may be there, and trying again may add them
    /// twice; [`publish_all_once`](Topic::publish_all_once) can be repeated.
    pub async fn publish_all<K: AsRef<[u8]>, N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        entries: impl IntoIterator<Item = (K, impl IntoIterator<Item = (N, V)>)>,
    ) -> Result<Vec<Place>> {
        let places = Publication { topic: self, once: None }.publish(collect(entries)).await?;
        Ok(places.into_iter().flatten().collect())
    }

    /// The same, but it can be repeated with the same entries after every error, and the client
    /// does so when an answer was lost. `None` for an entry that was there already.
    ///
    /// # Errors
    /// [`Error::Refused`] if one shard would get several entries that are more than 10,000 or,
    /// before compression, 1 MiB.
    pub async fn publish_all_once<K: AsRef<[u8]>, N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        once: Once<'_>,
        entries: impl IntoIterator<Item = (K, impl IntoIterator<Item = (N, V)>)>,
    ) -> Result<Vec<Option<Place>>> {
        Publication { topic: self, once: Some(once) }.publish(collect(entries)).await
    }
}

/// One call that publishes entries.
#[derive(Clone, Copy)]
struct Publication<'a> {
    topic: &'a Topic,
    /// `None` if it cannot be repeated.
    once: Option<Once<'a>>,
}

impl Publication<'_> {
    async fn publish(self, entries: Vec<Entry>) -> Result<Vec<Option<Place>>> {
        let Publication { topic, once } = self;
        if once.is_some() {
            // If the topic was created again with other shards, one of them may know this
            // publication with other entries.
            topic.forget_shards();
        }
        match self.try_to_publish(&entries).await {
            // No shard has added anything: the topic may have been created again with other shards.
            Err(Error::Refused(_)) if once.is_none() => {
                topic.forget_shards();
                self.try_to_publish(&entries).await
            }
            told => told,
        }
    }

    async fn try_to_publish(self, entries: &[Entry]) -> Result<Vec<Option<Place>>> {
        let Publication { topic, once } = self;
        let shards = topic.shards().await;
        // A repeated publication has to go to the same shard, which recognizes it.
        let turn = once.map_or_else(|| topic.turn(), |once| once.sequence);
        let mut parts: BTreeMap<&Bytes, Vec<Numbered>> = BTreeMap::new();
        for entry in entries.iter().cloned().enumerate() {
            parts.entry(topic.shard_of(&shards, &entry.1.key, turn)).or_default().push(entry);
        }
        let most = if once.is_some() { BATCH_BYTES_MAX } else { BATCH_BYTES };
        let parts: Vec<_> =
            parts.into_iter().map(|(shard, part)| (shard, split(part, most))).collect();
        if once.is_some() && parts.iter().any(|(_, batches)| batches.len() > 1) {
            let words = format!(
                "a shard takes at most {BATCH_ENTRIES_MAX} entries and {BATCH_BYTES_MAX} bytes at \
                 once that may be repeated"
            );
            return Err(Error::Refused(words));
        }
        let parts = parts.into_iter().map(|(shard, batches)| self.send(shard, batches));
        let mut placed = Placed::with_capacity(entries.len());
        let mut failed = None;
        for (places, error) in join_all(parts).await {
            placed.extend(places);
            failed = match (failed, error) {
                // This shard may have added entries, whatever the errors of the others are.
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

    /// Sends batches to one shard, one after the other, until one fails.
    async fn send(self, shard: &Bytes, batches: Vec<Vec<Numbered>>) -> (Placed, Option<Error>) {
        let mut placed = Placed::new();
        for batch in batches {
            match self.send_batch(shard, batch).await {
                Ok(places) => placed.extend(places),
                Err(error) => return (placed, Some(error)),
            }
        }
        (placed, None)
    }

    async fn send_batch(self, shard: &Bytes, entries: Vec<Numbered>) -> Result<Placed> {
        let Publication { topic, once } = self;
        let effect = if once.is_some() { Effect::Idempotent } else { Effect::NotIdempotent };
        // A single entry needs no batch, and may be too large for one.
        if let [(number, entry)] = &entries[..] {
            let request = Request::of_key("T.PUBLISH", shard, effect).arg(&entry.key[..]);
            let fields = entry.fields.iter().map(|field| (&field.name, &field.value));
            let request = with_fields(with_once(request, once), fields);
            let (stream, id): (_, Option<EntryId>) = topic.client.ask(request).await?;
            return Ok(vec![(*number, id.map(|id| Place { stream, id }))]);
        }
        let (numbers, entries): (Vec<_>, _) = entries.into_iter().unzip();
        let batch = Batch::pack(entries).map_err(|error| Error::Refused(error.to_string()))?;
        let request = Request::of_key("T.BATCH", shard, effect).arg(&batch.frame()[..]);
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

/// Splits entries into batches of at most so many bytes; one that is larger is alone.
fn split(entries: Vec<Numbered>, most: usize) -> Vec<Vec<Numbered>> {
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
    fn batches_have_limits_and_large_entries_are_alone() {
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
