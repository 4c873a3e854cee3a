//! A leader's state for a follower that it is bringing up to date: the snapshot transfer, and
//! whether the follower is making progress.

use std::sync::Arc;
use std::time::Duration;

use flin_proto::peer::TransferReport;
use flin_replica::{Message, PeerProgress};
use flin_storage::ids::{LogIndex, NodeId, Term};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::snapshot::{MeterReading, Transfer, TransferId, TransferMeter};

/// The delay before the second attempt. It doubles with each further attempt, up to the maximum.
const RETRY_DELAY_MS: u64 = 250;
const RETRY_DELAY_MS_MAX: u64 = 16_000;
/// During this many initial attempts, any transferred data counts as progress. Later attempts make
/// progress only once they get further than every earlier attempt.
const LENIENT_ATTEMPTS_MAX: u32 = 2;
/// The window over which rates are measured.
const RATE_WINDOW_MS: u64 = 3_000;
/// The rate below which a receiver counts as slow, provided that the sender spends most of its time
/// waiting for it.
const SLOW_BYTES_PER_SECOND: u64 = 4 << 20;

/// A follower that needs a snapshot, or that a move is adding.
#[derive(Default)]
pub(crate) struct Recipient {
    pub(super) node: NodeId,
    /// The leader's term.
    pub(super) term: Term,
    attempt: Attempt,
    /// The number of transfers that have been started.
    attempts: u32,
    last_error: Option<String>,
    /// The follower's matched index at the last check.
    matched: LogIndex,
    /// The largest number of bytes that any attempt has delivered.
    best_bytes: u64,
    /// The monotonic time at which the follower last made progress.
    progress_ms: u64,
}

#[derive(Default)]
enum Attempt {
    #[default]
    None,
    /// Raft wants a snapshot to be sent, no earlier than `at_ms`.
    Due {
        message: Message,
        at_ms: u64,
    },
    Running(Running),
}

struct Running {
    id: TransferId,
    meter: Arc<TransferMeter>,
    /// The meter reading at the last check.
    last: MeterReading,
    /// The start time of the current rate window, and the meter reading at that time.
    window: (u64, MeterReading),
    bytes_per_second: u64,
    is_slow: bool,
    _cancel: DropGuard,
}

impl Recipient {
    pub(super) fn new(node: NodeId, term: Term, now_ms: u64) -> Self {
        Recipient { node, term, progress_ms: now_ms, ..Recipient::default() }
    }

    /// Schedules the snapshot that Raft wants sent to the follower, whose log matches up to
    /// `matched`. This cancels any previous transfer.
    pub(super) fn request(&mut self, message: Message, matched: LogIndex, now_ms: u64) {
        let delay_ms = self.attempts.checked_sub(1).map_or(0, |failed| {
            RETRY_DELAY_MS.saturating_mul(2_u64.saturating_pow(failed)).min(RETRY_DELAY_MS_MAX)
        });
        if self.attempts > 0 && self.last_error.is_none() {
            let why = "it needs another snapshot although the last one arrived";
            self.last_error = Some(why.to_owned());
        }
        self.attempt = Attempt::Due { message, at_ms: now_ms + delay_ms };
        self.matched = matched;
    }

    /// Starts the scheduled transfer if it is due.
    pub(super) fn begin_due(&mut self, id: TransferId, now_ms: u64) -> Option<Transfer> {
        let Attempt::Due { message, at_ms } = &self.attempt else { return None };
        if now_ms < *at_ms {
            return None;
        }

        let meter = Arc::default();
        let cancel = CancellationToken::new();
        let transfer = Transfer { id, node: self.node, message: message.clone(), meter, cancel };
        self.attempts += 1;
        self.attempt = Attempt::Running(Running {
            id,
            meter: transfer.meter.clone(),
            last: MeterReading::default(),
            window: (now_ms, MeterReading::default()),
            bytes_per_second: 0,
            is_slow: false,
            _cancel: transfer.cancel.clone().drop_guard(),
        });
        Some(transfer)
    }

    /// Returns whether a transfer is running or scheduled.
    pub(super) fn has_transfer(&self) -> bool {
        !matches!(self.attempt, Attempt::None)
    }

    /// Returns the id of the running transfer, if any.
    pub(super) fn running_id(&self) -> Option<TransferId> {
        let Attempt::Running(running) = &self.attempt else { return None };
        Some(running.id)
    }

    /// Returns whether the transfer has become unnecessary, because the follower can continue from
    /// the log, which starts at `first`. A transfer whose frames have all arrived is left to finish
    /// on its own.
    pub(super) fn is_unnecessary(&self, peer: &PeerProgress, first: LogIndex) -> bool {
        let is_open = match &self.attempt {
            Attempt::None => false,
            Attempt::Due { .. } => true,
            Attempt::Running(running) => !running.meter.read().is_complete,
        };
        let has_advanced = peer.matched > self.matched && peer.matched.next() >= first;
        is_open && (has_advanced || !peer.in_snapshot)
    }

    /// Ends the transfer, cancelling it if it is still running.
    pub(super) fn end(&mut self, error: Option<String>) {
        self.attempt = Attempt::None;
        self.last_error = error;
    }

    /// Checks for progress since the last call. `peer` is `None` until the follower is a member.
    pub(super) fn observe(&mut self, peer: Option<&PeerProgress>, now_ms: u64) {
        let has_progress = match &mut self.attempt {
            Attempt::Running(running) => {
                let before = running.observe(now_ms);
                let MeterReading { taken_bytes, is_queued, .. } = running.last;
                let is_fresh = self.attempts <= LENIENT_ATTEMPTS_MAX;
                let threshold = if is_fresh { before.taken_bytes } else { self.best_bytes };
                self.best_bytes = self.best_bytes.max(taken_bytes);
                taken_bytes > threshold || (is_queued && is_fresh)
            }
            Attempt::Due { .. } => false,
            Attempt::None => peer.is_some_and(|peer| {
                !peer.caught_up && std::mem::replace(&mut self.matched, peer.matched) < peer.matched
            }),
        };

        if has_progress {
            self.progress_ms = now_ms;
        }
    }

    /// Builds the transfer report for the peers. `group_bytes` is the size of the group's live
    /// data.
    pub(super) fn report(
        &self,
        peer: Option<&PeerProgress>,
        group_bytes: u64,
        now_ms: u64,
    ) -> TransferReport {
        let stalled = Duration::from_millis(now_ms.saturating_sub(self.progress_ms));
        let running = match &self.attempt {
            Attempt::Running(running) => Some(running),
            Attempt::None | Attempt::Due { .. } => None,
        };
        let has_state = !self.has_transfer()
            && self.last_error.is_none()
            && peer.is_some_and(|peer| peer.matched.0 > 0);
        let sent_bytes = running.map_or(0, |running| running.last.data_bytes.min(group_bytes));

        TransferReport {
            node: self.node.0,
            bytes_done: if has_state { group_bytes } else { sent_bytes },
            bytes_per_second: running.map_or(0, |running| running.bytes_per_second),
            stalled_seconds: u32::try_from(stalled.as_secs()).unwrap_or(u32::MAX),
            problem: if stalled.as_secs() > 1 {
                self.describe_problem(peer)
            } else {
                String::new()
            },
            is_slow: running.is_some_and(|running| running.is_slow),
        }
    }

    fn describe_problem(&self, peer: Option<&PeerProgress>) -> String {
        let waits_for = match (&self.attempt, peer) {
            (Attempt::Running(running), _) if running.last.is_complete => {
                return "it has received the snapshot but not installed it yet".to_owned();
            }
            (_, Some(peer)) if !peer.active => "it is not responding",
            (Attempt::Running(_), _) => "it has stopped receiving the snapshot",
            (_, Some(peer)) if !peer.caught_up => "it is not catching up with the log",
            _ => "the membership change is waiting for a majority of the group",
        };
        self.last_error.clone().unwrap_or_else(|| waits_for.to_owned())
    }
}

impl Running {
    /// Reads the meter and returns the previous reading.
    fn observe(&mut self, now_ms: u64) -> MeterReading {
        let now = self.meter.read();
        let (since_ms, at_start) = self.window;
        let elapsed_ms = now_ms.saturating_sub(since_ms).max(1);
        let is_window_over = elapsed_ms >= RATE_WINDOW_MS;

        if is_window_over || self.bytes_per_second == 0 {
            self.bytes_per_second = (now.taken_bytes - at_start.taken_bytes) * 1_000 / elapsed_ms;
        }
        if is_window_over {
            let has_waited = now.waited - at_start.waited > Duration::from_millis(elapsed_ms / 2);
            self.is_slow =
                has_waited && (1..SLOW_BYTES_PER_SECOND).contains(&self.bytes_per_second);
            self.window = (now_ms, now);
        }

        std::mem::replace(&mut self.last, now)
    }
}
