//! The node-local state of CLIENT PAUSE.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use flin_commands::{Command, Flag};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The maximum length of a pause, one year.
const PAUSE_DURATION_MAX: Duration = Duration::from_secs(365 * 86_400);

/// The deadlines until which requests are paused.
#[derive(Debug, Default)]
pub(super) struct Pause {
    /// Whether a deadline is set. While it is false, requests check only this flag.
    is_set: AtomicBool,
    deadlines: watch::Sender<Deadlines>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Deadlines {
    writes: Option<Instant>,
    /// The deadline for non-write requests, which is never later than the deadline for writes.
    others: Option<Instant>,
}

impl Pause {
    pub(super) fn is_set(&self) -> bool {
        self.is_set.load(Relaxed)
    }

    /// Begins a pause. An existing pause is never shortened.
    pub(super) fn begin(&self, time: Duration, only_writes: bool) {
        let end = Some(Instant::now() + time.min(PAUSE_DURATION_MAX));
        self.deadlines.send_modify(|deadlines| {
            deadlines.writes = deadlines.writes.max(end);
            deadlines.others = deadlines.others.max(end.filter(|_| !only_writes));
            self.is_set.store(true, Relaxed);
        });
    }

    pub(super) fn end(&self) {
        self.deadlines.send_replace(Deadlines::default());
    }

    /// Returns the time until which writes (or other requests, if `is_write` is false) are paused,
    /// or `None` if they are not paused.
    pub(super) fn deadline(&self, is_write: bool) -> Option<Instant> {
        let deadlines = self.deadlines.borrow();
        let now = Instant::now();
        // Holding the borrow prevents a race with `begin`.
        self.is_set.store(deadlines.writes > Some(now), Relaxed);
        if is_write { deadlines.writes } else { deadlines.others }.filter(|end| *end > now)
    }

    /// Waits until this kind of request is no longer paused.
    pub(super) async fn ended(&self, is_write: bool) {
        let mut changes = self.deadlines.subscribe();
        while let Some(end) = self.deadline(is_write) {
            let _ = timeout_at(end, changes.changed()).await;
        }
    }
}

/// Returns whether `request` is delayed by a write pause.
pub(super) fn is_write(request: &[Bytes]) -> bool {
    let command = Command::find(&request[0]).and_then(|command| command.innermost(request));
    command
        .is_some_and(|found| found.has(Flag::Write) || matches!(found.name, "publish" | "spublish"))
}
