//! Makes sure that the disk has room for a snapshot, before it is staged and at each frame.
//!
//! Staging stays out of the reserve, so the node never becomes a reason to refuse the writes of
//! clients. A follower keeps its old data until the snapshot is complete, if both fit. If only one
//! does, it discards the old data first (ADR 55).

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

/// How often a transfer looks whether the space of discarded data is free.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// A snapshot up to this size needs no room, so that a full node still learns the state of the
/// cluster.
const SMALL_BYTES: u64 = 1 << 20;

/// Passes an input to the raft worker, blocking; returns false once that has stopped.
pub(crate) type Tell = dyn Fn(Input) -> bool + Send + Sync;

/// Measures how many more bytes can be staged. It may wait for the disk.
pub(crate) type FreeBytes = dyn Fn() -> u64 + Send + Sync;

/// The room of one transfer.
pub(super) struct Room {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) tell: Arc<Tell>,
    pub(super) free_bytes: Arc<FreeBytes>,
    pub(super) freeing_time: Duration,
    /// Whether the replica has discarded its data, for this transfer or an earlier one. Their files
    /// are deleted gradually.
    pub(super) has_discarded: bool,
    pub(super) staged_bytes: u64,
}

impl Room {
    /// Returns once the snapshot of `message` can begin, which its sender estimates at `bytes`.
    pub(super) async fn admit(&mut self, message: &Message, bytes: u64) -> Result<(), Status> {
        if bytes <= SMALL_BYTES { Ok(()) } else { self.make(message, bytes).await }
    }

    /// Returns once the snapshot can go on after a frame of `bytes`, which has left so many bytes
    /// `free`.
    pub(super) async fn go_on(
        &mut self,
        message: &Message,
        bytes: u64,
        free: u64,
    ) -> Result<(), Status> {
        self.staged_bytes += bytes;
        if free > 0 || self.staged_bytes <= SMALL_BYTES {
            Ok(())
        } else {
            self.make(message, 0).await
        }
    }

    /// Makes room for more than `bytes`.
    async fn make(&mut self, message: &Message, bytes: u64) -> Result<(), Status> {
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
            sleep(LOOK_INTERVAL).await;
        }
        Err(no_room(bytes, free))
    }

    async fn measure(&self) -> u64 {
        let free_bytes = self.free_bytes.clone();
        spawn_blocking(move || free_bytes()).await.unwrap_or(0)
    }

    /// Has the replica discard its data if that frees more than `lacking_bytes`, and returns
    /// whether they are gone. A replica without data then tries every snapshot: an estimate that is
    /// too high must not leave it empty for good.
    async fn discard(&self, message: &Message, lacking_bytes: u64) -> bool {
        let engine = self.engine.clone();
        let tell = self.tell.clone();
        let message = message.clone();
        let (done, discarded) = oneshot::channel();
        let ask = move || {
            if has_discarded(&*engine, message.group) {
                let _ = done.send(());
            } else if discardable_bytes(&*engine, message.group)
                .is_ok_and(|own| own > lacking_bytes)
            {
                tell(Input::MakeRoom { message, done });
            }
        };
        spawn_blocking(ask).await.is_ok() && discarded.await.is_ok()
    }
}

fn no_room(bytes: u64, free: u64) -> Status {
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
