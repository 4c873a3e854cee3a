//! Queue operations. A queue with more load than one partition can handle is spread over several
//! shards.
//!
//! The first shard of the queue `jobs` is the key `jobs` itself, which also stores the number of
//! shards. The other shards are queues in their own right: `jobs[1]`, `jobs[2]` and so on. A node
//! that does not know about them yet uses only the first shard, which is slow but still correct, so
//! nodes may cache the shard count for a while. Only messages in FIFO groups must go to a specific
//! shard, and every other shard rejects them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use flin_data::operation::{
    MESSAGES_MAX, Message, QueueLengths, QueueMessage, QueueRead, QueueSetting, QueueSettings,
    QueueWrite, RUN_REPLY_BYTES, Read, Redriven, Refusal, Reply, TtlUnit, Write, queue_shard_key,
};
use futures::future::{join_all, try_join_all};
use xxhash_rust::xxh3::xxh3_64;

use super::store::Store;
use crate::command::procedure::QueueAction;

/// The queues of a cluster.
pub struct Queues<S> {
    /// The store that holds each shard as a key.
    pub store: S,
    /// The shard that the pipeline has already chosen for a push, if any.
    pub chosen: Option<u32>,
}

/// The position at which a scan of dead letters resumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadLetterCursor {
    /// The shard being scanned.
    pub shard: u32,
    /// The id of the last message that was examined.
    pub after: u64,
}

/// Picks a shard for the next request. The order is pseudo-random so that a client that alternates
/// between pushing and taking messages reaches every shard with both operations.
pub fn pick_shard(shards: u32) -> u32 {
    static TURN: AtomicU64 = AtomicU64::new(0);
    let turn = if shards > 1 { TURN.fetch_add(1, Ordering::Relaxed) } else { 0 };
    (xxh3_64(&turn.to_le_bytes()) % u64::from(shards.max(1))) as u32
}

impl<S: Store> Queues<S> {
    /// Runs `action` without waiting for messages, and replies as if the queue had a single shard.
    pub async fn run(&self, queue: &Bytes, action: QueueAction) -> Result<Reply, S::Error> {
        match action {
            QueueAction::Write(write) => self.write(queue, write).await,
            QueueAction::Read(read) => self.read(queue, read).await,
            QueueAction::Take(lease, _) => self.lease(queue, lease).await,
            QueueAction::Settle(writes) => self.settle(queue, writes).await,
            QueueAction::Delete => {
                self.delete(queue).await.map(|deleted| Reply::Int(deleted.into()))
            }
        }
    }

    /// Executes a write on one shard.
    pub async fn write_shard(
        &self,
        queue: &Bytes,
        shard: u32,
        write: QueueWrite,
    ) -> Result<Reply, S::Error> {
        self.store.write(Write::Queue { key: queue_shard_key(queue, shard), write }).await
    }

    async fn read_shard(
        &self,
        queue: &Bytes,
        shard: u32,
        read: QueueRead,
    ) -> Result<Reply, S::Error> {
        self.store.read(Read::Queue { key: queue_shard_key(queue, shard), read }).await
    }

    async fn settings(&self, queue: &Bytes, shard: u32) -> Result<QueueSettings, S::Error> {
        Ok(self.read_shard(queue, shard, QueueRead::Settings).await?.parse()?)
    }

    async fn count_shards(&self, queue: &Bytes) -> Result<u32, S::Error> {
        self.store.forget_shards(queue);
        self.store.queue_shards(queue).await
    }

    /// Executes a write on the shards that it affects, and replies as if the queue had a single
    /// shard.
    pub async fn write(&self, queue: &Bytes, write: QueueWrite) -> Result<Reply, S::Error> {
        match write {
            QueueWrite::Configure { settings } => self.configure(queue, settings).await,
            QueueWrite::Push { messages, priority, delay_ms, ttl_ms, .. } => {
                let push = |messages, shard| QueueWrite::Push {
                    messages,
                    priority,
                    delay_ms,
                    ttl_ms,
                    to_shard: shard > 0,
                };
                self.push(queue, messages, push).await
            }
            QueueWrite::Redrive { count, reason, .. } => {
                let limit = u64::from(count.min(MESSAGES_MAX));
                let mut done = 0_u64;
                for shard in 0..self.store.queue_shards(queue).await? {
                    let count = (limit - done) as u32;
                    let reason = reason.clone();
                    let redrive = QueueWrite::Redrive { count, after: 0, reason };
                    let reply = self.write_shard(queue, shard, redrive).await;
                    let reply = reply.map_err(|error| S::error_after_steps(error, done > 0))?;
                    done += reply.parse::<Redriven>()?.count;
                    if done >= limit {
                        break;
                    }
                }
                Ok(Reply::of(Redriven { count: done, last: 0 }))
            }
            QueueWrite::Remove { ids } => self.remove(queue, ids).await,
            QueueWrite::Purge => {
                let shards = 0..self.count_shards(queue).await?;
                self.settle(queue, shards.map(|shard| (shard, QueueWrite::Purge))).await
            }
            // Acknowledgements use `settle`, and consumers use `lease`.
            write => self.write_shard(queue, 0, write).await,
        }
    }

    /// Sends writes to several shards, and returns the sum of their counts.
    pub async fn settle(
        &self,
        queue: &Bytes,
        writes: impl IntoIterator<Item = (u32, QueueWrite)>,
    ) -> Result<Reply, S::Error> {
        let writes = writes.into_iter().map(|(shard, write)| self.write_shard(queue, shard, write));
        let counts =
            S::collect_step_results(join_all(writes).await)?.into_iter().map(Reply::parse::<u64>);
        Ok(Reply::from_count(counts.sum::<Result<u64, _>>()?))
    }

    /// Adds messages to the queue. If a shard rejects messages because they belong elsewhere, they
    /// are redistributed using the current shard count. If that fails too, they are sent to the
    /// first shard, which recreates the queue if it has just been deleted.
    async fn push(
        &self,
        queue: &Bytes,
        messages: Vec<Message>,
        push: impl Fn(Vec<Message>, u32) -> QueueWrite,
    ) -> Result<Reply, S::Error> {
        let mut pushed = vec![Reply::from(Refusal::NoShard); messages.len()];
        let mut unsent: Vec<_> = (0..messages.len()).collect();
        let is_any = |pushed: &[Reply]| pushed.iter().any(|id| matches!(id, Reply::Int(_)));

        for attempt in 0..3 {
            if unsent.is_empty() {
                break;
            }
            let failed = |error| S::error_after_steps(error, is_any(&pushed));
            let chosen = self.chosen.filter(|_| attempt == 0);
            let shards = match attempt {
                0 if chosen.is_none() => self.store.queue_shards(queue).await?,
                1 => self.count_shards(queue).await.map_err(failed)?,
                _ => 1,
            };

            let fallback_shard = pick_shard(shards);
            let mut parts = BTreeMap::<u32, Vec<usize>>::new();
            for place in mem::take(&mut unsent) {
                let shard = chosen.or(messages[place].shard(shards)).unwrap_or(fallback_shard);
                parts.entry(shard).or_default().push(place);
            }

            let mut adding = Vec::with_capacity(parts.len());
            for (shard, places) in &parts {
                let messages = places.iter().map(|place| messages[*place].clone()).collect();
                adding.push(self.push_to(queue, *shard, push(messages, *shard), places.len()));
            }

            let added = S::collect_step_results(join_all(adding).await).map_err(failed)?;
            for (place, id) in parts.into_values().flatten().zip(added.into_iter().flatten()) {
                unsent.extend((id == Refusal::NoShard.into()).then_some(place));
                pushed[place] = id;
            }
            unsent.sort_unstable();
        }

        // The push as a whole fails only if no message was added.
        match pushed.first() {
            Some(Reply::Refused(why)) if !is_any(&pushed) => Err((*why).into()),
            _ => Ok(Reply::Array(pushed)),
        }
    }

    /// Executes `push` on one shard and returns the ids of its `count` messages. As in a single
    /// partition, a message that did not fit gets a rejection in place of its id.
    async fn push_to(
        &self,
        queue: &Bytes,
        shard: u32,
        push: QueueWrite,
        count: usize,
    ) -> Result<Vec<Reply>, S::Error> {
        match self.write_shard(queue, shard, push).await {
            Ok(ids) => Ok(ids.into_array()?),
            Err(error) => S::as_rejection(&error).map(|why| vec![why.into(); count]).ok_or(error),
        }
    }

    /// Leases messages from the first shard that has any. The starting shard varies from call to
    /// call so that no shard is starved.
    async fn lease(&self, queue: &Bytes, lease: QueueWrite) -> Result<Reply, S::Error> {
        let shards = self.store.queue_shards(queue).await?;
        let first = pick_shard(shards);

        for shard in (first..shards).chain(0..first) {
            // Skip empty shards with a read, which is cheaper than a write.
            let read_lengths =
                Read::Queue { key: queue_shard_key(queue, shard), read: QueueRead::Lengths };
            if shards > 1
                && self.store.read_committed(read_lengths).await?.parse::<QueueLengths>()?.ready
                    == 0
            {
                continue;
            }

            let mut taken = self.write_shard(queue, shard, lease.clone()).await?.into_array()?;
            if !taken.is_empty() {
                add_shard_to_receipts(&mut taken, shard);
                return Ok(Reply::Array(taken));
            }
        }
        Ok(Reply::Array(Vec::new()))
    }

    /// Removes messages from whichever shards contain them.
    async fn remove(&self, queue: &Bytes, ids: Vec<u64>) -> Result<Reply, S::Error> {
        if ids.len() > MESSAGES_MAX as usize {
            return Err(Refusal::TooManyIds.into());
        }

        let shards = self.count_shards(queue).await?;
        let ids: Vec<_> = ids.into_iter().collect::<BTreeSet<_>>().into_iter().collect();
        let find = |shard| self.read_shard(queue, shard, QueueRead::Existing { ids: ids.clone() });

        // Find the shard of each id first. An id that exists in several shards is ambiguous.
        let mut writes = Vec::new();
        let mut seen = BTreeSet::new();
        for (shard, found) in (0..).zip(try_join_all((0..shards).map(find)).await?) {
            let ids: Vec<u64> = found.parse()?;
            if !ids.iter().all(|id| seen.insert(*id)) {
                return Err(Refusal::AmbiguousId.into());
            }
            writes.extend((!ids.is_empty()).then_some((shard, QueueWrite::Remove { ids })));
        }

        self.settle(queue, writes).await
    }

    /// Makes dead letters in one shard ready for delivery again. Returns the number of messages,
    /// and a cursor to resume from if there may be more.
    pub async fn redrive(
        &self,
        queue: &Bytes,
        count: u32,
        reason: Bytes,
        from: DeadLetterCursor,
    ) -> Result<(u64, Option<DeadLetterCursor>), S::Error> {
        let shards = self.store.queue_shards(queue).await?;
        if from.shard >= shards {
            return Ok((0, None));
        }
        let redrive = QueueWrite::Redrive { count, after: from.after, reason };
        let redriven: Redriven = self.write_shard(queue, from.shard, redrive).await?.parse()?;
        let next = match redriven.last {
            0 => DeadLetterCursor { shard: from.shard + 1, after: 0 },
            after => DeadLetterCursor { after, ..from },
        };
        Ok((redriven.count, Some(next).filter(|next| next.shard < shards)))
    }

    /// Changes the settings of all shards in one transaction. New shards inherit every setting of
    /// the existing shards.
    async fn configure(
        &self,
        queue: &Bytes,
        mut settings: Vec<(QueueSetting, u64)>,
    ) -> Result<Reply, S::Error> {
        let write = |shard, settings| Write::Queue {
            key: queue_shard_key(queue, shard),
            write: QueueWrite::Configure { settings },
        };
        let read = |shard, read| Read::Queue { key: queue_shard_key(queue, shard), read };
        write(0, settings.clone()).check()?;

        let mut before = self.settings(queue, 0).await?;
        // Drop level 4 settings that would not change, so that a cluster below feature level 4 can
        // still execute the request.
        settings.retain(|(setting, value)| {
            !setting.requires_level_4() || *value != before.get(*setting)
        });

        let replies = loop {
            let mut wanted = before;
            settings.iter().for_each(|(setting, value)| wanted.set(*setting, *value));
            if wanted.shards() <= 1 || wanted.shards() < before.shards() {
                break vec![self.store.write(write(0, settings)).await?];
            }
            self.check_growth(queue, before.shards(), wanted.shards()).await?;

            let whole = wanted.compatible_settings();
            let of_shard = |shard| if shard < before.shards() { &settings } else { &whole };
            let writes = (0..wanted.shards()).map(|shard| write(shard, of_shard(shard).clone()));

            // Adding shards would reassign FIFO groups, so the existing shards must have none.
            let divided = if wanted.shards() > before.shards() { before.shards() } else { 0 };
            let mut conditions = vec![(read(0, QueueRead::Settings), Reply::of(before))];
            conditions
                .extend((0..divided).map(|shard| (read(shard, QueueRead::Grouped), Reply::Int(0))));
            if let Some(replies) = self.store.write_if(conditions, writes.collect()).await? {
                break replies;
            }

            // A condition failed. If no other client changed the settings in the meantime, then a
            // shard has FIFO groups.
            if mem::replace(&mut before, self.settings(queue, 0).await?) == before && divided > 0 {
                return Err(Refusal::GroupsFixShards.into());
            }
        };

        self.store.forget_shards(queue);
        S::collect_step_results(replies.into_iter().map(|reply| Ok(reply.accepted()?)).collect())
            .map(|_| Reply::Ok)
    }

    /// Returns an error if the queue cannot grow from `from` shards to `to` shards.
    async fn check_growth(&self, queue: &Bytes, from: u32, to: u32) -> Result<(), S::Error> {
        if queue.contains(&b'{') {
            return Err(Refusal::TagWithShards.into());
        }
        let read_ttl =
            Read::Ttl { key: queue.clone(), unit: TtlUnit::Milliseconds, absolute: false };
        if from == 1 && matches!(self.store.read(read_ttl).await?, Reply::Int(0..)) {
            return Err(Refusal::SpreadQueue.into());
        }
        // These reads are rejected if the key of a new shard already holds another type.
        try_join_all((from..to).map(|shard| self.settings(queue, shard))).await.map(drop)
    }

    /// Executes a read across the whole queue, and replies as if the queue had a single shard.
    pub async fn read(&self, queue: &Bytes, read: QueueRead) -> Result<Reply, S::Error> {
        let shards = self.store.queue_shards(queue).await?;
        let (count, is_dead) = match read {
            _ if shards == 1 => return self.read_shard(queue, 0, read).await,
            // The first shard stores the settings. For the other reads in this arm, the caller
            // reads each shard itself.
            QueueRead::Settings
            | QueueRead::Inspect(_)
            | QueueRead::Grouped
            | QueueRead::Existing { .. } => return self.read_shard(queue, 0, read).await,
            QueueRead::Lengths => {
                let all =
                    (0..shards).map(|shard| self.read_shard(queue, shard, QueueRead::Lengths));
                let mut sum = QueueLengths::default();
                for lengths in try_join_all(all).await? {
                    sum.add_shard(lengths.parse()?);
                }
                return Ok(Reply::of(sum));
            }
            QueueRead::Peek { count } => (count, false),
            QueueRead::Dead { count } => (count, true),
        };

        // Collect messages shard by shard until the count or the reply size limit is reached.
        let mut found = Vec::new();
        let mut bytes = 0;
        let limit = count.min(MESSAGES_MAX) as usize;
        for shard in 0..shards {
            if found.len() >= limit || bytes > RUN_REPLY_BYTES {
                break;
            }
            let count = (limit - found.len()) as u32;
            let read = if is_dead { QueueRead::Dead { count } } else { QueueRead::Peek { count } };
            let more = self.read_shard(queue, shard, read).await?;
            bytes += more.value_bytes();
            found.extend(more.into_array()?);
        }
        Ok(Reply::Array(found))
    }

    /// Deletes the queue and all its shards. Returns false if the queue did not exist.
    pub async fn delete(&self, queue: &Bytes) -> Result<bool, S::Error> {
        // This read is rejected if the key is not a queue.
        let shards = self.count_shards(queue).await?;
        let delete = |shard| self.write_shard(queue, shard, QueueWrite::Delete);
        S::collect_step_results(join_all((1..shards).map(delete)).await)?;
        // Delete the first shard last, so that a retry can still find the remaining shards.
        let deleted = delete(0).await;
        self.store.forget_shards(queue);
        Ok(deleted.map_err(|error| S::error_after_steps(error, shards > 1))? == Reply::Int(1))
    }
}

/// Appends the shard number to the receipts of leased messages. Receipts from the first shard are
/// left unchanged.
pub fn add_shard_to_receipts(messages: &mut [Reply], shard: u32) {
    if shard > 0 {
        for receipt in messages.iter_mut().filter_map(QueueMessage::note_mut) {
            *receipt = [&receipt[..], format!("-{shard}").as_bytes()].concat().into();
        }
    }
}
