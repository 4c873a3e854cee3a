//! A catalog of the cluster's queues, topics and streams, shared by all viewers of a node.
//!
//! Keys are not indexed by type, so a [`scan`] has to walk all keys. Scans run only while there are
//! viewers, and each scan is followed by a pause proportional to the amount of data it examined.
//! Between scans, the catalog refreshes the counts of the busiest queues and the lag of consumer
//! groups.

mod bullmq;
mod scan;
mod snapshot;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

pub(super) use snapshot::{Row, Snapshot};

use super::reader::Reader;
use scan::Inventory;

/// The pause between two snapshots.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// How long a viewer waits for the first snapshot.
const FIRST_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a snapshot is kept without demand. It is then dropped, so that the next viewer does not
/// mistake it for current data.
const AGE_MAX: Duration = Duration::from_secs(10);

/// The latest snapshot, and a signal that a new one is wanted.
#[derive(Default)]
pub(super) struct Catalog {
    latest: watch::Sender<Arc<Snapshot>>,
    demand: Notify,
}

impl Catalog {
    /// Requests a new snapshot and returns the latest one. If none is ready in time, returns an
    /// empty snapshot that is marked as not ready.
    pub(super) async fn snapshot(&self) -> Arc<Snapshot> {
        self.demand.notify_one();
        let _ = timeout(
            FIRST_SNAPSHOT_TIMEOUT,
            self.latest.subscribe().wait_for(|latest| latest.is_ready),
        )
        .await;
        self.latest.borrow().clone()
    }

    /// Takes snapshots whenever there is demand. Never returns.
    pub(super) async fn refresh(self: Arc<Self>, reader: Reader) {
        let mut inventory = Inventory::default();
        let mut scanned_at = Instant::now();
        loop {
            if timeout(AGE_MAX, self.demand.notified()).await.is_err() {
                self.latest.send_replace(Arc::default());
                self.demand.notified().await;
            }

            if scanned_at.elapsed() >= inventory.rest() {
                inventory = Inventory::scan(&reader).await;
                scanned_at = Instant::now();
            } else {
                inventory.resume(&reader).await;
                inventory.recount(&reader).await;
            }

            self.latest.send_replace(Arc::new(Snapshot::take(&reader, &inventory).await));
            sleep(REFRESH_INTERVAL).await;
        }
    }
}
