//! Time as a parameter: a node uses the system's clock, a simulation its own.

use std::pin::Pin;
use std::time::Duration;

use flin_storage::ids::Timestamp;

/// The future of [`Clock::sleep`].
pub type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A machine's wall clock beside those of the other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockComparison {
    /// How far it is ahead of the majority.
    pub offset_ms: i64,
    /// Whether it has been too far off for a while.
    pub is_skewed: bool,
}

/// Where a node takes the time from.
pub trait Clock: Send + Sync + 'static {
    /// The wall clock, which may jump. It is only used for the timestamps of commands.
    fn now(&self) -> Timestamp;

    /// The machine's own wall clock, which a node reports to its peers even if it is wrong.
    fn machine_now(&self) -> Timestamp {
        self.now()
    }

    /// Compares the machine's wall clock with those of the other nodes. It is called at every tick.
    /// By default there are none.
    fn compare(&self) -> ClockComparison {
        ClockComparison { offset_ms: 0, is_skewed: false }
    }

    /// Notes the newest time in this node's data. A wall clock that is before it is probably wrong.
    fn note_data_time(&self, _newest: Timestamp) {}

    /// Milliseconds since an arbitrary moment; never goes back.
    fn monotonic_ms(&self) -> u64 {
        self.monotonic_us() / 1_000
    }

    /// The same in microseconds, to measure durations.
    fn monotonic_us(&self) -> u64;

    /// Microseconds since an arbitrary moment, including the time in which the machine was
    /// suspended (Linux: `CLOCK_BOOTTIME`). By default the same as [`Clock::monotonic_us`], for
    /// clocks of machines that are never suspended.
    fn boot_us(&self) -> u64 {
        self.monotonic_us()
    }

    /// Ends once `duration` has passed by the monotonic clock.
    fn sleep(&self, duration: Duration) -> Sleep;
}

/// Runs `work` with a timeout; `None` if it takes longer than `limit`.
pub async fn within<T>(
    clock: &dyn Clock,
    limit: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        // The timer is set only if the work has to wait.
        () = async { clock.sleep(limit).await } => None,
    }
}

/// Lets the other tasks that are ready run first, on any runtime.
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
