//! Abstracts time, so that a real node can use the system clock and a simulation its own clock.

use std::pin::Pin;
use std::time::Duration;

use flin_storage::ids::Timestamp;

/// The future returned by [`Clock::sleep`].
pub type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The result of comparing a host's wall clock with the clocks of the other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockComparison {
    /// How far the clock is ahead of the majority.
    pub offset_ms: i64,
    /// Whether the clock has been outside the tolerance for some time.
    pub is_skewed: bool,
}

/// A node's source of time.
pub trait Clock: Send + Sync + 'static {
    /// Returns the wall-clock time, which may jump. It is used only to timestamp commands.
    fn now(&self) -> Timestamp;

    /// Returns [`Clock::now`] in microseconds, for `TIME`.
    fn now_us(&self) -> u64 {
        self.now().0.saturating_mul(1_000)
    }

    /// Returns the host's own wall-clock time, which the node reports to its peers even if it is
    /// wrong.
    fn host_now(&self) -> Timestamp {
        self.now()
    }

    /// Compares the host's wall clock with the clocks of the other nodes. Called on every tick. The
    /// default implementation assumes that there are no other nodes.
    fn compare(&self) -> ClockComparison {
        ClockComparison { offset_ms: 0, is_skewed: false }
    }

    /// Records the newest timestamp in this node's data. A wall clock that shows an earlier time is
    /// probably wrong.
    fn note_data_time(&self, _newest: Timestamp) {}

    /// Returns the milliseconds since an arbitrary instant. The value never decreases.
    fn monotonic_ms(&self) -> u64 {
        self.monotonic_us() / 1_000
    }

    /// Returns the monotonic time in microseconds, for measuring durations.
    fn monotonic_us(&self) -> u64;

    /// Returns a time that is cheaper to read than [`Clock::monotonic_us`], for statistics only. It
    /// may jump in either direction when a thread or a virtual machine moves.
    fn stopwatch_us(&self) -> u64 {
        self.monotonic_us()
    }

    /// Returns the microseconds since an arbitrary instant, including time during which the host
    /// was suspended (`CLOCK_BOOTTIME` on Linux). Defaults to [`Clock::monotonic_us`], which is
    /// correct for hosts that are never suspended.
    fn boot_us(&self) -> u64 {
        self.monotonic_us()
    }

    /// Returns a future that completes once `duration` has elapsed on the monotonic clock.
    fn sleep(&self, duration: Duration) -> Sleep;
}

/// A clock that never advances, for work that needs no time. For example, replayed entries carry
/// the time at which they were proposed.
pub struct StoppedClock;

impl Clock for StoppedClock {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }

    fn monotonic_us(&self) -> u64 {
        0
    }

    fn sleep(&self, _duration: Duration) -> Sleep {
        Box::pin(std::future::pending())
    }
}

/// Runs `work` with a timeout. Returns `None` if it takes longer than `limit`.
pub async fn with_timeout<T>(
    clock: &dyn Clock,
    limit: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        // The timer is created only if `work` has to wait.
        () = async { clock.sleep(limit).await } => None,
    }
}

/// Yields to other tasks that are ready to run. Works on any runtime.
pub async fn yield_now() {
    let mut has_yielded = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return std::task::Poll::Ready(());
        }
        context.waker().wake_by_ref();
        std::task::Poll::Pending
    })
    .await;
}
