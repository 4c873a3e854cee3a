//! Transfers one snapshot over as many connections as necessary.
//!
//! A broken connection only loses the frames in flight, not the frames that the receiver already
//! has. A transfer ends with the receiver's decision, or when it hits a limit: the receiver is too
//! slow, the receiver does not decide in time, or no connection makes progress for too long. A
//! transfer cannot be resumed until the receiver has acknowledged it, so an earlier break ends it
//! immediately. Raft then sends another snapshot when it hears from the follower again.

use std::time::Duration;

use flin_groups::metrics::RaftMetrics;
use flin_groups::snapshot::{
    InvalidAcknowledgement, Outgoing, ProgressTimeout, ReadError, TransferId, TransferMeter,
    pair_bytes,
};
use flin_proto::peer::{SnapshotFrame, SnapshotResult};
use flin_storage::ids::{GroupId, NodeId};
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::{AcquireError, mpsc};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use tracing::info;

use super::Limits;
use crate::peer::transport::connecting::ConnectError;
use crate::peer::transport::rate_limiter::RateLimiter;

/// The receiver's responses on one connection.
pub(super) type Responses = BoxStream<'static, Result<SnapshotResult, Status>>;

/// Connects to a receiver.
pub(super) trait Connector {
    /// Opens a connection that sends `frames`. The first frame is already queued.
    fn open(
        &self,
        frames: ReceiverStream<SnapshotFrame>,
    ) -> impl Future<Output = Result<Responses, OpenError>> + Send;
}

/// The reason why a connection could not be opened or has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpenError {
    /// The peer is no longer a member.
    #[error("the peer is not known")]
    UnknownPeer,
    /// The peer cannot be reached.
    #[error("connect")]
    Connect(#[from] ConnectError),
    /// The call failed.
    #[error("{}", .0.message())]
    Call(#[from] Status),
}

/// The reason why a snapshot was not delivered.
#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("the snapshot was rejected: {}", .0.message())]
    Refused(Status),
    #[error(
        "no connection made progress for {} s; the last one ended with: {last}",
        .waited.as_secs()
    )]
    Cut { waited: Duration, last: OpenError },
    #[error(
        "the peer received {taken} frames and then slowed to less than {least_bytes_per_second} \
         bytes per second"
    )]
    TooSlow { taken: u64, least_bytes_per_second: u64 },
    #[error("the peer received everything but gave no verdict within {} s", .waited.as_secs())]
    Undecided { waited: Duration },
    #[error(transparent)]
    InvalidAcknowledgement(#[from] InvalidAcknowledgement),
    #[error("reading the state was interrupted")]
    Lost,
    #[error("the node is stopping")]
    Stopping(#[from] AcquireError),
}

/// Returns whether the receiver itself rejected the snapshot. Any other error may have been caused
/// by the connection. If the connection was not the cause, the receiver returns the same error on
/// the next connection.
fn is_rejection(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::NotFound
            | Code::Aborted
            | Code::InvalidArgument
            | Code::DataLoss
            | Code::Unimplemented
            | Code::FailedPrecondition
            | Code::Unauthenticated
            | Code::ResourceExhausted
    )
}

/// A transfer and its dependencies.
pub(super) struct Delivery<'a, W> {
    pub(super) connector: W,
    pub(super) rate_limiter: &'a RateLimiter,
    pub(super) metrics: &'a RaftMetrics,
    pub(super) limits: &'a Limits,
    pub(super) group: GroupId,
    pub(super) node: NodeId,
    pub(super) meter: &'a TransferMeter,
}

/// The progress of a transfer.
struct TransferState {
    outgoing: Outgoing,
    progress_timeout: ProgressTimeout,
    frames: mpsc::Receiver<SnapshotFrame>,
    /// The deadline for the receiver's decision, or `None` until all frames have been sent.
    decide_by: Option<Instant>,
    /// When the connection broke, if no connection has made progress since.
    broken_since: Option<Instant>,
    delay: Duration,
}

/// The limit that a transfer reaches next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Deadline {
    Slow,
    Decision,
    Reconnect,
}

impl<W: Connector + Sync> Delivery<'_, W> {
    /// Delivers `frames`, which must start with a head frame. Returns once the receiver has
    /// decided.
    pub(super) async fn run(
        self,
        id: TransferId,
        mut frames: mpsc::Receiver<SnapshotFrame>,
    ) -> Result<(), SendError> {
        let limits = self.limits;
        let head = frames.recv().await.ok_or(SendError::Lost)?;
        let progress_timeout =
            ProgressTimeout::new(limits.stall_time, limits.least_bytes_per_second);
        let mut transfer = TransferState {
            outgoing: Outgoing::new(id, head, limits.kept_bytes_max).ok_or(SendError::Lost)?,
            progress_timeout,
            frames,
            decide_by: None,
            broken_since: None,
            delay: limits.reconnect_delay,
        };

        loop {
            let last = match self.send_over_connection(&mut transfer).await {
                Err(SendError::Open(error)) => error,
                result => return result,
            };

            // Only reconnect if the transfer can be resumed.
            match last {
                OpenError::Call(status) if is_rejection(&status) => {
                    return Err(SendError::Refused(status));
                }
                OpenError::Call(_) | OpenError::Connect(_) if transfer.outgoing.has_begun() => {}
                _ => return Err(last.into()),
            }
            self.wait_to_reconnect(&mut transfer, last).await?;
        }
    }

    /// Waits before the next connection attempt. Fails if a limit would be reached first.
    async fn wait_to_reconnect(
        &self,
        transfer: &mut TransferState,
        last: OpenError,
    ) -> Result<(), SendError> {
        transfer.broken_since.get_or_insert_with(Instant::now);
        let next = Instant::now() + transfer.delay;
        let (limit, deadline) = transfer.limit(self.limits);
        if next >= limit {
            return Err(self.timed_out(transfer, deadline, last));
        }

        sleep_until(next).await;
        transfer.progress_timeout.waited(transfer.delay);
        transfer.delay = (2 * transfer.delay).min(self.limits.reconnect_delay_max);

        let group = self.group;
        let node = self.node;
        let taken = transfer.outgoing.taken();
        info!(%group, %node, taken, %last, "resuming a snapshot on a new connection");
        self.metrics.snapshots_resumed.inc();
        Ok(())
    }

    /// Sends frames over one connection until the receiver has decided. If the connection ends
    /// first, returns [`SendError::Open`] with the reason.
    async fn send_over_connection(&self, transfer: &mut TransferState) -> Result<(), SendError> {
        let (out, frames) = mpsc::channel(1);
        out.try_send(transfer.outgoing.open()).expect("a new channel has room for one");

        let began = Instant::now();
        let (limit, deadline) = transfer.limit(self.limits);
        let opened = timeout_at(limit, self.connector.open(ReceiverStream::new(frames))).await;
        transfer.progress_timeout.waited(began.elapsed());
        let mut answers =
            opened.map_err(|_| self.timed_out(transfer, deadline, not_responding_error()))??;

        // `is_due` is set once the rate limiter lets the next frame pass. `is_taken` is cleared
        // when the call stops accepting frames.
        let mut is_due = false;
        let mut is_taken = true;
        loop {
            // Time only counts against the receiver while the sender is waiting for it to make
            // progress. That includes waiting for it to accept the frame that is due, even if it
            // has acknowledged all earlier frames.
            let began = Instant::now();
            let owed = is_due || transfer.outgoing.awaits_response();
            let (limit, deadline) = transfer.limit(self.limits);
            let next_bytes = transfer.outgoing.next().map(pair_bytes);

            tokio::select! {
                biased;
                answer = answers.next() => {
                    let answer =
                        answer.unwrap_or_else(|| Err(Status::unavailable("it was closed")));
                    let answer = answer.map_err(OpenError::Call)?;
                    if answer.decided {
                        return Ok(());
                    }
                    let bytes = transfer.acknowledge(answer.taken, self.limits)?;
                    self.meter.add_acknowledged(bytes, transfer.outgoing.is_fully_acknowledged());
                }
                permit = out.reserve(), if is_due && is_taken => match permit {
                    Ok(permit) => {
                        is_due = false;
                        self.send(transfer, permit);
                    }
                    // The call has ended, and the response stream will give the reason.
                    Err(_) => is_taken = false,
                },
                () = self.rate_limiter.pass(next_bytes.unwrap_or(0)),
                    if !is_due && next_bytes.is_some() =>
                {
                    is_due = true;
                }
                frame = transfer.frames.recv(), if transfer.outgoing.has_room() => match frame {
                    Some(frame) => transfer.outgoing.push(frame),
                    None => return Err(SendError::Lost),
                },
                () = sleep_until(limit), if owed => {
                    return Err(self.timed_out(transfer, deadline, not_responding_error()));
                }
            }

            if owed {
                transfer.progress_timeout.waited(began.elapsed());
                self.meter.add_waited(began.elapsed());
            }
        }
    }

    fn send(&self, transfer: &mut TransferState, permit: mpsc::Permit<'_, SnapshotFrame>) {
        let Some((frame, fresh_bytes)) = transfer.outgoing.send() else { return };
        self.metrics.snapshot_bytes_sent.inc_by(pair_bytes(&frame));
        permit.send(frame);
        transfer.progress_timeout.sent(fresh_bytes);
        if transfer.outgoing.is_all_sent() {
            let decide_by = Instant::now() + self.limits.decision_time;
            transfer.decide_by.get_or_insert(decide_by);
        }
    }

    fn timed_out(
        &self,
        transfer: &TransferState,
        deadline: Deadline,
        last: OpenError,
    ) -> SendError {
        let limits = self.limits;
        match deadline {
            Deadline::Slow => SendError::TooSlow {
                taken: transfer.outgoing.taken(),
                least_bytes_per_second: limits.least_bytes_per_second,
            },
            Deadline::Decision => SendError::Undecided { waited: limits.decision_time },
            Deadline::Reconnect => SendError::Cut { waited: limits.reconnect_time, last },
        }
    }
}

fn not_responding_error() -> OpenError {
    OpenError::Call(Status::deadline_exceeded("it is not responding"))
}

impl TransferState {
    /// Returns the next limit and the time at which it is reached, unless the receiver makes
    /// progress.
    fn limit(&self, limits: &Limits) -> (Instant, Deadline) {
        let limit = match self.decide_by {
            Some(decide_by) => (decide_by, Deadline::Decision),
            None => (Instant::now() + self.progress_timeout.left(), Deadline::Slow),
        };
        match self.broken_since {
            // The reconnect limit does not apply once the receiver has all frames, because no
            // connection can make progress until the decision.
            Some(since) if !self.outgoing.is_fully_acknowledged() => {
                limit.min((since + limits.reconnect_time, Deadline::Reconnect))
            }
            _ => limit,
        }
    }

    /// Records that the receiver has `taken` frames. Returns the number of newly acknowledged
    /// bytes.
    fn acknowledge(&mut self, taken: u64, limits: &Limits) -> Result<u64, InvalidAcknowledgement> {
        let before = self.outgoing.taken();
        let bytes = self.outgoing.acknowledge(taken)?;
        self.progress_timeout.acknowledged(bytes);
        if self.outgoing.taken() > before {
            self.broken_since = None;
            self.delay = limits.reconnect_delay;
        }
        Ok(bytes)
    }
}
