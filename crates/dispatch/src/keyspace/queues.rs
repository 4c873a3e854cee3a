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
    MESSAGES_MAX, Message, QueueRead, QueueSetting, QueueWrite, RUN_REPLY_BYTES,
    Read, Refusal, Reply, TtlUnit, WaitFor, Write, shard_key,
};
use flin_groups::routing::requests::RequestError;
use futures::future::{FutureExt as _, join_all, try_join_all};
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_64;

use super::reply::{array, number, parts, unexpected};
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
        let key = key_of(queue, shard);
        self.keyspace.write(Write::Queue { key: key.clone(), write }).await
    }

    async fn read_shard(
        &self,
        queue: &Bytes,
        shard: u32,
        read: QueueRead,
    ) -> Result<Reply, OperationError> {
        let key = key_of(queue, shard);
        self.keyspace.read(Read::Queue { key: key.clone(), read }).await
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
            // The first shard is away, and does not hold up the others.
            Ok(Err(OperationError::Failed { .. })) | Err(_) => {
                self.keyspace.services.shard_counts.note(queue, before);
                Ok(before)
            }
        }
    }

    async fn count_shards(&self, queue: &Bytes) -> Result<u32, OperationError> {
        let settings = array(self.read_shard(queue, 0, QueueRead::Settings).await?)?;
        // A leader of an earlier build knows of no shards.
        let shards = settings.get(QueueSetting::Shards as usize).map_or(Ok(1), number)?;
        let shards = u32::try_from(shards).map_err(|_| unexpected())?;
        self.keyspace.services.shard_counts.note(queue, shards);
        Ok(shards)
    }

    /// Does a change that concerns the whole queue, or any part of it, and answers as one partition would.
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
                let (most, mut done) = (u64::from(count.min(MESSAGES_MAX)), 0);
                for shard in 0..shards {
                    let (count, reason) = ((most - done) as u32, reason.clone());
                    let redrive = QueueWrite::Redrive { count, after: 0, reason };
                    let told = self.write_shard(queue, shard, redrive).await;
                    let told =
                        told.map_err(|why| if done > 0 { why.after_a_change() } else { why })?;
                    let [here, _] = parts(told)?;
                    done += number(&here)?;
                    if done >= most {
                        break;
                    }
                }
                Ok(Reply::Array(vec![Reply::of_count(done), Reply::Int(0)]))
            }
            QueueWrite::Purge => {
                self.settle(queue, (0..shards).map(|shard| (shard, QueueWrite::Purge))).await
            }
            // Whoever has receipts settles, and whoever wants messages takes.
            write => self.write_shard(queue, 0, write).await,
        }
    }

    /// Does something at several shards, and answers the sum of their numbers.
    pub async fn settle(
        &self,
        queue: &Bytes,
        writes: impl IntoIterator<Item = (u32, QueueWrite)>,
    ) -> Result<Reply, OperationError> {
        let writes = writes.into_iter().map(|(shard, write)| self.write_shard(queue, shard, write));
        let counts = all_writes(join_all(writes).await)?;
        let counts = counts.iter().map(number).collect::<Result<Vec<_>, _>>()?;
        Ok(Reply::of_count(counts.iter().sum()))
    }

    /// Adds messages: those with words by which they are known again each to the shard that would know them, all others together to
    /// any shard.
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
            let words = message.deduplication.as_deref().map(xxh3_64);
            let shard = words.map_or(any, |hash| (hash % u64::from(shards)) as u32);
            let (places, group) = groups.entry(shard).or_default();
            places.push(place);
            group.push(message);
        }
        let push = &push;
        let add = |(shard, (places, group)): (u32, (Vec<usize>, Vec<Message>))| async move {
            let added = match self.write_shard(queue, shard, push(group.clone(), shard)).await {
                // The queue was deleted a moment ago, and these messages begin it anew.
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
        // As in one partition, what there was no room for says so beside what was added.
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
                    let taken = array(self.write_shard(queue, shard, lease.clone()).await?)?;
                    if !taken.is_empty() {
                        let taken =
                            taken.into_iter().map(|message| with_shard_in_receipt(message, shard));
                        return Ok(Reply::Array(taken.collect()));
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
        let found = self.keyspace.wait_for_any(sources, time);
        let found = match time_limit {
            None => found.await,
            Some(limit) => timeout(limit, found).await.unwrap_or_else(|_elapsed| {
                let error = RequestError::TryLater("a shard of the queue does not reply".into());
                Err(OperationError::Failed { error, is_write: false })
            }),
        };
        Ok(found?.map(|position| shards[position]))
    }

    /// Makes dead messages of one shard ready again. Answers how many, and where to go on if there may be more.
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
        let [done, last] = parts(self.write_shard(queue, from.shard, redrive).await?)?;
        let next = match number(&last)? {
            0 => DeadMessageCursor { shard: from.shard + 1, after: 0 },
            after => DeadMessageCursor { after, ..from },
        };
        Ok((number(&done)?, Some(next).filter(|next| next.shard < shards)))
    }

    /// Changes settings, of every shard. Those that are new get what the others have.
    async fn configure(
        &self,
        queue: &Bytes,
        settings: Vec<(QueueSetting, u64)>,
    ) -> Result<Reply, OperationError> {
        queue_settings::check(&settings)?;
        let there = array(self.read_shard(queue, 0, QueueRead::Settings).await?)?;
        let mut all = BTreeMap::new();
        for (setting, value) in QueueSetting::ALL.into_iter().zip(&there) {
            all.insert(setting, number(value)?);
        }
        let count = |all: &BTreeMap<_, u64>| {
            all.get(&QueueSetting::Shards)
                .map_or(1, |count| u32::try_from(*count).unwrap_or(u32::MAX))
        };
        let before = count(&all);
        all.extend(settings.iter().copied());
        let shards = count(&all);
        let given = QueueWrite::Configure { settings };
        Write::Queue { key: queue.clone(), write: given.clone() }.check()?;
        if shards > 1 && queue.contains(&b'{') {
            return Err(Refusal::TagWithShards.into());
        }
        if before == 1 && shards > 1 {
            // The first shard would refuse it, but only after the others are there.
            let life =
                Read::Ttl { key: queue.clone(), unit: TtlUnit::Milliseconds, absolute: false };
            if let Reply::Int(0..) = self.keyspace.read(life).await? {
                return Err(Refusal::SpreadQueue.into());
            }
        }
        let whole = QueueWrite::Configure { settings: all.into_iter().collect() };
        let others = (1..shards).map(|shard| {
            let settings = if shard < before { &given } else { &whole };
            self.write_shard(queue, shard, settings.clone())
        });
        all_writes(join_all(others).await)?;
        // The first one goes last: nobody hears of shards that are not there yet.
        let done = self.write_shard(queue, 0, given).await;
        self.keyspace.services.shard_counts.forget(queue);
        if shards > 1 { done.map_err(OperationError::after_a_change) } else { done }
    }

    /// Answers a question about the whole queue, as one partition would.
    pub async fn read(&self, queue: &Bytes, read: QueueRead) -> Result<Reply, OperationError> {
        let shards = self.shards(queue).await?;
        let (count, is_dead) = match read {
            _ if shards == 1 => return self.read_shard(queue, 0, read).await,
            // Whoever inspects a queue asks each shard.
            QueueRead::Settings | QueueRead::Inspect(_) => {
                return self.read_shard(queue, 0, read).await;
            }
            QueueRead::Lengths => {
                let all =
                    (0..shards).map(|shard| self.read_shard(queue, shard, QueueRead::Lengths));
                let mut sums = [0; 4];
                for lengths in try_join_all(all).await? {
                    for (sum, length) in sums.iter_mut().zip(parts::<4>(lengths)?) {
                        *sum += number(&length)?;
                    }
                }
                return Ok(Reply::Array(sums.map(Reply::of_count).to_vec()));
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
        // Of what is not a queue this is refused.
        let shards = self.count_shards(queue).await?;
        let delete = |shard| self.write_shard(queue, shard, QueueWrite::Delete);
        all_writes(join_all((1..shards).map(delete)).await)?;
        // The first one goes last, so that whoever tries again finds what is left.
        let deleted = delete(0).await;
        self.keyspace.services.shard_counts.forget(queue);
        let deleted =
            if shards > 1 { deleted.map_err(OperationError::after_a_change) } else { deleted };
        Ok(deleted? == Reply::Int(1))
    }
}

/// A leased message with the number of its shard in the receipt.
fn with_shard_in_receipt(message: Reply, shard: u32) -> Reply {
    match message {
        Reply::Array(mut parts) if shard > 0 => {
            if let Some(Reply::Bytes(receipt)) = parts.get_mut(1) {
                *receipt = [&receipt[..], format!("-{shard}").as_bytes()].concat().into();
            }
            Reply::Array(parts)
        }
        message => message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_leads_to_the_shard_that_gave_it() {
        let receipt = |id| Receipt { id, delivery: 1 };
        let found = by_shard(["7-1", "8-1-3", "9-1", "9-1-0"]);
        let zero = vec![receipt(7), receipt(9), receipt(9)];
        assert_eq!(found, Ok(BTreeMap::from([(0, zero), (3, vec![receipt(8)])])));
        for text in ["", "7", "7-1-", "7-1-x", "7-1-2-3", "7-1-32"] {
            assert_eq!(by_shard([text]), Err(Refusal::MalformedReceipt), "{text}");
        }
        let message = Reply::Array(vec![Reply::Int(8), Reply::Bytes("8-1".into())]);
        let expected = Reply::Array(vec![Reply::Int(8), Reply::Bytes("8-1-3".into())]);
        assert_eq!(with_shard_in_receipt(message.clone(), 3), expected);
        assert_eq!(with_shard_in_receipt(message.clone(), 0), message);
    }
}
