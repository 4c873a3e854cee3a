//! The queues, topics and streams of the cluster, for all viewers of a node.
//!
//! Keys have no index by type, so a [`scan`] walks over all of them. It runs only while there are
//! viewers, and rests in proportion to what it has examined. Between two scans the counts of the
//! busiest queues and the lags of groups are read again.

mod bullmq;
mod scan;
mod snapshot;

use std::sync::Arc;
use std::time::Duration;

use flin_proto::admin::catalog_server::Catalog as CatalogRpc;
use flin_proto::admin::{Backlog, GetBacklogRequest};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Request, Response, Status};

pub(super) use snapshot::{Row, Snapshot};

use super::reader::Reader;
use crate::auth::{HeaderError, Login};
use scan::Inventory;

/// The pause between two snapshots.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// How long a viewer waits for the first snapshot.
const WAIT_TIME: Duration = Duration::from_secs(2);
/// A snapshot is dropped after this long without demand, so that the next viewer does not take it
/// for current.
const AGE_MAX: Duration = Duration::from_secs(10);
/// The most rows of a list over gRPC.
const BACKLOG_ROWS_MAX: u32 = 1_000;

/// The last snapshot, and the demand for the next.
#[derive(Default)]
pub(crate) struct Catalog {
    latest: watch::Sender<Arc<Snapshot>>,
    demand: Notify,
}

impl Catalog {
    /// The last snapshot, or an empty one that says so. It causes a new one.
    pub(super) async fn snapshot(&self) -> Arc<Snapshot> {
        self.demand.notify_one();
        let _ = timeout(WAIT_TIME, self.latest.subscribe().wait_for(|it| it.is_ready)).await;
        self.latest.borrow().clone()
    }

    /// Takes snapshots while there is demand, for ever.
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

/// `flin.admin.v1.Catalog`.
#[tonic::async_trait]
impl CatalogRpc for Catalog {
    async fn get_backlog(
        &self,
        request: Request<GetBacklogRequest>,
    ) -> Result<Response<Backlog>, Status> {
        let login = request.extensions().get::<Login>().ok_or(HeaderError::Missing)?;
        let count = request.get_ref().count.min(BACKLOG_ROWS_MAX) as usize;
        Ok(Response::new(self.snapshot().await.backlog(login, count)))
    }
}
