//! Tracks the snapshots that backups are reading. Each snapshot has a thread that holds a view of
//! the engine and reads one page ahead.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flin_data::keys::{GroupState, PartitionState};
use flin_data::restore::read_pages;
use flin_storage::engine::{self, Engine, Reader};
use flin_storage::ids::PartitionId;
use flin_storage::mutex::lock;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tracing::warn;

/// How long a snapshot can go unread before it is closed. An open view keeps the engine's old files
/// on disk.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum number of open snapshots. Beyond this limit, the least recently read snapshot is
/// closed.
const CURSORS_MAX: usize = 18;

/// A channel that yields a snapshot's pages, followed by `None` once the snapshot is complete.
pub(super) type Pages = mpsc::Receiver<Option<Bytes>>;

/// A node's open snapshots.
pub(super) struct Cursors {
    open: Mutex<VecDeque<(u64, Pages)>>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Cursors {
    pub fn new(tasks: TaskTracker, stop: CancellationToken) -> Self {
        Cursors { open: Mutex::default(), tasks, stop }
    }

    /// Starts reading a snapshot of `partition`.
    pub fn begin(&self, engine: Arc<dyn Engine>, partition: PartitionId) -> Pages {
        let (sender, pages) = mpsc::channel(1);
        let stop = self.stop.clone();
        self.tasks.spawn_blocking(move || {
            let send = |page| {
                let sending = stop.run_until_cancelled(sender.send_timeout(page, IDLE_TIMEOUT));
                Handle::current().block_on(sending).is_some_and(|sent| sent.is_ok())
            };
            if let Err(error) =
                engine.with_lasting_snapshot(&mut |view| read(view, partition, send))
            {
                warn!(%partition, ?error, "cannot read a snapshot for a backup");
            }
        });
        pages
    }

    /// Stores the unread rest of a snapshot and returns a cursor id. The id is valid for only one
    /// page, so that no page can be skipped.
    pub fn keep(&self, pages: Pages) -> u64 {
        let mut open = lock(&self.open);
        let id = rand::random();
        if open.len() == CURSORS_MAX {
            open.pop_front();
        }
        open.push_back((id, pages));
        id
    }

    pub fn take(&self, id: u64) -> Result<Pages, Status> {
        let mut open = lock(&self.open);
        let found = open.iter().position(|(other, _)| *other == id).and_then(|at| open.remove(at));
        found.map(|(_, pages)| pages).ok_or_else(snapshot_closed_error)
    }
}

pub(super) fn snapshot_closed_error() -> Status {
    Status::unavailable(
        "a snapshot was closed: its node stopped or failed, or it was read too slowly",
    )
}

/// Passes the partition's snapshot to `send` page by page, stopping early if `send` returns false.
fn read(
    view: &dyn Reader,
    partition: PartitionId,
    send: impl Fn(Option<Bytes>) -> bool,
) -> engine::Result<()> {
    // A replica that has discarded its data still has its partitions' records, so check for that
    // case explicitly.
    let groups = GroupState::load_separate(view)?;
    let is_discarded = groups.iter().any(|(_, group)| {
        group.needed_snapshot.is_some() && group.ownership.partitions.contains(&partition)
    });
    if let Some(state) = PartitionState::load(view, partition)?.filter(|_| !is_discarded)
        && send(Some(state.encode()))
        && read_pages(view, partition, |page| send(Some(page)).then_some(()).ok_or(()))?.is_ok()
    {
        send(None);
    }
    Ok(())
}
