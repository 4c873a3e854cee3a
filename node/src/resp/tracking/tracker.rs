//! Follows the changes of all partitions, while a port has clients that track keys.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::event::{Changes, ChangesRequest};
use flin_data::operation::Read;
use flin_groups::routing::requests::Requests;
use flin_storage::ids::{LogIndex, PartitionId};
use flin_storage::mutex::lock;
use futures::future::join_all;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::table::TrackingTable;

/// How long a leader may wait for a change.
const WAIT_MS: u32 = 1_000;
/// Caches are flushed if a leader takes longer to reply.
const REPLY_TIME: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How often it is checked whether there are still clients.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// Client tracking of one port.
#[derive(Default)]
pub(crate) struct Tracker {
    table: Mutex<TrackingTable>,
    /// For each partition, the last entry that clients were told of. Locked before the table.
    cursors: Mutex<Vec<LogIndex>>,
    is_following: watch::Sender<bool>,
    wanted: Notify,
}

impl Tracker {
    pub(super) fn table(&self) -> MutexGuard<'_, TrackingTable> {
        lock(&self.table)
    }

    /// The number of tracked keys, counted once for each client.
    pub(crate) fn key_count(&self) -> usize {
        self.table().key_count()
    }

    /// Waits until every further change will be noticed. The caller is in the table, and has not
    /// read anything yet.
    pub(super) async fn start(&self) {
        if !*self.is_following.borrow() {
            self.wanted.notify_one();
            let _ = self.is_following.subscribe().wait_for(|is_following| *is_following).await;
        }
    }

    /// Follows the partitions whenever that is wanted; never returns.
    pub(crate) async fn run(&self, requests: impl Requests) {
        loop {
            self.wanted.notified().await;
            let count =
                requests.topology().cluster.as_ref().map_or(0, |cluster| cluster.partitions);
            let partitions = || (0..count).map(PartitionId);
            // A cursor that stays at 0 leads to a flush.
            let first = ChangesRequest { after: LogIndex(0), wait_ms: 0 };
            let replies =
                join_all(partitions().map(|partition| ask(&requests, partition, first))).await;
            *lock(&self.cursors) =
                replies.into_iter().map(|it| it.map_or(first.after, |it| it.applied)).collect();
            self.is_following.send_replace(true);
            tokio::select! {
                _ = join_all(partitions().map(|partition| self.follow(&requests, partition))) => {}
                () = self.idle() => {}
            }
        }
    }

    /// Tells clients of all writes of `keys` that have been acknowledged.
    pub(super) async fn catch_up(&self, requests: &impl Requests, keys: &[Bytes]) {
        let topology = requests.topology();
        let followed = lock(&self.cursors).len();
        let partitions = keys.iter().map(|key| topology.partitioner.partition_of(key));
        let partitions: BTreeSet<_> =
            partitions.filter(|partition| usize::from(partition.0) < followed).collect();
        join_all(partitions.into_iter().map(|partition| self.poll(requests, partition, 0))).await;
    }

    async fn idle(&self) {
        loop {
            sleep(IDLE_INTERVAL).await;
            // Under the lock, so that the next client finds that it has to start again.
            let table = self.table();
            if table.is_empty() {
                self.is_following.send_replace(false);
                return;
            }
        }
    }

    async fn follow(&self, requests: &impl Requests, partition: PartitionId) {
        loop {
            if self.poll(requests, partition, WAIT_MS).await {
                tokio::task::yield_now().await;
            } else {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Returns whether the leader has replied.
    async fn poll(&self, requests: &impl Requests, partition: PartitionId, wait_ms: u32) -> bool {
        let after = lock(&self.cursors)[usize::from(partition.0)];
        let Some(changes) = ask(requests, partition, ChangesRequest { after, wait_ms }).await
        else {
            self.table().flush_all();
            return false;
        };
        let cursor = &mut lock(&self.cursors)[usize::from(partition.0)];
        // Another poll may have been faster.
        if *cursor == after || *cursor < changes.applied {
            self.deliver(changes.keys, *cursor);
            *cursor = changes.applied;
        }
        true
    }

    fn deliver(&self, keys: Option<Vec<(LogIndex, Bytes)>>, after: LogIndex) {
        let mut table = self.table();
        let Some(keys) = keys else { return table.flush_all() };
        for (index, key) in keys {
            let (database, name) = Database::split(&key);
            if index > after && database != Database::SYSTEM {
                table.invalidate(&name);
            }
        }
    }
}

async fn ask(
    requests: &impl Requests,
    partition: PartitionId,
    request: ChangesRequest,
) -> Option<Changes> {
    let replies = timeout(REPLY_TIME, requests.read(partition, vec![Read::Changes(request)])).await;
    Changes::from_reply(replies.ok()?.ok()?.pop()?)
}
