//! Waiting until a key has something to take or to read.
//!
//! Looking costs a read, taking costs an entry in a log. So a waiting command first asks the
//! leaders of its keys to reply once there is something, and tries to take it then; if another
//! client was faster it waits again.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Read, Reply, WaitFor, WaiterId, WaiterRequest, WaiterStep};
use flin_groups::clock::Clock;
use futures::stream::{FuturesUnordered, StreamExt as _};

use super::{Keyspace, Result};

/// How long a leader is asked to wait at a time. A change that it does not notice is seen after
/// this time at the latest.
const SLICE: Duration = Duration::from_secs(2);

/// Until when a command waits.
pub struct Deadline {
    clock: Arc<dyn Clock>,
    start_us: u64,
    limit: Duration,
}

impl Deadline {
    /// After `limit` from now, by the monotonic time of `clock`.
    pub fn after(clock: &Arc<dyn Clock>, limit: Duration) -> Self {
        Deadline { clock: clock.clone(), start_us: clock.monotonic_us(), limit }
    }

    /// How long leaders are asked to wait next; zero once the time is over.
    pub fn next_slice(&self) -> Duration {
        let elapsed =
            Duration::from_micros(self.clock.monotonic_us().saturating_sub(self.start_us));
        self.limit.saturating_sub(elapsed).min(SLICE)
    }

    /// Whether the time is over.
    pub fn has_passed(&self) -> bool {
        self.next_slice().is_zero()
    }
}

impl Keyspace<'_> {
    /// Waits until one of `sources` has what is awaited there, and returns its position; `None` if
    /// none had within `time`. A `waiter` joins the wait queues of the keys, and has to leave them
    /// when it is done.
    ///
    /// # Errors
    /// If no source had something and one could not be asked.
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
                Ok(Reply::Int(0)) => return Ok(Some(position)),
                // It may have been removed from that queue.
                Ok(_) if waiter.is_some() => break,
                Ok(_) => {}
                Err(error) if waiter.is_some() => return Err(error),
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }
}
