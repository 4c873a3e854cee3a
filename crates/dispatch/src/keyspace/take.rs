//! Waiting for the messages of a queue, at all its shards.

use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use flin_commands::shards::Store;
use flin_commands::shards::queues::{add_shard_to_receipts, pick_shard};
use flin_data::operation::{QueueWrite, Reply, WaitFor, queue_shard_key};
use flin_groups::routing::requests::RequestError;
use futures::future::FutureExt as _;
use tokio::time::{sleep, timeout};

use super::reply::array;
use super::{Deadline, Keyspace, OperationError, Result};

/// How long each of several shards is asked to wait at a time. While one client waits at all of
/// them, each may wake this client and no other for a new message, though it has taken one
/// elsewhere.
const SLICE_OF_SEVERAL: Duration = Duration::from_millis(500);

/// How much longer than asked one of several shards may take to reply, while others could have
/// messages.
const GRACE: Duration = Duration::from_millis(100);
/// The same in the last round, after which no other shard is asked.
pub(super) const LAST_GRACE: Duration = Duration::from_secs(1);

/// How long to wait after a look that failed.
const PAUSE: Duration = Duration::from_millis(50);

impl Keyspace<'_> {
    /// Leases messages of one shard, as soon as one has some or until `wait` is over. `gone` ends
    /// the waiting too.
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
            // One request: the leader looks for a message and leases it.
            let taken = array(queues.write_shard(queue, 0, lease.clone()).await?)?;
            if !taken.is_empty() || deadline.has_passed() {
                return Ok(Reply::Array(taken));
            }
        }
        // A busy queue has messages in every shard. Each request starts at another one, so that
        // none is starved.
        let first = pick_shard(shards);
        let mut among = first..first + 1;
        let mut slice = Duration::ZERO;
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
                    let mut taken = array(queues.write_shard(queue, shard, lease.clone()).await?)?;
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
            shards = self.queue_shards(queue).await.unwrap_or(shards);
            let slice_max = if shards > 1 { SLICE_OF_SEVERAL } else { Duration::MAX };
            (among, slice) = (0..shards, deadline.next_slice().min(slice_max));
        }
    }

    /// The first of some shards that has a message within `time`. A shard that does not reply
    /// within `time_limit` counts as failed.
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
        Ok(found?.map(|position| among.start + position as u32))
    }
}
