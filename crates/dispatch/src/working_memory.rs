//! Limits the memory with which a node's slow requests work.
//!
//! Redis runs one command at a time, so it needs the working memory of one. Flin runs slow requests
//! on many threads, and the memory that a request needs is not known in advance. Each run therefore
//! has an [`Allowance`], which grows as the run reads and computes:
//!
//! ```text
//! run --> needs more --> is it free? --yes--> continue
//!  ^                          | no
//!  |                 roll back, and free everything
//!  +---- wait in line for eight times the amount that was needed
//! ```
//!
//! **A run never waits while it holds memory, a thread or a lock,** so runs cannot deadlock. The
//! amount grows with each wait, until the request gets the whole pool and runs alone. A request
//! stands in line only once. If it needs still more, it goes to the front, because it would
//! otherwise wait several times as long as the others. All its waits share one time limit
//! ([`WaitTime`]).

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_data::transaction::{Abort, MemoryBudget};
use flin_groups::clock::{Clock, with_timeout};
use flin_groups::routing::requests::RequestError;
use flin_storage::mutex::lock;
use tokio::sync::{Mutex as FairMutex, OwnedSemaphorePermit, Semaphore};

/// The number of equal units into which the pool is divided.
const UNITS: usize = 256;
/// The number of units that every run may use without reserving them. Small requests therefore
/// never wait behind large ones. The number of threads bounds the sum.
const FREE_UNITS: usize = 8;
/// The same number for a shared commit, which consists of many small requests. There is rarely more
/// than one shared commit at a time.
const SHARED_FREE_UNITS: usize = 32;
/// The factor by which a request's demand grows when it has to start again.
const RETRY_GROWTH: usize = 8;

/// A node's pool of working memory. Clones share the pool.
#[derive(Clone)]
pub(crate) struct WorkingMemory {
    units: Arc<Semaphore>,
    /// The requests that wait for the first time. Only the first of them waits for `units`.
    line: Arc<FairMutex<()>>,
    unit_bytes: usize,
}

/// The part of the pool that one request may use. It is returned on drop.
pub(crate) struct Allowance {
    pool: WorkingMemory,
    permit: Mutex<Option<OwnedSemaphorePermit>>,
    /// The number of bytes that the request may use.
    granted_bytes: AtomicUsize,
    /// The number of units that the request was refused, or 0.
    refused_units: AtomicUsize,
}

/// The time for which one request has waited for working memory. A request has a new allowance for
/// each way in which it runs, for example as a read and then as a transaction. Clones share the
/// time.
#[derive(Clone, Default)]
pub(crate) struct WaitTime {
    /// The sum of the waits, each of which counts as at least 1 µs.
    total_us: Arc<AtomicU64>,
}

/// The place at which a request joins the line.
#[derive(Clone, Copy)]
enum Turn {
    Last,
    Next,
}

impl WorkingMemory {
    pub(crate) fn new(bytes: u64) -> Self {
        let unit_bytes = (bytes.min(u64::MAX / 2) as usize).div_ceil(UNITS);
        WorkingMemory { units: Arc::new(Semaphore::new(UNITS)), line: Arc::default(), unit_bytes }
    }

    /// Returns an allowance that has reserved nothing yet.
    pub(crate) fn allowance(&self) -> Arc<Allowance> {
        self.allowance_with(FREE_UNITS)
    }

    /// Works like [`WorkingMemory::allowance`], but for a shared commit.
    pub(crate) fn shared_allowance(&self) -> Arc<Allowance> {
        self.allowance_with(SHARED_FREE_UNITS)
    }

    fn allowance_with(&self, free_units: usize) -> Arc<Allowance> {
        Arc::new(Allowance {
            pool: self.clone(),
            permit: Mutex::default(),
            granted_bytes: (free_units * self.unit_bytes).into(),
            refused_units: 0.into(),
        })
    }
}

impl Allowance {
    /// Returns whether the latest run has been refused memory.
    pub(crate) fn was_refused(&self) -> bool {
        self.refused_units.load(Relaxed) > 0
    }

    /// Frees the memory of a run that was refused more, and waits until the next run can have it.
    /// Fails once the request has `waited` for `limit` in total.
    pub(crate) async fn wait_at_most(
        &self,
        clock: &dyn Clock,
        limit: Duration,
        waited: &WaitTime,
    ) -> Result<(), RequestError> {
        let earlier = Duration::from_micros(waited.total_us.load(Relaxed));
        let turn = if earlier.is_zero() { Turn::Last } else { Turn::Next };

        let began_us = clock.monotonic_us();
        let result = with_timeout(clock, limit.saturating_sub(earlier), self.wait(turn)).await;
        let took_us = clock.monotonic_us().saturating_sub(began_us).max(1);
        waited.total_us.fetch_add(took_us, Relaxed);

        result.ok_or_else(|| RequestError::TryLater(Abort::NeedsMemory.to_string()))
    }

    async fn wait(&self, turn: Turn) {
        lock(&self.permit).take();

        let _first_in_line = match turn {
            Turn::Last => Some(self.pool.line.lock().await),
            Turn::Next => None,
        };

        let units = UNITS.min(RETRY_GROWTH * self.refused_units.load(Relaxed));
        let permit = self.pool.units.clone().acquire_many_owned(units as u32).await;
        self.add(permit.expect("the pool is never closed"));
        self.refused_units.store(0, Relaxed);
    }

    fn add(&self, mut permit: OwnedSemaphorePermit) {
        let mut held = lock(&self.permit);
        if let Some(earlier) = held.take() {
            permit.merge(earlier);
        }

        // A request that has the whole pool is only subject to the limit for a single request.
        let bytes = match permit.num_permits() {
            UNITS => usize::MAX,
            units => units * self.pool.unit_bytes,
        };
        self.granted_bytes.store(bytes, Relaxed);
        *held = Some(permit);
    }
}

impl MemoryBudget for Allowance {
    fn reserve(&self, bytes: usize) -> Result<(), Abort> {
        if self.was_refused() {
            return Err(Abort::NeedsMemory);
        }
        if bytes <= self.granted_bytes.load(Relaxed) {
            return Ok(());
        }

        let units = UNITS.min(bytes.div_ceil(self.pool.unit_bytes));
        let held = lock(&self.permit).as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let Ok(permit) = self.pool.units.clone().try_acquire_many_owned((units - held) as u32)
        else {
            self.refused_units.store(units, Relaxed);
            return Err(Abort::NeedsMemory);
        };
        self.add(permit);
        Ok(())
    }

    fn bytes_max(&self) -> usize {
        self.pool.unit_bytes * (UNITS + UNITS / 2)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;

    use super::*;
    use crate::test_clock::TokioClock;

    const MIB: usize = 1 << 20;

    fn pool() -> WorkingMemory {
        WorkingMemory::new(256 * MIB as u64)
    }

    #[test]
    fn refused_run_frees_its_memory_while_it_waits_for_more() {
        let pool = pool();
        let first = pool.allowance();
        let second = pool.allowance();
        first.reserve(230 * MIB).unwrap();
        second.reserve(20 * MIB).unwrap();
        assert_eq!(second.reserve(30 * MIB), Err(Abort::NeedsMemory));
        assert_eq!(second.reserve(0), Err(Abort::NeedsMemory));

        let mut waiting = pin!(second.wait(Turn::Last));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(first);
        assert!(waiting.now_or_never().is_some());

        assert_eq!(pool.units.available_permits(), 256 - 240);
        second.reserve(250 * MIB).unwrap();
    }

    #[test]
    fn two_runs_that_both_need_the_whole_pool_take_turns() {
        let pool = pool();
        let first = pool.allowance();
        let second = pool.allowance();
        first.reserve(128 * MIB).unwrap();
        second.reserve(128 * MIB).unwrap();
        assert!(first.reserve(300 * MIB).is_err() && second.reserve(300 * MIB).is_err());

        let mut second_waits = pin!(second.wait(Turn::Last));
        {
            let mut first_waits = pin!(first.wait(Turn::Last));
            assert!(first_waits.as_mut().now_or_never().is_none());
            assert!(second_waits.as_mut().now_or_never().is_none());
            assert!(first_waits.now_or_never().is_some());
        }
        first.reserve(300 * MIB).unwrap();

        drop(first);
        assert!(second_waits.now_or_never().is_some());
    }

    #[test]
    fn run_that_needs_more_after_its_wait_does_not_stand_in_line_again() {
        let pool = pool();
        let running = pool.allowance();
        running.reserve(256 * MIB).unwrap();
        let [first, second, third] = [9, 200, 200].map(|mebibytes| {
            let allowance = pool.allowance();
            allowance.reserve(mebibytes * MIB).unwrap_err();
            allowance
        });

        let mut waits = [&first, &second, &third].map(|run| Box::pin(run.wait(Turn::Last)));
        assert!(waits.iter_mut().all(|wait| wait.now_or_never().is_none()));
        drop(running);
        let finished = waits.each_mut().map(|wait| wait.now_or_never().is_some());
        assert_eq!(finished, [true, false, false]);

        // The second run is already waiting for its memory, but the third is still in line.
        first.reserve(200 * MIB).unwrap_err();
        let mut first_waits_again = pin!(first.wait(Turn::Next));
        assert!(first_waits_again.as_mut().now_or_never().is_none());
        assert!(waits[1].as_mut().now_or_never().is_some());
        assert!(waits[2].as_mut().now_or_never().is_none());

        lock(&second.permit).take();
        assert!(first_waits_again.now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn waits_of_one_request_share_a_time_limit_even_with_a_new_allowance() {
        let clock = TokioClock::start();
        let limit = Duration::from_secs(60);
        let pool = pool();
        let waited = WaitTime::default();

        // The request waits 40 seconds as a read, and then again as a transaction.
        let mut outcomes = Vec::new();
        for _ in 0..2 {
            let other = pool.allowance();
            other.reserve(256 * MIB).unwrap();
            let allowance = pool.allowance();
            allowance.reserve(9 * MIB).unwrap_err();

            let began_us = clock.monotonic_us();
            let wait = async {
                let is_served = allowance.wait_at_most(&clock, limit, &waited).await.is_ok();
                (is_served, (clock.monotonic_us() - began_us) / 1_000_000)
            };
            let run_other = async {
                clock.sleep(Duration::from_secs(40)).await;
                drop(other);
            };
            let (outcome, ()) = tokio::join!(wait, run_other);
            outcomes.push(outcome);
        }
        assert_eq!(outcomes, [(true, 40), (false, 20)]);
    }

    #[test]
    fn small_run_needs_no_reservation() {
        let pool = pool();
        let large = pool.allowance();
        large.reserve(256 * MIB).unwrap();

        let small = pool.allowance();
        small.reserve(8 * MIB).unwrap();
        assert!(small.reserve(8 * MIB + 1).is_err());
    }
}
