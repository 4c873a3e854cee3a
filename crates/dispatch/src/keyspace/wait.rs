//! Waits until a key has something to pop or read.
//!
//! Checking a key only costs a read, whereas popping costs a Raft log entry. A blocking command
//! therefore first asks the leaders of its keys to reply once data is available, and only then
//! tries to pop it. If another client got there first, the command waits again.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Read, Reply, WaitFor, WaiterId, WaiterRequest, WaiterStep};
use flin_groups::clock::Clock;
use futures::stream::{FuturesUnordered, StreamExt as _};

use super::{Keyspace, Result};

/// The maximum time that a leader is asked to wait per request. If the leader misses a change, the
/// command sees it after this time at the latest.
const WAIT_SLICE: Duration = Duration::from_secs(2);

/// The point in time at which a command stops waiting.
pub struct Deadline {
    clock: Arc<dyn Clock>,
    start_us: u64,
    limit: Duration,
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
    /// Waits until one of `sources` has the awaited data, and returns its position. Returns `None`
    /// if no source has data within `time`.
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
    ) -> Result<Option<usize>> {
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
        let mut outcome = Ok(None);

        while let Some((position, found)) = looks.next().await {
            match found {
                Ok(Reply::AVAILABLE) => return Ok(Some(position)),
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
