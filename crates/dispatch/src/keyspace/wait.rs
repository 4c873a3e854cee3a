//! Waits until a key has something to pop or read.
//!
//! Checking a key only costs a read, whereas popping costs a Raft log entry. A blocking command
//! therefore first asks the leaders of its keys to reply once data is available, and only then
//! tries to pop it. If another client got there first, the command waits again.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{
    Kind, Read, Refusal, Reply, WaitFor, WaiterId, WaiterRequest, WaiterStep,
};
use flin_groups::clock::Clock;
use flin_groups::routing::requests::Operations;
use flin_storage::mutex::lock;
use futures::stream::{FuturesUnordered, StreamExt as _};

use super::{Keyspace, Result, reply};

/// The maximum time that a leader is asked to wait per request. If the leader misses a change, the
/// command sees it after this time at the latest.
const WAIT_SLICE: Duration = Duration::from_secs(2);

/// The point in time at which a command stops waiting.
pub struct Deadline {
    clock: Arc<dyn Clock>,
    start_us: u64,
    limit: Duration,
}

/// The reason why a wait has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitOutcome {
    /// The source at this position has the awaited data.
    Available(usize),
    /// The stream of the source at this position has been deleted.
    Deleted(usize),
    /// No source had data in time.
    Nothing,
}

/// The streams that a blocking read has found. The read fails if one of them is deleted, because
/// its position means nothing in a new stream with the same name. It keeps waiting for a stream
/// that has not been created yet.
///
/// The leader reports a deletion, even if the key already holds a new stream. That report is lost
/// if the leader changes, so each attempt also checks that the stream still exists.
#[derive(Default)]
pub struct SeenStreams(Mutex<BTreeSet<Bytes>>);

impl SeenStreams {
    /// Executes `read`, which reads the stream at `key`. Fails if an earlier call has found the
    /// stream and it no longer exists.
    pub async fn read(&self, keyspace: &Keyspace<'_>, key: &Bytes, read: Read) -> Result<Reply> {
        read.check()?;
        let reads = vec![read, Read::Type { key: key.clone() }];
        let replies = keyspace.run(Operations::Reads(reads)).await?;
        let [found, kind] = replies.try_into().map_err(|_| reply::unexpected())?;

        if kind.accepted()? == Reply::Type(Some(Kind::Stream)) {
            lock(&self.0).insert(key.clone());
        } else {
            self.report_deleted(key)?;
        }
        Ok(found.accepted()?)
    }

    /// Handles the news that the stream at `key` is gone. Fails if that stream has been seen.
    pub fn report_deleted(&self, key: &Bytes) -> Result<()> {
        if lock(&self.0).contains(key) { Err(Refusal::NoTopic.into()) } else { Ok(()) }
    }
}

impl Deadline {
    /// Creates a deadline that is `limit` from now, measured by the monotonic time of `clock`.
    pub fn after(clock: &Arc<dyn Clock>, limit: Duration) -> Self {
        Deadline { clock: clock.clone(), start_us: clock.monotonic_us(), limit }
    }

    /// Returns how long leaders should wait in the next request, or zero if the deadline has
    /// passed.
    pub fn next_slice(&self) -> Duration {
        let elapsed =
            Duration::from_micros(self.clock.monotonic_us().saturating_sub(self.start_us));
        self.limit.saturating_sub(elapsed).min(WAIT_SLICE)
    }

    /// Returns whether the deadline has passed.
    pub fn has_passed(&self) -> bool {
        self.next_slice().is_zero()
    }
}

impl Keyspace<'_> {
    /// Waits until one of `sources` has the awaited data or is deleted, for at most `time`.
    ///
    /// If `waiter` is given, it joins the wait queue of each key, and the caller must remove it
    /// from these queues when it is done.
    ///
    /// # Errors
    /// Fails if no source had data and at least one source could not be queried.
    pub async fn wait_for_any(
        &self,
        waiter: Option<WaiterId>,
        sources: impl IntoIterator<Item = (Bytes, WaitFor)>,
        time: Duration,
    ) -> Result<WaitOutcome> {
        let ms = u32::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX);
        let look = |(position, (key, what)): (usize, (Bytes, WaitFor))| async move {
            let partition = self.partition_of(&key);
            let step = WaiterStep::Wait { ms };
            let read = match waiter {
                Some(id) => Read::Waiter(Box::new(WaiterRequest { key, id, what, step })),
                None => Read::Await { key, what, ms },
            };
            (position, self.read_partition(partition, read).await)
        };

        let mut looks: FuturesUnordered<_> = sources.into_iter().enumerate().map(look).collect();
        let mut outcome = Ok(WaitOutcome::Nothing);

        while let Some((position, found)) = looks.next().await {
            match found {
                Ok(Reply::AVAILABLE) => return Ok(WaitOutcome::Available(position)),
                Ok(Reply::DELETED) => return Ok(WaitOutcome::Deleted(position)),
                // The waiter may have been removed from this key's wait queue.
                Ok(_) if waiter.is_some() => break,
                Ok(_) => {}
                Err(error) if waiter.is_some() => return Err(error),
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }
}
