//! CLIENT PAUSE on one node.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use flin_commands::{Command, Flag};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The longest pause: a year.
const TIME_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Until when requests are held back.
#[derive(Debug, Default)]
pub(super) struct Pause {
    /// Whether there is a deadline. Requests look only at this while there is none.
    is_set: AtomicBool,
    deadlines: watch::Sender<Deadlines>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Deadlines {
    writes: Option<Instant>,
    /// Never later than that of writes.
    others: Option<Instant>,
}

impl Pause {
    pub(super) fn is_set(&self) -> bool {
        self.is_set.load(Relaxed)
    }

    /// Begins a pause. It never shortens another one.
    pub(super) fn begin(&self, time: Duration, only_writes: bool) {
        let end = Some(Instant::now() + time.min(TIME_MAX));
        self.deadlines.send_modify(|deadlines| {
            deadlines.writes = deadlines.writes.max(end);
            deadlines.others = deadlines.others.max(end.filter(|_| !only_writes));
            self.is_set.store(true, Relaxed);
        });
    }

    pub(super) fn end(&self) {
        self.deadlines.send_replace(Deadlines::default());
    }

    /// Until when a write, or another request, is held back; `None` if it is not.
    pub(super) fn deadline(&self, is_write: bool) -> Option<Instant> {
        let deadlines = self.deadlines.borrow();
        let now = Instant::now();
        // The borrow keeps `begin` out.
        self.is_set.store(deadlines.writes > Some(now), Relaxed);
        if is_write { deadlines.writes } else { deadlines.others }.filter(|end| *end > now)
    }

    /// Returns when such a request is no longer held back.
    pub(super) async fn ended(&self, is_write: bool) {
        let mut changes = self.deadlines.subscribe();
        while let Some(end) = self.deadline(is_write) {
            let _ = timeout_at(end, changes.changed()).await;
        }
    }
}

/// Whether a pause of writes holds `request` back.
pub(super) fn is_write(request: &[Bytes]) -> bool {
    let command = Command::find(&request[0]).and_then(|command| command.innermost(request));
    command.is_some_and(|it| it.has(Flag::Write) || matches!(it.name, "publish" | "spublish"))
}
