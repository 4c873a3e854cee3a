//! Follows the changes in all partitions while a port has tracking clients.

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

/// How long a leader may hold a poll open while waiting for a change.
const WAIT_MS: u32 = 1_000;
/// The reply timeout. If a leader takes longer, client caches are flushed.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How often to check whether any tracking clients remain.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// The client tracking state of one port.
#[derive(Default)]
pub(crate) struct Tracker {
    table: Mutex<TrackingTable>,
    /// For each partition, the index of the last log entry that clients were notified of. Must be
    /// locked before `table`.
    cursors: Mutex<Vec<LogIndex>>,
    is_following: watch::Sender<bool>,
    wanted: Notify,
}

impl Tracker {
    pub(super) fn table(&self) -> MutexGuard<'_, TrackingTable> {
        lock(&self.table)
    }

    /// Returns the number of tracked keys, counting a key once for each client that tracks it.
    pub(crate) fn key_count(&self) -> usize {
        self.table().key_count()
    }

    /// Waits until all future changes are guaranteed to be noticed. The caller must already be in
    /// the table and must not have read anything yet.
    pub(super) async fn start(&self) {
        if !*self.is_following.borrow() {
            self.wanted.notify_one();
            let _ = self.is_following.subscribe().wait_for(|is_following| *is_following).await;
        }
    }

    /// Follows the partitions whenever there are tracking clients. Never returns.
    pub(crate) async fn run(&self, requests: impl Requests) {
        loop {
            self.wanted.notified().await;
            let count =
                requests.topology().cluster.as_ref().map_or(0, |cluster| cluster.partitions);
            let partitions = || (0..count).map(PartitionId);

            // If a leader does not reply, its cursor stays at 0, which later causes a flush.
            let first = ChangesRequest { after: LogIndex(0), wait_ms: 0 };
            let replies =
                join_all(partitions().map(|partition| ask(&requests, partition, first))).await;
            *lock(&self.cursors) = replies
                .into_iter()
                .map(|reply| reply.map_or(first.after, |changes| changes.applied))
                .collect();

            self.is_following.send_replace(true);
            tokio::select! {
                _ = join_all(partitions().map(|partition| self.follow(&requests, partition))) => {}
                () = self.wait_until_no_clients() => {}
            }
        }
    }

    /// Notifies clients of all acknowledged writes to `keys`.
    pub(super) async fn catch_up(&self, requests: &impl Requests, keys: &[Bytes]) {
        let topology = requests.topology();
        let followed = lock(&self.cursors).len();
        let partitions = keys.iter().map(|key| topology.partitioner.partition_of(key));
        let partitions: BTreeSet<_> =
            partitions.filter(|partition| usize::from(partition.0) < followed).collect();
        join_all(partitions.into_iter().map(|partition| self.poll(requests, partition, 0))).await;
    }

    async fn wait_until_no_clients(&self) {
        loop {
            sleep(IDLE_INTERVAL).await;
            // Hold the table lock while stopping, so that the next client sees that it has to
            // restart the tracker.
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

    /// Polls a partition's leader for changes and delivers them. Returns whether the leader
    /// replied.
    async fn poll(&self, requests: &impl Requests, partition: PartitionId, wait_ms: u32) -> bool {
        let after = lock(&self.cursors)[usize::from(partition.0)];
        let Some(changes) = ask(requests, partition, ChangesRequest { after, wait_ms }).await
        else {
            self.table().flush_all();
            return false;
        };

        let cursor = &mut lock(&self.cursors)[usize::from(partition.0)];
        // A concurrent poll may have advanced the cursor already.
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
    let replies =
        timeout(REPLY_TIMEOUT, requests.read(partition, vec![Read::Changes(request)])).await;
    Changes::from_reply(replies.ok()?.ok()?.pop()?)
}
