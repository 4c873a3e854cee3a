//! Waits for messages on all shards of a queue.

use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use flin_commands::shards::Store;
use flin_commands::shards::queues::pick_shard;
use flin_data::operation::{QueueWrite, Reply, WaitFor, queue_shard_key};
use flin_groups::routing::requests::RequestError;
use futures::future::{FutureExt as _, join_all};
use tokio::time::{sleep, timeout};

use super::{Deadline, Keyspace, OperationError, Result, WaitOutcome};

/// How long each shard of a multi-shard queue is asked to wait per round. The time is short because
/// a client waits on all shards concurrently. When a new message arrives, a shard may wake only
/// this client, even though the client has already taken a message from another shard.
const MULTI_SHARD_WAIT: Duration = Duration::from_millis(500);

/// The extra time that a shard gets to reply, on top of the requested wait. It is short because
/// other shards may have messages in the meantime.
const GRACE: Duration = Duration::from_millis(100);
/// The extra time in the last round, after which no other shard is queried.
pub(super) const LAST_GRACE: Duration = Duration::from_secs(1);

/// How long a retry waits for a shard to report the leases of an earlier attempt. The time is long
/// enough for an election, and shorter than the time for which the client packages wait.
const RECOVERY_WAIT: Duration = Duration::from_secs(2);

/// The pause after a failed attempt to find a message.
const PAUSE: Duration = Duration::from_millis(50);

impl Keyspace<'_> {
    /// Leases messages from the first shard that has any, waiting for up to `wait`. The wait also
    /// ends when `gone` resolves.
    pub async fn take(
        &self,
        queue: &Bytes,
        lease: QueueWrite,
        wait: Duration,
        gone: impl Future<Output = ()>,
    ) -> Result<Reply> {
        let deadline = Deadline::after(&self.services.clock, wait);
        let queues = self.queues();
        let mut gone = pin!(gone);
        let mut shards = self.queue_shards(queue).await?;

        if shards == 1 {
            if gone.as_mut().now_or_never().is_some() {
                return Ok(Reply::Array(Vec::new()));
            }
            // With a single shard, one request is enough: the leader finds a message and leases it.
            let taken = queues.lease_from(queue, 0, &lease).await?;
            if !taken.is_empty() || deadline.has_passed() {
                return Ok(Reply::Array(taken));
            }
        } else if let Some(recovered) = self.recover(queue, shards, &lease).await {
            return Ok(Reply::Array(recovered));
        }

        // A busy queue has messages in every shard. Each request starts with a different shard, so
        // that no shard is starved.
        let first = pick_shard(shards);
        let mut among = first..first + 1;
        let mut slice = Duration::ZERO;
        // A shard may report that it has a message when all it has is an expired lease to process.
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
                    let taken = queues.lease_from(queue, shard, &lease).await?;
                    if !taken.is_empty() {
                        return Ok(Reply::Array(taken));
                    }
                    // Another client took the message first, or there was no message after all.
                    false_alarms_left = false_alarms_left.saturating_sub(1);
                    if is_last && false_alarms_left == 0 {
                        return Ok(Reply::Array(Vec::new()));
                    }
                }
                Ok(None) if is_last => return Ok(Reply::Array(Vec::new())),
                Ok(None) => {}
                Err(error) if is_last || shards == 1 => return Err(error),
                // An unreachable shard must not block the other shards.
                Err(_) => sleep(PAUSE).await,
            }

            // Wait on all shards in the next round. The queue may have been reconfigured in the
            // meantime, so refresh the shard count.
            shards = self.queue_shards(queue).await.unwrap_or(shards);
            let slice_max = if shards > 1 { MULTI_SHARD_WAIT } else { Duration::MAX };
            among = 0..shards;
            slice = deadline.next_slice().min(slice_max);
        }
    }

    /// If `lease` is a retry, returns the messages that an earlier attempt leased from any shard.
    /// The shards that have ready messages need not include that shard.
    async fn recover(&self, queue: &Bytes, shards: u32, lease: &QueueWrite) -> Option<Vec<Reply>> {
        let QueueWrite::Lease { visible_ms, taker: Some(taker), .. } = lease else { return None };
        if !taker.is_retry {
            return None;
        }

        let queues = self.queues();
        let repeat =
            QueueWrite::Lease { count: 0, visible_ms: *visible_ms, taker: Some(taker.clone()) };
        let ask = |shard| timeout(RECOVERY_WAIT, queues.lease_from(queue, shard, &repeat));

        // An unreachable shard must not block the other shards. Its leases simply expire.
        let replies = join_all((0..shards).map(ask)).await;
        replies.into_iter().flatten().flatten().find(|messages| !messages.is_empty())
    }

    /// Returns the first shard in `among` that has a message within `time`. A shard that does not
    /// reply within `time_limit` counts as failed.
    async fn find_message(
        &self,
        queue: &Bytes,
        among: Range<u32>,
        time: Duration,
        time_limit: Option<Duration>,
    ) -> Result<Option<u32>> {
        let sources = among.clone().map(|shard| (queue_shard_key(queue, shard), WaitFor::Message));
        let found = self.wait_for_any(None, sources, time);
        let found = match time_limit {
            None => found.await,
            Some(limit) => timeout(limit, found).await.unwrap_or_else(|_elapsed| {
                let error = RequestError::TryLater("a shard of the queue does not reply".into());
                Err(OperationError::Failed { error, is_write: false })
            }),
        };
        Ok(match found? {
            WaitOutcome::Available(position) => Some(among.start + position as u32),
            WaitOutcome::Deleted(_) | WaitOutcome::Nothing => None,
        })
    }
}
