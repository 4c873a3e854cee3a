//! Ensures that the disk has space for a snapshot, both before it is staged and after each frame.
//!
//! Staging never uses the disk reserve, so a snapshot never causes client writes to be rejected. If
//! the disk can hold both the follower's old data and the snapshot, the follower keeps the old data
//! until the snapshot is complete. If only one of the two fits, the follower discards the old data
//! first (docs/internals/replication.md).

use std::sync::Arc;
use std::time::Duration;

use flin_groups::Input;
use flin_groups::snapshot::{discardable_bytes, has_discarded};
use flin_replica::Message;
use flin_storage::engine::Engine;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// How often a transfer checks whether the space of discarded data has been freed.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Snapshots up to this size skip the space check, so that a node with a full disk can still learn
/// the cluster state.
const UNCHECKED_BYTES_MAX: u64 = 1 << 20;

/// A function that passes an input to the Raft worker and may block. It returns false once the
/// worker has stopped.
pub(crate) type SendInput = dyn Fn(Input) -> bool + Send + Sync;

/// A function that measures how many more bytes can be staged. It may block on disk I/O.
pub(crate) type FreeBytes = dyn Fn() -> u64 + Send + Sync;

/// The disk space accounting for one transfer.
pub(super) struct SpaceGuard {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) send_input: Arc<SendInput>,
    pub(super) free_bytes: Arc<FreeBytes>,
    pub(super) freeing_time: Duration,
    /// Whether the replica has discarded its data, for this transfer or an earlier one. The files
    /// are deleted gradually.
    pub(super) has_discarded: bool,
    pub(super) staged_bytes: u64,
}

impl SpaceGuard {
    /// Waits until there is space to start receiving the snapshot of `message`. `bytes` is the
    /// sender's size estimate.
    pub(super) async fn admit(&mut self, message: &Message, bytes: u64) -> Result<(), Status> {
        if bytes <= UNCHECKED_BYTES_MAX { Ok(()) } else { self.ensure_free(message, bytes).await }
    }

    /// Waits until there is space to continue after a frame of `bytes` bytes, which has left `free`
    /// bytes available.
    pub(super) async fn continue_after_frame(
        &mut self,
        message: &Message,
        bytes: u64,
        free: u64,
    ) -> Result<(), Status> {
        self.staged_bytes += bytes;
        if free > 0 || self.staged_bytes <= UNCHECKED_BYTES_MAX {
            Ok(())
        } else {
            self.ensure_free(message, 0).await
        }
    }

    /// Ensures that more than `bytes` bytes are free, discarding the replica's data if necessary.
    async fn ensure_free(&mut self, message: &Message, bytes: u64) -> Result<(), Status> {
        let free = self.measure().await;
        if bytes < free {
            return Ok(());
        }
        self.has_discarded = self.has_discarded || self.discard(message, bytes - free).await;

        let deadline = Instant::now() + self.freeing_time;
        while self.has_discarded && Instant::now() < deadline {
            if self.measure().await > 0 {
                return Ok(());
            }
            sleep(CHECK_INTERVAL).await;
        }
        Err(out_of_space_error(bytes, free))
    }

    async fn measure(&self) -> u64 {
        let free_bytes = self.free_bytes.clone();
        spawn_blocking(move || free_bytes()).await.unwrap_or(0)
    }

    /// Makes the replica discard its data if that would free more than `lacking_bytes`, and returns
    /// whether the data is gone. A replica without data then attempts every snapshot, so that an
    /// overestimated size cannot leave it empty forever.
    async fn discard(&self, message: &Message, lacking_bytes: u64) -> bool {
        let engine = self.engine.clone();
        let send_input = self.send_input.clone();
        let message = message.clone();
        let (done, discarded) = oneshot::channel();
        let ask = move || {
            if has_discarded(&*engine, message.group) {
                let _ = done.send(());
            } else if discardable_bytes(&*engine, message.group)
                .is_ok_and(|own| own > lacking_bytes)
            {
                send_input(Input::DiscardForSnapshot { message, done });
            }
        };
        spawn_blocking(ask).await.is_ok() && discarded.await.is_ok()
    }
}

fn out_of_space_error(bytes: u64, free: u64) -> Status {
    let need = match bytes {
        0 => "the snapshot has used all space beside the reserve".to_owned(),
        _ => format!(
            "the snapshot needs about {} MiB, and {} MiB are free beside the reserve",
            bytes.div_ceil(1 << 20),
            free >> 20
        ),
    };
    Status::resource_exhausted(format!("its disk has no room: {need}"))
}
