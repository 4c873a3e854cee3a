//! Queue operations. A queue with more load than one partition can handle is spread over several
//! shards.
//!
//! The first shard of the queue `jobs` is the key `jobs` itself, which also stores the number of
//! shards. The other shards are queues in their own right: `jobs[1]`, `jobs[2]` and so on. A node
//! that does not know about them yet uses only the first shard, which is slow but still correct, so
//! nodes may cache the shard count for a while. Only messages in FIFO groups, and jobs with an id
//! or a token, must go to a specific shard. Every other shard rejects them.

mod configure;
mod lease;
mod push;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use flin_data::operation::{
    Job, MESSAGES_MAX, Message, MessageDescription, MessageState, QueueLengths, QueueRead,
    QueueSettings, QueueWrite, RUN_REPLY_BYTES, Read, Redriven, Refusal, Reply, Write,
    queue_shard_key,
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
        self.store.check_level(write.required_level())?;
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
            QueueWrite::Configure { settings, schedule } => {
                self.configure(queue, settings, schedule).await
            }
            QueueWrite::Push { messages, priority, delay_ms, ttl_ms, .. } => {
                let push = |messages, shard| QueueWrite::Push {
                    messages,
                    priority,
                    delay_ms,
                    ttl_ms,
                    to_shard: shard > 0,
                };
                self.push(queue, messages, Message::shard, push).await
            }
            QueueWrite::Add { jobs, .. } => {
                // Check all jobs first, so that an invalid one prevents the whole request.
                Job::check_all(&jobs)?;
                let add = |jobs, shard| QueueWrite::Add { jobs, to_shard: shard > 0 };
                self.push(queue, jobs, Job::shard, add).await
            }
            QueueWrite::Cancel { job_id } => self.cancel(queue, job_id).await,
            QueueWrite::Redrive { count, reason, .. } => {
                let limit = u64::from(count.min(MESSAGES_MAX));
                let mut done = 0_u64;

                // Each step examines a limited number of dead letters in one shard.
                let mut cursor = Some(DeadLetterCursor::default());
                while let Some(from) = cursor
                    && done < limit
                {
                    let step = self.redrive(queue, (limit - done) as u32, reason.clone(), from);
                    let failed = |error| S::error_after_steps(error, done > 0);
                    let (redriven, next) = step.await.map_err(failed)?;
                    done += redriven;
                    cursor = next;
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

    /// Returns the description of the message with the deduplication id `job_id` in each shard that
    /// has one. Every shard is asked, because a message's FIFO group may have selected its shard.
    async fn find_in_shards(
        &self,
        queue: &Bytes,
        job_id: &Bytes,
    ) -> Result<Vec<(u32, MessageDescription)>, S::Error> {
        let shards = self.count_shards(queue).await?;
        let find =
            |shard| self.read_shard(queue, shard, QueueRead::Find { job_id: job_id.clone() });

        let mut found = Vec::new();
        for (shard, reply) in (0..).zip(try_join_all((0..shards).map(find)).await?) {
            found.extend(reply.parse::<Option<_>>()?.map(|message| (shard, message)));
        }
        Ok(found)
    }

    /// Returns the shard and the description of the message with the deduplication id `job_id`. If
    /// several shards have one, a message that can still run is preferred to a dead letter.
    pub async fn find(
        &self,
        queue: &Bytes,
        job_id: &Bytes,
    ) -> Result<Option<(u32, MessageDescription)>, S::Error> {
        let found = self.find_in_shards(queue, job_id).await?.into_iter();
        Ok(found.min_by_key(|(_, message)| message.state == MessageState::Dead))
    }

    async fn cancel(&self, queue: &Bytes, job_id: Bytes) -> Result<Reply, S::Error> {
        let found = self.find_in_shards(queue, &job_id).await?;
        let cancels = found.into_iter().map(|(shard, _)| self.cancel_in(queue, shard, &job_id));
        let cancelled = S::collect_step_results(join_all(cancels).await)?;
        Ok(Reply::of(cancelled.contains(&true)))
    }

    /// Cancels all messages with the id `job_id` in one shard. Returns whether there were any.
    async fn cancel_in(&self, queue: &Bytes, shard: u32, job_id: &Bytes) -> Result<bool, S::Error> {
        let mut has_cancelled = false;
        loop {
            let cancel = QueueWrite::Cancel { job_id: job_id.clone() };
            let reply = self.write_shard(queue, shard, cancel).await;
            let count: u32 =
                reply.map_err(|error| S::error_after_steps(error, has_cancelled))?.parse()?;

            has_cancelled |= count > 0;
            if count <= MESSAGES_MAX {
                return Ok(has_cancelled);
            }
        }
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

    /// Executes a read across the whole queue, and replies as if the queue had a single shard.
    pub async fn read(&self, queue: &Bytes, read: QueueRead) -> Result<Reply, S::Error> {
        let shards = self.store.queue_shards(queue).await?;
        let (count, is_dead) = match read {
            QueueRead::Configuration => return Ok(Reply::of(self.configuration(queue).await?)),
            QueueRead::Find { job_id } => {
                let found = self.find(queue, &job_id).await?;
                return Ok(Reply::of(found.map(|(_, message)| message)));
            }
            _ if shards == 1 => return self.read_shard(queue, 0, read).await,
            // The first shard stores the settings. For the other reads in this arm, the caller
            // reads each shard itself.
            QueueRead::Settings
            | QueueRead::Inspect(_)
            | QueueRead::Pinned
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
