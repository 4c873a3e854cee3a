//! Queues. One that a single partition cannot carry is spread over several shards.
//!
//! The first shard of the queue `jobs` is the key `jobs` itself, which also holds their number; the others are queues of their own,
//! `jobs[1]`, `jobs[2]` and so on. A node that does not know of them yet works at the first one alone, which is slow but not wrong.
//! So a node may cache the number of shards for a while, and a queue with one costs no extra read.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{
    MESSAGES_MAX, Message, QueueLengths, QueueMessage, QueueRead, QueueSetting, QueueSettings,
    QueueWrite, RUN_REPLY_BYTES, Read, Redriven, Refusal, Reply, TtlUnit, WaitFor, Write,
    shard_key,
};
use flin_groups::routing::requests::RequestError;
use futures::future::{FutureExt as _, join_all, try_join_all};
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_64;

use super::reply::{array, number};
use super::{Deadline, Keyspace, OperationError, all_writes, queue_settings};

/// How long each of several shards is asked to wait at a time. While one client waits at all of them, each may wake this client
/// and no other for a new message, though it has taken one elsewhere.
const SLICE_OF_SEVERAL: Duration = Duration::from_millis(500);

/// How much longer than asked one of several shards may take to reply, while others could have messages.
const GRACE: Duration = Duration::from_millis(100);
/// The same in the last round, after which no other shard is asked.
const LAST_GRACE: Duration = Duration::from_secs(1);

/// How long to wait after a look that failed.
const PAUSE: Duration = Duration::from_millis(50);

/// The queues of a cluster.
pub struct Queues<'a> {
    /// Where their shards are keys.
    pub keyspace: Keyspace<'a>,
}

/// Where a walk over dead messages continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadMessageCursor {
    /// The shard that the walk is in.
    pub shard: u32,
    /// The last message that was looked at.
    pub after: u64,
}

/// The key of a shard.
pub fn key_of(queue: &Bytes, shard: u32) -> Bytes {
    if shard == 0 { queue.clone() } else { shard_key(queue, shard) }
}

/// A shard for the next request, in pseudo-random order: a client that pushes and takes in turn reaches every shard with both.
fn pick_shard(shards: u32) -> u32 {
    static TURN: AtomicU64 = AtomicU64::new(0);
    let turn = TURN.fetch_add(1, Ordering::Relaxed);
    (xxh3_64(&turn.to_le_bytes()) % u64::from(shards.max(1))) as u32
}

impl Queues<'_> {
    async fn write_shard(
        &self,
        queue: &Bytes,
        shard: u32,
        write: QueueWrite,
    ) -> Result<Reply, OperationError> {
        self.keyspace.write(Write::Queue { key: key_of(queue, shard), write }).await
    }

    async fn read_shard(
        &self,
        queue: &Bytes,
        shard: u32,
        read: QueueRead,
    ) -> Result<Reply, OperationError> {
        self.keyspace.read(Read::Queue { key: key_of(queue, shard), read }).await
    }

    /// How many shards the queue has.
    async fn shards(&self, queue: &Bytes) -> Result<u32, OperationError> {
        if let Some(shards) = self.keyspace.services.shard_counts.shards(queue) {
            return Ok(shards);
        }
        let Some(before) = self.keyspace.services.shard_counts.stale(queue) else {
            return self.count_shards(queue).await;
        };
        match timeout(LAST_GRACE, self.count_shards(queue)).await {
            Ok(Ok(shards)) => Ok(shards),
            Ok(Err(refused @ OperationError::Refused(_))) => Err(refused),
            // An unavailable first shard must not hold up the others.
            Ok(Err(OperationError::Failed { .. })) | Err(_) => {
                self.keyspace.services.shard_counts.note(queue, before);
                Ok(before)
            }
        }
    }

    async fn settings(&self, queue: &Bytes) -> Result<QueueSettings, OperationError> {
        Ok(self.read_shard(queue, 0, QueueRead::Settings).await?.parse()?)
    }

    async fn count_shards(&self, queue: &Bytes) -> Result<u32, OperationError> {
        let shards = self.settings(queue).await?.shards();
        self.keyspace.services.shard_counts.note(queue, shards);
        Ok(shards)
    }

    /// Executes a write on the shards that it concerns, and replies as a single shard would.
    pub async fn write(&self, queue: &Bytes, write: QueueWrite) -> Result<Reply, OperationError> {
        let shards = match write {
            QueueWrite::Configure { settings } => return self.configure(queue, settings).await,
            QueueWrite::Purge => self.count_shards(queue).await?,
            _ => self.shards(queue).await?,
        };
        match write {
            write if shards == 1 => self.write_shard(queue, 0, write).await,
            QueueWrite::Push { messages, priority, delay_ms, ttl_ms, .. } => {
                let push = |messages, shard| {
                    let to_shard = shard > 0;
                    QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard }
                };
                self.push(queue, shards, messages, push).await
            }
            QueueWrite::Redrive { count, reason, .. } => {
                let (most, mut done) = (u64::from(count.min(MESSAGES_MAX)), 0_u64);
                for shard in 0..shards {
                    let (count, reason) = ((most - done) as u32, reason.clone());
                    let redrive = QueueWrite::Redrive { count, after: 0, reason };
                    let reply = self.write_shard(queue, shard, redrive).await;
                    let reply =
                        reply.map_err(|why| if done > 0 { why.after_a_change() } else { why })?;
                    done += reply.parse::<Redriven>()?.count;
                    if done >= most {
                        break;
                    }
                }
                Ok(Reply::of(Redriven { count: done, last: 0 }))
            }
            QueueWrite::Purge => {
                self.settle(queue, (0..shards).map(|shard| (shard, QueueWrite::Purge))).await
            }
            // Acknowledgements use `settle`, and consumers use `take`.
            write => self.write_shard(queue, 0, write).await,
        }
    }

    /// Sends writes to several shards, and returns the sum of their counts.
    pub async fn settle(
        &self,
        queue: &Bytes,
        writes: impl IntoIterator<Item = (u32, QueueWrite)>,
    ) -> Result<Reply, OperationError> {
        let writes = writes.into_iter().map(|(shard, write)| self.write_shard(queue, shard, write));
        let counts = all_writes(join_all(writes).await)?;
        counts.iter().map(number).sum::<Result<u64, _>>().map(Reply::of_count)
    }

    /// Adds messages. One with a deduplication id goes to the shard that remembers this id, and all
    /// others go together to any shard.
    async fn push(
        &self,
        queue: &Bytes,
        shards: u32,
        messages: Vec<Message>,
        push: impl Fn(Vec<Message>, u32) -> QueueWrite,
    ) -> Result<Reply, OperationError> {
        let any = pick_shard(shards);
        let mut pushed: Vec<_> = messages.iter().map(|_| Reply::Nil).collect();
        let mut groups: BTreeMap<u32, (Vec<usize>, Vec<Message>)> = BTreeMap::new();
        for (place, message) in messages.into_iter().enumerate() {
            let hash = message.deduplication.as_deref().map(xxh3_64);
            let shard = hash.map_or(any, |hash| (hash % u64::from(shards)) as u32);
            let (places, group) = groups.entry(shard).or_default();
            places.push(place);
            group.push(message);
        }
        let push = &push;
        let add = |(shard, (places, group)): (u32, (Vec<usize>, Vec<Message>))| async move {
            let added = match self.write_shard(queue, shard, push(group.clone(), shard)).await {
                // The queue was deleted a moment ago, and these messages create it again.
                Err(OperationError::Refused(Refusal::NoShard)) => {
                    self.keyspace.services.shard_counts.forget(queue);
                    self.write_shard(queue, 0, push(group, 0)).await
                }
                added => added,
            };
            (places, added)
        };
        let added = join_all(groups.into_iter().map(add)).await;
        let (places, added): (Vec<_>, Vec<_>) = added.into_iter().unzip();
        let is_any = added.iter().any(Result::is_ok);
        // As in one partition, a message that did not fit has a refusal in place of its id.
        let added = added.into_iter().zip(&places).map(|(added, places)| match added {
            Err(OperationError::Refused(why)) if is_any => {
                Ok(Reply::Array(vec![why.into(); places.len()]))
            }
            added => added,
        });
        for (places, ids) in places.iter().zip(all_writes(added.collect())?) {
            for (place, id) in places.iter().zip(array(ids)?) {
                pushed[*place] = id;
            }
        }
        Ok(Reply::Array(pushed))
    }

    /// Leases messages of one shard, as soon as one has some or until `wait` is over. `gone` ends the waiting too.
    pub async fn take(
        &self,
        queue: &Bytes,
        lease: QueueWrite,
        wait: Duration,
        gone: impl Future<Output = ()>,
    ) -> Result<Reply, OperationError> {
        let deadline = Deadline::after(&self.keyspace.services.clock, wait);
        let mut gone = pin!(gone);
        let mut shards = self.shards(queue).await?;
        if shards == 1 {
            if gone.as_mut().now_or_never().is_some() {
                return Ok(Reply::Array(Vec::new()));
            }
            // One request: the leader looks for a message and leases it.
            let taken = array(self.write_shard(queue, 0, lease.clone()).await?)?;
            if !taken.is_empty() || deadline.has_passed() {
                return Ok(Reply::Array(taken));
            }
        }
        // A busy queue has messages in every shard. Each request starts at another one, so that none is starved.
        let first = pick_shard(shards);
        let (mut among, mut slice) = (first..first + 1, Duration::ZERO);
        // A shard that reports a message may only have to notice that a lease has expired.
        let mut false_alarms_left = shards;
        loop {
            let is_last = among.len() == shards as usize && deadline.has_passed();
            let grace = if is_last { LAST_GRACE } else { GRACE };
            let time_limit = (shards > 1).then_some(slice + grace);
            let found = tokio::select! {
                found = self.find_message(queue, among, slice, time_limit) => found,
                () = &mut gone => return Ok(Reply::Array(Vec::new())),
            };
            match found {
                Ok(Some(shard)) => {
                    let mut taken = array(self.write_shard(queue, shard, lease.clone()).await?)?;
                    if !taken.is_empty() {
                        add_shard_to_receipts(&mut taken, shard);
                        return Ok(Reply::Array(taken));
                    }
                    // Another client was faster, or there was no message.
                    false_alarms_left = false_alarms_left.saturating_sub(1);
                    if is_last && false_alarms_left == 0 {
                        return Ok(Reply::Array(Vec::new()));
                    }
                }
                Ok(None) if is_last => return Ok(Reply::Array(Vec::new())),
                Ok(None) => {}
                Err(error) if is_last || shards == 1 => return Err(error),
                // A shard that cannot be reached does not hold up the others.
                Err(_) => sleep(PAUSE).await,
            }
            // The queue may have been configured meanwhile.
            shards = self.shards(queue).await.unwrap_or(shards);
            let slice_max = if shards > 1 { SLICE_OF_SEVERAL } else { Duration::MAX };
            (among, slice) = (0..shards, deadline.next_slice().min(slice_max));
        }
    }

    /// The first of some shards that has a message within `time`. A shard that does not reply within `time_limit` counts as
    /// failed.
    async fn find_message(
        &self,
        queue: &Bytes,
        among: Range<u32>,
        time: Duration,
        time_limit: Option<Duration>,
    ) -> Result<Option<u32>, OperationError> {
        let shards: Vec<u32> = among.collect();
        let sources = shards.iter().map(|shard| (key_of(queue, *shard), WaitFor::Message));
        let found = self.keyspace.wait_for_any(None, sources, time);
        let found = match time_limit {
            None => found.await,
            Some(limit) => timeout(limit, found).await.unwrap_or_else(|_elapsed| {
                let error = RequestError::TryLater("a shard of the queue does not reply".into());
                Err(OperationError::Failed { error, is_write: false })
            }),
        };
        Ok(found?.map(|position| shards[position]))
    }

    /// Makes dead messages of one shard ready again. Returns how many, and where to continue if
    /// there may be more.
    pub async fn redrive(
        &self,
        queue: &Bytes,
        count: u32,
        reason: Bytes,
        from: DeadMessageCursor,
    ) -> Result<(u64, Option<DeadMessageCursor>), OperationError> {
        let shards = self.shards(queue).await?;
        if from.shard >= shards {
            return Ok((0, None));
        }
        let redrive = QueueWrite::Redrive { count, after: from.after, reason };
        let redriven: Redriven = self.write_shard(queue, from.shard, redrive).await?.parse()?;
        let next = match redriven.last {
            0 => DeadMessageCursor { shard: from.shard + 1, after: 0 },
            after => DeadMessageCursor { after, ..from },
        };
        Ok((redriven.count, Some(next).filter(|next| next.shard < shards)))
    }

    /// Changes the settings of every shard. New shards get all settings of the existing ones.
    async fn configure(
        &self,
        queue: &Bytes,
        settings: Vec<(QueueSetting, u64)>,
    ) -> Result<Reply, OperationError> {
        queue_settings::check(&settings)?;
        let mut wanted = self.settings(queue).await?;
        let before = wanted.shards();
        for (setting, value) in &settings {
            wanted.set(*setting, *value);
        }
        let shards = wanted.shards();

        let given = QueueWrite::Configure { settings };
        Write::Queue { key: queue.clone(), write: given.clone() }.check()?;
        if shards > 1 && queue.contains(&b'{') {
            return Err(Refusal::TagWithShards.into());
        }
        if before == 1 && shards > 1 {
            // The first shard would refuse it, but only after the others were created.
            let life =
                Read::Ttl { key: queue.clone(), unit: TtlUnit::Milliseconds, absolute: false };
            if let Reply::Int(0..) = self.keyspace.read(life).await? {
                return Err(Refusal::SpreadQueue.into());
            }
        }
        let whole = QueueWrite::Configure { settings: wanted.all().into() };
        let others = (1..shards).map(|shard| {
            let settings = if shard < before { &given } else { &whole };
            self.write_shard(queue, shard, settings.clone())
        });
        all_writes(join_all(others).await)?;
        // The first shard is changed last, so that it never counts shards that do not exist yet.
        let done = self.write_shard(queue, 0, given).await;
        self.keyspace.services.shard_counts.forget(queue);
        if shards > 1 { done.map_err(OperationError::after_a_change) } else { done }
    }

    /// Executes a read of the whole queue, and replies as a single shard would.
    pub async fn read(&self, queue: &Bytes, read: QueueRead) -> Result<Reply, OperationError> {
        let shards = self.shards(queue).await?;
        let (count, is_dead) = match read {
            _ if shards == 1 => return self.read_shard(queue, 0, read).await,
            // The first shard has the settings. The caller of an inspection reads each shard.
            QueueRead::Settings | QueueRead::Inspect(_) => {
                return self.read_shard(queue, 0, read).await;
            }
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
        let (mut found, mut bytes, most) = (Vec::new(), 0, count.min(MESSAGES_MAX) as usize);
        for shard in 0..shards {
            if found.len() >= most || bytes > RUN_REPLY_BYTES {
                break;
            }
            let count = (most - found.len()) as u32;
            let read = if is_dead { QueueRead::Dead { count } } else { QueueRead::Peek { count } };
            let more = self.read_shard(queue, shard, read).await?;
            bytes += more.value_bytes();
            found.extend(array(more)?);
        }
        Ok(Reply::Array(found))
    }

    /// Deletes the queue with all its shards; false if it was not there.
    pub async fn delete(&self, queue: &Bytes) -> Result<bool, OperationError> {
        // This read is refused if the key is not a queue.
        let shards = self.count_shards(queue).await?;
        let delete = |shard| self.write_shard(queue, shard, QueueWrite::Delete);
        all_writes(join_all((1..shards).map(delete)).await)?;
        // The first shard is deleted last, so that a retry finds the remaining ones.
        let deleted = delete(0).await;
        self.keyspace.services.shard_counts.forget(queue);
        let deleted =
            if shards > 1 { deleted.map_err(OperationError::after_a_change) } else { deleted };
        Ok(deleted? == Reply::Int(1))
    }
}

/// Appends the number of the shard to the receipts of its leased messages, unless it is the first.
fn add_shard_to_receipts(messages: &mut [Reply], shard: u32) {
    if shard > 0 {
        for receipt in messages.iter_mut().filter_map(QueueMessage::note_in) {
            *receipt = [&receipt[..], format!("-{shard}").as_bytes()].concat().into();
        }
    }
}

#[cfg(test)]
mod tests {
    use flin_commands::redis::queues::receipts_by_shard;
    use flin_data::operation::Receipt;

    use super::*;

    fn acknowledge(receipts: Vec<Receipt>) -> QueueWrite {
        QueueWrite::Acknowledge { receipts }
    }

    fn leased(receipt: &'static str) -> Reply {
        let (note, payload) = (Some(receipt.into()), "payload".into());
        Reply::of(QueueMessage { id: 8, note, payload, deliveries: 1, headers: Vec::new() })
    }

    #[test]
    fn a_receipt_leads_to_the_shard_that_gave_it() {
        let receipt = |id| Receipt { id, delivery: 1 };
        let found = receipts_by_shard(["7-1", "8-1-3", "9-1", "9-1-0"], acknowledge);
        let zero = acknowledge(vec![receipt(7), receipt(9), receipt(9)]);
        assert_eq!(found, Ok(BTreeMap::from([(0, zero), (3, acknowledge(vec![receipt(8)]))])));
        for text in ["", "7", "7-1-", "7-1-x", "7-1-2-3", "7-1-32"] {
            let found = receipts_by_shard([text], acknowledge);
            assert_eq!(found, Err(Refusal::MalformedReceipt), "{text}");
        }

        for (shard, expected) in [(0, "8-1"), (3, "8-1-3")] {
            let mut messages = [leased("8-1")];
            add_shard_to_receipts(&mut messages, shard);
            assert_eq!(messages, [leased(expected)]);
        }
    }
}
